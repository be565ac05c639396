import { latin1 } from '../../consensus/execution/bytes.ts'
import type { Collection } from './collection.ts'
import { entryOf, type Walk } from './entries.ts'
import { filtered, NOBODY, union } from './member-walks.ts'
import { memberKey, randomPlaces, scan, writeMember } from './members.ts'
import { type Operations, Refused, reads, SYNTAX, type Work, writes } from './work.ts'

const NOTHING = new Uint8Array(0)
const ALL = Number.POSITIVE_INFINITY

/** Sets: members, which are the keys of their entries. */
export const SETS: Operations = {
  sadd: writes((work) => {
    const set = work.open(work.keys[0], 'set')
    let count = 0
    for (const member of work.args) if (add(set, member)) count++
    if (count > 0) set.save()
    work.out.integer(count)
  }),
  srem: writes((work) => {
    const set = work.find(work.keys[0], 'set')
    let count = 0
    for (const member of work.args) if (set?.elements.delete(memberKey(member))) count++
    if (count > 0) set?.save()
    work.out.integer(count)
  }),
  scard: reads((work) => work.out.integer(work.find(work.keys[0], 'set')?.count ?? 0)),
  sismember: reads((work) => work.out.integer(has(work.find(work.keys[0], 'set'), work.args[0]) ? 1 : 0)),
  smismember: reads((work) => {
    const set = work.find(work.keys[0], 'set')
    work.out.array(work.args.length)
    for (const member of work.args) work.out.integer(has(set, member) ? 1 : 0)
  }),
  smembers: reads((work) => {
    const set = work.find(work.keys[0], 'set')
    work.out.set(set?.count ?? 0)
    for (const entry of set?.elements.entries() ?? []) writeMember(work, entry)
  }),
  smove: writes((work) => {
    const [from, to] = work.keys as [Uint8Array, Uint8Array]
    const set = work.find(from, 'set')
    const member = work.args[0] as Uint8Array
    if (set === null) return work.out.integer(0)
    work.find(to, 'set')
    if (latin1(from) === latin1(to)) return work.out.integer(has(set, member) ? 1 : 0)
    const isThere = set.elements.delete(memberKey(member))
    if (isThere) {
      set.save()
      const target = work.open(to, 'set')
      if (add(target, member)) target.save()
    }
    work.out.integer(isThere ? 1 : 0)
  }, 2),
  spop: writes((work) => {
    const { out, args } = work
    const count = args.length > 0 ? work.count(0, 0, 'ERR value is out of range, must be positive') : null
    if (args.length > 1) throw new Refused(SYNTAX)
    const set = work.find(work.keys[0], 'set')
    if (set === null) return count === null ? out.nothing() : out.set(0)
    const places = randomPlaces(work, count ?? 1, set.count).sort((a, b) => b - a)
    if (count !== null) out.set(places.length)
    for (const place of places) writeMember(work, set.elements.at(place))
    if (places.length === set.count) set.elements.splice(0, set.count)
    else for (const place of places) set.elements.splice(place, place + 1)
    if (places.length > 0) set.save()
  }),
  srandmember: reads((work) => {
    const { out, args } = work
    const count = args.length > 0 ? work.number(0) : null
    if (args.length > 1) throw new Refused(SYNTAX)
    const set = work.find(work.keys[0], 'set')
    if (set === null) return count === null ? out.nothing() : out.array(0)
    const places = randomPlaces(work, count ?? 1, set.count)
    if (count !== null) out.array(places.length)
    for (const place of places) writeMember(work, set.elements.at(place))
  }),
  sscan: reads((work) => scan(work, work.find(work.keys[0], 'set')?.elements, 1, () => {})),
  sinter: reads((work) => writeMembers(work, intersection(work, work.keys))),
  sunion: reads((work) => writeMembers(work, unionOf(work, work.keys))),
  sdiff: reads((work) => writeMembers(work, difference(work, work.keys))),
  sinterstore: writes((work) => store(work, intersection(work, work.keys.slice(1)))),
  sunionstore: writes((work) => store(work, unionOf(work, work.keys.slice(1)))),
  sdiffstore: writes((work) => store(work, difference(work, work.keys.slice(1)))),
  sintercard: reads((work) => {
    const most = limitOf(work, 1)
    const members = intersection(work, work.keys)
    let count = 0
    while (count < most && members.next() !== null) count++
    work.out.integer(count)
  }),
}

function add({ elements }: Collection, member: Uint8Array): boolean {
  const key = memberKey(member)
  const place = elements.find(key)
  if (place < 0) elements.splice(~place, ~place, [entryOf(key, NOTHING)])
  return place < 0
}

function has(set: Collection | null, member: Uint8Array | undefined): boolean {
  return set !== null && set.elements.find(memberKey(member as Uint8Array)) >= 0
}

/** What `LIMIT limit` says, which stands at an argument, or nothing does. */
export function limitOf(work: Work, at: number): number {
  if (work.args.length === at) return ALL
  if (work.args.length !== at + 2 || work.word(at) !== 'LIMIT') throw new Refused(SYNTAX)
  return work.count(at + 1, 0, "ERR LIMIT can't be negative") || ALL
}

/** The sets of the keys, each once; null where there is none. */
function setsOf(work: Work, keys: readonly Uint8Array[]): (Collection | null)[] {
  return Array.from(new Map(keys.map((key) => [latin1(key), key])).values(), (key) => work.find(key, 'set'))
}

function intersection(work: Work, keys: readonly Uint8Array[]): Walk {
  const sets = setsOf(work, keys)
  if (sets.includes(null)) return NOBODY
  const [least, ...others] = (sets as Collection[]).sort((a, b) => a.count - b.count)
  return least === undefined ? NOBODY : filtered(least, others, true)
}

function unionOf(work: Work, keys: readonly Uint8Array[]): Walk {
  return union(setsOf(work, keys).filter((set) => set !== null))
}

function difference(work: Work, keys: readonly Uint8Array[]): Walk {
  const [first = null] = setsOf(work, keys.slice(0, 1))
  const others = setsOf(work, keys.slice(1)).filter((set) => set !== null)
  return first === null ? NOBODY : filtered(first, others, false)
}

function writeMembers(work: Work, members: Walk): void {
  work.out.setOf(() => {
    let count = 0
    for (let entry = members.next(); entry !== null; entry = members.next(), count++) writeMember(work, entry)
    return count
  })
}

/** They become the set of the first key, whatever it had. */
function store(work: Work, members: Walk): void {
  const set = work.make(work.keys[0] as Uint8Array, 'set')
  set.elements.fill(members)
  work.store(set)
}

import { equalBytes } from '../../consensus/execution/bytes.ts'
import type { Collection } from './collection.ts'
import { entryOf } from './entries.ts'
import { type Operations, Refused, rangeOf, reads, SYNTAX, shown, type Work, writes } from './work.ts'

type End = 'LEFT' | 'RIGHT'

const ALL = Number.POSITIVE_INFINITY

/** Lists: elements without keys, each at its place. */
export const LISTS: Operations = {
  lpush: writes((work) => push(work, 'LEFT')),
  rpush: writes((work) => push(work, 'RIGHT')),
  lpushx: writes((work) => pushToExisting(work, 'LEFT')),
  rpushx: writes((work) => pushToExisting(work, 'RIGHT')),
  lpop: writes((work) => pop(work, 'LEFT')),
  rpop: writes((work) => pop(work, 'RIGHT')),
  llen: reads((work) => work.out.integer(work.find(work.keys[0], 'list')?.count ?? 0)),
  lindex: reads((work) => {
    const list = work.find(work.keys[0], 'list')
    const place = list === null ? -1 : placeOf(work.number(0), list)
    if (place < 0) work.out.nothing()
    else work.out.bytes((list as Collection).elements.at(place).value)
  }),
  lset: writes((work) => {
    const list = work.find(work.keys[0], 'list')
    if (list === null) throw new Refused('ERR no such key')
    const place = placeOf(work.number(0), list)
    if (place < 0) throw new Refused('ERR index out of range')
    list.elements.splice(place, place + 1, [entryOf(null, work.args[1] as Uint8Array)])
    list.save()
    work.out.ok()
  }),
  linsert: writes((work) => {
    const where = work.word(0)
    if (where !== 'BEFORE' && where !== 'AFTER') throw new Refused(SYNTAX)
    const list = work.find(work.keys[0], 'list')
    if (list === null) return work.out.integer(0)
    const [found] = placesOf(list, work.args[1] as Uint8Array, 1, 1, ALL)
    if (found === undefined) return work.out.integer(-1)
    const place = where === 'BEFORE' ? found : found + 1
    list.elements.splice(place, place, [entryOf(null, work.args[2] as Uint8Array)])
    list.save()
    work.out.integer(list.count)
  }),
  lrange: reads((work) => {
    const [start, end] = [work.number(0), work.number(1)]
    const list = work.find(work.keys[0], 'list')
    const [from, to] = rangeOf(start, end, list?.count ?? 0)
    work.out.array(to - from)
    for (const { bytes, valueStart, end } of list?.elements.entries(from, to) ?? [])
      work.out.bytes(bytes, valueStart, end)
  }),
  ltrim: writes((work) => {
    const [start, end] = [work.number(0), work.number(1)]
    const list = work.find(work.keys[0], 'list')
    if (list !== null) {
      const [from, to] = rangeOf(start, end, list.count)
      list.elements.splice(to, list.count)
      list.elements.splice(0, from)
      list.save()
    }
    work.out.ok()
  }),
  lrem: writes((work) => {
    const count = work.number(0)
    const list = work.find(work.keys[0], 'list')
    if (list === null) return work.out.integer(0)
    const places = placesOf(list, work.args[1] as Uint8Array, count < 0 ? -1 : 1, Math.abs(count) || ALL, ALL)
    // From the last one on: the others keep their places.
    for (const place of count < 0 ? places : places.reverse()) list.elements.splice(place, place + 1)
    if (places.length > 0) list.save()
    work.out.integer(places.length)
  }),
  lpos: reads(find),
  lmove: writes((work) => move(work, endOf(work, 0), endOf(work, 1)), 2),
  rpoplpush: writes((work) => move(work, 'RIGHT', 'LEFT'), 2),
  lmpop: writes((work) => {
    const end = endOf(work, 1)
    popSome(work, end, countOf(work, 2))
  }, ALL),
  // These wait at their port. Here they take what is there.
  blpop: writes((work) => popOne(work, 'LEFT'), ALL),
  brpop: writes((work) => popOne(work, 'RIGHT'), ALL),
  blmove: writes((work) => move(work, endOf(work, 0), endOf(work, 1)), 2),
  brpoplpush: writes((work) => move(work, 'RIGHT', 'LEFT'), 2),
  blmpop: writes((work) => {
    const end = endOf(work, 2)
    popSome(work, end, countOf(work, 3))
  }, ALL),
}

function push(work: Work, end: End): void {
  const list = work.open(work.keys[0], 'list')
  add(list, end, work.args)
  work.out.integer(list.count)
}

function pushToExisting(work: Work, end: End): void {
  const list = work.find(work.keys[0], 'list')
  if (list !== null) add(list, end, work.args)
  work.out.integer(list?.count ?? 0)
}

function add(list: Collection, end: End, elements: readonly Uint8Array[]): void {
  const entries = elements.map((element) => entryOf(null, element))
  const place = end === 'LEFT' ? 0 : list.count
  list.elements.splice(place, place, end === 'LEFT' ? entries.reverse() : entries)
  list.save()
}

function pop(work: Work, end: End): void {
  const { out, args } = work
  if (args.length > 1) throw new Refused(`ERR wrong number of arguments for '${work.name}' command`)
  const count = args.length === 1 ? work.count(0, 0, 'ERR value is out of range, must be positive') : null
  const list = work.find(work.keys[0], 'list')
  if (list === null) return count === null ? out.nothing() : out.noArray()
  if (count === null) writeElement(work, list, end)
  else take(work, list, end, count)
}

/** Takes one element, and writes it. */
function writeElement(work: Work, list: Collection, end: End): void {
  const place = end === 'LEFT' ? 0 : list.count - 1
  work.out.bytes(list.elements.at(place).value)
  list.elements.splice(place, place + 1)
  list.save()
}

/** Takes up to `count` elements, and writes them as a list. */
function take(work: Work, list: Collection, end: End, count: number): void {
  const { elements } = list
  const taken = Math.min(count, list.count)
  const from = end === 'LEFT' ? 0 : list.count - taken
  work.out.array(taken)
  const entries = end === 'LEFT' ? elements.entries(from, taken) : elements.reversed(from)
  for (const { value } of entries) work.out.bytes(value)
  if (taken === 0) return
  elements.splice(from, from + taken)
  list.save()
}

/** The first of the lists that has something gives elements: the answer is its key, and these. */
function popSome(work: Work, end: End, count: number): void {
  for (const key of work.keys) {
    const list = work.find(key, 'list')
    if (list === null) continue
    work.out.array(2)
    work.out.bytes(shown(key))
    return take(work, list, end, count)
  }
  work.out.noArray()
}

function popOne(work: Work, end: End): void {
  for (const key of work.keys) {
    const list = work.find(key, 'list')
    if (list === null) continue
    work.out.array(2)
    work.out.bytes(shown(key))
    return writeElement(work, list, end)
  }
  work.out.noArray()
}

function move(work: Work, from: End, to: End): void {
  const [source, target] = work.keys as [Uint8Array, Uint8Array]
  const list = work.find(source, 'list')
  if (list === null) return work.out.nothing()
  // What would be refused is refused before anything changes.
  work.find(target, 'list')
  const place = from === 'LEFT' ? 0 : list.count - 1
  const element = list.elements.at(place).value.slice()
  list.elements.splice(place, place + 1)
  // A list that is rotated must not be saved in between: it would lose its TTL while it is empty.
  const isRotation = equalBytes(source, 0, source.length, target, 0, target.length)
  if (!isRotation) list.save()
  add(isRotation ? list : work.open(target, 'list'), to, [element])
  work.out.bytes(element)
}

function endOf(work: Work, at: number): End {
  const end = work.word(at)
  if (end === 'LEFT' || end === 'RIGHT') return end
  throw new Refused(SYNTAX)
}

/** What `COUNT count` says, which stands at an argument, or nothing does. */
export function countOf(work: Work, at: number): number {
  if (work.args.length === at) return 1
  if (work.args.length !== at + 2 || work.word(at) !== 'COUNT') throw new Refused(SYNTAX)
  return work.count(at + 1, 1, 'ERR count should be greater than 0')
}

/** The place that an index means; -1 if there is none. */
function placeOf(index: number, list: Collection | null): number {
  const count = list?.count ?? 0
  const place = index < 0 ? count + index : index
  return place < count ? Math.max(place, -1) : -1
}

/** Where an element is: from the first or the last place on, after the first `skipped`, up to `most`. */
function placesOf(
  { elements, count }: Collection,
  element: Uint8Array,
  direction: number,
  most: number,
  compared: number,
  skipped = 0,
): number[] {
  const places: number[] = []
  let place = direction > 0 ? 0 : count - 1
  let [left, before] = [compared, skipped]
  for (const { bytes, valueStart, end } of direction > 0 ? elements.entries() : elements.reversed()) {
    if (left-- <= 0) break
    if (equalBytes(bytes, valueStart, end, element, 0, element.length) && --before < 0) {
      places.push(place)
      if (places.length >= most) break
    }
    place += direction
  }
  return places
}

function find(work: Work): void {
  const { args, out } = work
  let [rank, count, compared] = [1, null as number | null, 0]
  for (let at = 1; at < args.length; at += 2) {
    const option = work.word(at)
    if (at + 1 === args.length) throw new Refused(SYNTAX)
    if (option === 'RANK') {
      rank = work.number(at + 1)
      if (rank === 0) {
        throw new Refused(
          "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to " +
            'start from the end of the list',
        )
      }
    } else if (option === 'COUNT') count = work.count(at + 1, 0, "ERR COUNT can't be negative")
    else if (option === 'MAXLEN') compared = work.count(at + 1, 0, "ERR MAXLEN can't be negative")
    else throw new Refused(SYNTAX)
  }
  const list = work.find(work.keys[0], 'list')
  if (list === null) return count === null ? out.nothing() : out.array(0)
  const most = count === null ? 1 : count || ALL
  const places = placesOf(list, args[0] as Uint8Array, Math.sign(rank), most, compared || ALL, Math.abs(rank) - 1)
  if (count === null) {
    if (places[0] === undefined) out.nothing()
    else out.integer(places[0])
    return
  }
  out.array(places.length)
  for (const place of places) out.integer(place)
}

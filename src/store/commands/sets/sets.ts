import { latin1 } from '../../../core/base/bytes.ts'
import { sortRanks } from '../../base/scratch.ts'
import type { Collection } from '../../keyspace/collection.ts'
import { entryOf, type Walk } from '../../tree/entries.ts'
import { type CommandContext, ReplyError, SYNTAX } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { counted, reads, stores, writes } from '../handler/key-specs.ts'
import { memberKey, randomRanks, scan, writeMember } from '../handler/members.ts'
import { difference, EMPTY_WALK, intersection, union } from './member-walks.ts'

const NOTHING = new Uint8Array(0)
const ALL = Number.POSITIVE_INFINITY

/** The commands on sets. A set is a tree whose keys are its members, with empty values. */
export const SETS: Declarations = {
  sadd: {
    spec: [-3, writes(1), 'write denyoom fast'],
    help: ['key member [member …]', 'Adds members.'],
    event: 'sadd',
    run: (context) => {
      const set = context.open(context.keys[0], 'set')
      let count = 0
      for (const member of context.args) if (add(set, member)) count++
      if (count > 0) set.save()
      context.out.integer(count)
    },
  },
  srem: {
    spec: [-3, writes(1), 'write fast'],
    help: ['key member [member …]', 'Removes members.'],
    event: 'srem',
    run: (context) => {
      const set = context.find(context.keys[0], 'set')
      let count = 0
      for (const member of context.args) if (set?.elements.delete(memberKey(member))) count++
      if (count > 0) set?.save()
      context.out.integer(count)
    },
  },
  scard: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Counts the members of a set.'],
    run: (context) => context.out.integer(context.find(context.keys[0], 'set')?.count ?? 0),
  },
  sismember: {
    spec: [3, reads(1), 'readonly fast'],
    help: ['key member', 'Tests one value for membership.'],
    run: (context) => context.out.integer(has(context.find(context.keys[0], 'set'), context.args[0]) ? 1 : 0),
  },
  smismember: {
    spec: [-3, reads(1), 'readonly fast'],
    help: ['key member [member …]', 'Tests several values for membership.'],
    run: (context) => {
      const set = context.find(context.keys[0], 'set')
      context.out.array(context.args.length)
      for (const member of context.args) context.out.integer(has(set, member) ? 1 : 0)
    },
  },
  smembers: {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Returns all members.'],
    run: (context) => {
      const set = context.find(context.keys[0], 'set')
      context.out.set(set?.count ?? 0)
      for (const entry of set?.elements.entries() ?? []) writeMember(context, entry)
    },
  },
  smove: {
    spec: [4, writes(1, 2), 'write fast'],
    help: ['key new-key member', 'Moves a member to another set.'],
    event: 'srem',
    run: (context) => {
      const [from, to] = context.keys as [Uint8Array, Uint8Array]
      const set = context.find(from, 'set')
      const member = context.args[0] as Uint8Array
      if (set === null) return context.out.integer(0)
      context.find(to, 'set')
      if (latin1(from) === latin1(to)) return context.out.integer(has(set, member) ? 1 : 0)
      const isThere = set.elements.delete(memberKey(member))
      if (isThere) {
        set.save()
        const target = context.open(to, 'set')
        if (add(target, member)) target.save('sadd')
      }
      context.out.integer(isThere ? 1 : 0)
    },
  },
  spop: {
    spec: [-2, writes(1), 'write fast'],
    help: ['key [count]', 'Removes and returns random members.'],
    event: 'spop',
    run: (context) => {
      const { out, args } = context
      const count = args.length > 0 ? context.count(0, 0, 'ERR value is out of range, must be positive') : null
      if (args.length > 1) throw new ReplyError(SYNTAX)
      const set = context.find(context.keys[0], 'set')
      if (set === null) return count === null ? out.nothing() : out.set(0)
      const ranks = sortRanks(randomRanks(context, count ?? 1, set.count)).reverse()
      if (count !== null) out.set(ranks.length)
      for (const rank of ranks) writeMember(context, set.elements.at(rank))
      if (ranks.length === set.count) set.elements.splice(0, set.count)
      else for (const rank of ranks) set.elements.splice(rank, rank + 1)
      if (ranks.length > 0) set.save()
    },
  },
  srandmember: {
    spec: [-2, reads(1), 'readonly'],
    help: ['key [count]', 'Returns random members.'],
    run: (context) => {
      const { out, args } = context
      const count = args.length > 0 ? context.number(0) : null
      if (args.length > 1) throw new ReplyError(SYNTAX)
      const set = context.find(context.keys[0], 'set')
      if (set === null) return count === null ? out.nothing() : out.array(0)
      const ranks = randomRanks(context, count ?? 1, set.count)
      if (count !== null) out.array(ranks.length)
      for (const rank of ranks) writeMember(context, set.elements.at(rank))
    },
  },
  sscan: {
    spec: [-3, reads(1), 'readonly'],
    help: ['key cursor [MATCH pattern] [COUNT count]', 'Iterates over the members.'],
    run: (context) => scan(context, context.find(context.keys[0], 'set')?.elements, 1, () => {}),
  },
  sinter: {
    spec: [-2, reads(1, -1), 'readonly'],
    help: ['key [key …]', 'Returns the intersection of sets.'],
    run: (context) => writeMembers(context, intersectionOf(context, context.keys)),
  },
  sunion: {
    spec: [-2, reads(1, -1), 'readonly'],
    help: ['key [key …]', 'Returns the union of sets.'],
    run: (context) => writeMembers(context, unionOf(context, context.keys)),
  },
  sdiff: {
    spec: [-2, reads(1, -1), 'readonly'],
    help: ['key [key …]', 'Returns the difference of sets.'],
    run: (context) => writeMembers(context, differenceOf(context, context.keys)),
  },
  sinterstore: {
    spec: [-3, stores(1, -1), 'write denyoom'],
    help: ['new-key key [key …]', 'Stores the result of SINTER.'],
    event: 'sinterstore',
    run: (context) => store(context, intersectionOf(context, context.keys.slice(1))),
  },
  sunionstore: {
    spec: [-3, stores(1, -1), 'write denyoom'],
    help: ['new-key key [key …]', 'Stores the result of SUNION.'],
    event: 'sunionstore',
    run: (context) => store(context, unionOf(context, context.keys.slice(1))),
  },
  sdiffstore: {
    spec: [-3, stores(1, -1), 'write denyoom'],
    help: ['new-key key [key …]', 'Stores the result of SDIFF.'],
    event: 'sdiffstore',
    run: (context) => store(context, differenceOf(context, context.keys.slice(1))),
  },
  sintercard: {
    spec: [-3, reads(counted(1, { tooMany: "ERR Number of keys can't be greater than number of args" })), 'readonly'],
    help: ['numkeys key [key …] [LIMIT limit]', 'Counts the members of an intersection.'],
    run: (context) => writeCount(context, limitOf(context, 1), intersectionOf(context, context.keys)),
  },
}

function add({ elements }: Collection, member: Uint8Array): boolean {
  const key = memberKey(member)
  const rank = elements.find(key)
  if (rank < 0) elements.splice(~rank, ~rank, [entryOf(key, NOTHING)])
  return rank < 0
}

function has(set: Collection | null, member: Uint8Array | undefined): boolean {
  return set !== null && set.elements.find(memberKey(member as Uint8Array)) >= 0
}

/** Parses an optional `LIMIT limit` at the end of the arguments. */
export function limitOf(context: CommandContext, at: number): number {
  if (context.args.length === at) return ALL
  if (context.args.length !== at + 2 || context.word(at) !== 'LIMIT') throw new ReplyError(SYNTAX)
  return context.count(at + 1, 0, "ERR LIMIT can't be negative") || ALL
}

/** The sets at the distinct keys; null for a key that does not exist. */
function setsOf(context: CommandContext, keys: readonly Uint8Array[]): (Collection | null)[] {
  return Array.from(new Map(keys.map((key) => [latin1(key), key])).values(), (key) => context.find(key, 'set'))
}

function intersectionOf(context: CommandContext, keys: readonly Uint8Array[]): Walk {
  return intersection(setsOf(context, keys))
}

function unionOf(context: CommandContext, keys: readonly Uint8Array[]): Walk {
  return union(setsOf(context, keys).filter((set) => set !== null))
}

function differenceOf(context: CommandContext, keys: readonly Uint8Array[]): Walk {
  const [first = null] = setsOf(context, keys.slice(0, 1))
  const others = setsOf(context, keys.slice(1)).filter((set) => set !== null)
  return first === null ? EMPTY_WALK : difference(first, others)
}

function writeMembers(context: CommandContext, members: Walk): void {
  context.out.headed(
    () => {
      let count = 0
      for (let entry = members.next(); entry !== null; entry = members.next(), count++) writeMember(context, entry)
      return count
    },
    (count) => context.out.set(count),
  )
}

/** Replies with the number of members, counting up to `max`. */
export function writeCount(context: CommandContext, max: number, members: Walk): void {
  let count = 0
  while (count < max && members.next() !== null) count++
  context.out.integer(count)
}

/** Replaces the first key of the command with a set of these members, and replies. */
function store(context: CommandContext, members: Walk): void {
  const set = context.make(context.keys[0] as Uint8Array, 'set')
  set.elements.fill(members)
  context.store(set)
}

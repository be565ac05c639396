import { equalBytes } from '../../../core/base/bytes.ts'
import type { Collection } from '../../keyspace/collection.ts'
import type { KeyEvent } from '../../keyspace/events.ts'
import { type Entry, entryOf } from '../../tree/entries.ts'
import { type CommandContext, ReplyError, rangeOf, SYNTAX, shown } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { counted, reads, writes } from '../handler/key-specs.ts'

type End = 'LEFT' | 'RIGHT'

const ALL = Number.POSITIVE_INFINITY

/** One removal in the middle of a list takes as long as copying this many elements. */
const RUN_COST = 40
/** Up to this many removals never cause a list to be rebuilt. */
const FEW_RUNS = 4

/** The commands on lists. A list is a tree without keys, whose elements are found by rank. */
export const LISTS: Declarations = {
  lpush: {
    spec: [-3, writes(1), 'write denyoom fast'],
    help: ['key element [element …]', 'Prepends elements to a list.'],
    event: 'lpush',
    run: (context) => push(context, 'LEFT'),
  },
  rpush: {
    spec: [-3, writes(1), 'write denyoom fast'],
    help: ['key element [element …]', 'Appends elements to a list.'],
    event: 'rpush',
    run: (context) => push(context, 'RIGHT'),
  },
  lpushx: {
    spec: [-3, writes(1), 'write denyoom fast'],
    help: ['key element [element …]', 'Prepends elements if the list exists.'],
    event: 'lpush',
    run: (context) => pushToExisting(context, 'LEFT'),
  },
  rpushx: {
    spec: [-3, writes(1), 'write denyoom fast'],
    help: ['key element [element …]', 'Appends elements if the list exists.'],
    event: 'rpush',
    run: (context) => pushToExisting(context, 'RIGHT'),
  },
  lpop: {
    spec: [-2, writes(1), 'write fast'],
    help: ['key [count]', 'Removes and returns the first elements.'],
    event: 'lpop',
    pops: { from: 'LEFT', namesKey: false },
    run: (context) => pop(context, 'LEFT'),
  },
  rpop: {
    spec: [-2, writes(1), 'write fast'],
    help: ['key [count]', 'Removes and returns the last elements.'],
    event: 'rpop',
    pops: { from: 'RIGHT', namesKey: false },
    run: (context) => pop(context, 'RIGHT'),
  },
  llen: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Returns the length of a list.'],
    run: (context) => context.out.integer(context.find(context.keys[0], 'list')?.count ?? 0),
  },
  lindex: {
    spec: [3, reads(1), 'readonly'],
    help: ['key index', 'Returns the element at an index.'],
    run: (context) => {
      const list = context.find(context.keys[0], 'list')
      const rank = list === null ? -1 : rankOf(context.number(0), list)
      if (rank < 0) context.out.nothing()
      else context.out.bytes((list as Collection).elements.at(rank).value)
    },
  },
  lset: {
    spec: [4, writes(1), 'write denyoom'],
    help: ['key index element', 'Replaces the element at an index.'],
    event: 'lset',
    run: (context) => {
      const list = context.find(context.keys[0], 'list')
      if (list === null) throw new ReplyError('ERR no such key')
      const rank = rankOf(context.number(0), list)
      if (rank < 0) throw new ReplyError('ERR index out of range')
      list.elements.splice(rank, rank + 1, [entryOf(null, context.args[1] as Uint8Array)])
      list.save()
      context.out.ok()
    },
  },
  linsert: {
    spec: [5, writes(1), 'write denyoom'],
    help: ['key BEFORE|AFTER pivot element', 'Inserts an element next to a pivot.'],
    event: 'linsert',
    run: (context) => {
      const where = context.word(0)
      if (where !== 'BEFORE' && where !== 'AFTER') throw new ReplyError(SYNTAX)
      const list = context.find(context.keys[0], 'list')
      if (list === null) return context.out.integer(0)
      const [found] = ranksOf(list, context.args[1] as Uint8Array, 'LEFT')
      if (found === undefined) return context.out.integer(-1)
      const rank = where === 'BEFORE' ? found : found + 1
      list.elements.splice(rank, rank, [entryOf(null, context.args[2] as Uint8Array)])
      list.save()
      context.out.integer(list.count)
    },
  },
  lrange: {
    spec: [4, reads(1), 'readonly'],
    help: ['key start stop', 'Returns the elements in a range.'],
    run: (context) => {
      const [start, end] = [context.number(0), context.number(1)]
      const list = context.find(context.keys[0], 'list')
      const [from, to] = rangeOf(start, end, list?.count ?? 0)
      context.out.array(to - from)
      for (const { bytes, valueStart, end } of list?.elements.entries(from, to) ?? [])
        context.out.bytes(bytes, valueStart, end)
    },
  },
  ltrim: {
    spec: [4, writes(1), 'write deletes'],
    help: ['key start stop', 'Trims a list to a range.'],
    event: 'ltrim',
    run: (context) => {
      const [start, end] = [context.number(0), context.number(1)]
      const list = context.find(context.keys[0], 'list')
      if (list !== null) {
        const [from, to] = rangeOf(start, end, list.count)
        list.elements.splice(to, list.count)
        list.elements.splice(0, from)
        list.save()
      }
      context.out.ok()
    },
  },
  lrem: {
    spec: [4, writes(1), 'write'],
    help: ['key count element', 'Removes occurrences of an element.'],
    event: 'lrem',
    run: (context) => {
      const count = context.number(0)
      const list = context.find(context.keys[0], 'list')
      if (list === null) return context.out.integer(0)
      const removed = remove(list, context.args[1] as Uint8Array, count < 0 ? 'RIGHT' : 'LEFT', Math.abs(count) || ALL)
      if (removed > 0) list.save()
      context.out.integer(removed)
    },
  },
  lpos: {
    spec: [-3, reads(1), 'readonly'],
    help: ['key element [RANK rank] [COUNT num-matches] [MAXLEN len]', 'Finds the index of an element.'],
    run: find,
  },
  lmove: {
    spec: [5, writes(1, 2), 'write denyoom'],
    help: ['key new-key LEFT|RIGHT LEFT|RIGHT', 'Moves an element to a list.'],
    event: null,
    run: (context) => move(context, endOf(context, 0), endOf(context, 1)),
  },
  rpoplpush: {
    spec: [3, writes(1, 2), 'write denyoom'],
    help: ['key new-key', 'Legacy form of LMOVE.'],
    event: null,
    run: (context) => move(context, 'RIGHT', 'LEFT'),
  },
  lmpop: {
    spec: [-4, writes(counted(1)), 'write'],
    help: ['numkeys key [key …] LEFT|RIGHT [COUNT count]', 'Pops elements from the first non-empty list.'],
    event: null,
    pops: { from: 'argument', namesKey: true },
    run: (context) => {
      const end = endOf(context, 1)
      popSome(context, end, countOf(context, 2))
    },
  },
  // The Redis port does the blocking. In the store, these commands pop what is there.
  blpop: {
    spec: [-3, writes(1, -2), 'write'],
    help: ['key [key …] timeout', 'Blocking variant of LPOP.'],
    event: 'lpop',
    blocks: { type: 'list', timeoutAt: -1 },
    pops: { from: 'LEFT', namesKey: true },
    run: (context) => popOne(context, 'LEFT'),
  },
  brpop: {
    spec: [-3, writes(1, -2), 'write'],
    help: ['key [key …] timeout', 'Blocking variant of RPOP.'],
    event: 'rpop',
    blocks: { type: 'list', timeoutAt: -1 },
    pops: { from: 'RIGHT', namesKey: true },
    run: (context) => popOne(context, 'RIGHT'),
  },
  blmove: {
    spec: [6, writes(1, 2), 'write'],
    help: ['key new-key LEFT|RIGHT LEFT|RIGHT timeout', 'Blocking variant of LMOVE.'],
    event: null,
    blocks: { type: 'list', timeoutAt: -1, isOnFirstKey: true },
    run: (context) => move(context, endOf(context, 0), endOf(context, 1)),
  },
  brpoplpush: {
    spec: [4, writes(1, 2), 'write'],
    help: ['key new-key timeout', 'Legacy form of BLMOVE.'],
    event: null,
    blocks: { type: 'list', timeoutAt: -1, isOnFirstKey: true },
    run: (context) => move(context, 'RIGHT', 'LEFT'),
  },
  blmpop: {
    spec: [-5, writes(counted(2)), 'write'],
    help: ['timeout numkeys key [key …] LEFT|RIGHT [COUNT count]', 'Blocking variant of LMPOP.'],
    event: null,
    blocks: { type: 'list', timeoutAt: 1 },
    pops: { from: 'argument', namesKey: true },
    run: (context) => {
      const end = endOf(context, 2)
      popSome(context, end, countOf(context, 3))
    },
  },
}

function push(context: CommandContext, end: End): void {
  const list = context.open(context.keys[0], 'list')
  add(list, end, context.args)
  context.out.integer(list.count)
}

function pushToExisting(context: CommandContext, end: End): void {
  const list = context.find(context.keys[0], 'list')
  if (list !== null) add(list, end, context.args)
  context.out.integer(list?.count ?? 0)
}

function add(list: Collection, end: End, elements: readonly Uint8Array[], event?: KeyEvent): void {
  const tree = list.elements
  for (const element of elements) tree.insert(end === 'LEFT' ? 0 : tree.count, entryOf(null, element))
  list.save(event)
}

function pop(context: CommandContext, end: End): void {
  const { out, args } = context
  if (args.length > 1) throw new ReplyError(`ERR wrong number of arguments for '${context.name}' command`)
  const count = args.length === 1 ? context.count(0, 0, 'ERR value is out of range, must be positive') : null
  const list = context.find(context.keys[0], 'list')
  if (list === null) return count === null ? out.nothing() : out.noArray()
  if (count === null) writeElement(context, list, end)
  else take(context, list, end, count)
}

/** Pops one element, and writes it. */
function writeElement(context: CommandContext, list: Collection, end: End): void {
  const rank = end === 'LEFT' ? 0 : list.count - 1
  const entry = list.elements.at(rank)
  context.out.bytes(entry.bytes, entry.valueStart, entry.end)
  list.elements.splice(rank, rank + 1)
  list.save(popEvent(end))
}

function popEvent(end: End): KeyEvent {
  return end === 'LEFT' ? 'lpop' : 'rpop'
}

/** Pops up to `count` elements, and writes them as an array. */
function take(context: CommandContext, list: Collection, end: End, count: number): void {
  const { elements } = list
  const taken = Math.min(count, list.count)
  const from = end === 'LEFT' ? 0 : list.count - taken
  context.out.array(taken)
  const entries = end === 'LEFT' ? elements.entries(from, taken) : elements.reversed(from)
  for (const entry of entries) context.out.bytes(entry.bytes, entry.valueStart, entry.end)
  if (taken === 0) return
  elements.splice(from, from + taken)
  list.save(popEvent(end))
}

/** Pops from the first list that exists. The reply is its key, and an array of the elements. */
function popSome(context: CommandContext, end: End, count: number): void {
  for (const key of context.keys) {
    const list = context.find(key, 'list')
    if (list === null) continue
    context.out.array(2)
    context.out.bytes(shown(key))
    return take(context, list, end, count)
  }
  context.out.noArray()
}

function popOne(context: CommandContext, end: End): void {
  for (const key of context.keys) {
    const list = context.find(key, 'list')
    if (list === null) continue
    context.out.array(2)
    context.out.bytes(shown(key))
    return writeElement(context, list, end)
  }
  context.out.noArray()
}

function move(context: CommandContext, from: End, to: End): void {
  const [source, target] = context.keys as [Uint8Array, Uint8Array]
  const list = context.find(source, 'list')
  if (list === null) return context.out.nothing()
  // A target of the wrong type is reported before anything changes.
  context.find(target, 'list')
  const rank = from === 'LEFT' ? 0 : list.count - 1
  const element = list.elements.at(rank).value.slice()
  list.elements.splice(rank, rank + 1)
  // A list that is rotated must not be saved in between: it would lose its TTL while it is empty.
  const isRotation = equalBytes(source, 0, source.length, target, 0, target.length)
  // Redis reports the push first.
  context.keyspace.events?.report(target, to === 'LEFT' ? 'lpush' : 'rpush')
  if (!isRotation) list.save(popEvent(from))
  add(isRotation ? list : context.open(target, 'list'), to, [element], isRotation ? popEvent(from) : null)
  context.out.bytes(element)
}

function endOf(context: CommandContext, at: number): End {
  const end = context.word(at)
  if (end === 'LEFT' || end === 'RIGHT') return end
  throw new ReplyError(SYNTAX)
}

/** Parses an optional `COUNT count` at the end of the arguments. The default is 1. */
export function countOf(context: CommandContext, at: number): number {
  if (context.args.length === at) return 1
  if (context.args.length !== at + 2 || context.word(at) !== 'COUNT') throw new ReplyError(SYNTAX)
  return context.count(at + 1, 1, 'ERR count should be greater than 0')
}

/** The rank for an index, which counts from the end if it is negative; -1 if it is out of range. */
function rankOf(index: number, list: Collection | null): number {
  const count = list?.count ?? 0
  const rank = index < 0 ? count + index : index
  return rank < count ? Math.max(rank, -1) : -1
}

/** Yields the ranks at which the list has this element, from one end on. It compares up to `compared` elements. */
function* ranksOf({ elements, count }: Collection, element: Uint8Array, from: End, compared = ALL): Iterable<number> {
  const length = Math.min(count, compared)
  let rank = from === 'LEFT' ? 0 : count - 1
  for (const entry of from === 'LEFT' ? elements.entries(0, length) : elements.reversed(count - length)) {
    if (isElement(entry, element)) yield rank
    rank += from === 'LEFT' ? 1 : -1
  }
}

/** Removes up to `max` occurrences of an element, from one end on, and returns their number. */
function remove(list: Collection, element: Uint8Array, from: End, max: number): number {
  const { elements } = list
  let removed = 0
  // The number of elements at that end that stay.
  let kept = 0
  for (let runs = 0; removed < max; runs++) {
    if (runs > FEW_RUNS && runs * RUN_COST > elements.count) return removed + filter(list, element, from, max - removed)
    // Adjacent occurrences are removed together.
    let run = 0
    for (const entry of from === 'LEFT' ? elements.entries(kept) : elements.reversed(0, elements.count - kept)) {
      if (isElement(entry, element)) run++
      else if (run === 0) kept++
      else break
      if (removed + run === max) break
    }
    if (run === 0) break
    const first = from === 'LEFT' ? kept : elements.count - kept - run
    elements.splice(first, first + run)
    removed += run
  }
  return removed
}

/** Like {@link remove}, by rebuilding the list. */
function filter(list: Collection, element: Uint8Array, from: End, max: number): number {
  let count = 0
  let last = 0
  for (last of ranksOf(list, element, from)) if (++count === max) break
  const isBeyond = (rank: number) => (from === 'LEFT' ? rank > last : rank < last)
  if (count > 0) list.elements.retain((entry, rank) => isBeyond(rank) || !isElement(entry, element))
  return count
}

function isElement({ bytes, valueStart, end }: Entry, element: Uint8Array): boolean {
  return equalBytes(bytes, valueStart, end, element, 0, element.length)
}

function find(context: CommandContext): void {
  const { args, out } = context
  let [rank, count, compared] = [1, null as number | null, 0]
  for (let at = 1; at < args.length; at += 2) {
    const option = context.word(at)
    if (at + 1 === args.length) throw new ReplyError(SYNTAX)
    if (option === 'RANK') {
      rank = context.number(at + 1)
      if (rank === 0) {
        throw new ReplyError(
          "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to " +
            'start from the end of the list',
        )
      }
    } else if (option === 'COUNT') count = context.count(at + 1, 0, "ERR COUNT can't be negative")
    else if (option === 'MAXLEN') compared = context.count(at + 1, 0, "ERR MAXLEN can't be negative")
    else throw new ReplyError(SYNTAX)
  }
  const list = context.find(context.keys[0], 'list')
  if (list === null) return count === null ? out.nothing() : out.array(0)
  const writeRanks = () => {
    let [skipped, found] = [0, 0]
    for (const match of ranksOf(list, args[0] as Uint8Array, rank > 0 ? 'LEFT' : 'RIGHT', compared || ALL)) {
      if (++skipped < Math.abs(rank)) continue
      out.integer(match)
      if (++found === (count ?? 1)) break
    }
    return found
  }
  if (count !== null) out.arrayOf(writeRanks)
  else if (writeRanks() === 0) out.nothing()
}

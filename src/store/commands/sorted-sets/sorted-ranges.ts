import { meter } from '../../base/meter.ts'
import { compareMetered } from '../../base/scratch.ts'
import type { Collection } from '../../keyspace/collection.ts'
import { MANY_ENTRIES } from '../../keyspace/collection-root.ts'
import type { Tree } from '../../tree/tree.ts'
import { type CommandContext, ReplyError, rangeOf, SYNTAX } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads, stores, writes } from '../handler/key-specs.ts'
import { readScore, SCORE_BYTES } from '../handler/scores.ts'
import { EMPTY_WALK } from '../sets/member-walks.ts'
import { leastSizeOf, rankKey, rankTree, removeRanks, storeRanked, writeRanked } from './sorted-members.ts'

const NOTHING = new Uint8Array(0)
const ALL = Number.POSITIVE_INFINITY

/** The commands on a range of a sorted set, which is given by ranks, by scores or by members. */
export const SORTED_RANGES: Declarations = {
  zcount: {
    spec: [4, reads(1), 'readonly fast'],
    help: ['key min max', 'Counts the members in a score range.'],
    run: (context) => countRange(context, scoreBounds(context, 0, 1)),
  },
  zlexcount: {
    spec: [4, reads(1), 'readonly fast'],
    help: ['key min max', 'Counts the members in a lexicographic range.'],
    run: (context) => countRange(context, memberBounds(context, 0, 1)),
  },
  zrange: {
    spec: [-4, reads(1), 'readonly'],
    help: [
      'key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]',
      'Returns the members in a range.',
    ],
    run: (context) => range(context, optionsOf(context, false)),
  },
  zrangestore: {
    spec: [-5, stores(1, 2), 'write denyoom'],
    help: ['new-key key min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]', 'Stores the result of ZRANGE.'],
    event: 'zrangestore',
    run: storeRange,
  },
  zrevrange: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key start stop [WITHSCORES]', 'Legacy form of ZRANGE REV.'],
    run: (context) => range(context, legacyOptions(context, 'index', true)),
  },
  zrangebyscore: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key min max [WITHSCORES] [LIMIT offset count]', 'Legacy form of ZRANGE BYSCORE.'],
    run: (context) => range(context, legacyOptions(context, 'score', false)),
  },
  zrevrangebyscore: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key max min [WITHSCORES] [LIMIT offset count]', 'Legacy form of ZRANGE BYSCORE REV.'],
    run: (context) => range(context, legacyOptions(context, 'score', true)),
  },
  zrangebylex: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key min max [LIMIT offset count]', 'Legacy form of ZRANGE BYLEX.'],
    run: (context) => range(context, legacyOptions(context, 'member', false)),
  },
  zrevrangebylex: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key max min [LIMIT offset count]', 'Legacy form of ZRANGE BYLEX REV.'],
    run: (context) => range(context, legacyOptions(context, 'member', true)),
  },
  zremrangebyrank: {
    spec: [4, writes(1), 'write deletes'],
    help: ['key start stop', 'Removes the members in a rank range.'],
    event: 'zremrangebyrank',
    run: (context) => removeRange(context, rankBounds(context, false)),
  },
  zremrangebyscore: {
    spec: [4, writes(1), 'write deletes'],
    help: ['key min max', 'Removes the members in a score range.'],
    event: 'zremrangebyscore',
    run: (context) => removeRange(context, scoreBounds(context, 0, 1)),
  },
  zremrangebylex: {
    spec: [4, writes(1), 'write deletes'],
    help: ['key min max', 'Removes the members in a lexicographic range.'],
    event: 'zremrangebylex',
    run: (context) => removeRange(context, memberBounds(context, 0, 1)),
  },
}

/** Finds the ranks `[from, to)` of a parsed range in a set. */
type Bounds = (set: Collection) => readonly [from: number, to: number]

function rankBounds(context: CommandContext, isReversed: boolean): Bounds {
  const [start, end] = [context.number(0), context.number(1)]
  return ({ count }) => {
    const [from, to] = rangeOf(start, end, count)
    return isReversed ? [count - to, count - from] : [from, to]
  }
}

/** The rank of the first entry whose key is at least `key`. */
function rankOf(tree: Tree, key: Uint8Array): number {
  const rank = tree.find(key)
  return rank < 0 ? ~rank : rank
}

function scoreBounds(context: CommandContext, lowAt: number, highAt: number): Bounds {
  const read = (at: number) => {
    const text = context.text(at)
    const isOpen = text.startsWith('(')
    const score = readScore(isOpen ? text.slice(1) : text)
    if (score === null) throw new ReplyError('ERR min or max is not a float')
    return { score, isOpen }
  }
  const [low, high] = [read(lowAt), read(highAt)]
  /** The rank of the first member with the score, or the rank after the last one. */
  const edge = (tree: Tree, score: number, isAfter: boolean) => {
    const key = rankKey(score, NOTHING)
    if (isAfter) for (let at = SCORE_BYTES - 1; at >= 0 && ++(key[at] as number) > 0xff; at--) key[at] = 0
    return rankOf(tree, key)
  }
  return (set) => {
    const from = edge(rankTree(set), low.score, low.isOpen)
    return [from, Math.max(from, edge(rankTree(set), high.score, !high.isOpen))]
  }
}

/** A lexicographic range is only meaningful if all members have the same score. */
function memberBounds(context: CommandContext, lowAt: number, highAt: number): Bounds {
  const read = (at: number) => {
    const given = context.args[at] as Uint8Array
    const kind = String.fromCharCode(given[0] ?? 0)
    const isEnd = (kind === '-' || kind === '+') && given.length === 1
    if (!isEnd && kind !== '(' && kind !== '[') throw new ReplyError('ERR min or max not valid string range item')
    return { kind, member: given.subarray(1) }
  }
  const [low, high] = [read(lowAt), read(highAt)]
  const edge = (set: Collection, { kind, member }: ReturnType<typeof read>, isAfter: boolean) => {
    if (kind === '-') return 0
    if (kind === '+') return set.count
    let [low, high] = [0, set.count]
    while (low < high) {
      const middle = (low + high) >>> 1
      const { bytes, keyStart, keyEnd } = rankTree(set).at(middle)
      const order = compareMetered(bytes, keyStart + SCORE_BYTES, keyEnd, member, 0, member.length)
      if (order < 0 || (order === 0 && isAfter)) low = middle + 1
      else high = middle
    }
    return low
  }
  return (set) => {
    const from = edge(set, low, low.kind === '(')
    return [from, Math.max(from, edge(set, high, high.kind === '['))]
  }
}

type By = 'index' | 'score' | 'member'

interface RangeOptions {
  readonly by: By
  readonly isReversed: boolean
  readonly hasScores: boolean
  readonly offset: number
  readonly count: number
}

/** Parses the options of `ZRANGE` and `ZRANGESTORE`, which follow the two bounds. */
function optionsOf(context: CommandContext, isStored: boolean): RangeOptions {
  let [by, isReversed, hasScores, offset, count] = ['index' as By, false, false, 0, ALL]
  let hasLimit = false
  for (let at = 2; at < context.args.length; at++) {
    const option = context.word(at)
    if (option === 'BYSCORE') by = 'score'
    else if (option === 'BYLEX') by = 'member'
    else if (option === 'REV') isReversed = true
    else if (option === 'WITHSCORES' && !isStored) hasScores = true
    else if (option === 'LIMIT' && at + 2 < context.args.length) {
      offset = context.number(++at)
      count = context.number(++at)
      if (count < 0) count = ALL
      hasLimit = true
    } else throw new ReplyError(SYNTAX)
  }
  if (hasLimit && by === 'index') {
    throw new ReplyError('ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX')
  }
  if (hasScores && by === 'member') {
    throw new ReplyError('ERR syntax error, WITHSCORES not supported in combination with BYLEX')
  }
  return { by, isReversed, hasScores, offset, count }
}

/** Parses the options of the older commands, whose names imply the kind and the direction of the range. */
function legacyOptions(context: CommandContext, by: By, isReversed: boolean): RangeOptions {
  let [hasScores, offset, count] = [false, 0, ALL]
  for (let at = 2; at < context.args.length; at++) {
    const option = context.word(at)
    if (option === 'WITHSCORES' && by !== 'member') hasScores = true
    else if (option === 'LIMIT' && at + 2 < context.args.length && by !== 'index') {
      offset = context.number(++at)
      count = context.number(++at)
      if (count < 0) count = ALL
    } else throw new ReplyError(SYNTAX)
  }
  return { by, isReversed, hasScores, offset, count }
}

/** The members of the sorted set at a key that the options select: the ranks `[from, to)`. Null if there are none. */
function select(
  context: CommandContext,
  key: Uint8Array | undefined,
  { by, isReversed, offset, count }: RangeOptions,
): { readonly tree: Tree; readonly from: number; readonly to: number } | null {
  const [lowAt, highAt] = isReversed ? [1, 0] : [0, 1]
  const bounds =
    by === 'index'
      ? rankBounds(context, isReversed)
      : (by === 'score' ? scoreBounds : memberBounds)(context, lowAt, highAt)
  const set = context.find(key, 'zset')
  if (set === null || offset < 0) return null
  const [low, high] = bounds(set)
  const from = isReversed ? Math.max(low, high - offset - count) : low + offset
  const to = isReversed ? high - offset : Math.min(high, low + offset + count)
  return from < to ? { tree: rankTree(set), from, to } : null
}

function range(context: CommandContext, options: RangeOptions): void {
  const found = select(context, context.keys[0], options)
  if (found === null) return context.out.array(0)
  const { tree, from, to } = found
  const entries = options.isReversed ? tree.reversed(from, to) : tree.entries(from, to)
  writeRanked(context.out, entries, to - from, options.hasScores)
}

function storeRange(context: CommandContext): void {
  const found = select(context, context.keys[1], optionsOf(context, true))
  if (found === null) return storeRanked(context, EMPTY_WALK, 0)
  const { tree, from, to } = found
  if (to - from > MANY_ENTRIES && context.look(context.keys[0] as Uint8Array) === null) {
    meter.willGrow(leastSizeOf(tree, from, to))
  }
  let rank = from
  storeRanked(context, { next: () => (rank < to ? tree.at(rank++) : null) }, to - from)
}

function countRange(context: CommandContext, bounds: Bounds): void {
  const set = context.find(context.keys[0], 'zset')
  const [from, to] = set === null ? [0, 0] : bounds(set)
  context.out.integer(to - from)
}

function removeRange(context: CommandContext, bounds: Bounds): void {
  const set = context.find(context.keys[0], 'zset')
  const [from, to] = set === null ? [0, 0] : bounds(set)
  if (set !== null) removeRanks(set, from, to)
  context.out.integer(to - from)
}

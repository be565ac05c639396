import { compareBytes } from '../../consensus/execution/bytes.ts'
import { counted, inputs, reads, stores, withDestination, writes } from '../redis/key-specs.ts'
import type { Rows } from '../redis/row.ts'
import type { Collection } from './collection.ts'
import { combined, hasScores, type Scored } from './combined-sets.ts'
import { type CommandContext, ELEMENT_BYTES, ReplyError, rangeOf, SYNTAX, shown } from './command-context.ts'
import { type Entry, entryOf } from './entries.ts'
import { countOf } from './list.ts'
import { chosen } from './member-walks.ts'
import { HASH_BYTES, memberKey, randomRanks, scan, writeMember } from './members.ts'
import { readScore, SCORE_BYTES, scoreAt, scoreText, writeScore } from './scores.ts'
import { limitOf } from './set.ts'
import type { Tree } from './tree.ts'

const NOTHING = new Uint8Array(0)
const ALL = Number.POSITIVE_INFINITY
const NO_NUMBER = 'ERR resulting score is not a number (NaN)'

/**
 * Sorted sets. The first tree leads from a member to its score; in the second one the score stands in front of the
 * member, so its places are the ranks.
 */
export const SORTED_SETS: Rows = {
  zadd: {
    spec: [-4, writes(1), 'write denyoom fast'],
    help: [
      'key [NX | XX] [GT | LT] [CH] [INCR] score member [score member …]',
      'Adds members, or changes their scores.',
    ],
    run: add,
  },
  zincrby: {
    spec: [4, writes(1), 'write denyoom fast'],
    help: ['key increment member', 'Increments the score of a member.'],
    run: (context) => {
      const step = context.score(0)
      const set = context.open(context.keys[0], 'zset')
      const member = context.args[1] as Uint8Array
      const present = scoreOf(set, member)
      const score = (present ?? 0) + step
      if (Number.isNaN(score)) throw new ReplyError(NO_NUMBER)
      put(set, member, score, present)
      if (score !== present) set.save()
      context.out.double(scoreText(score))
    },
  },
  zrem: {
    spec: [-3, writes(1), 'write fast'],
    help: ['key member [member …]', 'Removes members.'],
    run: (context) => {
      const set = context.find(context.keys[0], 'zset')
      let count = 0
      for (const member of context.args) if (set !== null && remove(set, member)) count++
      if (count > 0) set?.save()
      context.out.integer(count)
    },
  },
  zcard: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Counts the members of a sorted set.'],
    run: (context) => context.out.integer(context.find(context.keys[0], 'zset')?.count ?? 0),
  },
  zscore: {
    spec: [3, reads(1), 'readonly fast'],
    help: ['key member', 'Returns the score of a member.'],
    run: (context) => writeScoreOf(context, context.find(context.keys[0], 'zset'), context.args[0]),
  },
  zmscore: {
    spec: [-3, reads(1), 'readonly fast'],
    help: ['key member [member …]', 'Returns the scores of several members.'],
    run: (context) => {
      const set = context.find(context.keys[0], 'zset')
      context.out.array(context.args.length)
      for (const member of context.args) writeScoreOf(context, set, member)
    },
  },
  zrank: {
    spec: [-3, reads(1), 'readonly fast'],
    help: ['key member [WITHSCORE]', 'Returns the rank of a member.'],
    run: (context) => rank(context, false),
  },
  zrevrank: {
    spec: [-3, reads(1), 'readonly fast'],
    help: ['key member [WITHSCORE]', 'Returns the rank of a member in descending order.'],
    run: (context) => rank(context, true),
  },
  zcount: {
    spec: [4, reads(1), 'readonly fast'],
    help: ['key min max', 'Counts the members in a score range.'],
    run: (context) => {
      const bounds = scoresFrom(context, 0, 1)
      const set = context.find(context.keys[0], 'zset')
      const [from, to] = set === null ? [0, 0] : bounds(set)
      context.out.integer(to - from)
    },
  },
  zlexcount: {
    spec: [4, reads(1), 'readonly fast'],
    help: ['key min max', 'Counts the members in a lexicographic range.'],
    run: (context) => {
      const bounds = membersFrom(context, 0, 1)
      const set = context.find(context.keys[0], 'zset')
      const [from, to] = set === null ? [0, 0] : bounds(set)
      context.out.integer(to - from)
    },
  },
  zrange: {
    spec: [-4, reads(1), 'readonly'],
    help: [
      'key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]',
      'Returns the members in a range.',
    ],
    run: (context) => range(context, context.keys[0], optionsOf(context, 2), reply),
  },
  zrangestore: {
    spec: [-5, stores(1, 2), 'write denyoom'],
    help: ['new-key key min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]', 'Stores the result of ZRANGE.'],
    run: (context) => range(context, context.keys[1], optionsOf(context, 2, true), store),
  },
  zrevrange: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key start stop [WITHSCORES]', 'Legacy form of ZRANGE REV.'],
    run: (context) => range(context, context.keys[0], withScores(context, 'index', true), reply),
  },
  zrangebyscore: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key min max [WITHSCORES] [LIMIT offset count]', 'Legacy form of ZRANGE BYSCORE.'],
    run: (context) => range(context, context.keys[0], withScores(context, 'score', false), reply),
  },
  zrevrangebyscore: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key max min [WITHSCORES] [LIMIT offset count]', 'Legacy form of ZRANGE BYSCORE REV.'],
    run: (context) => range(context, context.keys[0], withScores(context, 'score', true), reply),
  },
  zrangebylex: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key min max [LIMIT offset count]', 'Legacy form of ZRANGE BYLEX.'],
    run: (context) => range(context, context.keys[0], withScores(context, 'member', false), reply),
  },
  zrevrangebylex: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key max min [LIMIT offset count]', 'Legacy form of ZRANGE BYLEX REV.'],
    run: (context) => range(context, context.keys[0], withScores(context, 'member', true), reply),
  },
  zremrangebyrank: {
    spec: [4, writes(1), 'write deletes'],
    help: ['key start stop', 'Removes the members in a rank range.'],
    run: (context) => {
      const [start, end] = [context.number(0), context.number(1)]
      removeRange(context, ({ count }) => rangeOf(start, end, count))
    },
  },
  zremrangebyscore: {
    spec: [4, writes(1), 'write deletes'],
    help: ['key min max', 'Removes the members in a score range.'],
    run: (context) => removeRange(context, scoresFrom(context, 0, 1)),
  },
  zremrangebylex: {
    spec: [4, writes(1), 'write deletes'],
    help: ['key min max', 'Removes the members in a lexicographic range.'],
    run: (context) => removeRange(context, membersFrom(context, 0, 1)),
  },
  zpopmin: {
    spec: [-2, writes(1), 'write fast'],
    help: ['key [count]', 'Pops the members with the lowest scores.'],
    pops: { from: 'scores', namesKey: false },
    run: (context) => pop(context, 'MIN'),
  },
  zpopmax: {
    spec: [-2, writes(1), 'write fast'],
    help: ['key [count]', 'Pops the members with the highest scores.'],
    pops: { from: 'scores', namesKey: false },
    run: (context) => pop(context, 'MAX'),
  },
  zmpop: {
    spec: [-4, writes(counted(1)), 'write'],
    help: ['numkeys key [key …] MIN|MAX [COUNT count]', 'Pops from the first non-empty sorted set.'],
    pops: { from: 'scores', namesKey: true },
    run: (context) => popSome(context, endOf(context, 1), countOf(context, 2)),
  },
  // These wait at their port. Here they take what is there.
  bzpopmin: {
    spec: [-3, writes(1, -2), 'write'],
    help: ['key [key …] timeout', 'Blocking variant of ZPOPMIN.'],
    blocks: { type: 'zset', timeoutAt: -1 },
    pops: { from: 'scores', namesKey: true },
    run: (context) => popOne(context, 'MIN'),
  },
  bzpopmax: {
    spec: [-3, writes(1, -2), 'write'],
    help: ['key [key …] timeout', 'Blocking variant of ZPOPMAX.'],
    blocks: { type: 'zset', timeoutAt: -1 },
    pops: { from: 'scores', namesKey: true },
    run: (context) => popOne(context, 'MAX'),
  },
  bzmpop: {
    spec: [-5, writes(counted(2)), 'write'],
    help: ['timeout numkeys key [key …] MIN|MAX [COUNT count]', 'Blocking variant of ZMPOP.'],
    blocks: { type: 'zset', timeoutAt: 1 },
    pops: { from: 'scores', namesKey: true },
    run: (context) => popSome(context, endOf(context, 2), countOf(context, 3)),
  },
  zrandmember: {
    spec: [-2, reads(1), 'readonly'],
    help: ['key [count [WITHSCORES]]', 'Returns random members.'],
    run: random,
  },
  zscan: {
    spec: [-3, reads(1), 'readonly'],
    help: ['key cursor [MATCH pattern] [COUNT count]', 'Iterates over the members.'],
    run: (context) => {
      const set = context.find(context.keys[0], 'zset')
      scan(context, set?.elements, 2, ({ bytes, valueStart }) =>
        context.out.text(scoreText(scoreAt(bytes, valueStart))),
      )
    },
  },
  zunion: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: [
      'numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]',
      'Returns the union.',
    ],
    run: (context) => reply(context, combined(context, context.keys, 1, 'union'), hasScores(context)),
  },
  zinter: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: [
      'numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]',
      'Returns the intersection.',
    ],
    run: (context) => reply(context, combined(context, context.keys, 1, 'intersection'), hasScores(context)),
  },
  zdiff: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: ['numkeys key [key …] [WITHSCORES]', 'Returns the difference.'],
    run: (context) => reply(context, combined(context, context.keys, 1, 'difference'), hasScores(context)),
  },
  zunionstore: {
    spec: [-4, stores(withDestination(inputs(2))), 'write denyoom'],
    help: [
      'new-key numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]',
      'Stores the result of ZUNION.',
    ],
    run: (context) => store(context, combined(context, context.keys.slice(1), 1, 'union')),
  },
  zinterstore: {
    spec: [-4, stores(withDestination(inputs(2))), 'write denyoom'],
    help: [
      'new-key numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]',
      'Stores the result of ZINTER.',
    ],
    run: (context) => store(context, combined(context, context.keys.slice(1), 1, 'intersection')),
  },
  zdiffstore: {
    spec: [-4, stores(withDestination(inputs(2))), 'write denyoom'],
    help: ['new-key numkeys key [key …]', 'Stores the result of ZDIFF.'],
    run: (context) => store(context, combined(context, context.keys.slice(1), 1, 'difference')),
  },
  zintercard: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: ['numkeys key [key …] [LIMIT limit]', 'Counts the members of an intersection.'],
    run: (context) => {
      const sets = context.keys.map((key) => context.findSet(key))
      const max = limitOf(context, 1)
      const [min, ...others] = sets.some((set) => set === null) ? [] : (sets as Collection[]).sort(byCount)
      let count = 0
      for (const { key } of min?.elements.entries() ?? []) {
        context.spend((ELEMENT_BYTES + key.length) * others.length)
        if (others.every(({ elements }) => elements.find(key) >= 0) && ++count >= max) break
      }
      context.out.integer(count)
    },
  },
}

const byCount = (a: Collection, b: Collection) => a.count - b.count

function ranks(set: Collection): Tree {
  return set.tree(1)
}

/** The key in the tree of the scores. */
function rankKey(score: number, member: Uint8Array): Uint8Array {
  const key = new Uint8Array(SCORE_BYTES + member.length)
  writeScore(score, key, 0)
  key.set(member, SCORE_BYTES)
  return key
}

function scoredOf({ bytes, keyStart, keyEnd }: Entry): Scored {
  return { member: bytes.slice(keyStart + SCORE_BYTES, keyEnd), score: scoreAt(bytes, keyStart) }
}

function scoreOf(set: Collection | null, member: Uint8Array): number | null {
  const value = set?.elements.get(memberKey(member)) ?? null
  return value === null ? null : scoreAt(value, 0)
}

function writeScoreOf({ out }: CommandContext, set: Collection | null, member: Uint8Array | undefined): void {
  const score = scoreOf(set, member as Uint8Array)
  if (score === null) out.nothing()
  else out.double(scoreText(score))
}

function scoreBytes(score: number): Uint8Array {
  const bytes = new Uint8Array(SCORE_BYTES)
  writeScore(score, bytes, 0)
  return bytes
}

/** @param present the score that the member has; null if it is new */
function put(set: Collection, member: Uint8Array, score: number, present: number | null): void {
  if (present === score) return
  if (present !== null) ranks(set).delete(rankKey(present, member))
  const [key, rank] = [memberKey(member), rankKey(score, member)]
  set.elements.put(key, entryOf(key, scoreBytes(score)))
  ranks(set).put(rank, entryOf(rank, NOTHING))
}

function remove(set: Collection, member: Uint8Array): boolean {
  const score = scoreOf(set, member)
  if (score === null) return false
  ranks(set).delete(rankKey(score, member))
  return set.elements.delete(memberKey(member))
}

function add(context: CommandContext): void {
  const { args, out } = context
  const options = new Set<string>()
  let at = 0
  for (; /^(NX|XX|GT|LT|CH|INCR)$/.test(context.word(at)); at++) options.add(context.word(at))
  const has = (name: string) => options.has(name)
  const count = args.length - at
  if (count === 0 || count % 2 === 1) throw new ReplyError(SYNTAX)
  if (has('NX') && has('XX')) throw new ReplyError('ERR XX and NX options at the same time are not compatible')
  if ((has('GT') && has('LT')) || (has('NX') && (has('GT') || has('LT')))) {
    throw new ReplyError('ERR GT, LT, and/or NX options at the same time are not compatible')
  }
  if (has('INCR') && count > 2) throw new ReplyError('ERR INCR option supports a single increment-element pair')
  const scored: Scored[] = []
  for (; at < args.length; at += 2) scored.push({ score: context.score(at), member: args[at + 1] as Uint8Array })
  const set = context.open(context.keys[0], 'zset')
  let [added, changed] = [0, 0]
  let last: number | null = null
  for (const { score: given, member } of scored) {
    const present = scoreOf(set, member)
    const score = has('INCR') ? (present ?? 0) + given : given
    last = null
    if (present === null ? has('XX') : has('NX')) continue
    if (Number.isNaN(score)) throw new ReplyError(NO_NUMBER)
    if (present !== null && ((has('GT') && score <= present) || (has('LT') && score >= present))) continue
    last = score
    if (present === score) continue
    put(set, member, score, present)
    if (present === null) added++
    else changed++
  }
  if (added + changed > 0) set.save()
  if (!has('INCR')) out.integer(has('CH') ? added + changed : added)
  else if (last === null) out.nothing()
  else out.double(scoreText(last))
}

function rank(context: CommandContext, isReversed: boolean): void {
  const { out, args } = context
  if (args.length > 2 || (args.length === 2 && context.word(1) !== 'WITHSCORE')) throw new ReplyError(SYNTAX)
  const set = context.find(context.keys[0], 'zset')
  const member = args[0] as Uint8Array
  const score = scoreOf(set, member)
  if (set === null || score === null) return args.length === 2 ? out.noArray() : out.nothing()
  const place = ranks(set).find(rankKey(score, member))
  if (args.length === 2) out.array(2)
  out.integer(isReversed ? set.count - 1 - place : place)
  if (args.length === 2) out.double(scoreText(score))
}

/** The ranks of members, `[from, to)`. */
type Bounds = (set: Collection) => readonly [from: number, to: number]

/** The first rank of a key, or of what comes behind all that begin with it. */
function rankOf(tree: Tree, key: Uint8Array): number {
  const place = tree.find(key)
  return place < 0 ? ~place : place
}

function scoresFrom(context: CommandContext, lowAt: number, highAt: number): Bounds {
  const read = (at: number) => {
    const text = context.text(at)
    const isOpen = text.startsWith('(')
    const score = readScore(isOpen ? text.slice(1) : text)
    if (score === null) throw new ReplyError('ERR min or max is not a float')
    return { score, isOpen }
  }
  const [low, high] = [read(lowAt), read(highAt)]
  /** Before all members with the score, or behind them. */
  const edge = (tree: Tree, score: number, isBehind: boolean) => {
    const key = rankKey(score, NOTHING)
    if (isBehind) for (let at = SCORE_BYTES - 1; at >= 0 && ++(key[at] as number) > 0xff; at--) key[at] = 0
    return rankOf(tree, key)
  }
  return (set) => {
    const from = edge(ranks(set), low.score, low.isOpen)
    return [from, Math.max(from, edge(ranks(set), high.score, !high.isOpen))]
  }
}

/** For sets whose members all have the same score. */
function membersFrom(context: CommandContext, lowAt: number, highAt: number): Bounds {
  const read = (at: number) => {
    const given = context.args[at] as Uint8Array
    const kind = String.fromCharCode(given[0] ?? 0)
    const isEnd = (kind === '-' || kind === '+') && given.length === 1
    if (!isEnd && kind !== '(' && kind !== '[') throw new ReplyError('ERR min or max not valid string range item')
    return { kind, member: given.subarray(1) }
  }
  const [low, high] = [read(lowAt), read(highAt)]
  const edge = (set: Collection, { kind, member }: ReturnType<typeof read>, isBehind: boolean) => {
    if (kind === '-') return 0
    if (kind === '+') return set.count
    let [low, high] = [0, set.count]
    while (low < high) {
      const middle = (low + high) >>> 1
      const { bytes, keyStart, keyEnd } = ranks(set).at(middle)
      const order = compareBytes(bytes, keyStart + SCORE_BYTES, keyEnd, member, 0, member.length)
      if (order < 0 || (order === 0 && isBehind)) low = middle + 1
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

/** The options behind the two ends, which stand before `at`. */
function optionsOf(context: CommandContext, first: number, isStored = false): RangeOptions {
  let [by, isReversed, hasScores, offset, count] = ['index' as By, false, false, 0, ALL]
  let hasLimit = false
  for (let at = first; at < context.args.length; at++) {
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

/** For the older commands, whose names say what `ZRANGE` has options for. */
function withScores(context: CommandContext, by: By, isReversed: boolean): RangeOptions {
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

function range(
  context: CommandContext,
  key: Uint8Array | undefined,
  { by, isReversed, hasScores, offset, count }: RangeOptions,
  end: (context: CommandContext, found: readonly Scored[], hasScores: boolean) => void,
): void {
  const [low, high] = isReversed && by !== 'index' ? [1, 0] : [0, 1]
  let bounds: Bounds
  if (by === 'score') bounds = scoresFrom(context, low, high)
  else if (by === 'member') bounds = membersFrom(context, low, high)
  else {
    const [start, end] = [context.number(0), context.number(1)]
    bounds = (set) => {
      const [from, to] = rangeOf(start, end, set.count)
      return isReversed ? [set.count - to, set.count - from] : [from, to]
    }
  }
  const set = context.find(key, 'zset')
  if (set === null || offset < 0) return end(context, [], hasScores)
  const [from, to] = bounds(set)
  const [first, last] = isReversed
    ? [Math.max(from, to - offset - count), Math.max(from, to - offset)]
    : [Math.min(to, from + offset), Math.min(to, from + offset + count)]
  const entries = isReversed ? ranks(set).reversed(first, last) : ranks(set).entries(first, last)
  end(context, Array.from(entries, scoredOf), hasScores)
}

function reply({ out }: CommandContext, found: readonly Scored[], hasScores: boolean): void {
  if (hasScores) out.pairs(found.length)
  else out.array(found.length)
  for (const { member, score } of found) {
    if (hasScores) out.pair()
    out.bytes(member)
    if (hasScores) out.double(scoreText(score))
  }
}

/** They become the set of the first key, whatever it had. */
function store(context: CommandContext, found: readonly Scored[]): void {
  const set = context.make(context.keys[0] as Uint8Array, 'zset')
  const ranked = found.map(({ member, score }) => ({ key: rankKey(score, member), value: NOTHING }))
  const members = found.map(({ member, score }) => ({ key: memberKey(member), value: scoreBytes(score) }))
  for (const [at, unsorted] of [members, ranked].entries()) {
    const sorted = unsorted.sort((a, b) => compareBytes(a.key, 0, a.key.length, b.key, 0, b.key.length))
    const entries = sorted.map(({ key, value }) => entryOf(key, value))
    set.tree(at).splice(0, 0, entries)
  }
  context.store(set)
}

function removeRange(context: CommandContext, bounds: Bounds): void {
  const set = context.find(context.keys[0], 'zset')
  const [from, to] = set === null ? [0, 0] : bounds(set)
  if (set !== null && from < to) {
    removeRanks(set, from, to)
    set.save()
  }
  context.out.integer(to - from)
}

function removeRanks(set: Collection, from: number, to: number): void {
  if ((to - from) * MANY > set.count) {
    const others = chosen(set, isOutside(ranks(set), from, to))
    set.elements.splice(0, set.count)
    set.elements.fill(others)
  } else {
    const members = Array.from(ranks(set).entries(from, to), ({ bytes, keyStart, keyEnd }) =>
      memberKey(bytes.subarray(keyStart + SCORE_BYTES, keyEnd)),
    )
    for (const key of members) set.elements.delete(key)
  }
  ranks(set).splice(from, to)
}

/** If more than one of so many members go, the others are rewritten: sooner than to look for each that goes. */
const MANY = 32

/** Tells whether a member, with its score, has none of these ranks. */
function isOutside(tree: Tree, from: number, to: number): (entry: Entry) => boolean {
  const [first, last] = [tree.at(from).key.slice(), tree.at(to - 1).key.slice()]
  const compare = ({ bytes, keyStart, keyEnd, valueStart }: Entry, rank: Uint8Array) =>
    compareBytes(bytes, valueStart, valueStart + SCORE_BYTES, rank, 0, SCORE_BYTES) ||
    compareBytes(bytes, keyStart + HASH_BYTES, keyEnd, rank, SCORE_BYTES, rank.length)
  return (entry) => compare(entry, first) < 0 || compare(entry, last) > 0
}

type End = 'MIN' | 'MAX'

function endOf(context: CommandContext, at: number): End {
  const end = context.word(at)
  if (end === 'MIN' || end === 'MAX') return end
  throw new ReplyError(SYNTAX)
}

/** Takes up to `count` members from an end. */
function take(set: Collection, end: End, count: number): Scored[] {
  const taken = Math.min(count, set.count)
  const from = end === 'MIN' ? 0 : set.count - taken
  const entries = end === 'MIN' ? ranks(set).entries(0, taken) : ranks(set).reversed(from)
  const found = Array.from(entries, scoredOf)
  if (taken > 0) {
    removeRanks(set, from, from + taken)
    set.save()
  }
  return found
}

function pop(context: CommandContext, end: End): void {
  const { out, args } = context
  if (args.length > 1) throw new ReplyError(SYNTAX)
  const count = args.length === 1 ? context.count(0, 0, 'ERR value is out of range, must be positive') : null
  const set = context.find(context.keys[0], 'zset')
  const found = set === null ? [] : take(set, end, count ?? 1)
  if (count !== null) return reply(context, found, true)
  // Alone, a member and its score are one list in both versions.
  out.array(2 * found.length)
  for (const { member, score } of found) {
    out.bytes(member)
    out.double(scoreText(score))
  }
}

/** The first of the sets that has something gives members: the reply is its key, and these with their scores. */
function popSome(context: CommandContext, end: End, count: number): void {
  const { out } = context
  for (const key of context.keys) {
    const set = context.find(key, 'zset')
    if (set === null) continue
    const found = take(set, end, count)
    out.array(2)
    out.bytes(shown(key))
    out.array(found.length)
    for (const { member, score } of found) {
      out.array(2)
      out.bytes(member)
      out.double(scoreText(score))
    }
    return
  }
  out.noArray()
}

function popOne(context: CommandContext, end: End): void {
  const { out } = context
  for (const key of context.keys) {
    const set = context.find(key, 'zset')
    if (set === null) continue
    const [found] = take(set, end, 1) as [Scored]
    out.array(3)
    out.bytes(shown(key))
    out.bytes(found.member)
    return out.double(scoreText(found.score))
  }
  out.noArray()
}

function random(context: CommandContext): void {
  const { out, args } = context
  const count = args.length > 0 ? context.number(0) : null
  if (args.length > 2 || (args.length === 2 && context.word(1) !== 'WITHSCORES')) throw new ReplyError(SYNTAX)
  const set = context.find(context.keys[0], 'zset')
  if (set === null) return count === null ? out.nothing() : out.array(0)
  if (count === null) return writeMember(context, set.elements.at(context.random(set.count)))
  const found = randomRanks(context, count, set.count).map((place) => {
    const one = scoredOf(ranks(set).at(place))
    context.spend(one.member.length)
    return one
  })
  reply(context, found, args.length === 2)
}

import type { Collection } from '../../keyspace/collection.ts'
import type { Entry, Walk } from '../../tree/entries.ts'
import { type CommandContext, ReplyError, SYNTAX } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { EntryBuffer } from '../handler/entry-buffer.ts'
import { inputs, reads, stores, withDestination } from '../handler/key-specs.ts'
import { HASH_BYTES } from '../handler/members.ts'
import { scoreAt, scoreText } from '../handler/scores.ts'
import { compareKeys, intersection, type Key, mergeWalks } from '../sets/member-walks.ts'
import { limitOf, writeCount } from '../sets/sets.ts'
import { storeRanked, writeRankedMember } from './sorted-members.ts'

/** The commands that combine sorted sets. They accept plain sets too, whose members have the score 1. */
export const COMBINED_SETS: Declarations = {
  zunion: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: [
      'numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]',
      'Returns the union.',
    ],
    run: (context) => reply(context, union),
  },
  zinter: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: [
      'numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]',
      'Returns the intersection.',
    ],
    run: (context) => reply(context, common),
  },
  zdiff: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: ['numkeys key [key …] [WITHSCORES]', 'Returns the difference.'],
    run: (context) => reply(context, difference),
  },
  zunionstore: {
    spec: [-4, stores(withDestination(inputs(2))), 'write denyoom'],
    help: [
      'new-key numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]',
      'Stores the result of ZUNION.',
    ],
    event: 'zunionstore',
    run: (context) => store(context, union),
  },
  zinterstore: {
    spec: [-4, stores(withDestination(inputs(2))), 'write denyoom'],
    help: [
      'new-key numkeys key [key …] [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]',
      'Stores the result of ZINTER.',
    ],
    event: 'zinterstore',
    run: (context) => store(context, common),
  },
  zdiffstore: {
    spec: [-4, stores(withDestination(inputs(2))), 'write denyoom'],
    help: ['new-key numkeys key [key …]', 'Stores the result of ZDIFF.'],
    event: 'zdiffstore',
    run: (context) => store(context, difference),
  },
  zintercard: {
    spec: [-3, reads(inputs(1)), 'readonly'],
    help: ['numkeys key [key …] [LIMIT limit]', 'Counts the members of an intersection.'],
    run: (context) => {
      const sets = context.keys.map((key) => context.findSet(key))
      writeCount(context, limitOf(context, 1), intersection(sets))
    },
  },
}

type Aggregate = (a: number, b: number) => number

const sum: Aggregate = (a, b) => (Number.isNaN(a + b) ? 0 : a + b)

/** As in Redis, the sum of opposite infinities is 0, and `MIN` and `MAX` ignore NaN. */
const AGGREGATES: ReadonlyMap<string, Aggregate> = new Map([
  ['SUM', sum],
  ['MIN', (a, b) => (b < a ? b : a)],
  ['MAX', (a, b) => (b > a ? b : a)],
])

interface Source {
  /** Null if the key does not exist. */
  readonly set: Collection | null
  readonly weight: number
}

interface Operands {
  readonly sources: readonly Source[]
  readonly aggregate: Aggregate
  readonly isStored: boolean
}

/** Returns the result as unsorted entries of a rank tree. */
type Combination = (operands: Operands) => EntryBuffer

function reply(context: CommandContext, combine: Combination): void {
  const { out } = context
  const result = combine(operandsOf(context, combine, false))
  const hasScores = context.word(context.args.length - 1) === 'WITHSCORES'
  if (hasScores) out.pairs(result.count)
  else out.array(result.count)
  for (const index of result.order()) {
    const entry = result.at(index)
    if (hasScores) out.pair()
    writeRankedMember(out, entry)
    if (hasScores) out.double(scoreText(signedScore(entry)))
  }
}

function store(context: CommandContext, combine: Combination): void {
  const result = combine(operandsOf(context, combine, true))
  storeRanked(context, result.sorted(), result.count)
}

function operandsOf(context: CommandContext, combine: Combination, isStored: boolean): Operands {
  // A wrong type is reported before an error in the options.
  const sets = context.keys.slice(isStored ? 1 : 0).map((key) => context.findSet(key))
  const hasOptions = combine !== difference
  let weights = sets.map(() => 1)
  let aggregate = sum
  for (let at = 1; at < context.args.length; at++) {
    const option = context.word(at)
    if (option === 'WEIGHTS' && hasOptions && at + sets.length < context.args.length) {
      weights = sets.map(() => context.score(++at, 'ERR weight value is not a float'))
    } else if (option === 'AGGREGATE' && hasOptions && AGGREGATES.has(context.word(at + 1))) {
      aggregate = AGGREGATES.get(context.word(++at)) as Aggregate
    } else if (option !== 'WITHSCORES' || isStored) throw new ReplyError(SYNTAX)
  }
  const sources = sets.map((set, at) => ({ set, weight: weights[at] as number }))
  // A sum of infinities or of fractions depends on its order. Redis starts with the smallest set.
  if (hasOptions) sources.sort((a, b) => countOf(a) - countOf(b))
  return { sources, aggregate, isStored }
}

function union({ sources, aggregate, isStored }: Operands): EntryBuffer {
  const result = new EntryBuffer(sources.reduce((total, source) => total + countOf(source), 0))
  const members = mergeWalks(sources.map(scoredMembers), true)
  for (let next = members.next(); next !== null;) {
    const member = next
    let { score } = member
    for (next = members.next(); next !== null && compareKeys(member, next) === 0; next = members.next()) {
      score = aggregate(score, next.score)
    }
    add(result, member, score, isStored)
  }
  return result
}

/** The members of a source with their weighted scores. Each stays valid until the set changes. */
function scoredMembers({ set, weight }: Source): Walk<Key & { readonly score: number }> {
  let rank = 0
  return {
    next() {
      if (set === null || rank === set.elements.count) return null
      const { bytes, keyStart, keyEnd, valueStart, end } = set.elements.at(rank++)
      return { bytes, keyStart, keyEnd, score: weighted(scoreIn(bytes, valueStart, end), weight) }
    },
  }
}

function common({ sources, aggregate, isStored }: Operands): EntryBuffer {
  const [smallest, ...others] = sources as [Source, ...Source[]]
  const result = new EntryBuffer(countOf(smallest))
  for (const { bytes, keyStart, keyEnd, valueStart, end } of smallest.set?.elements.entries() ?? []) {
    const key = bytes.subarray(keyStart, keyEnd)
    let score = weighted(scoreIn(bytes, valueStart, end), smallest.weight)
    const isInAll = others.every(({ set, weight }) => {
      const value = set?.elements.get(key) ?? null
      if (value !== null) score = aggregate(score, weight * scoreIn(value, 0, value.length))
      return value !== null
    })
    if (isInAll) add(result, { bytes, keyStart, keyEnd }, score, isStored)
  }
  return result
}

function difference({ sources, isStored }: Operands): EntryBuffer {
  const first = sources[0] as Source
  const others = sources.slice(1).flatMap(({ set }) => set ?? [])
  const result = new EntryBuffer(countOf(first))
  for (const { bytes, keyStart, keyEnd, valueStart, end } of first.set?.elements.entries() ?? []) {
    const key = bytes.subarray(keyStart, keyEnd)
    if (others.some(({ elements }) => elements.find(key) >= 0)) continue
    add(result, { bytes, keyStart, keyEnd }, scoreIn(bytes, valueStart, end), isStored)
  }
  return result
}

/** The value of an entry whose score is -0. A weight can produce that score, and a reply shows its sign. */
const NEGATIVE_ZERO = Uint8Array.of(1)

/** Adds a rank entry for the member with this key. */
function add(result: EntryBuffer, { bytes, keyStart, keyEnd }: Key, score: number, isStored: boolean): void {
  result
    .appendScore(score)
    .append(bytes, keyStart + HASH_BYTES, keyEnd)
    .endKey()
  if (!isStored && Object.is(score, -0)) result.append(NEGATIVE_ZERO)
  result.endEntry()
}

/** The score that {@link add} was given. */
function signedScore({ bytes, keyStart, valueStart, end }: Entry): number {
  return valueStart < end ? -0 : scoreAt(bytes, keyStart)
}

function countOf({ set }: Source): number {
  return set?.count ?? 0
}

/** As in Redis, infinity times 0 is 0. */
function weighted(score: number, weight: number): number {
  return Number.isNaN(score * weight) ? 0 : score * weight
}

/** The score in the value `bytes[start, end)` of a member, which is empty in a plain set. */
function scoreIn(bytes: Uint8Array, start: number, end: number): number {
  return start === end ? 1 : scoreAt(bytes, start)
}

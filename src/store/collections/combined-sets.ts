import { compareBytes, latin1 } from '../../consensus/execution/bytes.ts'
import { type CommandContext, ELEMENT_BYTES, ReplyError, SYNTAX } from './command-context.ts'
import { memberKey, memberOf } from './members.ts'
import { scoreAt } from './scores.ts'

/** A member with its score. */
export interface Scored {
  readonly member: Uint8Array
  readonly score: number
}

type Combination = 'union' | 'intersection' | 'difference'

const AGGREGATES: { readonly [name: string]: (a: number, b: number) => number } = {
  // Of opposite infinities the sum is 0.
  SUM: (a, b) => (Number.isNaN(a + b) ? 0 : a + b),
  // What is no number changes nothing.
  MIN: (a, b) => (b < a ? b : a),
  MAX: (a, b) => (b > a ? b : a),
}

export function hasScores(context: CommandContext): boolean {
  return context.word(context.args.length - 1) === 'WITHSCORES'
}

/** Combines sets and sorted sets; options stand from an argument on. Ascending by score, and then by member. */
export function combined(
  context: CommandContext,
  keys: readonly Uint8Array[],
  first: number,
  how: Combination,
): Scored[] {
  // What is wrong with the options is said behind that.
  const sets = keys.map((key) => context.findSet(key))
  let weights = keys.map(() => 1)
  let aggregate = AGGREGATES.SUM as (a: number, b: number) => number
  const isStored = context.keys.length > keys.length
  for (let at = first; at < context.args.length; at++) {
    const option = context.word(at)
    if (option === 'WEIGHTS' && how !== 'difference' && at + keys.length < context.args.length) {
      const from = at + 1
      weights = keys.map((_, i) => context.score(from + i, 'ERR weight value is not a float'))
      at += keys.length
    } else if (option === 'AGGREGATE' && how !== 'difference' && AGGREGATES[context.word(at + 1)] !== undefined) {
      aggregate = AGGREGATES[context.word(++at)] as typeof aggregate
    } else if (option !== 'WITHSCORES' || isStored) throw new ReplyError(SYNTAX)
  }
  const sources = sets.map((set, at) => ({ set, weight: weights[at] as number }))
  // Sums of infinities and of fractions depend on the order: the smallest one is first.
  if (how !== 'difference') sources.sort((a, b) => (a.set?.count ?? 0) - (b.set?.count ?? 0))
  const scored = new Map<string, Scored>()
  for (const { set, weight } of how === 'union' ? sources : sources.slice(0, 1)) {
    context.spend(ELEMENT_BYTES * (set?.count ?? 0))
    for (const entry of set?.elements.entries() ?? []) {
      const member = memberOf(entry)
      const name = latin1(member)
      const score = weighted(entry.value, weight)
      const known = scored.get(name)
      scored.set(name, known ? { ...known, score: aggregate(known.score, score) } : { member: member.slice(), score })
    }
  }
  for (const [name, one] of how === 'union' ? [] : scored) {
    context.spend((ELEMENT_BYTES + one.member.length) * (sources.length - 1))
    const key = memberKey(one.member)
    let { score } = one
    const isIn = sources.slice(1).map(({ set, weight }) => {
      const value = set?.elements.get(key) ?? null
      if (value !== null && how === 'intersection') score = aggregate(score, weight * scoreIn(value))
      return value !== null
    })
    if (how === 'intersection' ? isIn.every((one) => one) : !isIn.includes(true)) scored.set(name, { ...one, score })
    else scored.delete(name)
  }
  return [...scored.values()].sort(
    (a, b) => a.score - b.score || compareBytes(a.member, 0, a.member.length, b.member, 0, b.member.length),
  )
}

/** The score of an entry, by its value, times a weight; infinity times 0 is 0. In a set each member has 1. */
function weighted(value: Uint8Array, weight: number): number {
  const score = weight * scoreIn(value)
  return Number.isNaN(score) ? 0 : score
}

function scoreIn(value: Uint8Array): number {
  return value.length === 0 ? 1 : scoreAt(value, 0)
}

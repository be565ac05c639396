import { TABLE } from '../../../../src/server/redis/commands/index.ts'
import { type Random, shuffled } from '../../../support/random.ts'
import { CALLS, type Call } from './calls.ts'

/** The calls of one client, which waits for no result. */
export interface Pipeline {
  readonly calls: readonly Call[]
  /** The time between two calls, in round trips; 0 if all are issued at once. */
  readonly gap: number
}

/** A pipeline repeats a few commands, because some costs appear only after many calls of one kind. */
const MAX_MIX = 8
const MAX_CALLS = 120

/** Staggered calls are spread over at most this many round trips. Each may be an instance, so there are fewer. */
const MAX_SPAN = 2
const MAX_STAGGERED_CALLS = 24

/** Draws pipelines that together contain every data command, and for a Redis connection also those of the port. */
export function drawPipelines(random: Random, isRedis: boolean): Pipeline[] {
  const commands = [...CALLS].filter(([name]) => isRedis || TABLE.named(name)?.data)
  const those = (isWanted: (call: Call) => boolean) =>
    commands.map(([, calls]) => calls.filter(isWanted)).filter(({ length }) => length > 0)
  const strings = ['get', 'set'].map((name) => (CALLS.get(name) as Call[]).slice(0, 1))
  // The slack of a costly call could hide the cost of others. After `SCRIPT FLUSH`, the port must learn scripts again.
  const isApart = ({ name, extra }: Call) => isRedis && (extra > 0 || name === 'script|flush')
  const pipelines = those(isApart).map((calls) => drawPipeline(random, [calls], strings, MAX_MIX))
  // Reads take another path unless a write is in flight, so they are dealt a second time, among themselves.
  const reads = those((call) => !isApart(call) && TABLE.named(call.name)?.data?.isWrite === false)
  for (const cards of [those((call) => !isApart(call)), reads]) {
    for (const deck = shuffled(random, cards); deck.length > 0;) {
      const mix = [...deck.splice(0, 1 + random.below(MAX_MIX)), ...strings.filter(() => random.chance(0.4))]
      pipelines.push(drawPipeline(random, mix, mix, MAX_CALLS))
    }
  }
  return shuffled(random, pipelines)
}

/** Draws one call of each command in `once`, and up to `max` calls of those in `often`. */
function drawPipeline(random: Random, once: readonly Call[][], often: readonly Call[][], max: number): Pipeline {
  const isStaggered = random.chance(0.5)
  const length = random.below(1 + (isStaggered ? Math.min(max, MAX_STAGGERED_CALLS) : max))
  const commands = [...once, ...Array.from({ length }, () => random.pick(often))]
  const drawn = shuffled(random, commands).map((choices) => random.pick(choices))
  const calls = random.chance(0.25) ? drawn.map(inTransaction) : drawn
  return { calls, gap: isStaggered ? (MAX_SPAN * random.next()) / calls.length : 0 }
}

/** Wraps a call of an ordinary data command in `MULTI`, and leaves any other as it is. */
function inTransaction(call: Call): Call {
  if (call.extra > 0 || TABLE.named(call.name)?.data === null) return call
  return { ...call, commands: [['multi'], ...call.commands, ['exec']] }
}

import type { Model } from '../../../../../proof/language.ts'
import { loadModel } from '../../../../../proof/models.ts'
import type { Counters } from '../../../simulator/counters.ts'
import type { Recording } from './recording.ts'
import { Replay } from './replay.ts'

let model: Model | undefined

/** Returns the name of the counter for an action of the model, or for a rare case. */
export const counterOf = (what: string) => `order.model: ${what}`

/**
 * Stops the recording when `run` has ended, and replays each of its epochs as a run of `proof/order.model`.
 *
 * Each epoch is a run of its own, so nothing checks how it follows the one before. Consensus is not replayed step by
 * step: its decisions only have to keep the theorems that the model assumes. Only quorum reads are replayed.
 *
 * @param counters gets how often each action was taken, and each rare case was reached
 * @throws {Nonconformance} if the model refuses a step; otherwise what `run` has thrown
 */
export async function conform(seed: number, recording: Recording, counters: Counters, run: () => unknown) {
  const failures: unknown[] = []
  try {
    await run()
  } catch (error) {
    failures.push(error)
  }
  recording.stop()
  model ??= loadModel('order')
  const count = (what: string) => counters.add(counterOf(what))
  try {
    for (const trace of recording.traces.values()) {
      new Replay(model, trace, { seed, renumbers: recording.driver.renumbers === true, count }).run()
      count(trace.isCut ? 'epochs that are checked in part' : 'epochs')
    }
  } catch (refusal) {
    // A refused step precedes the failure that it causes, so it is reported first.
    for (const failure of failures) (refusal as Error).message += `\nThe run has also failed a check: ${failure}`
    throw refusal
  }
  for (const failure of failures) throw failure
}

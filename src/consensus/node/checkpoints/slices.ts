import { Budget } from '../../execution/batch-execution.ts'
import type { Clock } from '../clock.ts'

/** About 10 ms for a machine as fast as the key-value store. */
export const WORK_PER_TURN = 8 << 20

/** Whatever its work, nothing takes more of a turn than this: peers that wait for this replica must not suspect it. */
const TURN_MS = 20

/** What one kind of work may take of each turn. */
export function turnBudget(clock: Clock, work = WORK_PER_TURN): Budget {
  return new Budget({ work, ms: TURN_MS, now: () => clock.now() })
}

/** How much is done in one turn, in ms. */
const SLICE_MS = 5

/**
 * Takes the steps of a long piece of work, some in each turn of the event loop.
 *
 * @param goesOn called between two turns; throws if nobody needs the rest any more
 */
export async function inSlices(steps: Iterable<unknown>, clock: Clock, goesOn = () => {}): Promise<void> {
  let end = clock.now() + SLICE_MS
  for (const _ of steps) {
    if (clock.now() < end) continue
    await new Promise<void>((resolve) => clock.soon(resolve))
    goesOn()
    end = clock.now() + SLICE_MS
  }
}

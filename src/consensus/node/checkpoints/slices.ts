import type { Clock } from '../../base/clock.ts'
import { Budget, type LongCommandListener } from '../../execution/batch-execution.ts'
import type { StateMachine } from '../../execution/machine.ts'

/** The work of one turn of the event loop, in bytes processed. The key-value store takes about 10 ms for it. */
export const WORK_PER_TURN = 8 << 20

/** The time limit per turn, however little work is reported, so that peers do not suspect this replica of failure. */
export const TURN_MS = 20

interface BudgetOptions {
  readonly clock: Pick<Clock, 'now'>
  readonly machine: StateMachine
  readonly workPerTurn?: number | undefined
}

/** The budget per turn for one kind of work. Only a machine with `keyspace` is trusted to report all of its work. */
export function turnBudget(options: BudgetOptions, listener?: LongCommandListener): Budget {
  const { clock, machine, workPerTurn: work = WORK_PER_TURN } = options
  return new Budget({ work, ms: TURN_MS, now: () => clock.now(), listener, mayBlock: machine.keyspace === undefined })
}

/** The time that {@link inSlices} spends per turn, in ms. */
const SLICE_MS = 5

/**
 * Runs the steps of a long task, spread over turns of the event loop.
 *
 * @param throwIfAborted called between turns; throws if the task is no longer needed
 */
export async function inSlices(steps: Iterable<unknown>, clock: Clock, throwIfAborted = () => {}): Promise<void> {
  let end = clock.now() + SLICE_MS
  for (const _ of steps) {
    if (clock.now() < end) continue
    await new Promise<void>((resolve) => clock.soon(resolve))
    throwIfAborted()
    end = clock.now() + SLICE_MS
  }
}

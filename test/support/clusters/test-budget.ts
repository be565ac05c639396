import { COMMAND_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import { MemoryBudget, type MemoryBudgetOptions, type WriteQueue } from '../../../src/consensus/flow/memory-budget.ts'
import { realClock } from '../../../src/consensus/node/base/clock.ts'

/** Returns a budget of 1 GiB on real time, for the test of a part that needs one. */
export function testBudget(options: Partial<MemoryBudgetOptions> = {}, queue?: () => WriteQueue): MemoryBudget {
  const defaults = { clientBudgetBytes: 1 << 30, commandLimits: COMMAND_LIMITS, requestTimeoutMs: 2000 }
  return new MemoryBudget({ ...defaults, clock: realClock, ...options }, queue)
}

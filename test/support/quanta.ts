import { Contender } from '../../src/consensus/flow/fair-queue.ts'
import type { MemoryBudget } from '../../src/consensus/flow/memory-budget.ts'

const BUSY_WORK = 1 << 30

/**
 * Acts as if heavy connections had filled the replica with their work, until the returned function is called. A heavy
 * connection then runs only one command each second.
 */
export function withholdQuanta({ scheduler }: MemoryBudget): () => void {
  const [{ room }, crowd] = [scheduler, new Contender()]
  Object.assign(scheduler, { room: () => ({ ...room(), work: 0 }) })
  scheduler.submitted(crowd, BUSY_WORK, BUSY_WORK)
  return () => {
    Object.assign(scheduler, { room })
    scheduler.charge(crowd, 0, BUSY_WORK, null)
  }
}

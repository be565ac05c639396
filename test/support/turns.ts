import type { MemoryBudget } from '../../src/consensus/node/flow/memory-budget.ts'

const BUSY_WORK = 1 << 30

/**
 * Acts as if heavy connections had filled the replica with their work, until the returned function is called. A heavy
 * connection then runs only one command each second.
 */
export function withholdTurns({ scheduler }: MemoryBudget): () => void {
  const { room } = scheduler
  scheduler.room = () => ({ work: 0, roundTripMs: 0 })
  scheduler.heavyWork += BUSY_WORK
  return () => {
    scheduler.room = room
    scheduler.heavyWork -= BUSY_WORK
  }
}

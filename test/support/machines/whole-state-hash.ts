import type { Executor } from '../../../src/consensus/execution/executor.ts'
import { endBatch } from '../../../src/consensus/execution/lifecycle.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { hashChunks } from '../../../src/core/base/chunks.ts'

/** Like `Executor.stateHash` between two batches, but never empty: it also reads a large or incremental snapshot. */
export function wholeStateHash(machine: StateMachine, executor: Executor): string {
  if (machine.checksums !== undefined) return executor.stateHash()
  endBatch(machine)
  return `${hashChunks(machine.snapshot())}-${executor.sessions.hash()}`
}

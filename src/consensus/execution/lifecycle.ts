/** The calls of the capability `lifecycle`. */

import { asError } from '../../core/base/errors.ts'
import type { StateMachine } from './machine.ts'
import { callMachine } from './user-code.ts'

/** Throws a plain `Error`, never an `EpaxosError`, so that no caller mistakes it for a failure that a retry cures. */
export function endBatch({ lifecycle }: StateMachine): void {
  if (lifecycle === undefined) return
  try {
    callMachine('endBatch', () => lifecycle.endBatch())
  } catch (cause) {
    throw new Error(`endBatch() of the state machine failed: ${asError(cause).message}`, { cause })
  }
}

/** Never rejects: the replica is closed in any case, and an earlier error must not be hidden. */
export async function closeMachine({ lifecycle }: StateMachine, warn: (message: string) => void): Promise<void> {
  try {
    await lifecycle?.close()
  } catch (cause) {
    warn(`failed to close the state machine: ${asError(cause).message}`)
  }
}

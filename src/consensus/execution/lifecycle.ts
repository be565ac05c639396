/** The calls of the capability `lifecycle`. */
import type { StateMachine } from './machine.ts'

/** Throws a plain `Error`, never an `EpaxosError`, so that no caller mistakes it for a failure that a retry cures. */
export function endBatch({ lifecycle }: StateMachine): void {
  try {
    lifecycle?.endBatch()
  } catch (cause) {
    throw new Error(`endBatch() of the state machine failed: ${messageOf(cause)}`, { cause })
  }
}

/** Never rejects: the replica is closed in any case, and an earlier error must not be hidden. */
export async function closeMachine({ lifecycle }: StateMachine, warn: (message: string) => void): Promise<void> {
  try {
    await lifecycle?.close()
  } catch (cause) {
    warn(`failed to close the state machine: ${messageOf(cause)}`)
  }
}

/** A machine may throw anything. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown)
}

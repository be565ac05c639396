import type { IncrementalRestore, StateMachine } from './machine.ts'
import { beginMachineRestore, captureMachine, type MachineSection, type MachineSnapshot } from './machine-snapshot.ts'
import type { SessionSnapshot } from './session-snapshot.ts'
import type { SessionRegistry } from './sessions.ts'

/** The sections of the replicated state, in the order in which they are written. */
export type ExecutedSection = MachineSection | 'sessions'

/** A snapshot of state and sessions, taken between two components and read incrementally while execution continues. */
export interface ExecutionSnapshot {
  /**
   * Each section is iterated once, in order. Each step does a small amount of work and may yield an empty chunk;
   * execution may continue between two steps.
   */
  readonly sections: readonly { readonly name: ExecutedSection; readonly chunks: Iterable<Uint8Array> }[]
  /** Whether the replica blocked for the entire snapshot, because the machine has no `capture`. */
  readonly stopped: boolean
  /** See `IncrementalSnapshot.waitingBytes`. */
  readonly waitingBytes: number
  /** Ends the snapshot, whether or not it was read completely. Idempotent. */
  release(): void
}

/** Throws like `captureMachine`, and then releases the sessions. */
export function captureExecution(machine: StateMachine, sessions: SessionSnapshot): ExecutionSnapshot {
  let snapshot: MachineSnapshot
  try {
    snapshot = captureMachine(machine)
  } catch (error) {
    sessions.release()
    throw error
  }
  return {
    sections: [...snapshot.sections, { name: 'sessions', chunks: sessions.chunks }],
    stopped: machine.incremental === undefined,
    get waitingBytes() {
      return snapshot.waitingBytes
    },
    release() {
      snapshot.release()
      sessions.release()
    },
  }
}

/** Reads a snapshot incrementally, alongside what the machine and the registry hold, and replaces that at the end. */
export function beginExecutionRestore(
  machine: StateMachine,
  registry: SessionRegistry,
  chunksOf: (section: ExecutedSection) => Iterable<Uint8Array>,
): IncrementalRestore {
  const sessions = registry.beginRestore(chunksOf('sessions'))
  const state = beginMachineRestore(machine, chunksOf)
  function* steps() {
    yield* sessions.steps
    yield* state.steps
  }
  return {
    steps: steps(),
    finish: () => {
      state.finish()
      sessions.finish()
    },
  }
}

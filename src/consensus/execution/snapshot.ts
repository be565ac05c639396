import { EpaxosError, ErrorCode } from '../base/errors.ts'
import { isBytes } from './bytes.ts'
import { coalesced } from './chunks.ts'
import type { IncrementalRestore, IncrementalSnapshot, StateMachine } from './machine.ts'
import type { SessionSnapshot } from './session-snapshot.ts'
import type { SessionRegistry } from './sessions.ts'

/** The sections of the replicated state, in the order in which they are written. */
export type ExecutedSection = 'machine' | 'sessions'

/** A snapshot of state and sessions, taken between two components and read incrementally while execution continues. */
export interface ExecutionSnapshot {
  /**
   * Each section is iterated once, in order. Each step does a small amount of work and may yield an empty chunk;
   * execution may continue between two steps.
   */
  readonly sections: readonly { readonly name: ExecutedSection; readonly chunks: Iterable<Uint8Array> }[]
  /** Whether the replica blocked for the entire snapshot, because the machine has no `capture`. */
  readonly stopped: boolean
  /** The bytes of the machine's state that are copied and not yet read. */
  readonly waitingBytes: number
  /** Ends the snapshot, whether or not it was read completely. Idempotent. */
  release(): void
}

export function captureExecution(machine: StateMachine, sessions: SessionSnapshot): ExecutionSnapshot {
  const snapshot = machine.incremental?.capture() ?? captureAtOnce(machine)
  return {
    sections: [
      { name: 'machine', chunks: snapshot.chunks },
      { name: 'sessions', chunks: sessions.chunks },
    ],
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

/** Reads a snapshot incrementally, alongside the current state and sessions. Both are replaced at the end. */
export function beginExecutionRestore(
  machine: StateMachine,
  registry: SessionRegistry,
  chunksOf: (section: ExecutedSection) => Iterable<Uint8Array>,
): IncrementalRestore {
  const sessions = registry.beginRestore(chunksOf('sessions'))
  const state = beginMachineRestore(machine, chunksOf('machine'))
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

/** A machine that cannot be restored in steps is restored at once, at the end. */
function beginMachineRestore(machine: StateMachine, chunks: Iterable<Uint8Array>): IncrementalRestore {
  return machine.incremental?.beginRestore(chunks) ?? { steps: [], finish: () => machine.restore(chunks) }
}

/**
 * Yields the chunks of `machine.snapshot()`. Throws an `EpaxosError` with code `configuration` for anything but byte
 * arrays: a string, or a single array instead of a list, would be stored incorrectly and go unnoticed until a restart.
 */
export function* snapshotChunks(machine: StateMachine): Iterable<Uint8Array> {
  const chunks: Partial<Iterable<Uint8Array>> | undefined = machine.snapshot()
  if (typeof chunks?.[Symbol.iterator] !== 'function') throw noChunk(chunks)
  for (const chunk of chunks as Iterable<Uint8Array>) {
    if (!isBytes(chunk)) throw noChunk(chunk)
    yield chunk
  }
}

function noChunk(given: unknown): EpaxosError {
  const why = `snapshot() of a state machine must return an iterable of Uint8Array chunks, got ${typeof given}`
  return new EpaxosError(ErrorCode.configuration, why)
}

/** The fallback for a machine without `capture`: copies its entire state at once. */
function captureAtOnce(machine: StateMachine): IncrementalSnapshot {
  let chunks = [...coalesced(snapshotChunks(machine))]
  function* take(): Iterable<Uint8Array> {
    for (let chunk = chunks.shift(); chunk !== undefined; chunk = chunks.shift()) yield chunk
  }
  return {
    chunks: take(),
    get waitingBytes() {
      return chunks.reduce((sum, { length }) => sum + length, 0)
    },
    release() {
      chunks = []
    },
  }
}

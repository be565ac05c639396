import { EpaxosError, ErrorCode } from '../errors.ts'
import { isBytes } from './bytes.ts'
import { gathered } from './chunks.ts'
import type { MachineImage, Restoring, StateMachine } from './machine.ts'
import type { SessionImage } from './session-image.ts'
import type { SessionTable } from './sessions.ts'

/** The parts of what is executed, in the order in which they are written. */
export type ExecutedSection = 'machine' | 'sessions'

/** State and sessions as of one moment between two components, read in pieces while execution goes on. */
export interface ExecutionImage {
  /**
   * Iterated once, one after the other. Each step does a small amount of work, and may give an empty chunk; execution
   * may go on between two steps.
   */
  readonly sections: readonly { readonly name: ExecutedSection; readonly chunks: Iterable<Uint8Array> }[]
  /** Whether the machine has stopped for its whole snapshot, because it offers no image. */
  readonly stopped: boolean
  /** Bytes of the machine that are copied and not read yet. */
  readonly waitingBytes: number
  /** The rest is not read, or everything was. Releasing twice is releasing. */
  release(): void
}

export function imageOf(machine: StateMachine, sessions: SessionImage): ExecutionImage {
  const image = machine.capture?.() ?? snapshotOf(machine)
  return {
    sections: [
      { name: 'machine', chunks: image.chunks },
      { name: 'sessions', chunks: sessions.chunks },
    ],
    stopped: machine.capture === undefined,
    get waitingBytes() {
      return image.waitingBytes
    },
    release() {
      image.release()
      sessions.release()
    },
  }
}

/** Reads an image in steps, beside the present state and sessions; both are replaced at the end. */
export function restoringOf(
  machine: StateMachine,
  table: SessionTable,
  chunksOf: (section: ExecutedSection) => Iterable<Uint8Array>,
): Restoring {
  const sessions = table.restoring(chunksOf('sessions'))
  const state = restoringMachine(machine, chunksOf('machine'))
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
function restoringMachine(machine: StateMachine, chunks: Iterable<Uint8Array>): Restoring {
  return machine.restoring?.(chunks) ?? { steps: [], finish: () => machine.restore(chunks) }
}

/**
 * The chunks of `machine.snapshot()`. Throws an `EpaxosError` with code `configuration` for anything but bytes: a text,
 * or a single array instead of a list, would be written as something else, and nobody would know before the next start.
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
  const why = `snapshot() of a state machine gives a list of chunks, each a Uint8Array, not ${typeof given}`
  return new EpaxosError(ErrorCode.configuration, why)
}

/** The image of a machine that has none of its own: all of its state, copied at once. */
function snapshotOf(machine: StateMachine): MachineImage {
  let chunks = [...gathered(snapshotChunks(machine))]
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

/**
 * The only way by which the state of a machine is stored and restored. No buffer is shared between the machine and the
 * replica, and a restore gets the chunks that the machine has yielded, however they were cut for storage.
 */

import { isBytes } from '../../core/base/bytes.ts'
import { ChunkReader, ChunkWriter, coalesced, inChunks } from '../../core/base/chunks.ts'
import { asError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { endBatch } from './lifecycle.ts'
import type { IncrementalRestore, IncrementalSnapshot, StateMachine } from './machine.ts'
import { callMachine } from './user-code.ts'

/**
 * `machine` holds the bytes of all chunks, and `lengths` a `u64` for each. `lengths` is empty for a machine with
 * `keyspace`, which accepts any chunking. `recent` holds its `Bookkeeping`, which backups omit.
 */
export const MACHINE_SECTIONS = ['machine', 'lengths', 'recent'] as const

const SMALL_CHUNK_BYTES = 16 << 10
const NO_BYTES = new Uint8Array(0)

const snapshotSizes = new WeakMap<StateMachine, number>()

export type MachineSection = (typeof MACHINE_SECTIONS)[number]

export interface MachineSnapshot extends Omit<IncrementalSnapshot, 'chunks'> {
  /** Each is iterated once, in order. A step throws an `EpaxosError` with code `storage` if the machine throws. */
  readonly sections: readonly { readonly name: MachineSection; readonly chunks: Iterable<Uint8Array> }[]
}

/**
 * Starts a snapshot. Throws an `EpaxosError` with code `storage` if the machine fails to, which leaves its state
 * intact; any other error is fatal. `release` never throws.
 */
export function captureMachine(machine: StateMachine): MachineSnapshot {
  endBatch(machine)
  const lengths: number[] = []
  const keepsLengths = machine.keyspace === undefined
  function* measured(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
    for (const chunk of chunks) {
      if (keepsLengths) lengths.push(chunk.length)
      yield chunk
    }
  }
  const { incremental } = machine
  const snapshot = guarded(() =>
    incremental === undefined ? copyAtOnce(measured(snapshotChunks(machine))) : incremental.capture(),
  )
  let isReleased = false
  function* read(): Generator<Uint8Array> {
    try {
      if (incremental === undefined) yield* snapshot.chunks
      else yield* copied(measured(checked(snapshot.chunks, 'capture()')))
      snapshot.release()
      isReleased = true
    } catch (cause) {
      throw snapshotError(cause)
    }
  }
  const chunks = read()
  return {
    sections: [
      { name: 'machine', chunks },
      { name: 'lengths', chunks: inChunks(lengths, (length, out) => out.u64(length)) },
      { name: 'recent', chunks: machine.keyspace?.bookkeeping?.capture() ?? [] },
    ],
    get waitingBytes() {
      try {
        return isReleased ? 0 : snapshot.waitingBytes
      } catch {
        // The figure only paces the snapshot, so a machine that fails to report it must not stop the replica.
        return 0
      }
    },
    release() {
      if (isReleased) return
      isReleased = true
      // The snapshot has failed or was abandoned, so a further error changes nothing.
      ignoringErrors(() => chunks.return(undefined))
      ignoringErrors(() => snapshot.release())
    },
  }
}

/**
 * Copies each chunk before the machine can overwrite it, in its next step or its next command. Small chunks are joined,
 * because each stored chunk has a fixed cost. Every step yields, so that the reader can end its turn.
 */
function* copied(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
  const out = new ChunkWriter()
  for (const chunk of chunks) {
    if (out.length === 0 && chunk.length >= SMALL_CHUNK_BYTES) yield new Uint8Array(chunk)
    else {
      out.bytes(chunk)
      yield out.full ? out.take() : NO_BYTES
    }
  }
  if (out.length > 0) yield out.take()
}

/** A machine without `incremental` is restored at once, at the end. */
export function beginMachineRestore(
  machine: StateMachine,
  chunksOf: (section: MachineSection) => Iterable<Uint8Array>,
): IncrementalRestore {
  const chunks = { [Symbol.iterator]: () => counted(machine, originalChunks(chunksOf)) }
  endBatch(machine)
  const restore = callMachine('beginRestore', () => machine.incremental?.beginRestore(chunks))
  const recent = machine.keyspace?.bookkeeping?.beginRestore(chunksOf('recent'))
  function* steps() {
    yield* recent?.steps ?? []
    yield* restore?.steps ?? []
  }
  return {
    steps: steps(),
    finish: () => {
      endBatch(machine)
      if (restore === undefined) callMachine('restore', () => machine.restore(chunks))
      else callMachine('finish', () => restore.finish())
      recent?.finish()
    },
  }
}

function* originalChunks(chunksOf: (section: MachineSection) => Iterable<Uint8Array>): Generator<Uint8Array> {
  const lengths = new ChunkReader(chunksOf('lengths'))
  if (lengths.hasEnded) return yield* chunksOf('machine')
  const source = new ChunkReader(chunksOf('machine'))
  while (!lengths.hasEnded) yield source.bytes(lengths.u64())
  source.end()
}

/**
 * Yields the chunks of `machine.snapshot()`. Throws an `EpaxosError` with code `configuration` for anything but byte
 * arrays: a string, or a single array instead of a list, would be stored incorrectly and go unnoticed until a restart.
 */
export function* snapshotChunks(machine: StateMachine): Iterable<Uint8Array> {
  yield* counted(machine, checked(machine.snapshot(), 'snapshot()'))
}

/** Returns the bytes that were read of the machine's latest `snapshot()`, or by a later restore; 0 before either. */
export function lastSnapshotBytes(machine: StateMachine): number {
  return snapshotSizes.get(machine) ?? 0
}

function* counted(machine: StateMachine, chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  snapshotSizes.set(machine, 0)
  for (const chunk of chunks) {
    snapshotSizes.set(machine, lastSnapshotBytes(machine) + chunk.length)
    yield chunk
  }
}

/** Throws now what the first checkpoint would. A machine with `incremental` does not need `snapshot`. */
export function trySnapshot(machine: StateMachine): void {
  if (machine.incremental !== undefined) return
  endBatch(machine)
  for (const _ of snapshotChunks(machine));
}

function* checked(chunks: Partial<Iterable<Uint8Array>> | undefined, method: string): Iterable<Uint8Array> {
  if (typeof chunks?.[Symbol.iterator] !== 'function') throw noChunk(chunks, method)
  for (const chunk of chunks as Iterable<Uint8Array>) {
    if (!isBytes(chunk)) throw noChunk(chunk, method)
    yield chunk
  }
}

function noChunk(given: unknown, method: string): EpaxosError {
  const why = `${method} of a state machine must return an iterable of Uint8Array chunks, got ${typeof given}`
  return new EpaxosError(ErrorCode.configuration, why)
}

/** The fallback for a machine without `incremental`: copies its entire state at once. */
function copyAtOnce(state: Iterable<Uint8Array>): IncrementalSnapshot {
  let chunks = [...coalesced(state)]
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

function guarded(start: () => IncrementalSnapshot): IncrementalSnapshot {
  try {
    return callMachine('capture', start)
  } catch (cause) {
    throw snapshotError(cause)
  }
}

function snapshotError(cause: unknown): EpaxosError {
  const why = asError(cause).message
  return new EpaxosError(ErrorCode.storage, `the snapshot of the state machine failed: ${why}`, { cause })
}

function ignoringErrors(act: () => unknown): void {
  try {
    act()
  } catch {}
}

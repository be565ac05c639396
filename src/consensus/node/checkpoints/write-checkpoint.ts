import { encodeRecords } from '../../../core/codec/core.ts'
import { encodeCoreSnapshot } from '../../../core/codec/core-snapshot.ts'
import { type ClusterVersion, versionsOf } from '../../../core/protocol/cluster-version.ts'
import type { MemberRecord } from '../../../core/protocol/records.ts'
import {
  type CoreSnapshot,
  emptySnapshot,
  emptySnapshotHead,
  type SnapshotHead,
} from '../../../core/protocol/snapshot.ts'
import type { Clock } from '../../base/clock.ts'
import { MACHINE_SECTIONS } from '../../execution/machine-snapshot.ts'
import type { ExecutionSnapshot } from '../../execution/snapshot.ts'
import type { CheckpointHeader, CheckpointStore } from '../../storage/checkpoints.ts'
import { EPOCH_SECTION, type EpochStart, encodeEpochStart } from './epoch-start.ts'

/** The sections that hold the applied state. */
export const STATE_SECTIONS: readonly string[] = [...MACHINE_SECTIONS, 'sessions']

/** The sections that a backup needs. The section `recent`, about recent commands, means nothing in another cluster. */
export const BACKUP_SECTIONS: readonly string[] = STATE_SECTIONS.filter((name) => name !== 'recent')

/** The time spent per turn of the event loop, in ms. */
const SLICE_MS = 5

/** What a checkpoint holds: its sections, in this order. */
export interface Contents {
  readonly clusterVersion: ClusterVersion
  /** How the epoch began; null for epoch 0. */
  readonly start: EpochStart | null
  /** The records that identify each member's data directory and its restarts; null if `seal` supplies them. */
  readonly members: readonly MemberRecord[] | null
  readonly core: Pick<CoreSnapshot, 'head' | 'parts' | 'release'>
  /**
   * The {@link STATE_SECTIONS}. Null if the state follows from the previous checkpoint and the journal, which keeps
   * this checkpoint small however large the state is.
   */
  readonly state: readonly { readonly name: string; readonly chunks: Iterable<Uint8Array> }[] | null
}

export type Piece = readonly [section: string, bytes: Uint8Array]

function* piecesOf({ clusterVersion, start, members, core, state }: Contents): Generator<Piece> {
  if (start !== null) yield [EPOCH_SECTION, encodeEpochStart(start)]
  if (members !== null) yield ['members', encodeRecords(members, clusterVersion)]
  for (const chunk of encodeCoreSnapshot(core, clusterVersion)) yield ['core', chunk]
  for (const { name, chunks } of state ?? []) for (const chunk of chunks) yield [name, chunk]
}

/**
 * Yields the bytes of a checkpoint in slices, each from one section and limited to one turn's work. An empty slice
 * means that the turn has produced no bytes yet. The limits may change between two slices.
 */
export function* slicesOf(
  contents: Contents,
  limits: Pick<CheckpointLimits, 'sliceBytes' | 'sliceMs'>,
  clock: Clock,
): Generator<Piece, undefined> {
  let section = ''
  let chunks: Uint8Array[] = []
  let bytes = 0
  let end = clock.now() + limits.sliceMs
  function* slice(): Generator<Piece> {
    yield [section, chunks.length === 1 ? (chunks[0] as Uint8Array) : Buffer.concat(chunks)]
    chunks = []
    bytes = 0
    end = clock.now() + limits.sliceMs
  }
  for (const [name, chunk] of piecesOf(contents)) {
    if (bytes > 0 && name !== section) yield* slice()
    section = name
    bytes += chunk.length
    if (chunk.length > 0) chunks.push(chunk)
    if (bytes >= limits.sliceBytes || clock.now() >= end) yield* slice()
  }
  if (bytes > 0) yield* slice()
}

/** @param journal the checkpoint holds the effects of the journal's values up to this number */
export function headerOf(
  { cluster, id, clusterVersion }: Pick<WriteOptions, 'cluster' | 'id' | 'clusterVersion'>,
  journal: number,
  { epoch, executed, beyond }: SnapshotHead,
): CheckpointHeader {
  return { ...versionsOf(clusterVersion), cluster, id, epoch, journal, executed, beyond }
}

export interface WriteOptions extends Contents {
  readonly store: CheckpointStore
  /** The name of the cluster, and this replica's id in the epoch of the checkpoint. */
  readonly cluster: string
  readonly id: number
  /** The checkpoint holds the effects of the journal's values up to this number, which must be durable. */
  readonly journal: number
  /** Called after everything else is written. Resolves with the fields that were unknown when the writing began. */
  readonly seal?: () => Promise<FinalFields>
  readonly clock: Clock
  /** Throws if the checkpoint is no longer needed. */
  readonly throwIfAborted: () => void
}

export interface FinalFields extends Pick<WriteOptions, 'journal'> {
  readonly members: readonly MemberRecord[]
}

/**
 * Writes a complete checkpoint, spread over turns. At the end it atomically becomes the newest one in the directory.
 * Rejects, and changes nothing, with an `EpaxosError`: `storage`, `corrupt` if the contents cannot be read, or the
 * error of `throwIfAborted`. The exception is a `CheckpointInDoubt`, which means that the checkpoint may have become
 * the newest one.
 */
export async function writeCheckpoint(options: WriteOptions): Promise<void> {
  const { store, core, state, journal, seal, clock, throwIfAborted } = options
  const writer = store.begin({
    ...headerOf(options, journal, core.head),
    ...(state === null && { withoutState: true }),
  })
  try {
    let end = clock.now() + SLICE_MS
    for (const piece of piecesOf(options)) {
      await writer.append(...piece)
      throwIfAborted()
      if (clock.now() < end) continue
      await new Promise<void>((resolve) => clock.soon(resolve))
      end = clock.now() + SLICE_MS
    }
    const last = await seal?.()
    if (last !== undefined) await writer.append('members', encodeRecords(last.members, options.clusterVersion))
    await writer.finish(last?.journal)
  } catch (error) {
    await writer.abandon()
    throw error
  }
}

export interface FirstCheckpointOptions extends Omit<WriteOptions, keyof Contents | 'journal'> {
  readonly start: EpochStart
  /** The final state of the previous epoch; null as in {@link Contents.state}. This function releases it. */
  readonly execution: ExecutionSnapshot | null
  readonly seal: () => Promise<FinalFields>
}

/** Writes the first checkpoint of an epoch, on a replica that has the initial state of the epoch (protocol.md §11). */
export async function writeFirstCheckpoint({ execution, ...options }: FirstCheckpointOptions): Promise<void> {
  const { epoch, clusterVersion, quorums } = options.start.members
  const core = emptySnapshot(emptySnapshotHead(epoch, quorums.replicas))
  try {
    await writeCheckpoint({
      ...options,
      clusterVersion,
      members: null,
      core,
      state: execution?.sections ?? null,
      journal: 0,
    })
  } finally {
    execution?.release()
  }
}

/** When a checkpoint is taken, and how much of it is written in a turn. */
export interface CheckpointLimits {
  /**
   * A checkpoint is due when the journal has grown by this much, or by the last checkpoint's size if that is larger. A
   * journal of large values, which replay quickly, may grow by a multiple of that size.
   */
  readonly minBytes: number
  /**
   * The time of a replay depends more on instances than on bytes. So after this many executed instances, a checkpoint
   * is also due once the journal has grown by half the last checkpoint's size, if that size is at most
   * {@link minBytes}. For an `incremental` machine, it is also due once the instances outnumber the KiB of the last
   * checkpoint.
   */
  readonly minInstances: number
  /** Each checkpoint is early by a random fraction up to this, so that members take theirs at different times. */
  readonly jitter?: number
  /** A slice ends when either limit is reached. */
  readonly sliceBytes: number
  readonly sliceMs: number
  /**
   * The write rate of a checkpoint that is not being waited for. It may also write two bytes for each byte that the
   * journal grows by. It is throttled because checkpoint writes delay journal writes on a shared disk.
   */
  readonly bytesPerMs: number
  /**
   * Execution waits while a checkpoint retains more overwritten and deleted data than this, plus an eighth of what it
   * has written. That limit grows, so commands continue slowly even if the checkpoint frees nothing until its end. Once
   * it retains an eighth of the limit, the checkpoint is not throttled.
   */
  readonly retainedBytes: number
  /**
   * Once the journal exceeds this multiple of the checkpoint threshold, in bytes or in execution time, lagging peers
   * are offered a checkpoint, which is then cheaper for them than executing the journal's batches.
   */
  readonly longFactor: number
}

export const CHECKPOINT_LIMITS: CheckpointLimits = {
  minBytes: 64 << 20,
  minInstances: 2700,
  jitter: 0.25,
  sliceBytes: 64 << 10,
  sliceMs: 1,
  bytesPerMs: 4 << 10,
  retainedBytes: 32 << 20,
  longFactor: 4,
}

import type { Vector } from '../../core/engine/engine.ts'
import type { StoredVersions } from '../../core/protocol/cluster-version.ts'

/**
 * A checkpoint is a full snapshot of a replica, stored beside the journal so that the journal before it can be trimmed.
 * Implementations: lmdb-checkpoints.ts, and one in the tests whose disk can lose, truncate and corrupt data. Both pass
 * the same compliance suite.
 *
 * A checkpoint is a header and an ordered list of named sections; a section is a sequence of bytes in checksummed
 * chunks. The seal, written and synced last, records the number of chunks in each section. A checkpoint without a seal
 * does not exist. The previous checkpoint is kept until the next is complete and synced.
 */

/** Identifies the replica and the point at which a checkpoint was taken. */
export interface CheckpointHeader extends StoredVersions {
  readonly cluster: string
  /** The id of the replica that took the checkpoint. */
  readonly id: number
  readonly epoch: number
  /** The checkpoint covers the journal up to this value; a replay starts with the next one. */
  readonly journal: number
  /** Per row: every slot up to here has executed. */
  readonly executed: Vector
  /** Per row: the executed slots after the first gap, ascending. */
  readonly beyond: readonly (readonly number[])[]
  /**
   * The checkpoint omits the state. Its state is the final state of the previous epoch, which follows from the previous
   * checkpoint, if any, and the journal up to {@link journal}.
   */
  readonly withoutState?: true
}

export interface CheckpointSection {
  readonly name: string
  readonly chunks: number
  /** The total size of the chunks. */
  readonly bytes: number
}

export interface CheckpointStore {
  /**
   * Returns the newest complete checkpoint, or null. The caller must close the reader: until then the store keeps this
   * checkpoint, even if there is a newer one.
   *
   * @throws EpaxosError `corrupt` if its seal cannot be read, `storage`, `resources`, or `closed`
   */
  latest(): CheckpointReader | null
  /** The numbers of the complete checkpoints, ascending. A crash may have left the previous one behind. */
  readonly complete: readonly number[]
  /** A start needs no checkpoint before this one, which has state. 0 until there is one: see {@link settle}. */
  readonly oldestNeeded: number
  /** Like {@link latest}, for a checkpoint of {@link complete}. */
  read(number: number): CheckpointReader
  /**
   * Reports that the newest checkpoint has been verified, so that earlier ones are removed. If it has no state, they
   * are kept until a checkpoint with state is complete.
   */
  settle(newest: CheckpointHeader): void
  /**
   * Begins a checkpoint. The store has at most one unfinished one.
   *
   * @throws EpaxosError `storage` if there is no space, `resources`, or `closed`
   */
  begin(header: CheckpointHeader): CheckpointWriter
  /**
   * The partly received checkpoint of a peer, which survives restarts. Null if there is none, if it is unusable, or
   * while it is being replaced or removed.
   */
  received(): CheckpointReceiver | null
  /**
   * Starts receiving a peer's checkpoint, and removes any other partly received one.
   *
   * @param seal the value of {@link CheckpointReader.seal} at the sender
   * @throws EpaxosError `malformed` for an invalid seal, `storage` if there is no space, `resources`, or `closed`
   */
  receive(origin: CheckpointOrigin, seal: Uint8Array): Promise<CheckpointReceiver>
  /** Removes the received checkpoint in the background, if there is one. Its receiver is closed. */
  discardReceived(): void
  /** Abandons an unfinished checkpoint. Readers that are still open can no longer read. */
  close(): Promise<void>
}

export interface CheckpointWriter {
  /** Bytes of chunks so far. */
  readonly bytes: number
  /**
   * Appends bytes to a section, split into chunks if necessary. A section cannot be continued once the next has
   * started. The bytes are copied before this returns. Do not call it again before it resolves: this applies
   * backpressure, so that a slow disk does not fill the memory.
   *
   * @throws EpaxosError `storage` if an earlier write failed; the caller must then abandon the checkpoint
   */
  append(section: string, bytes: Uint8Array): Promise<void>
  /**
   * Writes the seal. Resolves when the checkpoint is complete and synced. It is then the
   * {@link CheckpointStore.latest}, and the previous one is removed.
   *
   * @param journal the journal number for the header, if it was unknown at the start
   * @throws EpaxosError `storage`: abandon it then. After a `CheckpointInDoubt`, a restart may still find it.
   */
  finish(journal?: number): Promise<void>
  /** Removes what was written, unless it is finished. Never rejects. */
  abandon(): Promise<void>
}

/** Identifies a peer's checkpoint. The same origin always has the same bytes. */
export interface CheckpointOrigin {
  /** The id of the replica that took the checkpoint. */
  readonly sender: number
  /** The {@link CheckpointReader.number} of the checkpoint at the sender. */
  readonly number: number
}

/** A checkpoint that arrives from a peer in chunks. It survives restarts, and is never the latest of its store. */
export interface CheckpointReceiver {
  readonly origin: CheckpointOrigin
  readonly header: CheckpointHeader
  /** The total size of all chunks. */
  readonly bytes: number
  readonly chunkCount: number
  /** The number of consecutive chunks received so far. */
  readonly received: number
  /**
   * Appends a copy of the next chunk. Do not call it again before it resolves.
   *
   * @throws EpaxosError `malformed` if it cannot be a chunk of this checkpoint, `storage`, or `closed`: discard it then
   */
  append(chunk: Uint8Array): Promise<void>
  /** Opens a reader, once the last {@link append} has resolved. Close the reader before {@link discard}. */
  read(): CheckpointReader
  /** Removes the checkpoint. Never rejects. */
  discard(): Promise<void>
}

export interface CheckpointReader {
  readonly header: CheckpointHeader
  /** The sections, in the order in which they were written. */
  readonly sections: readonly CheckpointSection[]
  /** The total size of all chunks. */
  readonly bytes: number
  /** Distinguishes this checkpoint from the others of this store, also across restarts. */
  readonly number: number
  /**
   * The chunks of a section, in order; none if there is no such section. The caller owns the bytes.
   *
   * @throws EpaxosError while iterating: `corrupt` at the first corrupt chunk
   */
  chunks(section: string): Iterable<Uint8Array>
  /** The seal in bytes, for a peer that receives this checkpoint. */
  readonly seal: Uint8Array
  /** The number of chunks in all sections. */
  readonly chunkCount: number
  /**
   * Chunk `index`, counted from 0 over all sections.
   *
   * @throws EpaxosError `corrupt`
   */
  chunk(index: number): Uint8Array
  /** Idempotent. */
  close(): void
}

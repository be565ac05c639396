import type { IncrementalSnapshot } from '../../consensus/execution/machine.ts'
import { ChunkWriter } from '../../core/base/chunks.ts'
import { assert } from '../../core/protocol/assert.ts'
import type { Retained } from '../tree/frozen-leaves.ts'
import { liveBytesOf, type RecordSpace } from './changes.ts'
import { extraEnd, isLarge, type Trees } from './collection-root.ts'
import { FrozenTrees } from './collection-snapshot.ts'
import type { FlushedRecords } from './flushed-records.ts'
import { type HashKey, NO_HASH_KEY } from './records/hash-index.ts'
import type { Records } from './records/records.ts'

/** The number of blocks that one step visits if they do not fill a chunk. A step is short even in cold code. */
const BLOCKS_PER_STEP = 32

/** A smaller record is copied when it leaves the keyspace, because pinning it would save little. */
const MIN_PINNED_BYTES = 256

/** A flag in the key length: the entry has an expiry time. */
export const HAS_EXPIRY = 0x8000_0000
/** A flag in the key length: the expiry time has a stamp. */
export const HAS_STAMP = 0x4000_0000
/** A flag in the key length: the entry is a collection. */
export const IS_COLLECTION = 0x2000_0000

/** This marker precedes the hash key, at the position of the entry count. It is absent until a key is set. */
export const HAS_HASH_KEY = 0xffff_fffd

/** The entry count and the hash of a keyspace at the start of a snapshot. */
export interface KeyspaceTotals {
  readonly count: number
  /** The hash of all entries, two lanes. */
  readonly lo: number
  readonly hi: number
}

/** What a snapshot stores before the entries. */
interface KeyspaceHeader {
  readonly hashKey: HashKey
  readonly totals: KeyspaceTotals
}

/** The keyspace of a snapshot. Its records and collections are replaced if it is cleared. */
type Source = RecordSpace & KeyspaceHeader & { readonly liveBytes: number; readonly flushed: FlushedRecords | null }

/** A large collection that waits for its turn. */
interface Saved {
  readonly trees: FrozenTrees
  readonly entry: Uint8Array
}

/**
 * A point-in-time snapshot of a keyspace, written while the keyspace keeps changing (copy-on-write).
 *
 * The snapshot iterates over the memory of the records and writes each one. A record that changes before it is reached
 * is written first: the keyspace calls {@link save} before each change. One that is deleted or replaced is pinned
 * instead ({@link keep}), and written in the next steps. Records that were written or created later carry the
 * generation of the snapshot. So each record is written once, as it was at the start. Whatever only the snapshot needs
 * is released as soon as it is written, and counts as {@link waitingBytes} until then.
 *
 * Entries appear in memory order, interleaved with the changed ones: equal keyspaces give different snapshots, which
 * restore to equal keyspaces. Format: `u32 count, u32 lo, u32 hi` of the keyspace, and per entry `u32 key length, u32
 * value length, key, value`. An entry with a TTL has {@link HAS_EXPIRY} in its key length, and `u64 expiry time` before
 * the key; with {@link HAS_STAMP}, `u64 stamp` follows the expiry time. The key length may also have
 * {@link IS_COLLECTION}. A keyspace with a hash key starts with {@link HAS_HASH_KEY}, the two words of the key, and
 * their XOR as a checksum. The entry of a large collection follows its trees, which are written in several steps
 * (collection-snapshot.ts).
 */
export class IncrementalKeyspaceSnapshot implements IncrementalSnapshot {
  readonly chunks: Iterable<Uint8Array>
  readonly #keyspace: Source
  readonly #space: RecordSpace
  readonly #generation: number
  /** The records that were flushed before the start, which the snapshot omits. */
  readonly #flushed: Pick<FlushedRecords, 'has'> | undefined
  readonly #released: () => void
  readonly #out = new ChunkWriter()
  #blocks: Iterator<number>
  /** The pinned records, including those that are pinned later. It is never read to its end. */
  readonly #pinned: Iterator<number>
  /** The large collections that were reached or changed, and whose trees are not completely written yet. */
  readonly #saved = new Set<Saved>()
  /** Writes the saved collections; null if there are none. */
  #pieces: Iterator<void> | null = null
  readonly #entry = new ChunkWriter()
  /** Full chunks that were not read yet. */
  #full: Uint8Array[] = []
  #fullBytes = 0
  /** The dropped leaves of the saved collections, and the records of a cleared keyspace. */
  readonly #retained: Retained = { bytes: 0 }
  /** The highest logical size of the keyspace that this snapshot has seen. */
  #peakBytes: number
  /** The keyspace was cleared, and its former records belong to this snapshot alone. */
  #ownsRecords = false
  /** The count and the hash of the entries that are not written yet. */
  #left: number
  #lo: number
  #hi: number
  #open = true

  constructor(keyspace: Source, generation: number, released: () => void) {
    const { records, collections } = keyspace
    const { count, lo, hi } = keyspace.totals
    this.#keyspace = keyspace
    this.#space = { records, collections }
    this.#generation = generation
    this.#flushed = keyspace.flushed?.view()
    this.#released = released
    this.#peakBytes = keyspace.liveBytes
    this.#left = count
    this.#lo = lo
    this.#hi = hi
    this.#blocks = records.blocks()[Symbol.iterator]()
    this.#pinned = records.pinned.keys()
    writeHeader(keyspace, this.#out)
    this.chunks = this.#walk()
  }

  /** Deleted data takes no more memory than it did before, so it counts only as far as new data has taken its place. */
  get waitingBytes(): number {
    if (!this.#open) return 0
    const { liveBytes } = this.#keyspace
    this.#peakBytes = Math.max(this.#peakBytes, liveBytes)
    const keptBytes = this.#retained.bytes + this.#space.records.pinnedBytes
    return this.#fullBytes + this.#out.length + Math.max(0, liveBytes + keptBytes - this.#peakBytes)
  }

  /** Must be called before a record changes in place, and when it has been copied from the block `origin`. */
  save(record: number, origin = record): void {
    const { records } = this.#space
    if (records.generation(record) === this.#generation) return
    if (this.#flushed?.has(origin)) records.setGeneration(record, this.#generation)
    else this.#write(record, records.expiresAt(record))
  }

  /** Must be called before a record is freed. If this pins the record, it must not change in place. */
  keep(record: number): void {
    const { records } = this.#space
    if (records.generation(record) === this.#generation || this.#flushed?.has(record)) return
    if (records.sizeOf(record) < MIN_PINNED_BYTES || hasId(records, record)) this.save(record)
    else records.pin(record)
  }

  /** Takes over the records, of this logical size, after the keyspace was cleared. */
  inherit(liveBytes: number): void {
    this.#ownsRecords = true
    this.#peakBytes = Math.max(this.#peakBytes, liveBytes)
    this.#retained.bytes += liveBytes
    // The iteration starts again, in order to release what is written already.
    this.#blocks = this.#space.records.blocks(true)[Symbol.iterator]()
  }

  release(): void {
    if (!this.#open) return
    this.#open = false
    this.#full = []
    for (const record of this.#space.records.pinned.keys()) this.#freePinned(record)
    for (const { trees } of this.#saved) trees.release()
    this.#saved.clear()
    this.#released()
  }

  *#walk(): Iterable<Uint8Array> {
    for (let steps = 1; this.#open && this.#step(); steps++) {
      if (!this.#collectChunk() && steps < BLOCKS_PER_STEP) continue
      steps = 0
      yield* this.#take()
    }
    if (!this.#open) return
    assert(
      this.#left === 0 && this.#lo === 0 && this.#hi === 0,
      'a snapshot contains exactly the entries of its keyspace',
    )
    yield* this.#take()
    if (this.#out.length > 0) yield this.#out.take()
    this.release()
  }

  /** Handles one block or one piece of a collection, preferring what releases memory. Returns false at the end. */
  #step(): boolean {
    const { pinned } = this.#space.records
    if (pinned.size === 0) return (this.#ownsRecords && this.#nextBlock()) || this.#nextPiece() || this.#nextBlock()
    const record = this.#pinned.next().value as number
    this.#write(record, pinned.get(record) as number)
    this.#freePinned(record)
    return true
  }

  #freePinned(record: number): void {
    this.#space.records.unpin(record)
    this.#space.records.free(record)
  }

  #nextBlock(): boolean {
    const { done, value: record } = this.#blocks.next()
    if (done) return false
    if (record < 0) return true
    this.save(record)
    if (!this.#ownsRecords) return true
    const { records, collections } = this.#space
    this.#retained.bytes -= liveBytesOf(records, record)
    if (records.isCollection(record)) collections.release(records.bytes(record), records.valueStart(record))
    return true
  }

  #nextPiece(): boolean {
    if (this.#pieces === null && this.#saved.size === 0) return false
    this.#pieces ??= this.#writeSaved()
    if (this.#pieces.next().done) this.#pieces = null
    return true
  }

  *#writeSaved(): Generator<void> {
    for (const saved of this.#saved) {
      yield* saved.trees.write(this.#out)
      this.#out.bytes(saved.entry)
      this.#saved.delete(saved)
      yield
    }
  }

  /** Yields the full chunks, or one empty chunk if there are none, so that the step still ends. */
  *#take(): Iterable<Uint8Array> {
    if (this.#full.length === 0) yield new Uint8Array(0)
    for (let chunk = this.#full.shift(); chunk !== undefined; chunk = this.#full.shift()) {
      this.#fullBytes -= chunk.length
      yield chunk
    }
  }

  #write(record: number, expiresAt: number): void {
    const { records } = this.#space
    records.setGeneration(record, this.#generation)
    const trees = treesOf(this.#space, record)
    writeEntry(records, record, trees === null ? this.#out : this.#entry, expiresAt)
    if (trees !== null) this.#saved.add({ trees: new FrozenTrees(trees, this.#retained), entry: this.#entry.take() })
    this.#left--
    this.#lo = (this.#lo - records.shareLo(record)) | 0
    this.#hi = (this.#hi - records.shareHi(record)) | 0
    this.#collectChunk()
  }

  /** Returns whether there is a full chunk. */
  #collectChunk(): boolean {
    if (this.#out.full) {
      const chunk = this.#out.take()
      this.#full.push(chunk)
      this.#fullBytes += chunk.length
    }
    return this.#full.length > 0
  }
}

/** The trees of a record that holds a large collection; null for any other. */
export function treesOf({ records, collections }: RecordSpace, record: number): Trees | null {
  return hasId(records, record) ? collections.treesOf(records.bytes(record), records.valueStart(record)) : null
}

function hasId(records: Records, record: number): boolean {
  return records.isCollection(record) && isLarge(records.bytes(record), records.valueStart(record))
}

export function writeHeader({ hashKey, totals }: KeyspaceHeader, out: ChunkWriter): void {
  if (hashKey !== NO_HASH_KEY) {
    for (const word of [HAS_HASH_KEY, hashKey.lo, hashKey.hi, hashKey.lo ^ hashKey.hi]) out.u32(word)
  }
  for (const word of [totals.count, totals.lo, totals.hi]) out.u32(word)
}

export function writeEntry(
  records: Records,
  record: number,
  out: ChunkWriter,
  expiresAt = records.expiresAt(record),
): void {
  const keyStart = records.keyStart(record)
  const valueStart = records.valueStart(record)
  const valueEnd = hasId(records, record) ? extraEnd(records.bytes(record), valueStart) : records.valueEnd(record)
  const stampMs = records.stamp(record)
  const flags = (expiresAt > 0 ? HAS_EXPIRY : 0) + (stampMs > 0 ? HAS_STAMP : 0)
  out.u32(valueStart - keyStart + flags + (records.isCollection(record) ? IS_COLLECTION : 0))
  out.u32(valueEnd - valueStart)
  if (expiresAt > 0) out.u64(expiresAt)
  if (stampMs > 0) out.u64(stampMs)
  out.bytes(records.bytes(record), keyStart, valueEnd)
}

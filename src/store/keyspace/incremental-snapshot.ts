import { ChunkWriter } from '../../consensus/execution/chunks.ts'
import type { IncrementalSnapshot } from '../../consensus/execution/machine.ts'
import { assert } from '../../consensus/protocol/assert.ts'
import type { RecordSpace } from './changes.ts'
import { extraEnd, isLarge, type Trees } from './collection-root.ts'
import { FrozenTrees } from './collection-snapshot.ts'
import { type HashKey, NO_HASH_KEY } from './records/hash-index.ts'
import type { Records } from './records/records.ts'

/** The number of blocks that one step visits if they do not fill a chunk. */
const BLOCKS_PER_STEP = 4096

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

/** A large collection that waits for its turn. */
interface Saved {
  readonly trees: FrozenTrees
  readonly entry: Uint8Array
}

/**
 * A point-in-time snapshot of a keyspace, written while the keyspace keeps changing (copy-on-write).
 *
 * The snapshot iterates over the memory of the records and writes each one. A record that changes before it is reached
 * is written first: the keyspace calls {@link save} before each change. Records that were written or created later
 * carry the generation of the snapshot. So each record is written once, before its first change, and the only extra
 * memory is for the records saved since the last step.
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
  readonly #space: RecordSpace
  readonly #generation: number
  readonly #released: () => void
  readonly #out = new ChunkWriter()
  /** The large collections that were reached or changed, and whose trees are not completely written yet. */
  readonly #saved = new Set<Saved>()
  readonly #entry = new ChunkWriter()
  /** Full chunks that were not read yet. */
  #full: Uint8Array[] = []
  #fullBytes = 0
  /** The count and the hash of the entries that are not written yet. */
  #left: number
  #lo: number
  #hi: number
  #open = true

  constructor(keyspace: RecordSpace & KeyspaceHeader, generation: number, released: () => void) {
    const { records, collections } = keyspace
    const { count, lo, hi } = keyspace.totals
    this.#space = { records, collections }
    this.#generation = generation
    this.#released = released
    this.#left = count
    this.#lo = lo
    this.#hi = hi
    writeHeader(keyspace, this.#out)
    this.chunks = this.#walk(records.blocks())
  }

  get waitingBytes(): number {
    return this.#fullBytes + this.#out.length
  }

  /** Must be called before a record is changed or freed. */
  save(record: number): void {
    if (this.#space.records.generation(record) !== this.#generation) this.#write(record)
  }

  release(): void {
    this.#open = false
    this.#full = []
    for (const { trees } of this.#saved) trees.release()
    this.#saved.clear()
    this.#released()
  }

  *#walk(blocks: Iterable<number>): Iterable<Uint8Array> {
    let seen = 0
    for (const record of blocks) {
      if (record >= 0) this.save(record)
      if (this.#saved.size > 0) yield* this.#writeSaved()
      if (!this.#open) return
      if (this.#full.length === 0 && ++seen % BLOCKS_PER_STEP !== 0) continue
      yield* this.#take()
      if (!this.#open) return
    }
    yield* this.#writeSaved()
    if (!this.#open) return
    assert(
      this.#left === 0 && this.#lo === 0 && this.#hi === 0,
      'a snapshot contains exactly the entries of its keyspace',
    )
    yield* this.#take()
    if (this.#out.length > 0) yield this.#out.take()
    this.release()
  }

  *#writeSaved(): Iterable<Uint8Array> {
    for (const saved of this.#saved) {
      for (const _ of saved.trees.write(this.#out)) {
        if (this.#collectChunk()) yield* this.#take()
        if (!this.#open) return
      }
      this.#out.bytes(saved.entry)
      this.#saved.delete(saved)
      if (this.#collectChunk()) yield* this.#take()
    }
  }

  /** Yields the full chunks, or one empty chunk if there are none, so that the step still ends. */
  *#take(): Iterable<Uint8Array> {
    const full = this.#full
    this.#full = []
    this.#fullBytes = 0
    if (full.length === 0) yield new Uint8Array(0)
    else yield* full
  }

  #write(record: number): void {
    const { records } = this.#space
    records.setGeneration(record, this.#generation)
    const trees = treesOf(this.#space, record)
    writeEntry(records, record, trees === null ? this.#out : this.#entry)
    if (trees !== null) this.#saved.add({ trees: new FrozenTrees(trees), entry: this.#entry.take() })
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

export function writeEntry(records: Records, record: number, out: ChunkWriter): void {
  const keyStart = records.keyStart(record)
  const valueStart = records.valueStart(record)
  const valueEnd = hasId(records, record) ? extraEnd(records.bytes(record), valueStart) : records.valueEnd(record)
  const expiresAt = records.expiresAt(record)
  const stampMs = records.stamp(record)
  const flags = (expiresAt > 0 ? HAS_EXPIRY : 0) + (stampMs > 0 ? HAS_STAMP : 0)
  out.u32(valueStart - keyStart + flags + (records.isCollection(record) ? IS_COLLECTION : 0))
  out.u32(valueEnd - valueStart)
  if (expiresAt > 0) out.u64(expiresAt)
  if (stampMs > 0) out.u64(stampMs)
  out.bytes(records.bytes(record), keyStart, valueEnd)
}

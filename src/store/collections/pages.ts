import { writeU16, writeU32 } from '../../consensus/execution/bytes.ts'
import { type ChunkReader, ChunkWriter } from '../../consensus/execution/chunks.ts'
import type { IncrementalSnapshot } from '../../consensus/execution/machine.ts'
import { assert } from '../../consensus/protocol/assert.ts'
import { meter } from '../meter.ts'
import type { CollectionStorage, Table } from '../table.ts'
import { writeTable } from '../table-snapshot.ts'
import { childrenOf } from './entries.ts'
import { NAME_BYTES, nextExpiryIn, readRoot } from './root.ts'

const KEY_BYTES = NAME_BYTES + 6

/** Pages of ended collections that one command frees: some µs. */
const FREED_PER_COMMAND = 32

/** Such a page has long entries: a small change may write much. */
const LARGE_BYTES = 4096

/** Stands before a key, longer than the key of any page. Such an entry says when the next field of its hash ends. */
export const TIMER_BYTES: number = KEY_BYTES + 1

function timerKey(key: Uint8Array, start: number, end: number): Uint8Array {
  const timer = new Uint8Array(TIMER_BYTES + end - start)
  timer.set(key.subarray(start, end), TIMER_BYTES)
  return timer
}

/** A page that nothing leads to any more, and how many levels of pages are below it. */
interface Ended {
  readonly key: Uint8Array
  readonly level: number
}

/**
 * The pages of all collections: a table of their own, so that no key of a client can meet one, and none is listed or
 * counted. The key of a page is the name of its collection, and a number.
 *
 * Each page is named by exactly one other page, or by the record of its collection, together with its hash: so the hash
 * of the keys covers all pages. A collection ends at once, with its record. Each replica frees the pages later, some
 * with each command; until then nothing leads to them, and they are in no hash.
 */
export class Pages implements CollectionStorage {
  readonly table: Table
  readonly #key = new Uint8Array(KEY_BYTES)
  /** What {@link free} has yet to do. */
  ended: Ended[] = []
  walkedBytes = 0
  /** Pages that were written while others had ended: as many of these go, and more, or they would fill the memory. */
  #puts = 0
  /** There was a field with a TTL. */
  #timers = false

  constructor(table: Table) {
    this.table = table
  }

  get size(): number {
    return this.table.size
  }

  /** Charges a command for traversing this many bytes. */
  walk(bytes: number): void {
    meter.spend(4 * bytes)
  }

  /** The record of a page. */
  find(name: Uint8Array, number: number): number {
    this.#name(name, number)
    return this.#recordOf(this.#key)
  }

  /** The hash of the content is in `hashed` afterwards. */
  put(name: Uint8Array, number: number, content: Uint8Array, start: number, end: number): void {
    if (end - start > LARGE_BYTES) this.walk(end - start)
    if (this.ended.length > 0) this.#puts++
    this.#name(name, number)
    this.table.put(this.#key, 0, KEY_BYTES, content, start, end, 0, 0, true)
  }

  /** Copies a page, and those in the `level` levels below it, to a collection with another name. */
  copy(from: Uint8Array, to: Uint8Array, number: number, level: number): void {
    const { records } = this.table
    const record = this.find(from, number)
    const [bytes, start, end] = [records.bytes(record), records.valueStart(record), records.valueEnd(record)]
    this.put(to, number, bytes, start, end)
    this.walk(end - start)
    if (level > 0) for (const child of childrenOf(bytes, start, end)) this.copy(from, to, child, level - 1)
  }

  remove(name: Uint8Array, number: number): void {
    this.#name(name, number)
    this.table.remove(this.#key, 0, KEY_BYTES, false, true)
  }

  /** Nothing leads any more to the page, and to those in the `level` levels below it. */
  drop(name: Uint8Array, number: number, level: number): void {
    this.#name(name, number)
    this.ended.push({ key: this.#key.slice(), level })
  }

  begin(bytes: Uint8Array, start: number, end: number, value: Uint8Array, valueStart: number): void {
    const nextMs = nextExpiryIn(value, valueStart)
    if (nextMs === 0) return this.leave(bytes, start, end)
    const key = timerKey(bytes, start, end)
    const { records } = this.table
    if (records.expiresAt(this.table.find(key, 0, key.length)) === nextMs) return
    this.table.put(key, 0, key.length, key, 0, 0, nextMs)
    this.#timers = true
  }

  leave(bytes: Uint8Array, start: number, end: number): void {
    if (!this.#timers) return
    const key = timerKey(bytes, start, end)
    meter.unmetered(() => this.table.remove(key, 0, key.length))
  }

  /** When the next field of the hash of a key ends; 0 if none does. */
  timer(key: Uint8Array): number {
    if (!this.#timers) return 0
    const timer = timerKey(key, 0, key.length)
    return this.table.records.expiresAt(this.table.find(timer, 0, timer.length))
  }

  end(bytes: Uint8Array, start: number, end: number): void {
    const { run, tops } = readRoot(bytes, start, end)
    for (const { level, content } of tops) {
      if (level === 0) continue
      for (const number of childrenOf(content.bytes, content.start, content.end))
        this.drop(run.name as Uint8Array, number, level - 1)
    }
  }

  clear(): void {
    this.table.clear()
    this.ended = []
  }

  attempt(context: () => boolean): boolean {
    const ended = this.ended
    const { length } = ended
    let isDone = false
    try {
      isDone = this.table.attempt(context)
      return isDone
    } finally {
      if (!isDone) {
        ended.length = length
        this.ended = ended
      }
    }
  }

  /** Frees some pages of collections that have ended. Not in an attempt. */
  free(max = FREED_PER_COMMAND + 2 * this.#puts): void {
    this.#puts = 0
    const { records } = this.table
    for (let left = max; left > 0 && this.ended.length > 0; left--) {
      const { key, level } = this.ended.pop() as Ended
      const record = this.#recordOf(key)
      if (level > 0) {
        const children = childrenOf(records.bytes(record), records.valueStart(record), records.valueEnd(record))
        for (const number of children) this.drop(key, number, level - 1)
      }
      this.table.remove(key, 0, KEY_BYTES, false, true)
    }
  }

  /** The part of a snapshot; null if there are no pages. */
  snapshot(): Iterable<Uint8Array> | null {
    this.free(Number.POSITIVE_INFINITY)
    return this.table.size === 0 ? null : this.#sorted()
  }

  *#sorted(): Iterable<Uint8Array> {
    yield* writeTable(this.table)
    yield new Uint8Array(4)
  }

  /**
   * The part of a snapshot, of all pages as they are now; null if there are none. Behind the table stand those that are
   * not freed yet.
   */
  capture(): IncrementalSnapshot | null {
    if (this.table.size === 0) return null
    const snapshot = this.table.capture()
    const out = new ChunkWriter()
    out.u32(this.ended.length)
    for (const { key, level } of this.ended) {
      out.bytes(key)
      out.u8(level)
    }
    function* chunks(): Iterable<Uint8Array> {
      yield* snapshot.chunks
      yield out.take()
    }
    return {
      chunks: chunks(),
      get waitingBytes() {
        return snapshot.waitingBytes
      },
      release: () => snapshot.release(),
    }
  }

  /** Reads what {@link capture} has written behind the table. */
  readEnded(source: ChunkReader): void {
    for (let left = source.u32(); left > 0; left--)
      this.ended.push({ key: source.bytes(KEY_BYTES), level: source.u8() })
  }

  /** Holds from now on what the others do, which are of no use afterwards. */
  replaceWith(others: Pages): void {
    this.table.replaceWith(others.table)
    this.ended = others.ended
    this.#timers = this.table.records.expiries.nextMs < Number.POSITIVE_INFINITY
  }

  #recordOf(key: Uint8Array): number {
    const record = this.table.find(key, 0, KEY_BYTES)
    assert(record >= 0, 'a collection has all its pages')
    return record
  }

  #name(name: Uint8Array, number: number): void {
    for (let i = 0; i < NAME_BYTES; i++) this.#key[i] = name[i] as number
    writeU32(this.#key, NAME_BYTES, number % 2 ** 32)
    writeU16(this.#key, NAME_BYTES + 4, Math.floor(number / 2 ** 32))
  }
}

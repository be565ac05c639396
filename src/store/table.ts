import { hashed, hashKey } from '../consensus/engine/footprint.ts'
import { latin1 } from '../consensus/execution/bytes.ts'
import { hex } from '../consensus/execution/chunks.ts'
import type { ChangeListener } from '../consensus/execution/machine.ts'
import { assert } from '../consensus/protocol/assert.ts'
import { KeyOrder } from './key-order.ts'
import { KeyWatches } from './key-watches.ts'
import { Announced, GrowingPlaces } from './places.ts'
import { GENERATIONS, Records } from './records.ts'
import { isReserved, RESERVED_FIRST_BYTE } from './reserved-keys.ts'
import { TableImage, type TableTotals } from './table-image.ts'

const FIRST_HOMES = 128

/** See {@link Table.marked}. */
export const MARK = 0xff

/** Telling so many keys takes some ten ms. */
const MAX_TOLD = 20_000

/** Stands for a record that is not there. */
const NONE = -1

const EMPTY: TableTotals = { count: 0, lo: 0, hi: 0 }

/** What an attempt has changed: the records of a key, {@link NONE} where there is none. */
interface Change {
  readonly hash: number
  readonly before: number
  /** Of `before`; 0 for none. */
  readonly deadlineMs: number
  readonly after: number
  /** False for a removal that nobody hears of, and for a quiet {@link Table.put}. */
  readonly isTold: boolean
}

/** What belongs to some of the keys, and is kept elsewhere: the pages of collections. */
export interface Annex {
  /** Bytes of collections over which commands have walked so far. */
  readonly walkedBytes: number
  /** The key `bytes[start, end)` has a collection from now on, or another state of the one that it had. */
  begin(bytes: Uint8Array, start: number, end: number, value: Uint8Array, valueStart: number): void
  /** The key `bytes[start, end)` has no collection any more; another one may have it. */
  leave(bytes: Uint8Array, start: number, end: number): void
  /** Nobody has the collection `bytes[start, end)` any more. */
  end(bytes: Uint8Array, start: number, end: number): void
  /** All keys end. */
  clear(): void
  /** The same as {@link Table.attempt}. */
  attempt(work: () => boolean): boolean
}

/** All that a table holds, which {@link Table.clear} replaces. */
interface Contents {
  readonly records: Records
  readonly places: GrowingPlaces
  readonly marked: Uint32Array
  readonly order: KeyOrder | null
  readonly totals: TableTotals
  readonly image: TableImage | null
}

/**
 * Keys and values in bytes: a hash table of records in a slab, so that a put makes neither a string nor an object. A
 * put to one of a million keys waits for memory, not for the processor. It touches one place, which names the record,
 * and the record, which holds everything else. The table keeps a hash of all entries that does not depend on their
 * order.
 *
 * Keys are given as ranges of larger arrays, and copied. Only {@link find}, {@link put}, {@link expire} and {@link
 * remove} touch a key. An entry is the handle of its record, a number from 0; the entry and its bytes stay valid until
 * the next change.
 */
export class Table {
  /** Called after each change of a key; in an {@link attempt}, at its end. */
  changed: ChangeListener | null = null
  annex: Annex | null = null
  /** They hear of the same. */
  readonly watches = new KeyWatches()
  /** The table of the reserved keys (reserved-keys.ts), if there is one. It takes part in each {@link attempt}. */
  reserved: Table | null = null
  /** Null until somebody asks for keys in order. */
  order: KeyOrder | null = null
  records = new Records()
  /** How many keys begin with the bytes FF n, for each n: the Redis port keeps its databases apart by them. */
  marked: Uint32Array = new Uint32Array(256)
  /** The keys that are probably used next; see {@link loadAnnounced}. */
  readonly announced = new Announced()
  places = new GrowingPlaces(FIRST_HOMES)
  /** The low 32 bits of {@link hash}. Only the table changes them. */
  sumLo = 0
  #sumHi = 0
  /** Of the attempt that is going on: a change, or all that there was before everything was cleared. */
  #changes: (Change | Contents)[] | null = null
  /** Parts of collections that the present attempt has made: they are its own, and can be written again. */
  #made: Set<number> = new Set()
  /** Bytes of values that were put so far, and before the outermost attempt. */
  writtenBytes = 0
  #triedFrom = 0
  /** The image that is being written. */
  #image: TableImage | null = null
  /** Of the last image. */
  #generation = 0
  /** Collects what is loaded ahead: without a use the engine would remove the loads. */
  #sink = 0

  get size(): number {
    return this.places.count
  }

  /** The sum over all entries of a 64-bit hash of key and value, as 16 hex digits. */
  get hash(): string {
    return hex(this.#sumHi) + hex(this.sumLo)
  }

  get totals(): TableTotals {
    return { count: this.size, lo: this.sumLo, hi: this.#sumHi }
  }

  /** The table that holds the key `bytes[start, end)`, or the keys with this prefix: this one or {@link reserved}. */
  tableFor(bytes: Uint8Array, start = 0, end = bytes.length): Table {
    if (bytes[start] !== RESERVED_FIRST_BYTE || this.reserved === null) return this
    return isReserved(bytes, start, end) ? this.reserved : this
  }

  /** The entry of a key, or -1. Its hash is in `hashed` afterwards. */
  find(key: Uint8Array, start: number, end: number): number {
    const { announced } = this
    const known = announced.find(key, start)
    if (known < 0) hashKey(key, start, end)
    else {
      hashed.lo = announced.lo[known] as number
      hashed.hi = announced.hi[known] as number
      const record = announced.records[known] as number
      if (this.records.isOf(record, key, start, end)) return record
    }
    const hash = hashed.lo | 0
    const place = this.#placeOf(hash, key, start, end)
    return place < 0 ? -1 : this.places.of(hash).handle(place)
  }

  /**
   * The hash of the value is in `hashed` afterwards.
   * @param deadlineMs when the key expires, in ms since 1970; 0 for never
   * @param stampMs see {@link Records.stamp}: that of the key stays if it is later
   * @param isCollection the value is that of a collection, or a page of one, and no string
   * @param isQuiet the change of a collection is announced, but does not abort a `WATCH`
   */
  put(
    bytes: Uint8Array,
    start: number,
    end: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    deadlineMs = 0,
    stampMs = 0,
    isCollection = false,
    isQuiet = false,
  ): void {
    const { records } = this
    const present = this.find(bytes, start, end)
    const { lo, hi } = hashed
    this.writtenBytes += valueEnd - valueStart
    hashKey(value, valueStart, valueEnd)
    let shareLo = scramble(lo, hashed.lo)
    let shareHi = scramble(hi, hashed.hi)
    if (isCollection) {
      shareLo = scramble(shareLo, 1)
      shareHi = scramble(shareHi, 1)
    }
    let latestMs = stampMs
    if (deadlineMs > 0) {
      latestMs = Math.max(stampMs, records.stamp(present))
      shareLo = (shareLo + lifetimeShare(lo, deadlineMs, latestMs)) | 0
      shareHi = (shareHi + lifetimeShare(hi, deadlineMs, latestMs)) | 0
    }
    if (present >= 0) this.#beforeChange(present)
    const isOwn = this.#changes === null || (isCollection && this.#made.has(present))
    const mayStay = present >= 0 && deadlineMs === 0 && isOwn
    if (!mayStay || !records.setValue(present, value, valueStart, valueEnd, shareLo, shareHi, isCollection)) {
      if (present >= 0 && !isCollection && records.isCollection(present)) this.#endCollection(present, false)
      const length = valueEnd - valueStart
      const record = records.make(bytes, start, end, length, this.#generation, deadlineMs > 0, isCollection)
      records.setValue(record, value, valueStart, valueEnd, shareLo, shareHi, isCollection)
      this.#replace(lo | 0, present, record, !isQuiet)
      // A later change must not hide in the record of a quiet one.
      if (isCollection && this.#changes !== null && !isQuiet) this.#made.add(record)
      if (deadlineMs > 0) {
        records.setDeadline(record, deadlineMs)
        records.setStamp(record, latestMs)
      }
    }
    this.sumLo = (this.sumLo + shareLo) | 0
    this.#sumHi = (this.#sumHi + shareHi) | 0
    if (isCollection) this.annex?.begin(bytes, start, end, value, valueStart)
    if (this.#isHeard && this.#changes === null) {
      if (isCollection) this.#tellCollection(bytes, start, end, isQuiet)
      else this.#tell(bytes, start, end, value, valueStart, valueEnd)
    }
  }

  /** Changes only the deadline of a key that is there. If it has one, its value does not matter. */
  expire(bytes: Uint8Array, start: number, end: number, deadlineMs: number, stampMs: number): void {
    const { records } = this
    const present = this.find(bytes, start, end)
    const [value, valueStart, valueEnd] = [
      records.bytes(present),
      records.valueStart(present),
      records.valueEnd(present),
    ]
    const beforeMs = records.deadline(present)
    const isCollection = records.isCollection(present)
    if (beforeMs === 0 || deadlineMs === 0 || this.#changes !== null) {
      this.put(bytes, start, end, value, valueStart, valueEnd, deadlineMs, stampMs, isCollection)
      return
    }
    const { lo, hi } = hashed
    const presentMs = records.stamp(present)
    const latestMs = Math.max(stampMs, presentMs)
    const change = (key: number) => lifetimeShare(key, deadlineMs, latestMs) - lifetimeShare(key, beforeMs, presentMs)
    const shareLo = records.shareLo(present) + change(lo)
    const shareHi = records.shareHi(present) + change(hi)
    this.#beforeChange(present)
    records.setShare(present, shareLo | 0, shareHi | 0)
    records.endDeadline(present)
    records.setDeadline(present, deadlineMs)
    records.setStamp(present, latestMs)
    this.sumLo = (this.sumLo + shareLo) | 0
    this.#sumHi = (this.#sumHi + shareHi) | 0
    if (!this.#isHeard) return
    if (isCollection) this.#tell(bytes, start, end)
    else this.#tell(bytes, start, end, value, valueStart, valueEnd)
  }

  /**
   * Returns whether the key was there.
   * @param hasMoved another key has its collection now
   */
  remove(bytes: Uint8Array, start: number, end: number, hasExpired = false, hasMoved = false): boolean {
    if (!this.#take(bytes, start, end, hasMoved, true)) return false
    if (this.#isHeard && this.#changes === null) this.#tell(bytes, start, end, null, 0, 0, hasExpired)
    return true
  }

  /** Removes a key that the same command puts anew: nobody hears that it was gone. */
  makeWay(bytes: Uint8Array, start: number, end: number): void {
    this.#take(bytes, start, end, false, false)
  }

  #take(bytes: Uint8Array, start: number, end: number, hasMoved: boolean, isTold: boolean): boolean {
    hashKey(bytes, start, end)
    const hash = hashed.lo | 0
    const place = this.#placeOf(hash, bytes, start, end)
    if (place < 0) return false
    const record = this.places.of(hash).handle(place)
    this.#beforeChange(record)
    if (this.records.isCollection(record)) this.#endCollection(record, hasMoved)
    this.#replace(hash, record, NONE, isTold)
    return true
  }

  /** Removes all keys. That takes no time, however many they are: what held them is left as it is. */
  clear(): void {
    this.annex?.clear()
    // Also if it is taken back: then somebody tries again for nothing.
    this.watches.cleared((key) => this.find(key, 0, key.length) !== NONE)
    const before = this.#contents
    const records = new Records()
    const order = before.order === null ? null : new KeyOrder(records)
    for (const _ of order?.build() ?? []);
    const places = new GrowingPlaces(FIRST_HOMES)
    // An image that is being written goes on with the records that it began with.
    this.#contents = { records, places, marked: new Uint32Array(256), order, totals: EMPTY, image: null }
    if (this.#changes !== null) this.#changes.push(before)
    else this.#tellCleared(before)
  }

  /**
   * Rolls back everything that `work` changes if it returns false or throws; returns what it returns. Attempts may be
   * nested. It copies no value: until the end of the outermost attempt, records are kept as they were.
   */
  attempt(work: () => boolean): boolean {
    const outer = this.#changes
    if (outer === null) this.#triedFrom = this.writtenBytes
    const changes = outer ?? []
    const first = changes.length
    const made = this.#made
    if (made.size > 0) this.#made = new Set()
    this.#changes = changes
    let isDone = false
    try {
      const { annex, reserved } = this
      const withReserved = reserved === null ? work : () => reserved.attempt(work)
      isDone = annex === null ? withReserved() : annex.attempt(withReserved)
      return isDone
    } finally {
      // What was taken back is free again.
      if (outer === null || !isDone) this.#made.clear()
      if (this.#made !== made) {
        for (const record of this.#made) made.add(record)
        this.#made = made
      }
      if (!isDone) while (changes.length > first) this.#takeBack(changes.pop() as Change | Contents)
      if (outer === null) this.#settle(changes)
    }
  }

  /** How many bytes of values the outermost attempt has written so far. */
  get attemptBytes(): number {
    return this.writtenBytes - this.#triedFrom + (this.reserved?.attemptBytes ?? 0)
  }

  /**
   * Touches what the next calls with the announced keys will need: first the places, then the records. No load needs
   * the result of another load of the same pass, so the processor waits for all of a pass at once.
   */
  loadAnnounced(): void {
    const { lo, records, count } = this.announced
    const sink = this.places.touch(lo, count)
    for (let i = 0; i < count; i++) {
      const hash = lo[i] as number
      const places = this.places.of(hash)
      const place = places.seek(hash, places.home(hash))
      records[i] = place < 0 ? -1 : places.handle(place)
    }
    this.#sink ^= sink ^ this.records.touch(records, count)
  }

  /** All entries, in no order. */
  entries(): number[] {
    return this.places.handles()
  }

  /** All entries, ascending by key. */
  sorted(): number[] {
    return this.entries().sort((a, b) => this.compareKeys(a, b))
  }

  compareKeys(a: number, b: number): number {
    const { records } = this
    return records.compareKey(a, records.bytes(b), records.keyStart(b), records.valueStart(b))
  }

  /** Begins an image of the table as it is now. There is one at a time. */
  capture(): TableImage {
    assert(this.#image === null, 'one image of a table is written at a time')
    this.#generation = (this.#generation + 1) % GENERATIONS
    const image = new TableImage(this.records, this.#generation, this.totals, () => {
      if (this.#image === image) this.#image = null
    })
    this.#image = image
    return image
  }

  /** The place in the array of its hash, or -1. */
  #placeOf(hash: number, key: Uint8Array, start: number, end: number): number {
    const places = this.places.of(hash)
    let place = places.seek(hash, places.home(hash))
    while (place >= 0 && !this.records.isOf(places.handle(place), key, start, end)) place = places.seek(hash, place + 1)
    return place
  }

  /** `after` is the record of a key from now on, instead of `before`; {@link NONE} for none. */
  #replace(hash: number, before: number, after: number, isTold = true): void {
    this.#move(hash, before, after)
    if (this.#changes !== null) {
      this.#changes.push({ hash, before, deadlineMs: this.records.deadline(before), after, isTold })
      if (before !== NONE) this.records.leave(before)
    } else if (before !== NONE) this.records.free(before)
  }

  #move(hash: number, before: number, after: number): void {
    if (before === NONE) this.places.enter(hash, after)
    else {
      const places = this.places.of(hash)
      let place = places.seek(hash, places.home(hash))
      while (places.handle(place) !== before) place = places.seek(hash, place + 1)
      if (after === NONE) this.places.vacate(hash, place)
      else places.replace(place, after)
    }
    if (before === NONE) this.#count(after, 1)
    else if (after === NONE) this.#count(before, -1)
    if (this.order === null) return
    if (before === NONE) this.order.enter(after)
    else this.order.replace(before, after)
  }

  #count(record: number, change: number): void {
    const { records } = this
    const start = records.keyStart(record)
    const bytes = records.bytes(record)
    if (bytes[start] !== MARK || records.keyLength(record) === 1) return
    const second = bytes[start + 1] as number
    this.marked[second] = (this.marked[second] as number) + change
  }

  #takeBack(change: Change | Contents): void {
    if ('records' in change) {
      this.#contents = change
      return
    }
    const { hash, before, deadlineMs, after } = change
    const { records } = this
    this.#move(hash, after, before)
    if (after !== NONE) {
      this.sumLo = (this.sumLo - records.shareLo(after)) | 0
      this.#sumHi = (this.#sumHi - records.shareHi(after)) | 0
      records.free(after)
    }
    if (before === NONE) return
    records.comeBack(before)
    if (deadlineMs > 0) records.setDeadline(before, deadlineMs)
    this.sumLo = (this.sumLo + records.shareLo(before)) | 0
    this.#sumHi = (this.#sumHi + records.shareHi(before)) | 0
  }

  /** The changes of an attempt stay. */
  #settle(changes: readonly (Change | Contents)[]): void {
    this.#changes = null
    let some: Change[] = []
    for (const change of changes) {
      if (!('records' in change)) some.push(change)
      else {
        this.#settleIn(change.records, some)
        this.#tellCleared(change)
        some = []
      }
    }
    this.#settleIn(this.records, some)
  }

  #settleIn(records: Records, changes: readonly Change[]): void {
    for (const { before, after, isTold } of changes) {
      const record = after === NONE ? before : after
      const [bytes, start, end] = [records.bytes(record), records.keyStart(record), records.valueStart(record)]
      const valueEnd = after === NONE ? end : records.valueEnd(record)
      if (this.#isHeard && after !== NONE && records.isCollection(after))
        this.#tellCollection(bytes, start, end, !isTold)
      else if (this.#isHeard && isTold) this.#tell(bytes, start, end, after === NONE ? null : bytes, end, valueEnd)
      if (before !== NONE) records.free(before)
    }
  }

  get #isHeard(): boolean {
    return this.changed !== null || this.watches.byKey.size > 0
  }

  #tell(...[bytes, start, end, ...rest]: Parameters<ChangeListener>): void {
    if (this.watches.byKey.size > 0) this.watches.changed(latin1(bytes, start, end))
    this.changed?.(bytes, start, end, ...rest)
  }

  #tellCollection(bytes: Uint8Array, start: number, end: number, isQuiet: boolean): void {
    if (this.watches.byKey.size > 0) this.watches.changed(latin1(bytes, start, end), isQuiet)
    this.changed?.(bytes, start, end)
  }

  /** Tells the listener that all these keys are gone. If they are many, that would hold up all others. */
  #tellCleared({ records, places }: Contents): void {
    if (places.count > MAX_TOLD) this.changed = null
    if (this.changed === null) return
    for (const one of places.handles()) {
      this.changed(records.bytes(one), records.keyStart(one), records.valueStart(one), null)
    }
  }

  /** Holds from now on what the other table does, which is of no use afterwards. Who listens, or watches, stays. */
  become(other: Table): void {
    // Any key may have changed, and back.
    this.watches.cleared(() => true)
    this.#generation = other.#generation
    this.#contents = other.#contents
  }

  get #contents(): Contents {
    const { records, marked, order, totals } = this
    return { records, places: this.places, marked, order, totals, image: this.#image }
  }

  set #contents({ records, places, marked, order, totals, image }: Contents) {
    this.records = records
    this.places = places
    this.marked = marked
    this.order = order
    this.sumLo = totals.lo
    this.#sumHi = totals.hi
    this.#image = image
    // They name records of what was there before.
    this.announced.records.fill(NONE)
  }

  #endCollection(record: number, hasMoved: boolean): void {
    const { annex, records } = this
    if (annex === null) return
    const [bytes, start, valueStart] = [records.bytes(record), records.keyStart(record), records.valueStart(record)]
    annex.leave(bytes, start, valueStart)
    if (!hasMoved) annex.end(bytes, valueStart, records.valueEnd(record))
  }

  #beforeChange(record: number): void {
    if (this.#image !== null) this.#image.save(record)
    this.sumLo = (this.sumLo - this.records.shareLo(record)) | 0
    this.#sumHi = (this.#sumHi - this.records.shareHi(record)) | 0
  }
}

/** Mixes the hashes of a key and a value in this order, so that exchanged values change the sum. */
function scramble(key: number, value: number): number {
  let h = Math.imul(key ^ Math.imul(value, 0x9e3779b1), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 15), 0xc2b2ae35)
  return h ^ (h >>> 13)
}

/**
 * What a deadline and its stamp add to the share of their key. A key without them has the share that it had before
 * there were any, and one without a stamp that of the versions without stamps.
 */
function lifetimeShare(key: number, deadlineMs: number, stampMs: number): number {
  const share = timeShare(key, deadlineMs)
  return stampMs === 0 ? share : timeShare(share, stampMs)
}

function timeShare(key: number, timeMs: number): number {
  return scramble(key ^ Math.floor(timeMs / 2 ** 32), timeMs | 0)
}

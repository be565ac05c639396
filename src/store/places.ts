import { hashed, hashKey } from '../consensus/engine/footprint.ts'

/** Places behind the last home, for records that probe beyond it. The tail grows if this is not enough. */
const FIRST_TAIL = 32

// Words of a place.
/** The handle of the record plus 1; 0 if the place is empty. */
const HANDLE = 0
const HASH = 1

/**
 * Where the records of a hash table are. A place is two words: the handle of a record (a number from 0) and its hash,
 * with linear probing. The home of a hash is `hash mod homes`; its place is there or behind, with no empty place
 * between. Probing ends in a tail and does not wrap around, so what lies behind an empty place also has its home there.
 */
class Places {
  /** A power of two. */
  readonly homes: number
  #words: Int32Array

  constructor(homes: number) {
    this.homes = homes
    this.#words = new Int32Array(2 * (homes + FIRST_TAIL))
  }

  home(hash: number): number {
    return hash & (this.homes - 1)
  }

  /**
   * The first place with the hash, from `place` on; `place` is the home of the hash or behind it. -1 if there is none.
   */
  seek(hash: number, place: number): number {
    const words = this.#words
    for (let at = place << 1; words[at] !== 0; at += 2) if (words[at + HASH] === hash) return at >> 1
    return -1
  }

  /** Loads the homes of hashes; see {@link Table.loadAnnounced}. The result has no meaning. */
  touch(hashes: Int32Array, count: number): number {
    const words = this.#words
    const mask = this.homes - 1
    let sink = 0
    for (let i = 0; i < count; i++) sink ^= words[((hashes[i] as number) & mask) << 1] as number
    return sink
  }

  /** The handle at a place that is not empty. */
  handle(place: number): number {
    return (this.#words[place << 1] as number) - 1
  }

  enter(hash: number, handle: number): void {
    let at = this.home(hash) << 1
    while (this.#words[at] !== 0) at += 2
    // The last place stays empty: every search ends there.
    if (at + 2 === this.#words.length) this.#lengthen()
    this.#words[at + HANDLE] = handle + 1
    this.#words[at + HASH] = hash
  }

  /** The record at a place has moved. */
  replace(place: number, handle: number): void {
    this.#words[(place << 1) + HANDLE] = handle + 1
  }

  /** Empties a place and moves up the records behind it that probed past it, so that there are no tombstones. */
  vacate(place: number): void {
    const words = this.#words
    let hole = place << 1
    words[hole] = 0
    for (let at = hole + 2; words[at] !== 0; at += 2) {
      if (this.home(words[at + HASH] as number) << 1 > hole) continue
      words[hole + HANDLE] = words[at + HANDLE] as number
      words[hole + HASH] = words[at + HASH] as number
      words[at] = 0
      hole = at
    }
  }

  /**
   * Moves the places from `place` on to `target`: at least `count`, and then up to the end of the last cluster. Returns
   * the first place that is left.
   */
  moveTo(target: Places, place: number, count: number): number {
    const words = this.#words
    const enough = Math.min((place + count) << 1, words.length)
    let at = place << 1
    for (; at < enough || (at < words.length && words[at] !== 0); at += 2) {
      if (words[at] === 0) continue
      target.enter(words[at + HASH] as number, (words[at + HANDLE] as number) - 1)
      words[at] = 0
    }
    return at >> 1
  }

  /** Adds the records of one home, without those whose reversed hash is below `from`. */
  collectHome(home: number, from: number, handles: number[]): void {
    const words = this.#words
    for (let at = home << 1; words[at] !== 0; at += 2) {
      const hash = words[at + HASH] as number
      if (this.home(hash) === home && reversed(hash) >= from) handles.push((words[at] as number) - 1)
    }
  }

  collectHandles(handles: number[]): void {
    const words = this.#words
    for (let at = 0; at < words.length; at += 2) if (words[at] !== 0) handles.push((words[at] as number) - 1)
  }

  /** Only many equal hashes, or extremely bad luck, get here. */
  #lengthen(): void {
    const words = new Int32Array(2 * this.#words.length - 2 * this.homes)
    words.set(this.#words)
    this.#words = words
  }
}

/** A hash with its 32 bits in reverse order, from 0. */
export function reversed(hash: number): number {
  let bits = ((hash >>> 1) & 0x55555555) | ((hash & 0x55555555) << 1)
  bits = ((bits >>> 2) & 0x33333333) | ((bits & 0x33333333) << 2)
  bits = ((bits >>> 4) & 0x0f0f0f0f) | ((bits & 0x0f0f0f0f) << 4)
  bits = ((bits >>> 8) & 0x00ff00ff) | ((bits & 0x00ff00ff) << 8)
  return ((bits >>> 16) | (bits << 16)) >>> 0
}

/** Positions of {@link GrowingPlaces.gather} are below this. */
export const POSITIONS = 2 ** 32

/**
 * Places moved per record entered. With 1, the old places would be empty just before the new ones are half full. A
 * larger number shortens the time with two arrays, and makes each insert longer: 16 take a microsecond or two.
 */
const MOVED_PER_INSERT = 16

/** That a table shrinks to. */
const LEAST_HOMES = 128

/**
 * Places that double when they are half full. Each new record moves a few of them, so no put waits for all of them.
 * During the move there are two arrays. The home of a hash in the old array says where the hash belongs: homes before a
 * boundary have moved. The boundary always stops at an empty place, so no record has its home on one side of it and its
 * place on the other.
 */
export class GrowingPlaces {
  #present: Places
  #former: Places | null = null
  /** The homes below this one have moved. */
  #moved = 0
  /** Records. */
  count = 0

  /** @param homes a power of two */
  constructor(homes: number) {
    this.#present = new Places(homes)
  }

  /** The array in which a hash has its place, if it has one. Valid until the next {@link enter} or {@link vacate}. */
  of(hash: number): Places {
    const former = this.#former
    return former !== null && former.home(hash) >= this.#moved ? former : this.#present
  }

  /** Loads the homes of hashes, during a move those in both arrays; see {@link Table.loadAnnounced}. */
  touch(hashes: Int32Array, count: number): number {
    const sink = this.#present.touch(hashes, count)
    return this.#former === null ? sink : sink ^ this.#former.touch(hashes, count)
  }

  enter(hash: number, handle: number): void {
    if (this.#former !== null) this.#move(this.#former)
    else if (this.count << 1 >= this.#present.homes) this.#moveTo(2 * this.#present.homes)
    this.of(hash).enter(hash, handle)
    this.count++
  }

  /** @param place in the array {@link of} its hash */
  vacate(hash: number, place: number): void {
    this.of(hash).vacate(place)
    this.count--
  }

  /** In no order. */
  handles(): number[] {
    const handles: number[] = []
    this.#former?.collectHandles(handles)
    this.#present.collectHandles(handles)
    return handles
  }

  /**
   * One step of a walk over all records: adds some handles, and returns the position at which the walk goes on, or
   * {@link POSITIONS} at its end. The position of a record is its hash with the bits in reverse order. Then the records
   * of one home follow each other, whatever the number of homes: so a position holds at every replica, and while the
   * table grows.
   */
  gather(position: number, handles: number[]): number {
    const former = this.#former
    const { homes } = former ?? this.#present
    const home = reversed(position) & (homes - 1)
    if (former === null || home < this.#moved) this.#present.collectHome(home, position, handles)
    else former.collectHome(home, position, handles)
    if (former !== null && home < this.#moved) this.#present.collectHome(home + homes, position, handles)
    const width = POSITIONS / homes
    return (Math.floor(position / width) + 1) * width
  }

  /** After many removals there are few homes again: then a walk takes as long as there are records. */
  shrink(): void {
    while (this.#former !== null) this.#move(this.#former)
    const enough = 2 ** Math.ceil(Math.log2(4 * this.count + LEAST_HOMES))
    if (this.#present.homes <= 4 * enough) return
    this.#moveTo(enough)
    while (this.#former !== null) this.#move(this.#former)
  }

  #moveTo(homes: number): void {
    this.#former = this.#present
    this.#present = new Places(homes)
    this.#moved = 0
  }

  #move(former: Places): void {
    const next = former.moveTo(this.#present, this.#moved, MOVED_PER_INSERT)
    this.#moved = next
    if (next >= former.homes) this.#former = null
  }
}

const NOTHING = new Uint8Array(0)

/**
 * The keys of the commands that are probably applied next, in their order: each is hashed once, and its record is
 * looked up once. A command may be left out, and the table may have changed when a key is used.
 */
export class Announced {
  /** The lanes of the hash of each key. */
  lo: Int32Array = new Int32Array(0)
  hi: Int32Array = new Int32Array(0)
  /** Its record when it was announced, or that of another key with the same `lo`; -1 if there was none. */
  records: Int32Array = new Int32Array(0)
  count = 0
  #starts = new Int32Array(0)
  /** The array with the keys, which does not change; it is let go with the last key. */
  #bytes: Uint8Array = NOTHING
  #next = 0

  /** Forgets all, and makes room for so many keys. */
  begin(bytes: Uint8Array, count: number): void {
    this.#bytes = bytes
    this.count = 0
    this.#next = 0
    if (count <= this.#starts.length) return
    this.#starts = new Int32Array(count)
    this.lo = new Int32Array(count)
    this.hi = new Int32Array(count)
    this.records = new Int32Array(count)
  }

  /** The next key, `bytes[start, end)`. */
  add(start: number, end: number): void {
    hashKey(this.#bytes, start, end)
    const i = this.count++
    this.#starts[i] = start
    this.lo[i] = hashed.lo
    this.hi[i] = hashed.hi
  }

  /** The place of the key that begins at `start`, behind those that were found before; -1 if it was not announced. */
  find(bytes: Uint8Array, start: number): number {
    if (bytes !== this.#bytes) return -1
    const starts = this.#starts
    let next = this.#next
    while (next < this.count && (starts[next] as number) < start) next++
    this.#next = next
    if (next + 1 >= this.count) this.#bytes = NOTHING
    return next < this.count && starts[next] === start ? next : -1
  }
}

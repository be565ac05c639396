import { allocate, release, reserveLines } from './memory'

// Hash tables of records that begin with two 32-bit lanes. Linear hashing: each new record splits at most one bucket,
// so there is never a pause to rehash everything. The buckets lie in segments, each as large as all before it, so no
// bucket moves. A bucket is a cache line of hashes and addresses: finding a record costs one line and the record's own
// line, and a split touches no record. All hashes of a line are compared at once.

@unmanaged
export class Entry {
  lo: u32
  hi: u32
}

/**
 * Layout of a bucket: up to seven hashes, their count, the addresses of their records, and the address of the next
 * line.
 */
const LINE: usize = 64
const CAPACITY: u32 = 7
const COUNT: usize = 28
const RECORDS: usize = 32
const MORE: usize = 60

const FIRST_BITS: u32 = 8
const SEGMENTS = 24
/** A bucket grows from this number of records on. */
const LOAD_BITS: u32 = 2

/** Bytes of static memory that a hash table takes. */
export const HASH_TABLE_BYTES: i32 = 8 + 4 * SEGMENTS

/** Lies in static memory, followed by the addresses of its segments. */
@unmanaged
export class HashTable {
  buckets: u32
  count: u32

  open(): void {
    this.buckets = 1 << FIRST_BITS
    store<u32>(this.segment(0), <u32>reserveLines(LINE << FIRST_BITS))
  }

  /** The record with these lanes and their hash `tag`, or 0. */
  // @ts-ignore: decorator
  @inline
  find(tag: u32, lo: u32, hi: u32): usize {
    let found: usize = 0
    for (let line = this.bucketOf(tag); line && !found; line = load<u32>(line, MORE)) found = search(line, tag, lo, hi)
    return found
  }

  /** Adds a record whose lanes are not in the hash table; `tag` is their hash. */
  add(tag: u32, record: usize): void {
    append(this.bucketOf(tag), tag, record)
    this.count += 1
    if (this.buckets << LOAD_BITS < this.count) this.split()
  }

  remove(record: usize): void {
    const entry = changetype<Entry>(record)
    const bucket = this.bucketOf(hash(entry.lo, entry.hi))
    let line = bucket
    let cell = cellIn(line, record)
    while (!cell) {
      line = load<u32>(line, MORE)
      cell = cellIn(line, record)
    }
    take(bucket, line, cell)
    this.count -= 1
  }

  /** Returns the address of the bucket for this hash, which is valid until the next record is added. */
  // @ts-ignore: decorator
  @inline
  bucketOf(tag: u32): usize {
    const half: u32 = (1 << 31) >> clz(this.buckets)
    let bucket = tag & ((half << 1) - 1)
    if (bucket >= this.buckets) bucket -= half
    return this.address(bucket)
  }

  // @ts-ignore: decorator
  @inline
  private address(bucket: u32): usize {
    const segment = 32 - clz(bucket >> FIRST_BITS)
    const first: u32 = segment ? (1 << (FIRST_BITS - 1)) << segment : 0
    return <usize>load<u32>(this.segment(segment)) + <usize>(bucket - first) * LINE
  }

  // @ts-ignore: decorator
  @inline
  private segment(index: u32): usize {
    return changetype<usize>(this) + offsetof<HashTable>() + (<usize>index << 2)
  }

  /** Adds a bucket, which takes its share from the bucket that served its hashes until now. */
  private split(): void {
    const added = this.buckets
    const half: u32 = (1 << 31) >> clz(added)
    if (added == half) store<u32>(this.segment(32 - clz(added >> FIRST_BITS)), <u32>reserveLines(<usize>added * LINE))
    this.buckets = added + 1
    const from = this.address(added - half)
    const to = this.address(added)
    const mask = (half << 1) - 1
    for (let line = from; line; ) {
      const more = load<u32>(line, MORE)
      for (let i = load<u32>(line, COUNT); i; --i) {
        const cell = line + (<usize>(i - 1) << 2)
        const tag = load<u32>(cell)
        if ((tag & mask) != added) continue
        append(to, tag, load<u32>(cell, RECORDS))
        take(from, line, cell)
      }
      line = more
    }
  }
}

/** The address of the bucket's next line, or 0. */
// @ts-ignore: decorator
@inline
export function nextLine(line: usize): usize {
  return load<u32>(line, MORE)
}

/** Returns a record with this hash in the bucket, or 0, without reading the record. It is nearly branchless. */
// @ts-ignore: decorator
@inline
export function likelyRecord(bucket: usize, tag: u32): usize {
  const record = firstRecord(bucket, tag)
  return <u32>!record & <u32>(load<u32>(bucket, MORE) != 0) ? likelyInOverflow(bucket, tag) : record
}

function likelyInOverflow(bucket: usize, tag: u32): usize {
  let record: usize = 0
  for (let line = load<u32>(bucket, MORE); line && !record; line = load<u32>(line, MORE)) {
    record = firstRecord(line, tag)
  }
  return record
}

/** The first record of the line with this hash, or 0. */
// @ts-ignore: decorator
@inline
function firstRecord(line: usize, tag: u32): usize {
  const matches = matching(line, line, tag)
  return load<u32>(line + ((<usize>ctz(matches) & CAPACITY) << 2), RECORDS) & -(<u32>(matches != 0))
}

// @ts-ignore: decorator
@inline
function search(line: usize, tag: u32, lo: u32, hi: u32): usize {
  for (let matches = matching(line, line, tag); matches; matches &= matches - 1) {
    const record = <usize>load<u32>(line + (<usize>ctz(matches) << 2), RECORDS)
    const entry = changetype<Entry>(record)
    if (entry.lo == lo && entry.hi == hi) return record
  }
  return 0
}

/** Returns a bit for each entry of the line that equals `wanted`. `words` points to its hashes or its addresses. */
// @ts-ignore: decorator
@inline
function matching(line: usize, words: usize, wanted: u32): u32 {
  if (!ASC_FEATURE_SIMD) return matchingOneByOne(line, words, wanted)
  const four = i32x4.splat(wanted)
  const low = i32x4.bitmask(i32x4.eq(v128.load(words), four))
  const high = i32x4.bitmask(i32x4.eq(v128.load(words, 16), four))
  return (low | (high << 4)) & ((1 << load<u32>(line, COUNT)) - 1)
}

/** The fallback without SIMD, for the JavaScript build of the engine that the benchmark compares with. */
function matchingOneByOne(line: usize, words: usize, wanted: u32): u32 {
  let matches: u32 = 0
  for (let i = load<u32>(line, COUNT); i; --i) {
    matches = (matches << 1) | <u32>(load<u32>(words + (<usize>(i - 1) << 2)) == wanted)
  }
  return matches
}

function cellIn(line: usize, record: usize): usize {
  const matches = matching(line, line + RECORDS, <u32>record)
  return matches ? line + (<usize>ctz(matches) << 2) : 0
}

function append(bucket: usize, tag: u32, record: usize): void {
  let line = bucket
  while (load<u32>(line, COUNT) == CAPACITY) {
    if (!load<u32>(line, MORE)) store<u32>(line, <u32>emptyLine(), MORE)
    line = load<u32>(line, MORE)
  }
  const count = load<u32>(line, COUNT)
  const cell = line + (<usize>count << 2)
  store<u32>(cell, tag)
  store<u32>(cell, <u32>record, RECORDS)
  store<u32>(line, count + 1, COUNT)
}

/**
 * Removes the record at `cell` from `line`; the line's last record fills the gap. An emptied line is freed, unless it
 * is the bucket itself.
 */
function take(bucket: usize, line: usize, cell: usize): void {
  const count = load<u32>(line, COUNT) - 1
  const last = line + (<usize>count << 2)
  store<u32>(cell, load<u32>(last))
  store<u32>(cell, load<u32>(last, RECORDS), RECORDS)
  store<u32>(line, count, COUNT)
  if (count || line == bucket) return
  let before = bucket
  while (<usize>load<u32>(before, MORE) != line) before = load<u32>(before, MORE)
  store<u32>(before, load<u32>(line, MORE), MORE)
  release(line, LINE)
}

function emptyLine(): usize {
  const line = allocate(LINE)
  store<u32>(line, 0, COUNT)
  store<u32>(line, 0, MORE)
  return line
}

/** The random multipliers of {@link hash}. They are local to this engine, and affect no result. */
let loFactor: u64 = 0
let hiFactor: u64 = 0

/** Expands 64 random bits into the multipliers. Call it before the first {@link hash}. */
export function seedHash(lo: u32, hi: u32): void {
  loFactor = (((<u64>hi << 32) | <u64>lo) + 1) * 0x9e3779b97f4a7c15
  hiFactor = (loFactor ^ (loFactor >> 29)) * 0xbf58476d1ce4e5b9
}

/**
 * Clients can choose the lanes of their keys. This is multiply-shift hashing, so they cannot choose lanes that share a
 * bucket without knowing the multipliers.
 */
// @ts-ignore: decorator
@inline
export function hash(lo: u32, hi: u32): u32 {
  let h = <u32>((<u64>lo * loFactor + <u64>hi * hiFactor) >> 32)
  h = (h ^ (h >> 15)) * 0x85ebca77
  return h ^ (h >> 13)
}

/**
 * The value of the record of a collection:
 * - `u8 type`, the index in {@link TYPES}
 * - `u8 length` of the extra bytes, with the flag {@link IS_LARGE}
 * - `u64 sum` and `u48 logical size` of the whole collection, which depend neither on its key nor on its layout
 * - the extra bytes, which hold what the type keeps besides its trees
 * - for a small collection its trees, without the empty ones at the end: `u8 count`, and unless that is 0, `u16 length,
 *   u64 sum, entries`
 * - for a large one the `u48 id` of its trees in `CollectionStorage`, which is local to the replica
 *
 * Whether a collection is small follows from its entries alone, so equal collections have equal records but for the id.
 */

import { copyBytes, readU16, readU32, writeU16, writeU32 } from '../../core/base/bytes.ts'
import { hashed, hashKey } from '../../core/engine/footprint.ts'
import { type Span, scratch } from '../base/spans.ts'
import { TYPES, type TypeName } from '../encoding/queries.ts'
import { BTree } from '../tree/btree.ts'

export { TYPES, type TypeName }

const HASH = TYPES.indexOf('hash')
const SET = TYPES.indexOf('set')
export const LIST: number = TYPES.indexOf('list')
export const PAGED_STRING: number = TYPES.indexOf('string')

/** The trees of a collection, by their index in its type. Those that are missing are empty. */
export type Trees = (BTree | undefined)[]

/** Most collections have one tree or two. An empty array would grow to 17 slots for the first. */
export function noTrees(): Trees {
  return [undefined, undefined]
}

const IS_LARGE = 0x80
const SUM_AT = 2
const SIZE_AT = 10
export const HEADER_BYTES = 16
export const ID_BYTES = 6
export const TREE_HEADER_BYTES = 11

/** A collection is stored inline up to this many entries and bytes, in all its trees. Each change copies them all. */
const MAX_INLINE_ENTRIES = 64
export const MAX_INLINE_BYTES = 3072
/** Hashes and sets stay inline with more entries, because applications keep very many of them. */
const MAX_INLINE_MEMBERS = 128

/** What an entry adds to the logical size besides its bytes: its slot, and its share of nodes and free space. */
export const ENTRY_OVERHEAD = 8
/** A command that adds more entries announces its growth, so that it does not do all its work before it is resent. */
export const MANY_ENTRIES = 1000
/** What each tree of a large collection adds to the logical size: its objects, and the array of its first leaf. */
const TREE_OVERHEAD = 512

export function typeAt(value: Uint8Array, start: number): TypeName {
  return TYPES[value[start] as number] as TypeName
}

export function isLarge(value: Uint8Array, start: number): boolean {
  return (value[start + 1] as number) >= IS_LARGE
}

/** Where the extra bytes end, and the trees or their id begin. */
export function extraEnd(value: Uint8Array, start: number): number {
  return start + HEADER_BYTES + ((value[start + 1] as number) & ~IS_LARGE)
}

export function sumLo(value: Uint8Array, start: number): number {
  return readU32(value, start + SUM_AT) | 0
}

export function sumHi(value: Uint8Array, start: number): number {
  return readU32(value, start + SUM_AT + 4) | 0
}

/** The logical size of the collection in bytes, without its key. */
export function logicalSize(value: Uint8Array, start: number): number {
  return readU48(value, start + SIZE_AT)
}

export function idOf(value: Uint8Array, start: number): number {
  return readU48(value, extraEnd(value, start))
}

/** Whether two records refer to the same trees, have the same length, and have the same timer. The second is large. */
export function haveSameTrees(a: Uint8Array, aStart: number, b: Uint8Array, bStart: number): boolean {
  if (a[aStart + 1] !== b[bStart + 1] || idOf(a, aStart) !== idOf(b, bStart)) return false
  return nextExpiryIn(a, aStart) === nextExpiryIn(b, bStart)
}

export function setId(value: Uint8Array, start: number, id: number): void {
  writeU48(value, extraEnd(value, start), id)
}

function readU48(bytes: Uint8Array, at: number): number {
  const high = readU16(bytes, at + 4)
  return high === 0 ? readU32(bytes, at) : readU32(bytes, at) + high * 2 ** 32
}

function writeU48(bytes: Uint8Array, at: number, value: number): void {
  writeU32(bytes, at, value)
  writeU16(bytes, at + 4, value < 2 ** 32 ? 0 : value / 2 ** 32)
}

/** Reads the trees of a small collection into the scratch memory. */
export function readInlineTrees(value: Uint8Array, start: number, end: number): Trees {
  const trees = noTrees()
  for (let at = extraEnd(value, start), index = 0; at < end; index++) {
    const count = value[at] as number
    if (count === 0) {
      at++
      continue
    }
    const first = at + TREE_HEADER_BYTES
    const last = first + readU16(value, at + 1)
    const tree = BTree.inline(value[start] !== LIST, value, first, last, count)
    tree.root.lo = readU32(value, at + 3) | 0
    tree.root.hi = readU32(value, at + 7) | 0
    trees[index] = tree
    at = last
  }
  return trees
}

/** The packed entries of a hash that has at most so many fields, is small, and has no TTLs; otherwise null. */
export function fewFields(value: Uint8Array, start: number, maxCount: number): Span | null {
  const tree = start + HEADER_BYTES
  if (value[start] !== HASH || value[start + 1] !== 0 || (value[tree] as number) > maxCount) return null
  return { bytes: value, start: tree + TREE_HEADER_BYTES, end: tree + TREE_HEADER_BYTES + readU16(value, tree + 1) }
}

/** Encodes a collection in the scratch memory. If it is large, the caller must {@link setId}. */
export function writeRoot(type: number, extra: Uint8Array, trees: Trees): Span {
  let lo = type
  let hi = 0
  if (extra.length > 0) {
    hashKey(extra)
    lo ^= hashed.lo
    hi ^= hashed.hi
  }
  let count = 0
  let size = 0
  let used = 0
  let filled = 0
  for (let index = 0; index < trees.length; index++) {
    const root = trees[index]?.root
    if (root === undefined || root.count === 0) continue
    lo = mixed(mixed(lo, index), root.lo)
    hi = mixed(mixed(hi, root.count), root.hi)
    count += root.count
    size += root.size
    used = index + 1
    filled++
  }
  const maxCount = type === HASH || type === SET ? MAX_INLINE_MEMBERS : MAX_INLINE_ENTRIES
  const isInline = count <= maxCount && size <= MAX_INLINE_BYTES
  const start = scratch.reserve(HEADER_BYTES + extra.length + (isInline ? used * TREE_HEADER_BYTES + size : ID_BYTES))
  const { bytes } = scratch
  bytes[start] = type
  bytes[start + 1] = extra.length | (isInline ? 0 : IS_LARGE)
  writeU32(bytes, start + SUM_AT, lo)
  writeU32(bytes, start + SUM_AT + 4, hi)
  writeU48(
    bytes,
    start + SIZE_AT,
    HEADER_BYTES + size + ENTRY_OVERHEAD * count + (isInline ? 0 : TREE_OVERHEAD * filled),
  )
  copyBytes(extra, 0, extra.length, bytes, start + HEADER_BYTES)
  let end = start + HEADER_BYTES + extra.length
  if (!isInline) return { bytes, start, end: end + ID_BYTES }
  for (let index = 0; index < used; index++) end = writeInlineTree(trees[index], bytes, end)
  return { bytes, start, end }
}

function writeInlineTree(tree: BTree | undefined, bytes: Uint8Array, at: number): number {
  bytes[at] = tree?.root.count ?? 0
  if (tree === undefined || tree.root.count === 0) return at + 1
  const { count, size, lo, hi } = tree.root
  writeU16(bytes, at + 1, size)
  writeU32(bytes, at + 3, lo)
  writeU32(bytes, at + 7, hi)
  let end = at + TREE_HEADER_BYTES
  for (let rank = 0; rank < count;) {
    const leaf = tree.seek(rank)
    end = leaf.pack(0, leaf.count, tree.isKeyed, bytes, end)
    rank += leaf.count
  }
  return end
}

/** Mixes a word into a lane. Different words give different results. */
function mixed(lane: number, word: number): number {
  const product = Math.imul(lane ^ word, 0x9e3779b1)
  return ((product ^ (product >>> 15)) + 1) | 0
}

/** The earliest expiry time of a field of the collection; 0 if none has a TTL, or if it is not a hash. */
export function nextExpiryIn(value: Uint8Array, start: number): number {
  const hasTime = value[start] === HASH && extraEnd(value, start) > start + HEADER_BYTES
  return hasTime ? timeAt(value, start + HEADER_BYTES) : 0
}

/**
 * Like {@link nextExpiryIn}, but 1 for a hash that still stores expired fields. No field can expire before those, so
 * their removal must not wait for clocks that were set back.
 */
export function nextRemovalIn(value: Uint8Array, start: number): number {
  const timeMs = nextExpiryIn(value, start)
  return timeMs > 0 && extraEnd(value, start) > start + HEADER_BYTES + TIME_BYTES ? 1 : timeMs
}

export const TIME_BYTES = 8

/** Encodes a time big-endian, so that the bytes have the order of the numbers. Any further bytes are zeros. */
export function timeBytes(timeMs: number, length = TIME_BYTES): Uint8Array {
  const bytes = new Uint8Array(length)
  writeU32(bytes, 0, swapped(Math.floor(timeMs / 2 ** 32)))
  writeU32(bytes, 4, swapped(timeMs % 2 ** 32))
  return bytes
}

function swapped(word: number): number {
  return ((word << 24) | ((word & 0xff00) << 8) | ((word >>> 8) & 0xff00) | (word >>> 24)) >>> 0
}

export function timeAt(bytes: Uint8Array, at = 0): number {
  return swapped(readU32(bytes, at)) * 2 ** 32 + swapped(readU32(bytes, at + 4))
}

/**
 * The fields of a hash with an expiry time up to this one have expired, but are still stored; 0 if there are none. The
 * `extra` of a hash is empty, or holds the earliest expiry time of its stored fields, or that time and this one.
 */
export function expiredUntil({ extra }: { readonly extra: Uint8Array }): number {
  return extra.length > TIME_BYTES ? timeAt(extra, TIME_BYTES) : 0
}

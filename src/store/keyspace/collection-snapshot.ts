/**
 * The trees of large collections in a snapshot of a keyspace. They are written in pieces, `u32 PIECE, u8 tree, u32
 * length, entries`, and the entry of the collection follows its last piece, without the id. Other entries may come
 * between the pieces, but not those of another large collection. The pieces depend on the entries alone.
 */
import { equalBytes, readU16 } from '../../core/base/bytes.ts'
import type { ChunkReader, ChunkWriter } from '../../core/base/chunks.ts'
import { type Span, scratch } from '../base/spans.ts'
import { BTree } from '../tree/btree.ts'
import { afterEntry, areEntries } from '../tree/entries.ts'
import { FrozenLeaves, type Retained } from '../tree/frozen-leaves.ts'
import { type Leaf, Leaves, MAX_LEAF_BYTES } from '../tree/nodes.ts'
import {
  extraEnd,
  HEADER_BYTES,
  ID_BYTES,
  isLarge,
  LIST,
  MAX_INLINE_BYTES,
  readInlineTrees,
  setId,
  TREE_HEADER_BYTES,
  type Trees,
  TYPES,
  writeRoot,
} from './collection-root.ts'
import type { CollectionStorage } from './collection-storage.ts'

/** This word starts a piece, at the position of a key length. */
export const PIECE = 0x1000_0000
/** A flag in the index of the tree: its entries have keys. */
const IS_KEYED = 0x80
const MAX_TREES = 5

/** A piece ends before the entry that would take it beyond this size. A larger entry is a piece of its own. */
const PIECE_BYTES = 8 * MAX_LEAF_BYTES

/** The trees of a large collection as they were when this object was created, until {@link release}. */
export class FrozenTrees {
  readonly #trees: ({ readonly isKeyed: boolean; readonly leaves: FrozenLeaves } | undefined)[]

  constructor(trees: Trees, retained: Retained) {
    this.#trees = trees.map((tree) => tree && { isKeyed: tree.isKeyed, leaves: tree.freeze(retained) })
  }

  /** Writes one piece per step. The trees may change between two steps. */
  *write(out: ChunkWriter): Iterable<void> {
    for (const [index, tree] of this.#trees.entries()) {
      if (tree !== undefined) yield* writeTree(tree.isKeyed, index, tree.leaves, out)
    }
    this.release()
  }

  release(): void {
    for (const tree of this.#trees) tree?.leaves.release()
  }
}

/** Like {@link FrozenTrees.write}, for trees that do not change meanwhile. */
export function* writeTrees(trees: Trees, out: ChunkWriter): Iterable<void> {
  for (const [index, tree] of trees.entries()) {
    if (tree !== undefined) yield* writeTree(tree.isKeyed, index, new Leaves(tree.root), out)
  }
}

/** The piece that is being collected. It is empty between two steps, so all writers can share it. */
const piece = new Uint8Array(PIECE_BYTES)

function* writeTree(isKeyed: boolean, index: number, leaves: Leaves, out: ChunkWriter): Iterable<void> {
  const write = (bytes: Uint8Array, start: number, end: number) => {
    out.u32(PIECE)
    out.u8(index | (isKeyed ? IS_KEYED : 0))
    out.u32(end - start)
    out.bytes(bytes, start, end)
  }
  let size = 0
  for (let leaf: Leaf | null = leaves.next(); leaf !== null; leaf = leaves.next()) {
    for (let from = 0; from < leaf.count;) {
      const to = from + countFitting(leaf, from, PIECE_BYTES - size, isKeyed)
      size = leaf.pack(from, to, isKeyed, piece, size)
      from = to
      if (from === leaf.count) break
      if (size > 0) write(piece, 0, size)
      else write(leaf.bytes, leaf.startOf(from++), leaf.startOf(0) + leaf.size)
      size = 0
      yield
    }
    if (leaves instanceof FrozenLeaves) leaves.written(leaf)
  }
  if (size > 0) write(piece, 0, size)
}

/** How many entries of a leaf, from an index on, fit into `room` bytes. */
function countFitting(leaf: Leaf, from: number, room: number, isKeyed: boolean): number {
  if (leaf.size <= room) return leaf.count - from
  let index = from
  for (let left = room; index < leaf.count; index++) {
    left -= afterEntry(leaf.bytes, leaf.startOf(index), isKeyed) - leaf.startOf(index)
    if (left < 0) break
  }
  return index - from
}

/** Rebuilds the collections of a snapshot, and checks them against the sums and sizes in their records. */
export class CollectionReader {
  #trees: Trees = []

  /** Reads a piece after its first word. Returns whether it is valid. */
  readPiece(source: ChunkReader): boolean {
    const flags = source.u8()
    const index = flags & ~IS_KEYED
    const isKeyed = flags >= IS_KEYED
    const bytes = source.view(source.u32())
    if (index >= MAX_TREES || bytes.length === 0 || !areEntries(bytes, 0, bytes.length, isKeyed)) return false
    const tree = this.#trees[index] ?? new BTree(isKeyed, false)
    if (tree.isKeyed !== isKeyed) return false
    this.#trees[index] = tree
    tree.appendPacked(bytes, 0, bytes.length)
    return true
  }

  /** Returns the value of the record for the value `bytes[start, end)` of an entry; null if that is not valid. */
  recordOf(storage: CollectionStorage, bytes: Uint8Array, start: number, end: number): Span | null {
    const type = bytes[start] as number
    if (end - start < HEADER_BYTES || type >= TYPES.length || extraEnd(bytes, start) > end) return null
    scratch.clear()
    const hasPieces = isLarge(bytes, start)
    const trees = hasPieces ? this.#trees : checkedInlineTrees(bytes, start, end)
    if (trees === null || trees.some((tree) => tree?.isKeyed === (type === LIST))) return null
    const value = writeRoot(type, bytes.subarray(start + HEADER_BYTES, extraEnd(bytes, start)), trees)
    if (!equalBytes(value.bytes, value.start, value.end - (hasPieces ? ID_BYTES : 0), bytes, start, end)) return null
    if (hasPieces) {
      setId(value.bytes, value.start, storage.offer(trees))
      this.#trees = []
    }
    return value
  }
}

/** Reads the trees of a small collection, and computes their sums. Returns null if they are malformed. */
function checkedInlineTrees(bytes: Uint8Array, start: number, end: number): Trees | null {
  const isKeyed = bytes[start] !== LIST
  for (let at = extraEnd(bytes, start); at < end;) {
    let count = bytes[at] as number
    if (count === 0) {
      at++
      continue
    }
    const length = readU16(bytes, at + 1)
    const last = at + TREE_HEADER_BYTES + length
    if (last > end || length > MAX_INLINE_BYTES || !areEntries(bytes, last - length, last, isKeyed)) return null
    for (at = last - length; at < last; at = afterEntry(bytes, at, isKeyed)) count--
    if (count !== 0) return null
  }
  const trees = readInlineTrees(bytes, start, end)
  for (const tree of trees) tree?.root.refresh(isKeyed)
  return trees
}

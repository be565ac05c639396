import { meter } from '../base/meter.ts'
import type { Span } from '../base/spans.ts'
import type { UndoLog } from '../base/undo-log.ts'
import { BTree, cursor } from './btree.ts'
import { Insertion, LeafRemoval, Overwrite, Removal, RootChange } from './changes.ts'
import { afterEntry, Entry, type Walk, writeBytes } from './entries.ts'
import { type Leaf, MAX_LEAF_BYTES, MAX_LEAF_ENTRIES } from './nodes.ts'

/** The cost of one comparison in a search, without its bytes, in ns. */
const COMPARISON_WORK = 15
/** The further cost of each byte of a common prefix in such a comparison, beyond a short one, in ns. */
const PREFIX_BYTE_WORK = 3
const SHORT_PREFIX_BYTES = 32
/** The further cost of a change in a large keyed tree and of its rollback, which miss the CPU's caches, in ns. */
const LARGE_TREE_WORK = 500
const LARGE_TREE_ENTRIES = 16_384
/**
 * A leaf has spare room only for short entries, so a longer one in the middle of a keyed tree, or its rollback, usually
 * moves or splits the leaf. This is the cost in ns of each byte between the two sizes, in a tree of many leaves.
 */
const MOVE_BYTE_WORK = 10
const [SHORT_ENTRY_BYTES, LONG_ENTRY_BYTES] = [64, 320]
const MANY_LEAVES_BYTES = 32 * MAX_LEAF_BYTES
/** The cost of hashing one entry again after a change in the middle of a list, and after its rollback, in ns. */
const REHASH_WORK = 60
/** The further cost of an element that shrinks, whose leaf is packed again now and then, also in a rollback, in ns. */
const SHRINK_WORK = 1000
/** The cost of removing one entry with its whole leaf, without its bytes, in ns. */
const UNLINK_WORK = 10
/** The memory of an entry besides its key and its value; also the most that its two lengths take. */
const FILLED_ENTRY_BYTES = 8
/** A large tree is filled in batches of about this size. */
const FILL_BATCH_BYTES = 64 << 10
/** Ranges with more entries are removed leaf by leaf, and charged as a whole. */
const FEW_ENTRIES = 16

/**
 * The entries of one tree of a collection, as a command sees them. They are ordered by the bytes of their keys; the
 * entries of a list have no keys. The rank of an entry is the number of entries before it.
 *
 * Every method charges the meter, by the entries and never by their layout, and logs its changes for a rollback. The
 * meter throws only between two changes.
 */
export class Tree {
  #entry: Entry | null = null
  readonly #nodes: BTree
  /** Null if a rollback discards the whole tree, because it is new or was read from an inline record. */
  readonly #log: UndoLog | null
  /** The leaf that was read by rank last, the rank of its first entry, and the version of the tree at that time. */
  #leaf: Leaf | null = null
  #first = 0
  #version = -1

  constructor(nodes: BTree, log: UndoLog | null) {
    this.#nodes = nodes
    this.#log = log
  }

  /** The entry that was found last; valid until the next call. */
  get entry(): Entry {
    this.#entry ??= new Entry()
    return this.#entry
  }

  get count(): number {
    return this.#nodes.root.count
  }

  /** Finds a key, and returns its rank; if it is absent, `~rank` of where it would be. */
  find(key: Uint8Array): number {
    const leaf = this.#seekKey(key)
    if (!cursor.isFound) return ~cursor.rank
    this.entry.read(leaf.bytes, leaf.startOf(cursor.index), true)
    return cursor.rank
  }

  /** Returns a view of the value of a key; null if it is absent. */
  get(key: Uint8Array): Uint8Array | null {
    return this.find(key) < 0 ? null : this.entry.value
  }

  /** Returns the entry at a rank, which must exist. */
  at(rank: number): Entry {
    return this.#read(rank, this.entry)
  }

  /** Yields the entries with the ranks `[from, to)`. Each is valid until the next step. */
  *entries(from = 0, to = this.count): Iterable<Entry> {
    const entry = new Entry()
    for (let rank = from; rank < to; rank++) yield this.#read(rank, entry)
  }

  /** Like {@link entries}, in descending order. */
  *reversed(from = 0, to = this.count): Iterable<Entry> {
    const entry = new Entry()
    for (let rank = to - 1; rank >= from; rank--) yield this.#read(rank, entry)
  }

  /** Stores an entry with this key, in place of any that has it. Returns whether the key is new. */
  put(key: Uint8Array, entry: Span): boolean {
    const leaf = this.#seekKey(key)
    const isNew = !cursor.isFound
    if (isNew) this.#insert(leaf, entry)
    else this.#replace(leaf, entry)
    return isNew
  }

  /** Returns whether the key existed. */
  delete(key: Uint8Array): boolean {
    const leaf = this.#seekKey(key)
    if (!cursor.isFound) return false
    this.#remove(leaf)
    return true
  }

  /** Replaces the entries with the ranks `[from, to)` by others. Keys must stay in ascending order. */
  splice(from: number, to: number, entries: readonly Span[] = []): void {
    const nodes = this.#nodes
    if (to - from === 1 && entries.length === 1 && !nodes.isKeyed) {
      return this.#replace(nodes.seek(from), entries[0] as Span)
    }
    if (to - from > FEW_ENTRIES || (from === 0 && to === this.count && to > 1)) this.#removeRange(from, to)
    else if (from === 0) for (let left = to; left > 0; left--) this.#remove(nodes.seek(0))
    else for (let rank = to - 1; rank >= from; rank--) this.#remove(nodes.seek(rank))
    // Entries are added at an end of the tree where that is possible.
    const isBackwards = from === 0 && this.count > 0
    for (let i = 0; i < entries.length; i++) {
      this.insert(isBackwards ? 0 : from + i, entries[isBackwards ? entries.length - 1 - i : i] as Span)
    }
  }

  /** Inserts an entry so that it has a rank. Keys must stay in ascending order. */
  insert(rank: number, entry: Span): void {
    this.#insert(this.#nodes.seekGap(rank, entry.bytes, entry.start), entry)
  }

  /** Fills an empty tree with the entries of a walk, in which keys ascend. */
  fill(walk: Walk): void {
    const nodes = this.#nodes
    if (this.#log?.isOpen) this.#log.add(new RootChange(nodes, nodes.root))
    let bytes = new Uint8Array(64)
    // The entries in `bytes[0, end)` are not in the tree yet.
    let end = 0
    for (let entry = walk.next(); entry !== null; entry = walk.next()) {
      const size = entry.keyEnd - entry.keyStart + entry.end - entry.valueStart
      meter.visit(size)
      meter.reserve(size + FILLED_ENTRY_BYTES)
      if (end + size + FILLED_ENTRY_BYTES > bytes.length) {
        nodes.appendPacked(bytes, 0, end)
        const wanted = Math.max(2 * size + FILLED_ENTRY_BYTES, Math.min(2 * bytes.length, FILL_BATCH_BYTES))
        if (wanted > bytes.length) bytes = new Uint8Array(wanted)
        end = 0
      }
      if (nodes.isKeyed) end = writeBytes(entry.bytes, entry.keyStart, entry.keyEnd, bytes, end)
      end = writeBytes(entry.bytes, entry.valueStart, entry.end, bytes, end)
      // A small tree may be in the scratch memory. It leaves it when it overflows, and then takes whole leaves.
      if (nodes.root.size > 2 * MAX_LEAF_BYTES) continue
      nodes.insert(nodes.seek(nodes.root.count), bytes, 0, end)
      end = 0
    }
    nodes.appendPacked(bytes, 0, end)
  }

  /** Removes the entries that are not wanted, by rebuilding the tree. It pays if they are many, and scattered. */
  retain(isWanted: (entry: Entry, rank: number) => boolean): void {
    // The removed nodes stay unchanged, so a second tree can go on reading them.
    const before = new Tree(new BTree(this.#nodes.isKeyed, false), null)
    before.#nodes.replaceRoot(this.#nodes.root)
    this.#removeRange(0, this.count)
    let rank = 0
    const next = () => {
      while (rank < before.count) if (isWanted(before.at(rank), rank++)) return before.entry
      return null
    }
    this.fill({ next })
  }

  #read(rank: number, entry: Entry): Entry {
    const nodes = this.#nodes
    let leaf = this.#leaf as Leaf
    if (this.#version !== nodes.version || rank < this.#first || rank >= this.#first + leaf.count) {
      leaf = this.#leaf = nodes.seek(rank)
      this.#first = rank - cursor.index
      this.#version = nodes.version
    }
    const start = leaf.startOf(rank - this.#first)
    entry.read(leaf.bytes, start, nodes.isKeyed)
    meter.visit(entry.end - start)
    return entry
  }

  #seekKey(key: Uint8Array): Leaf {
    const comparisons = 33 - Math.clz32(this.count)
    meter.spend(comparisons * (COMPARISON_WORK + (key.length >>> 2)))
    const leaf = this.#nodes.seekKey(key, 0, key.length)
    if (key.length <= SHORT_PREFIX_BYTES || this.count < 2) return leaf
    // The real comparisons depend on the layout, so the previous entry stands for them all; at rank 0, the second does.
    const { index, rank } = cursor
    const near = index > 0 ? leaf : this.#nodes.seek(rank > 0 ? rank - 1 : 1)
    const common = near.commonPrefix(index > 0 ? index - 1 : cursor.index, key)
    meter.spend(comparisons * PREFIX_BYTE_WORK * Math.max(0, common - SHORT_PREFIX_BYTES))
    return index > 0 ? leaf : this.#nodes.seekKey(key, 0, key.length)
  }

  /** Charges for a change at the cursor. In a list, it moves other entries unless it replaces one, or is at an end. */
  #charge(size: number, keepsOthers: boolean): void {
    meter.write(size)
    if (!keepsOthers && !this.#nodes.isKeyed) this.#chargeRehashing(1)
    if (this.#nodes.isKeyed && this.count > LARGE_TREE_ENTRIES) meter.spend(LARGE_TREE_WORK)
    if (size > SHORT_ENTRY_BYTES && !keepsOthers && this.#nodes.isKeyed && this.#nodes.root.size > MANY_LEAVES_BYTES) {
      meter.spend(MOVE_BYTE_WORK * (Math.min(size, LONG_ENTRY_BYTES) - SHORT_ENTRY_BYTES))
    }
  }

  #chargeRehashing(times: number): void {
    const { count, size } = this.#nodes.root
    meter.spend(times * (REHASH_WORK * Math.min(count, MAX_LEAF_ENTRIES) + Math.min(size, MAX_LEAF_BYTES)))
  }

  #insert(leaf: Leaf, { bytes, start, end }: Span): void {
    const { rank } = cursor
    this.#charge(end - start, rank === 0 || rank === this.count)
    this.#nodes.insert(leaf, bytes, start, end)
    if (this.#log?.isOpen) this.#log.add(new Insertion(this.#nodes, rank))
  }

  #remove(leaf: Leaf): void {
    const start = leaf.startOf(cursor.index)
    const size = afterEntry(leaf.bytes, start, this.#nodes.isKeyed) - start
    this.#charge(size, cursor.rank === 0 || cursor.rank === this.count - 1)
    this.#removeCharged(leaf)
  }

  #removeCharged(leaf: Leaf): void {
    const { rank } = cursor
    const saved = this.#saved(leaf)
    this.#nodes.remove(leaf)
    if (saved !== null) this.#log?.add(new Removal(this.#nodes, rank, saved))
  }

  #replace(leaf: Leaf, entry: Span): void {
    const nodes = this.#nodes
    const { rank } = cursor
    const start = leaf.startOf(cursor.index)
    const size = afterEntry(leaf.bytes, start, nodes.isKeyed) - start
    // BullMQ and bull clean a list by replacing each element with an empty marker.
    if (nodes.isKeyed ? size !== entry.end - entry.start : size < entry.end - entry.start) {
      this.#remove(leaf)
      return this.insert(rank, entry)
    }
    this.#charge(2 * size, true)
    if (size > entry.end - entry.start) meter.spend(SHRINK_WORK)
    const saved = this.#saved(leaf)
    nodes.overwrite(leaf, entry.bytes, entry.start, entry.end)
    if (saved !== null) this.#log?.add(new Overwrite(nodes, rank, saved))
  }

  /** Copies the entry at the cursor for the undo log; null if there is none. */
  #saved(leaf: Leaf): Span | null {
    if (!this.#log?.isOpen) return null
    const start = leaf.startOf(cursor.index)
    return this.#log.arena.copy(leaf.bytes, start, afterEntry(leaf.bytes, start, this.#nodes.isKeyed))
  }

  /** The removed nodes are not copied: the undo log keeps them, and they were part of the state before. */
  #removeRange(from: number, to: number): void {
    const nodes = this.#nodes
    const { root } = nodes
    if (to - from === root.count) {
      meter.write(0)
      nodes.replaceRoot()
      if (this.#log?.isOpen) this.#log.add(new RootChange(nodes, root))
      return
    }
    // At most two leaves are removed in part, entry by entry.
    const singles = Math.min(to - from, 2 * MAX_LEAF_ENTRIES)
    for (let left = singles; left > 0; left -= 4) meter.write(0)
    if (!nodes.isKeyed && from > 0 && to < root.count) this.#chargeRehashing(singles)
    meter.spend(UNLINK_WORK * (to - from))
    const { size } = root
    for (let left = to - from; left > 0;) {
      const leaf = nodes.seek(from === 0 ? 0 : from + left - 1)
      const first = cursor.rank - cursor.index
      if (first < from || first + leaf.count > from + left) {
        this.#removeCharged(leaf)
        left--
      } else {
        nodes.removeLeaf()
        if (this.#log?.isOpen) this.#log.add(new LeafRemoval(nodes, first, leaf))
        left -= leaf.count
      }
    }
    const removed = size - nodes.root.size
    meter.reserve(Math.min(removed, 2 * MAX_LEAF_BYTES))
    meter.spend(Math.floor(removed / 4))
  }
}

import { latin1 } from '../../core/base/bytes.ts'
import { hashed, hashKey } from '../../core/engine/footprint.ts'
import { scratch } from '../base/spans.ts'
import { afterEntry, afterLength, readLength } from './entries.ts'
import { FrozenLeaves, type Retained } from './frozen-leaves.ts'
import {
  Branch,
  capacityFor,
  clock,
  isAbove,
  Leaf,
  leafOf,
  MAX_LEAF_BYTES,
  MAX_LEAF_ENTRIES,
  merged,
  type Node,
  partOf,
  SLOT_BYTES,
  separatorBetween,
} from './nodes.ts'
import { addFirst, addLast, addUnordered, listLane, removeFirst, removeLast, replaceAt } from './sums.ts'

const MAX_CHILDREN = 32

/** A leaf with an array of at most this size is not worth shrinking. */
const SMALL_LEAF_BYTES = 256

/** The root of all empty trees. Its stamp keeps it frozen. */
const EMPTY_LEAF = new Leaf(new Uint8Array(0), -1)

/** The position that the latest search in any tree has found, and at which the next change is made. */
export const cursor = {
  /** The index in the leaf. */
  index: 0,
  /** The rank in the tree. */
  rank: 0,
  /** Whether {@link BTree.seekKey} has found its key. */
  isFound: false,
}

/** The index of the child that the latest search has taken, for each depth. */
const path = new Uint8Array(64)

/**
 * A B+-tree of entries that changes in place. Each node has the count, the size and the sum of the entries below it, so
 * an entry is found by its key or by its rank in logarithmic time. The entries of a list have only ranks. A change is
 * made at the {@link cursor}, and takes the leaf that the search returned. This class neither charges the meter nor
 * logs changes: `Tree` does both.
 *
 * How entries are divided into nodes differs between replicas, and nothing that a command can observe depends on it.
 *
 * A copy of the tree and a snapshot share its nodes. They freeze them by noting the time of the `clock`: a node with an
 * earlier stamp is copied before it is changed.
 */
export class BTree {
  root: Node = EMPTY_LEAF
  readonly isKeyed: boolean
  /** Counts changes, so that a reader can tell whether a leaf that it holds is still valid. */
  version = 0
  /** Whether the only leaf is in the scratch memory, as it is for a collection that is stored inline. */
  #isTransient: boolean
  /** Nodes with an earlier stamp may belong to a copy as well. */
  #sharedBefore = 0
  /** Nodes with an earlier stamp are frozen: they may belong to a copy or to a snapshot. */
  #frozenBefore = 0
  /** The leaves that a snapshot is writing. */
  #snapshot: FrozenLeaves | null = null

  constructor(isKeyed: boolean, isTransient: boolean) {
    this.isKeyed = isKeyed
    this.#isTransient = isTransient
  }

  /** A transient tree of the `count` entries that are packed in `bytes[start, end)`. The caller sets its sum. */
  static inline(isKeyed: boolean, bytes: Uint8Array, start: number, end: number, count: number): BTree {
    const tree = new BTree(isKeyed, true)
    const leaf = new Leaf(scratch.view(capacityFor(end - start + SLOT_BYTES * count, count)), clock.now)
    leaf.load(bytes, start, end, isKeyed)
    tree.root = leaf
    return tree
  }

  /** Moves a transient tree out of the scratch memory. */
  settle(): void {
    const { root } = this
    if (this.#isTransient && root instanceof Leaf && root.count > 0) {
      root.moveTo(new Uint8Array(capacityFor(root.used, root.count)), this.isKeyed)
    }
    this.#isTransient = false
  }

  /** Returns an independent copy in constant time. */
  copy(): BTree {
    const copy = new BTree(this.isKeyed, false)
    copy.root = this.root
    copy.#sharedBefore = copy.#frozenBefore = this.#sharedBefore = this.#frozenBefore = ++clock.now
    return copy
  }

  /** Returns the present leaves for a snapshot. They stay as they are until {@link thaw} or {@link unfreeze}. */
  freeze(retained: Retained): FrozenLeaves {
    this.#frozenBefore = ++clock.now
    this.#snapshot = new FrozenLeaves(this, this.root, clock.now, retained)
    return this.#snapshot
  }

  /** Declares that the snapshot has written a leaf. */
  thaw(leaf: Leaf): void {
    if (leaf.stamp >= this.#sharedBefore) leaf.stamp = clock.now
  }

  /** Declares that the snapshot needs no node any more. */
  unfreeze(): void {
    this.#frozenBefore = this.#sharedBefore
    this.#snapshot = null
  }

  /** Declares that no record refers to the tree any more. */
  discard(): void {
    this.#snapshot?.dropTree()
    this.#snapshot = null
  }

  /** Moves the cursor to a rank, which may be the count. */
  seek(rank: number): Leaf {
    let node = this.root
    let rest = rank
    for (let depth = 0; node instanceof Branch; depth++) {
      const { counts } = node
      let child = 0
      if (2 * rest < node.count) for (; rest >= (counts[child] as number); child++) rest -= counts[child] as number
      else {
        child = counts.length - 1
        for (rest -= node.count - (counts[child] as number); rest < 0;) rest += counts[--child] as number
      }
      path[depth] = child
      node = node.children[child] as Node
    }
    cursor.index = rest
    cursor.rank = rank
    return node
  }

  /** Moves the cursor to the key `key[start, end)`, or to where it would be. */
  seekKey(key: Uint8Array, start: number, end: number): Leaf {
    let node = this.root
    let rank = 0
    for (let depth = 0; node instanceof Branch; depth++) {
      const { counts } = node
      const child = node.search(key, start, end)
      for (let before = 0; before < child; before++) rank += counts[before] as number
      path[depth] = child
      node = node.children[child] as Node
    }
    const index = node.search(key, start, end)
    cursor.isFound = index >= 0
    cursor.index = index < 0 ? ~index : index
    cursor.rank = rank + cursor.index
    return node
  }

  /** Moves the cursor to where the entry at `bytes[start]` must be inserted in order to have a rank. */
  seekGap(rank: number, bytes: Uint8Array, start: number): Leaf {
    // Between two leaves, only the separator tells which of them is responsible for a key.
    if (!this.isKeyed || rank === this.root.count) return this.seek(rank)
    const keyStart = afterLength(bytes, start)
    return this.seekKey(bytes, keyStart, keyStart + readLength(bytes, start))
  }

  /** Inserts the entry `bytes[start, end)` at the cursor. */
  insert(found: Leaf, bytes: Uint8Array, start: number, end: number): void {
    const size = end - start
    const used = found.used + size + SLOT_BYTES
    if (used > MAX_LEAF_BYTES || found.count === MAX_LEAF_ENTRIES) return this.#overflow(bytes, start, end)
    if (this.root.count === 0) this.root = new Leaf(this.#allocate(used, 1), clock.now)
    this.#store(this.#ownPath(), bytes, start, end)
    hashKey(bytes, start, end)
    this.#account(1, size, hashed.lo | 0, hashed.hi | 0)
  }

  /** Makes room for an entry in the cursor's leaf, and stores it there. */
  #store(leaf: Leaf, bytes: Uint8Array, start: number, end: number): void {
    const needed = end - start + SLOT_BYTES
    if (leaf.free < needed) {
      const used = leaf.used + needed
      const hasRoom = leaf.bytes.length >= used + Math.min(used >>> 4, 4 * leaf.count)
      leaf.moveTo(hasRoom ? leaf.bytes : this.#allocate(used, leaf.count), this.isKeyed)
    }
    leaf.insert(cursor.index, bytes, start, end)
  }

  /** Removes the entry at the cursor. */
  remove(found: Leaf): void {
    if (found.count === 1) return this.removeLeaf()
    const leaf = this.#ownPath()
    const start = leaf.startOf(cursor.index)
    const end = afterEntry(leaf.bytes, start, this.isKeyed)
    hashKey(leaf.bytes, start, end)
    leaf.remove(cursor.index, end - start)
    this.#account(-1, start - end, hashed.lo | 0, hashed.hi | 0)
    this.#trim(leaf)
  }

  /** Frees the memory of the cursor's leaf if most of it is unused. */
  #trim(leaf: Leaf): void {
    const { length } = leaf.bytes
    if (3 * leaf.used >= length || length <= SMALL_LEAF_BYTES || this.#isTransient) return
    this.#replaceLeaf([partOf(leaf, 0, leaf.count, this.isKeyed)])
  }

  /**
   * Replaces the entry at the cursor by `bytes[start, end)`. With keys, that has the same key and the same size. In a
   * list, no other entry is hashed again if the new one fits into the leaf.
   */
  overwrite(found: Leaf, bytes: Uint8Array, start: number, end: number): void {
    const { index, rank } = cursor
    const at = found.startOf(index)
    const size = afterEntry(found.bytes, at, this.isKeyed) - at
    const growth = end - start - size
    if (growth !== 0 && found.used + Math.max(growth, 0) > MAX_LEAF_BYTES) {
      this.remove(found)
      return this.insert(this.seek(rank), bytes, start, end)
    }
    hashKey(found.bytes, at, at + size)
    const { lo, hi } = hashed
    const leaf = this.#ownPath()
    if (growth <= 0) leaf.overwrite(index, size, bytes, start, end)
    else {
      const totals = { count: leaf.count, size: leaf.size }
      leaf.remove(index, size)
      leaf.count--
      leaf.size -= size
      this.#store(leaf, bytes, start, end)
      Object.assign(leaf, totals)
    }
    hashKey(bytes, start, end)
    if (this.isKeyed) this.#account(0, 0, (hashed.lo - lo) | 0, (hashed.hi - hi) | 0)
    else this.#account(0, growth, listLane(hashed.lo) - listLane(lo), listLane(hashed.hi) - listLane(hi))
    if (growth < 0) this.#trim(leaf)
  }

  /** Inserts all entries of a leaf at the cursor. The tree takes the leaf over. */
  insertLeaf(found: Leaf, added: Leaf): void {
    if (found.count === 0) return this.replaceRoot(added)
    const { index } = cursor
    const leaves = [added]
    if (index > 0) leaves.unshift(this.#part(found, 0, index))
    if (index < found.count) leaves.push(this.#part(found, index, found.count))
    if (this.isKeyed && added.count > 1) this.#raiseSeparators(added)
    this.#replaceLeaf(leaves)
  }

  /** Removes the leaf of the cursor, and leaves it unchanged. */
  removeLeaf(): void {
    if (this.root instanceof Leaf) this.replaceRoot()
    else this.#replaceLeaf([])
  }

  /** Replaces all entries, by default with none. The previous nodes stay unchanged. */
  replaceRoot(root: Node = EMPTY_LEAF): void {
    if (root === EMPTY_LEAF) this.#snapshot?.dropAll()
    this.root = root
    this.version++
  }

  /** Appends the entries that are packed in `bytes[start, end)`, in full leaves. */
  appendPacked(bytes: Uint8Array, start: number, end: number): void {
    for (let first = start; first < end;) {
      let last = afterEntry(bytes, first, this.isKeyed)
      let count = 1
      for (; last < end && count < MAX_LEAF_ENTRIES; count++) {
        const next = afterEntry(bytes, last, this.isKeyed)
        if (next - first + SLOT_BYTES * (count + 1) > MAX_LEAF_BYTES) break
        last = next
      }
      const leaf = leafOf(bytes, first, last, last - first + SLOT_BYTES * count, this.isKeyed)
      this.insertLeaf(this.seek(this.root.count), leaf)
      first = last
    }
  }

  get #isAtEnd(): boolean {
    return cursor.rank === 0 || cursor.rank === this.root.count
  }

  #allocate(used: number, count: number): Uint8Array {
    return this.#isTransient ? scratch.view(2 * used + 128) : new Uint8Array(this.#capacityFor(used, count))
  }

  /** A leaf at an end of a large tree is likely to fill up. */
  #capacityFor(used: number, count: number): number {
    const capacity = capacityFor(used, count)
    if (!this.#isAtEnd) return capacity
    const { root } = this
    const full = MAX_LEAF_ENTRIES * Math.ceil(root.size / (root.count + 1) + SLOT_BYTES)
    return Math.max(capacity, Math.min(MAX_LEAF_BYTES, full, Math.floor(root.size / 8)))
  }

  /** Inserts an entry that does not fit into the leaf of the cursor. */
  #overflow(bytes: Uint8Array, start: number, end: number): void {
    this.settle()
    const { isKeyed } = this
    const { rank } = cursor
    const found = this.seekGap(rank, bytes, start)
    const used = end - start + SLOT_BYTES
    // Starting a new leaf at an end leaves the others full, so a queue takes little memory.
    if (this.#isAtEnd || found.count < 2 || used > MAX_LEAF_BYTES / 4) {
      return this.insertLeaf(found, leafOf(bytes, start, end, this.#capacityFor(used, 1), isKeyed))
    }
    const half = found.count >>> 1
    this.#replaceLeaf([partOf(found, 0, half, isKeyed), partOf(found, half, found.count, isKeyed)])
    this.insert(this.seekGap(rank, bytes, start), bytes, start, end)
  }

  /** Returns the entries `[from, to)` of a leaf, in a leaf without much unused space. */
  #part(leaf: Leaf, from: number, to: number): Leaf {
    const isFit = to - from === leaf.count && leaf.bytes.length <= capacityFor(leaf.used, leaf.count)
    return isFit ? leaf : partOf(leaf, from, to, this.isKeyed)
  }

  #ownRoot(): Node {
    if (this.root.stamp < this.#frozenBefore) this.root = this.#copyOf(this.root)
    return this.root
  }

  #ownChild({ children }: Branch, index: number): Node {
    if ((children[index] as Node).stamp < this.#frozenBefore) children[index] = this.#copyOf(children[index] as Node)
    return children[index] as Node
  }

  #copyOf(frozen: Node): Node {
    if (frozen instanceof Leaf) this.#snapshot?.drop(frozen)
    return frozen.copy(clock.now)
  }

  /** Copies the frozen nodes on the path to the cursor, and returns its leaf. */
  #ownPath(): Leaf {
    this.version++
    let node = this.#ownRoot()
    for (let depth = 0; node instanceof Branch; depth++) node = this.#ownChild(node, path[depth] as number)
    return node
  }

  /**
   * Updates the totals on the path after the entry at the cursor was added (1), overwritten (0) or removed (-1).
   *
   * @param lo one lane of the hash of the entry, like `hi`; after an overwrite, the difference of the two hashes
   */
  #account(change: number, size: number, lo: number, hi: number): void {
    const { isKeyed } = this
    const isFirst = change !== 0 && cursor.rank === 0
    const isLast = change !== 0 && cursor.rank === this.root.count + Math.min(change, 0)
    let node = this.root
    for (let depth = 0, { rank } = cursor; ; depth++) {
      if (isKeyed) addUnordered(node, change < 0 ? -lo | 0 : lo, change < 0 ? -hi | 0 : hi)
      else if (change === 0) replaceAt(node, rank, lo, hi)
      else if (isFirst && change > 0) addFirst(node, listLane(lo), listLane(hi))
      else if (isFirst) removeFirst(node, listLane(lo), listLane(hi))
      else if (isLast && change > 0) addLast(node, listLane(lo), listLane(hi))
      else if (isLast) removeLast(node, listLane(lo), listLane(hi))
      node.count += change
      node.size += size
      if (node instanceof Leaf) break
      const child = path[depth] as number
      node.counts[child] = (node.counts[child] as number) + change
      if (change === 0 && !isKeyed) for (let before = 0; before < child; before++) rank -= node.counts[before] as number
      node = node.children[child] as Node
    }
    if (!isKeyed && change !== 0 && !isFirst && !isLast) refreshPath(this.root, 0)
  }

  /** A leaf that is put back may reach beyond the next separator, which was chosen while the leaf was absent. */
  #raiseSeparators(added: Leaf): void {
    const last = added.startOf(added.count - 1)
    const start = afterLength(added.bytes, last)
    const end = start + readLength(added.bytes, last)
    let node = this.#ownRoot()
    for (let depth = 0; node instanceof Branch; depth++) {
      const child = path[depth] as number
      const { separators } = node
      if (child + 1 < separators.length && !isAbove(separators[child + 1] as string, added.bytes, start, end)) {
        separators[child + 1] = `${latin1(added.bytes, start, end)}\0`
      }
      if (node.children[child] instanceof Leaf) return
      node = this.#ownChild(node, child)
    }
  }

  /** Replaces the leaf of the cursor by any number of leaves, and rebalances the tree. */
  #replaceLeaf(leaves: readonly Leaf[]): void {
    if (this.root instanceof Leaf) path[0] = 0
    let root: Node = this.root instanceof Leaf ? new Branch([this.root], [''], clock.now) : this.#ownRoot()
    this.#replaceBelow(root as Branch, 0, leaves)
    if ((root as Branch).children.length > MAX_CHILDREN) {
      root = new Branch([root], [''], clock.now)
      this.#splitChild(root, 0)
      root.refresh(this.isKeyed)
    }
    while (root instanceof Branch && root.children.length < 2) root = root.children[0] ?? EMPTY_LEAF
    this.replaceRoot(root)
  }

  /** Branches are not merged: one that has become empty is removed. */
  #replaceBelow(branch: Branch, depth: number, leaves: readonly Leaf[]): void {
    const { children, separators } = branch
    const at = path[depth] as number
    if (children[at] instanceof Leaf) {
      const between = leaves.map((leaf, index) => {
        if (index === 0) return separators[at] as string
        return this.isKeyed ? separatorBetween(leaves[index - 1] as Leaf, leaf) : ''
      })
      if (this.#snapshot !== null && !leaves.includes(children[at])) this.#snapshot.drop(children[at])
      children.splice(at, 1, ...leaves)
      separators.splice(at, 1, ...between)
      for (let index = Math.min(at + leaves.length, children.length - 1); index >= Math.max(at, 1); index--) {
        this.#mergeIfSmall(branch, index)
      }
    } else {
      const child = this.#ownChild(branch, at) as Branch
      this.#replaceBelow(child, depth + 1, leaves)
      if (child.children.length > MAX_CHILDREN) this.#splitChild(branch, at)
      else if (child.children.length === 0) {
        children.splice(at, 1)
        separators.splice(at, 1)
      }
    }
    branch.refresh(this.isKeyed)
  }

  /** Merges a leaf with the one before it, if the result is far from being split again. */
  #mergeIfSmall({ children, separators }: Branch, index: number): void {
    const left = children[index - 1] as Leaf
    const right = children[index] as Leaf
    if (left.used + right.used > MAX_LEAF_BYTES / 2 || left.count + right.count > MAX_LEAF_ENTRIES / 2) return
    this.#snapshot?.drop(left)
    this.#snapshot?.drop(right)
    children.splice(index - 1, 2, merged(left, right, this.isKeyed))
    separators.splice(index, 1)
  }

  #splitChild({ children, separators }: Branch, index: number): void {
    const left = children[index] as Branch
    const half = left.children.length >>> 1
    const right = new Branch(left.children.splice(half), left.separators.splice(half), clock.now)
    left.refresh(this.isKeyed)
    right.refresh(this.isKeyed)
    children.splice(index + 1, 0, right)
    separators.splice(index + 1, 0, right.separators[0] as string)
  }
}

/** A change in the middle of a list moves all entries after it, so the sums on its path are recomputed. */
function refreshPath(node: Node, depth: number): void {
  if (node instanceof Branch) refreshPath(node.children[path[depth] as number] as Node, depth + 1)
  node.refresh(false)
}

import { type Leaf, Leaves, type Node } from './nodes.ts'

/** The bytes of entries that only a snapshot keeps in memory. All trees of the snapshot add to one such count. */
export interface Retained {
  bytes: number
}

/** The methods by which a tree learns that a snapshot needs a leaf, or all of them, no longer. */
interface FrozenTree {
  thaw(leaf: Leaf): void
  unfreeze(): void
}

/**
 * The leaves that a tree had when a snapshot froze it. Counts the bytes of those that the tree has dropped since, and
 * that are not written yet. The `mark` of a leaf is the time of the freeze once it is written, and the negative of that
 * time while it is counted.
 */
export class FrozenLeaves extends Leaves {
  /** Null once the tree is deleted, so that each leaf becomes garbage as soon as it is written. */
  #tree: FrozenTree | null
  readonly #frozenAt: number
  readonly #retained: Retained
  #unwrittenBytes: number
  #droppedBytes = 0
  #hasDroppedAll = false

  constructor(tree: FrozenTree, root: Node, frozenAt: number, retained: Retained) {
    super(root)
    this.#tree = tree
    this.#frozenAt = frozenAt
    this.#retained = retained
    this.#unwrittenBytes = root.size
  }

  /** Reports that the tree has replaced or removed a leaf, which may be newer than the snapshot. */
  drop(leaf: Leaf): void {
    if (leaf.stamp >= this.#frozenAt || Math.abs(leaf.mark) === this.#frozenAt) return
    leaf.mark = -this.#frozenAt
    this.#count(this.#droppedBytes + leaf.size)
  }

  /** Reports that the tree has removed all its leaves. */
  dropAll(): void {
    this.#hasDroppedAll = true
    this.#count(this.#unwrittenBytes)
  }

  /** Reports that the tree is deleted. */
  dropTree(): void {
    this.#tree = null
    this.dropAll()
  }

  /** Declares that the snapshot has written a leaf. */
  written(leaf: Leaf): void {
    this.#unwrittenBytes -= leaf.size
    const isCounted = this.#hasDroppedAll || leaf.mark === -this.#frozenAt
    this.#count(this.#droppedBytes - (isCounted ? leaf.size : 0))
    leaf.mark = this.#frozenAt
    this.#tree?.thaw(leaf)
  }

  /** Declares that the snapshot needs no leaf any more. */
  release(): void {
    this.#tree?.unfreeze()
    this.#tree = null
    this.#count(0)
  }

  /** Copies of a collection share leaves, and overwrite each other's marks, so the count may be too high. */
  #count(droppedBytes: number): void {
    const bytes = Math.min(droppedBytes, this.#unwrittenBytes)
    this.#retained.bytes += bytes - this.#droppedBytes
    this.#droppedBytes = bytes
  }
}

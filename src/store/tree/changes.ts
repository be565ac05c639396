/**
 * The undo log entries of trees. They name ranks, not nodes, so a rollback restores the entries of a tree, but not
 * always its layout. None of them has anything to do on commit.
 */

import type { Span } from '../base/spans.ts'
import type { Change } from '../base/undo-log.ts'
import type { BTree } from './btree.ts'
import type { Leaf, Node } from './nodes.ts'

export class Insertion implements Change {
  readonly #tree: BTree
  readonly #rank: number

  constructor(tree: BTree, rank: number) {
    this.#tree = tree
    this.#rank = rank
  }

  rollBack(): void {
    this.#tree.remove(this.#tree.seek(this.#rank))
  }

  commit(): void {}
}

export class Removal implements Change {
  readonly #tree: BTree
  readonly #rank: number
  readonly #entry: Span

  constructor(tree: BTree, rank: number, entry: Span) {
    this.#tree = tree
    this.#rank = rank
    this.#entry = entry
  }

  rollBack(): void {
    const { bytes, start, end } = this.#entry
    this.#tree.insert(this.#tree.seekGap(this.#rank, bytes, start), bytes, start, end)
  }

  commit(): void {}
}

export class Overwrite implements Change {
  readonly #tree: BTree
  readonly #rank: number
  readonly #previous: Span

  constructor(tree: BTree, rank: number, previous: Span) {
    this.#tree = tree
    this.#rank = rank
    this.#previous = previous
  }

  rollBack(): void {
    const { bytes, start, end } = this.#previous
    this.#tree.overwrite(this.#tree.seek(this.#rank), bytes, start, end)
  }

  commit(): void {}
}

export class LeafRemoval implements Change {
  readonly #tree: BTree
  readonly #rank: number
  readonly #leaf: Leaf

  constructor(tree: BTree, rank: number, leaf: Leaf) {
    this.#tree = tree
    this.#rank = rank
    this.#leaf = leaf
  }

  rollBack(): void {
    const leaf = this.#leaf
    this.#tree.insertLeaf(this.#tree.seekGap(this.#rank, leaf.bytes, leaf.startOf(0)), leaf)
  }

  commit(): void {}
}

/** All entries were removed at once, or an empty tree was filled. */
export class RootChange implements Change {
  readonly #tree: BTree
  readonly #previous: Node

  constructor(tree: BTree, previous: Node) {
    this.#tree = tree
    this.#previous = previous
  }

  rollBack(): void {
    this.#tree.replaceRoot(this.#previous)
  }

  commit(): void {}
}

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BTree } from '../../../src/store/tree/btree.ts'
import { Entry } from '../../../src/store/tree/entries.ts'
import type { Leaf } from '../../../src/store/tree/nodes.ts'
import { Tree } from '../../../src/store/tree/tree.ts'

const test = suite('filling a tree')

const FILLED_BYTES = 256 << 10

/** The meter does not see the insertion of a leaf, which may copy and hash its neighbour. */
class CountingTree extends BTree {
  insertedLeaves = 0

  override insertLeaf(found: Leaf, added: Leaf): void {
    this.insertedLeaves++
    super.insertLeaf(found, added)
  }
}

for (const lengths of [[8], [24], [36], [64], [300], [24, 36], [24, 36, 64, 300]]) {
  test(`entries of ${lengths.join(', ')} bytes are added in large leaves`, () => {
    const nodes = new CountingTree(false, false)
    const entry = new Entry()
    entry.bytes = new Uint8Array(Math.max(...lengths))
    let [count, bytes] = [0, 0]
    const next = () => {
      if (bytes >= FILLED_BYTES) return null
      entry.end = lengths[count++ % lengths.length] as number
      bytes += entry.end
      return entry
    }
    new Tree(nodes, null).fill({ next })
    assert.is(nodes.root.count, count)
    assert.ok(nodes.insertedLeaves < FILLED_BYTES / 1024, `${nodes.insertedLeaves} leaves for ${count} entries`)
  })
}

test.run()

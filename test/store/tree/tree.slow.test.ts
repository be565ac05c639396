import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UndoLog } from '../../../src/store/base/undo-log.ts'
import { BTree } from '../../../src/store/tree/btree.ts'
import { Entry, entryOf } from '../../../src/store/tree/entries.ts'
import { Branch, type Leaf, Leaves, type Node } from '../../../src/store/tree/nodes.ts'
import { Tree } from '../../../src/store/tree/tree.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { volume } from '../../support/volumes.ts'
import { text, utf8 } from '../support.ts'

/** The trees of collections, against arrays. */
const test = suite('tree')

/** The key, which is empty in a list, and the value. */
type Item = readonly [key: string, value: string]

/** A common key prefix that is a large part of a leaf. */
const ALIKE = 'k'.repeat(1100)

const encoded = ([key, value]: Item, isKeyed: boolean) => entryOf(isKeyed ? utf8(key) : null, utf8(value))
const shown = ({ key, value }: Entry) => `${text(key)}=${text(value)}`
const totalsOf = ({ count, size, lo, hi }: Node) => [count, size, lo, hi]
const heightOf = (node: Node): number => (node instanceof Branch ? 1 + heightOf(node.children[0] as Node) : 1)

function treeOf(items: readonly Item[], isKeyed: boolean): BTree {
  const nodes = new BTree(isKeyed, false)
  const tree = new Tree(nodes, null)
  for (const item of items) tree.insert(tree.count, encoded(item, isKeyed))
  return nodes
}

function leavesOf({ root }: BTree): Leaf[] {
  const all: Leaf[] = []
  const leaves = new Leaves(root)
  for (let leaf = leaves.next(); leaf !== null; leaf = leaves.next()) all.push(leaf)
  return all
}

/** Reports the first difference instead of printing both lists. */
function assertSame(found: readonly string[], items: readonly Item[], where: string): void {
  const at = items.findIndex(([key, value], at) => `${key}=${value}` !== found[at])
  assert.ok(at < 0 && found.length === items.length, `${where}: ${found.length} of ${items.length}, at ${at}`)
}

function assertHolds(nodes: BTree, items: readonly Item[], where: string): void {
  const tree = new Tree(nodes, null)
  assertSame(Array.from(tree.entries(), shown), items, where)
  assertSame(Array.from(tree.reversed(), shown).reverse(), items, where)
  assert.equal(totalsOf(nodes.root), totalsOf(treeOf(items, nodes.isKeyed).root), `${where}: totals in another layout`)
  if (nodes.isKeyed)
    assert.ok(
      items.every(([key], rank) => tree.find(utf8(key)) === rank),
      `${where}: a key is lost`,
    )
}

/** Makes the same random change to a tree and to its model. */
function change(random: Random, tree: Tree, items: Item[], isKeyed: boolean, growth: number): void {
  const newValue = () => `${random.below(10)}`.repeat(random.chance(0.03) ? random.below(6000) : 8 * random.below(3))
  const rank = random.pick([0, items.length, random.below(items.length + 1)])
  if (!random.chance(growth)) {
    const count = random.chance(0.1) ? random.below(random.chance(0.02) ? 2 * items.length + 1 : 300) : 1
    const from = rank === items.length ? Math.max(0, rank - count) : rank
    const removed = items.splice(from, count)
    if (isKeyed && removed.length === 1) assert.ok(tree.delete(utf8((removed[0] as Item)[0])))
    else tree.splice(from, from + removed.length)
  } else if (isKeyed) {
    for (let left = random.chance(0.1) ? 40 : 1; left > 0; left--) {
      const item: Item = [`${random.chance(0.03) ? ALIKE : ''}${random.below(5000)}`, newValue()]
      const next = items.findIndex(([key]) => key >= item[0])
      const isNew = items[next]?.[0] !== item[0]
      items.splice(next < 0 ? items.length : next, isNew ? 0 : 1, item)
      assert.is(tree.put(utf8(item[0]), encoded(item, true)), isNew)
    }
  } else {
    const added = Array.from({ length: random.chance(0.1) ? random.below(100) : 1 }, (): Item => ['', newValue()])
    const removed = items.splice(rank, random.chance(0.2) ? 1 : 0, ...added)
    const entries = added.map((item) => encoded(item, false))
    tree.splice(rank, rank + removed.length, entries)
  }
}

for (const isKeyed of [false, true]) {
  const kind = isKeyed ? 'a tree with keys' : 'a list'

  test(`${kind} behaves like an array while it grows and shrinks, and a rollback restores it`, () => {
    const seed = freshSeed()
    const random = new Random(seed)
    const [nodes, log] = [new BTree(isKeyed, false), new UndoLog()]
    let items: Item[] = []
    const rounds = 200
    for (let round = 0; round < rounds; round++) {
      const isDone = random.chance(0.6)
      const before = [...items]
      log.begin()
      const growth = isDone && round < 0.7 * rounds ? 0.95 : 0.4
      for (let left = random.below(20); left > 0; left--) change(random, new Tree(nodes, log), items, isKeyed, growth)
      log.end(isDone)
      if (!isDone) items = before
      assert.is(nodes.root.count, items.length, `EPAXOS_SEED=${seed} round ${round}`)
      if (round % 20 === 19) assertHolds(nodes, items, `EPAXOS_SEED=${seed} round ${round}`)
    }
    volume('attempts on trees', rounds)
  })

  test(`${kind} and its copies change independently, and leave the leaves of a snapshot alone`, () => {
    const seed = freshSeed()
    const random = new Random(seed)
    const first = { nodes: new BTree(isKeyed, false), items: [] as Item[] }
    const all = [first]
    const changeAny = () => {
      const { nodes, items } = random.pick([first, ...all])
      change(random, new Tree(nodes, null), items, isKeyed, 0.9)
    }
    const retained = { bytes: 0 }
    for (let round = 0; round < 3; round++) {
      for (let i = 0; i < 80; i++) changeAny()
      const [expected, leaves] = [[...first.items], first.nodes.freeze(retained)]
      const found: string[] = []
      const entry = new Entry()
      for (let leaf = leaves.next(); leaf !== null; leaf = leaves.next()) {
        changeAny()
        if (found.length === 0) all.push({ nodes: first.nodes.copy(), items: [...first.items] })
        for (let index = 0; index < leaf.count; index++) {
          entry.read(leaf.bytes, leaf.startOf(index), isKeyed)
          found.push(shown(entry))
        }
        leaves.written(leaf)
      }
      assert.is(retained.bytes, 0, `EPAXOS_SEED=${seed}`)
      leaves.release()
      assertSame(found, expected, `EPAXOS_SEED=${seed} snapshot`)
    }
    for (const { nodes, items } of all) assertHolds(nodes, items, `EPAXOS_SEED=${seed}`)
  })
}

test('a leaf that a rollback puts back is found, although its neighbours were split meanwhile', () => {
  const items = Array.from({ length: 600 }, (_, i): Item => [`${1000 + i}`, 'v'.repeat(200)])
  const [nodes, log] = [treeOf(items, true), new UndoLog()]
  const tree = new Tree(nodes, log)
  log.begin()
  tree.splice(100, 500)
  for (let i = 1100; i < 1500; i += 3) tree.put(utf8(`${i}x`), entryOf(utf8(`${i}x`), utf8('w'.repeat(300))))
  log.end(false)
  assertHolds(nodes, items, 'after the rollback')
})

test('a list keeps its sum and frees its memory when its elements shrink, and a rollback restores them', () => {
  const random = new Random(freshSeed())
  const valueOfSize = (max: number): Item => ['', `${random.below(10)}`.repeat(random.below(max + 1))]
  const items = Array.from({ length: 20_000 }, () => valueOfSize(random.chance(0.002) ? 100_000 : 40))
  const [nodes, log] = [treeOf(items, false), new UndoLog()]
  for (const isDone of [false, true]) {
    const shrunk = items.map(([, value]) => valueOfSize(value.length >>> 3))
    log.begin()
    for (let step = 0; step < items.length; step++) {
      const rank = (step * 7919) % items.length
      new Tree(nodes, log).splice(rank, rank + 1, [encoded(shrunk[rank] as Item, false)])
    }
    assertHolds(nodes, shrunk, 'after the changes')
    log.end(isDone)
    assertHolds(nodes, isDone ? shrunk : items, 'at the end')
  }
  for (const { bytes, used } of leavesOf(nodes)) assert.ok(bytes.length <= Math.max(3 * used, 256))
})

test('a leaf is copied only while a snapshot still needs it', () => {
  const nodes = treeOf(new Array(1000).fill(['', 'element']), false)
  const set = (rank: number) => new Tree(nodes, null).splice(rank, rank + 1, [entryOf(null, utf8('changed'))])
  const before = leavesOf(nodes)
  nodes.thaw(nodes.freeze({ bytes: 0 }).next() as Leaf)
  set(0)
  set(300)
  nodes.unfreeze()
  set(999)
  const isSame = leavesOf(nodes).map((leaf, index) => leaf === before[index])
  assert.equal(isSame, [true, false, true, true])
})

test('reordering a list changes its sum, also if all pairs of neighbours stay or the order is Thue-Morse', () => {
  const sumOf = (letters: string) => {
    const items = Array.from(letters, (letter): Item => ['', letter])
    return totalsOf(treeOf(items, false).root)
  }
  const mirrored = (letters: string) => letters.replace(/./g, (letter) => (letter === 'a' ? 'b' : 'a'))
  let thueMorse = 'a'
  while (thueMorse.length < 2048) thueMorse += mirrored(thueMorse)
  assert.not.equal(sumOf('ab'), sumOf('ba'))
  assert.not.equal(sumOf('abaca'), sumOf('acaba'))
  assert.not.equal(sumOf(thueMorse), sumOf(mirrored(thueMorse)))
})

test('stays shallow when long keys share a prefix, in any insertion order', () => {
  const count = 512
  for (const numberAt of [(i: number) => i, (i: number) => count - i, (i: number) => (i * 197) % count]) {
    const nodes = new BTree(true, false)
    for (let i = 0; i < count; i++) {
      const key = utf8(ALIKE + String(numberAt(i)).padStart(3, '0'))
      new Tree(nodes, null).put(key, entryOf(key, utf8('')))
    }
    assert.is(nodes.root.count, count)
    assert.ok(heightOf(nodes.root) <= 3, `${heightOf(nodes.root)} levels`)
  }
})

test('gives memory back when most entries are removed one by one', () => {
  const items = Array.from({ length: 5000 }, (_, i): Item => [`${10_000 + i}`, 'v'.repeat(30)])
  const nodes = treeOf(items, true)
  const tree = new Tree(nodes, null)
  for (const [rank, [key]] of items.entries()) if (rank % 50 > 0) tree.delete(utf8(key))
  const leaves = leavesOf(nodes)
  const allocated = leaves.reduce((sum, { bytes }) => sum + bytes.length, 0)
  assert.ok(leaves.length < 10 && allocated < 3 * nodes.root.size, `${leaves.length} leaves with ${allocated} bytes`)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { hashed, hashKey } from '../../src/consensus/engine/footprint.ts'
import { readU32 } from '../../src/consensus/execution/bytes.ts'
import { afterChild, afterEntry, countOf, type Entry, entryOf, numberOf } from '../../src/store/collections/entries.ts'
import { Pages } from '../../src/store/collections/pages.ts'
import { readRoot, type Top, writeRoot } from '../../src/store/collections/root.ts'
import { EMPTY, type Span, scratch, viewOf } from '../../src/store/collections/spans.ts'
import { Tree } from '../../src/store/collections/tree.ts'
import { Table } from '../../src/store/table.ts'
import { freshSeed, Random } from '../support/random.ts'
import { volume } from '../support/volumes.ts'
import { text, utf8 } from './support.ts'

/** The trees of collections, against sorted arrays. */
const test = suite('tree')

const NAME = new Uint8Array(16).fill(7)

/** A tree that is written into its root and read again after each change, as commands do it. */
class Kept {
  readonly pages = new Pages(new Table())
  readonly #isKeyed: boolean
  #root = viewOf(
    writeRoot({ type: 1, run: { name: null, next: 0 }, extra: new Uint8Array(0), tops: [NO_ENTRIES] }),
  ).slice()

  constructor(isKeyed: boolean) {
    this.#isKeyed = isKeyed
  }

  get tree(): Tree {
    const { run, tops } = readRoot(this.#root, 0, this.#root.length)
    return new Tree(this.pages, run, () => NAME, tops[0]!, this.#isKeyed)
  }

  change(change: (tree: Tree) => void): void {
    scratch.clear()
    const { type, run, extra, tops } = readRoot(this.#root, 0, this.#root.length)
    const tree = new Tree(this.pages, run, () => NAME, tops[0]!, this.#isKeyed)
    change(tree)
    this.#root = viewOf(writeRoot({ type, run, extra, tops: [tree] })).slice()
    this.pages.free()
  }

  /** So the hash of the root covers all pages. */
  assertHashed(): void {
    const { run, tops } = readRoot(this.#root)
    const { records } = this.pages.table
    const counted = ({ bytes, start, end }: Span, level: number): number => {
      let count = 0
      for (let at = start; at < end; ) {
        at = level === 0 ? afterEntry(bytes, at, this.#isKeyed) : afterChild(bytes, at)
        if (level === 0) count++
        else {
          const record = this.pages.find(run.name as Uint8Array, numberOf(bytes, at))
          const page = {
            bytes: records.bytes(record),
            start: records.valueStart(record),
            end: records.valueEnd(record),
          }
          const inPage = counted(page, level - 1)
          hashKey(page.bytes, page.start, page.end)
          const named = [countOf(bytes, at), readU32(bytes, at - 8), readU32(bytes, at - 4)]
          assert.equal(named, [inPage, hashed.lo, hashed.hi], 'a node names the count and the hash of its child')
          count += inPage
        }
      }
      return count
    }
    const [{ content, level, count }] = tops as [Top]
    assert.is(counted(content, level), count)
  }
}

/** An entry is valid until the next one. */
const valuesOf = (entries: Iterable<Entry>) => Array.from(entries, ({ value }) => text(value))

/** Reports the first difference instead of printing both lists. */
function assertSame(found: readonly string[], expected: readonly string[], where: string): void {
  const at = expected.findIndex((one, at) => one !== found[at])
  assert.ok(at < 0 && found.length === expected.length, `${where}: ${found.length} of ${expected.length}, at ${at}`)
}

const NO_ENTRIES = { level: 0, count: 0, content: EMPTY }

const randomValue = (random: Random) => 'v'.repeat(random.chance(0.02) ? random.below(3000) : random.below(30))

/** A common key prefix that is longer than a node is meant to hold. */
const ALIKE = 'k'.repeat(1100)

test('stays shallow when long keys share a prefix, in any insertion order', () => {
  const count = 512
  for (const numberAt of [(i: number) => i, (i: number) => count - i, (i: number) => (i * 197) % count]) {
    const kept = new Kept(true)
    for (let i = 0; i < count; i++) {
      const key = utf8(ALIKE + String(numberAt(i)).padStart(3, '0'))
      kept.change((tree) => tree.put(key, entryOf(key, utf8(''))))
    }
    kept.assertHashed()
    assert.is(kept.tree.count, count)
    assert.ok(kept.tree.level <= Math.log2(count) + 1, `${kept.tree.level} levels`)
  }
})

for (const [what, rounds, grows] of [
  ['small', 300, 0.5],
  ['growing', 4000, 0.8],
  ['growing and shrinking', 6000, 0.5],
] as const) {
  test(`a list behaves like an array: ${what}`, () => {
    const seed = freshSeed()
    const random = new Random(seed)
    const kept = new Kept(false)
    const model: string[] = []
    for (let round = 0; round < rounds; round++) {
      const isShrinking = what === 'growing and shrinking' && round > rounds / 2
      const place = random.pick([0, model.length, random.below(model.length + 1)])
      if (random.chance(isShrinking ? 0.3 : grows)) {
        const added = Array.from({ length: random.chance(0.05) ? random.below(100) : 1 }, () => randomValue(random))
        const until = random.chance(0.1) ? Math.min(model.length, place + 1) : place
        model.splice(place, until - place, ...added)
        kept.change((tree) =>
          tree.splice(
            place,
            until,
            added.map((value) => entryOf(null, utf8(value))),
          ),
        )
      } else {
        const until = Math.min(model.length, place + (random.chance(0.02) ? random.below(500) : 1))
        model.splice(place, until - place)
        kept.change((tree) => tree.splice(place, until))
      }
      const { tree } = kept
      assert.is(tree.count, model.length, `EPAXOS_SEED=${seed} round ${round}`)
      if (round % 50 > 0) continue
      kept.assertHashed()
      assertSame(valuesOf(tree.entries()), model, `EPAXOS_SEED=${seed}`)
      assertSame(valuesOf(tree.reversed()), [...model].reverse(), `EPAXOS_SEED=${seed}`)
      const from = random.below(model.length + 1)
      const to = from + random.below(model.length - from + 1)
      assertSame(valuesOf(tree.entries(from, to)), model.slice(from, to), `EPAXOS_SEED=${seed}`)
      assertSame(valuesOf(tree.reversed(from, to)), model.slice(from, to).reverse(), `EPAXOS_SEED=${seed}`)
      if (from < model.length) assert.is(text(tree.at(from).value), model[from])
    }
    kept.change((tree) => tree.splice(0, tree.count))
    kept.pages.free(1e6)
    assert.is(kept.pages.table.size, 0, 'each page belongs to the tree')
    volume('changes of trees', rounds)
  })

  test(`a map behaves like a sorted map: ${what}`, () => {
    const seed = freshSeed()
    const random = new Random(seed)
    const kept = new Kept(true)
    const model = new Map<string, string>()
    const sorted = () => [...model.keys()].sort()
    const keyOf = () => {
      const key = `${random.below(what === 'small' ? 20 : 3000)}`
      if (random.chance(0.03)) return ALIKE + key
      return random.chance(0.01) ? key.repeat(200) : key
    }
    for (let round = 0; round < rounds; round++) {
      const isShrinking = what === 'growing and shrinking' && round > rounds / 2
      const key = keyOf()
      if (random.chance(isShrinking ? 0.2 : 0.8)) {
        const value = randomValue(random)
        const isNew = !model.has(key)
        model.set(key, value)
        kept.change((tree) => assert.is(tree.put(utf8(key), entryOf(utf8(key), utf8(value))), isNew))
      } else if (random.chance(0.98)) {
        const isThere = model.delete(key)
        kept.change((tree) => assert.is(tree.delete(utf8(key)), isThere))
      } else {
        const from = random.below(model.size + 1)
        const to = from + random.below(Math.min(300, model.size - from + 1))
        for (const one of sorted().slice(from, to)) model.delete(one)
        kept.change((tree) => tree.splice(from, to))
      }
      const { tree } = kept
      const found = tree.get(utf8(key))
      assert.is(found && text(found), model.get(key) ?? null, `EPAXOS_SEED=${seed} round ${round}`)
      if (round % 50 > 0) continue
      kept.assertHashed()
      const keys = sorted()
      assertSame(
        Array.from(tree.entries(), ({ key }) => text(key)),
        keys,
        `EPAXOS_SEED=${seed} round ${round}`,
      )
      const other = keyOf()
      const place = keys.findIndex((one) => one >= other)
      const expected = place < 0 ? keys.length : place
      assert.is(tree.find(utf8(other)), model.has(other) ? expected : ~expected)
    }
    kept.change((tree) => tree.splice(0, tree.count))
    kept.pages.free(1e6)
    assert.is(kept.pages.table.size, 0, 'each page belongs to the tree')
    volume('changes of trees', rounds)
  })
}

test.run()

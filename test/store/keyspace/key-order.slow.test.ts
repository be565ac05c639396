import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { deleteCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import {
  type KeyRange,
  type PageEntry,
  pageCommand,
  readPage,
  readScan,
  readSizes,
  scanCommand,
  sizesCommand,
} from '../../../src/store/encoding/queries.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { reduced, volume } from '../../support/volumes.ts'
import { utf8 } from '../support.ts'

const test = suite('keys in order')

/** Keys are compared as bytes, so the model has one character per byte. */
const bytesOf = (key: string) => Uint8Array.from(key, (character) => character.charCodeAt(0))
const keyOf = (bytes: Uint8Array) => String.fromCharCode(...bytes)

function apply(store: KeyValueMachine, command: Uint8Array): void {
  const result = new ResultBuffer()
  result.begin()
  store.apply(command, 0, command.length, result)
}

/** Runs the preparation steps of the query first; returns null if `steps` does not allow all of them. */
function ask(store: KeyValueMachine, query: Uint8Array, steps = Number.POSITIVE_INFINITY): Uint8Array | null {
  const work = store.queries.prepare(query, 0, query.length)
  let left = steps
  if (work !== null) for (const _ of work) if (--left < 0) return null
  const result = new ResultBuffer()
  result.begin()
  store.queries.evaluate(query, 0, query.length, result)
  return result.copy()
}

const page = (store: KeyValueMachine, range: KeyRange, values = false) =>
  readPage(ask(store, pageCommand(range, values)) as Uint8Array)

function scanAll(store: KeyValueMachine, count: number, prefix = '', between = () => {}): string[] {
  const found: string[] = []
  let cursor = 0
  do {
    const step = readScan(ask(store, scanCommand(cursor, count, bytesOf(prefix))) as Uint8Array)
    found.push(...step.keys.map(keyOf))
    cursor = step.cursor
    between()
  } while (cursor !== 0)
  return found
}

/** Mostly short keys over few byte values, including 0 and 255, so that many share a prefix; some long ones. */
function randomKey(random: Random): string {
  const length = random.chance(0.01) ? 1024 : 1 + random.below(4)
  return keyOf(Uint8Array.from({ length }, () => [0, 1, 97, 98, 127, 128, 254, 255][random.below(8)] as number))
}

test('pages are what a sorted array gives, while the order is built and afterwards', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  for (let round = 0; round < reduced(30, 5); round++) {
    const store = new KeyValueMachine()
    const model = new Map<string, string>()
    const size = 10 ** (round % 5)
    let asked = 0
    for (let i = 0; i < 3 * size; i++) {
      const key = randomKey(random)
      if (random.chance(0.3)) {
        apply(store, deleteCommand(bytesOf(key)))
        model.delete(key)
      } else {
        const value = 'v'.repeat(random.below(random.chance(0.01) ? 9000 : 60))
        apply(store, putCommand(bytesOf(key), value))
        model.set(key, value)
      }
      // The build starts at some point, and advances a few steps between two changes.
      if (i > size && random.chance(0.05)) ask(store, pageCommand(), random.below(4))
      if (i < 2 * size || !random.chance(20 / size)) continue
      asked++
      const [prefix, after] = [random.chance(0.5) ? '' : randomKey(random).slice(0, 2), randomKey(random)]
      const hasAfter = random.chance(0.7)
      const limit = 1 + random.below(50)
      const all = [...model.keys()].sort()
      const before = random.chance(0.5) ? null : randomKey(random).slice(0, random.below(5))
      const reverse = random.chance(0.5)
      const wanted = (reverse ? all.reverse() : all).filter(
        (each) => each.startsWith(prefix) && (!hasAfter || each > after) && (before === null || each < before),
      )
      const bounds = { ...(hasAfter && { after: bytesOf(after) }), ...(before !== null && { before: bytesOf(before) }) }
      const got = page(store, { prefix: bytesOf(prefix), limit, reverse, ...bounds }, true)
      const where = `seed ${seed}, round ${round}, step ${i}`
      assert.equal(
        got.entries.map((entry) => keyOf(entry.key)),
        wanted.slice(0, limit),
        where,
      )
      for (const { key, value } of got.entries) assert.is(keyOf(value), model.get(keyOf(key)), where)
      assert.is(got.more, wanted.length > limit, where)
    }
    volume('pages against a sorted array', asked)
    assert.equal(scanAll(store, 1 + random.below(30)).sort(), [...model.keys()].sort(), `seed ${seed}`)
    const marked = [...model.keys()].filter((key) => key.startsWith('\xff\xfe')).length
    const sizes = readSizes(ask(store, sizesCommand()) as Uint8Array)
    assert.equal([sizes.all, sizes.marked[0xfe]], [model.size, marked], `seed ${seed}`)
  }
})

test('a scan returns each surviving key once, while the keyspace grows and other keys are added and removed', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const store = new KeyValueMachine()
  const staying = Array.from({ length: 3000 }, (_, i) => `stays ${i}`)
  for (const key of staying) apply(store, putCommand(key, ''))
  let added = 0
  const found = scanAll(store, 10, 'stays', () => {
    for (let i = 0; i < 100; i++) {
      apply(store, putCommand(`comes ${added++}`, ''))
      if (random.chance(0.5)) apply(store, deleteCommand(`comes ${random.below(added)}`))
    }
  })
  assert.ok(store.size > 4 * staying.length, 'the keyspace has grown')
  assert.equal(found.sort(), staying.sort(), `seed ${seed}`)
})

test('a scan continues on another replica, whose hash table has another size', () => {
  const [small, large] = [new KeyValueMachine(), new KeyValueMachine()]
  for (let i = 0; i < 50_000; i++) apply(large, putCommand(`gone ${i}`, ''))
  for (let i = 0; i < 50_000; i++) apply(large, deleteCommand(`gone ${i}`))
  const keys = Array.from({ length: 1000 }, (_, i) => `key ${i}`)
  for (const store of [small, large]) for (const key of keys) apply(store, putCommand(key, ''))
  const found: string[] = []
  let cursor = 0
  for (let i = 0; i === 0 || cursor !== 0; i++) {
    const step = readScan(ask(i % 2 === 0 ? small : large, scanCommand(cursor, 7)) as Uint8Array)
    found.push(...step.keys.map(keyOf))
    cursor = step.cursor
  }
  assert.equal(found.sort(), keys.sort())
})

test('a page ends after the value that makes it 1 MiB long, and has at least one key', () => {
  const store = new KeyValueMachine()
  for (const key of ['a', 'b', 'c']) apply(store, putCommand(key, 'x'.repeat(1 << 20)))
  const first = page(store, {}, true)
  assert.equal([first.entries.map(({ key }) => keyOf(key)), first.more], [['a'], true])
  assert.is(page(store, {}).entries.length, 3)
})

test('a restored state has its keys in order, too', () => {
  const [from, to] = [new KeyValueMachine(), new KeyValueMachine()]
  for (const key of ['b', 'a']) apply(from, putCommand(key, key))
  apply(to, putCommand('c', ''))
  assert.is(page(to, {}).entries.length, 1)
  to.restore(from.snapshot())
  assert.equal(
    page(to, {}).entries.map((entry: PageEntry) => keyOf(entry.key)),
    ['a', 'b'],
  )
})

test('queries are not commands, and malformed ones are refused', () => {
  const store = new KeyValueMachine()
  const good = [pageCommand({ prefix: 'a' }), scanCommand(5, 10, 'a'), sizesCommand()]
  // What follows the prefix of a page is `after`.
  for (const query of good.slice(1)) {
    throws(() => store.queries.prepare(Uint8Array.of(...query, 0), 0, query.length + 1), 'bad_command')
  }
  for (const query of good) {
    const group = encodeGroup([query])
    assert.ok(store.queries.has(query, 0))
    throws(() => store.footprint(query, 0, query.length, null as never), 'bad_command')
    throws(() => store.queries.prepare(group, group.length - query.length, group.length - 1), 'bad_command')
  }
  throws(() => store.queries.prepare(Uint8Array.of(0xff, 0, 0, 0, 1, 0, 0, 0), 0, 6), 'bad_command')
  for (const limit of [0, 1.5, 1001, Number.NaN]) throws(() => pageCommand({ limit }), 'bad_command')
  throws(() => pageCommand({ prefix: 'x'.repeat(8193) }), 'too_large')
  throws(() => pageCommand({ after: 7 as never }), 'bad_command')
  throws(() => pageCommand({ before: 'x'.repeat(8193) }), 'too_large')
  throws(() => pageCommand({ reverse: 'false' as never }), 'bad_command')
  // The length of the upper bound reaches into the prefix.
  const bounded = pageCommand({ prefix: 'a', before: 'b' })
  throws(() => store.queries.prepare(bounded.with(-2, 2), 0, bounded.length), 'bad_command')
  throws(() => scanCommand(2 ** 32, 1), 'bad_command')
  for (const result of [new Uint8Array(0), utf8('nonsense'), Uint8Array.of(0, 0, 0, 0, 0, 9)]) {
    throws(() => readPage(result), 'malformed')
    throws(() => readScan(result), 'malformed')
    throws(() => readSizes(result), 'malformed')
  }
})

test.run()

// Compares JSON commands with a slow and plain implementation of format 15. The charges of a call follow from the
// lengths of its stored values, changes and result, so equal effects mean equal charges.
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { formatOf } from '../../src/store/base/format.ts'
import { runCommand } from '../../src/store/json/run.ts'
import { freshSeed, Random } from '../support/random.ts'
import { rounds } from '../support/volumes.ts'
import { text, utf8 } from './support.ts'

const test = suite('JSON commands beside a reference implementation')

type Run = (value: unknown) => unknown

function fail(code: string, message: string): never {
  throw Object.assign(new Error(message), { code })
}

function validate(value: unknown, path: string, depth = 1000): void {
  const reject = (what: string) => fail('bad_command', `${what}: not representable in JSON`)
  if (typeof value === 'number' && !Number.isFinite(value)) reject(`${path} is ${value}`)
  if (value === null || ['number', 'string', 'boolean'].includes(typeof value)) return
  if (value === undefined) reject(`${path} is undefined, not null`)
  if (typeof value !== 'object') reject(`${path} is a ${typeof value}`)
  if (depth === 0) reject('a value is circular, or nested more than 1000 levels deep')
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) validate(value[i], `${path}[${i}]`, depth - 1)
    if (Object.keys(value).length !== value.length) reject(`${path} is an array with extra properties`)
    return
  }
  if (Object.prototype.toString.call(value) === '[object Promise]') reject(`${path} is a Promise`)
  const prototype = Object.getPrototypeOf(value)
  if (prototype !== null && Object.getPrototypeOf(prototype) !== null) {
    reject(`${path} is a ${prototype.constructor?.name ?? 'special object'}`)
  }
  for (const [name, item] of Object.entries(value as object)) {
    if (item !== undefined) validate(item, `${path}.${name}`, depth - 1)
  }
}

/** Returns the changes of a function of one key: none, the new text, or null for a deletion. */
function reference(stored: string | undefined, run: Run): (string | null)[] {
  const parse = () => (stored === undefined ? undefined : JSON.parse(stored))
  try {
    if (stored !== undefined) validate(parse(), 'value')
  } catch {
    fail('wrong_type', 'the key "key" holds a value that is not JSON')
  }
  const value = run(parse())
  if (value !== undefined) validate(value, 'values[0]')
  const after: string | undefined = JSON.stringify(value)
  return after === stored || after === JSON.stringify(parse()) ? [] : [after ?? null]
}

function actual(stored: string | undefined, run: Run): (string | null)[] {
  const command = { keys: () => ['key'], run: ([value]: unknown[]) => ({ values: [run(value)] }) }
  const values = [stored === undefined ? undefined : utf8(stored)]
  const { changes } = runCommand(command, [utf8('key')], values, [], formatOf(15))
  return changes.map(([, value]) => value && text(value))
}

/** Asserts that both implementations agree, and returns the kind of outcome. */
function compare(stored: string | undefined, run: Run): string {
  const [found, expected] = [actual, reference].map((implementation) => {
    try {
      const changes = implementation(stored, run)
      return { kind: changes.length === 0 ? 'unchanged' : 'changed', changes }
    } catch (error) {
      const { code, message } = error as { code?: string; message: string }
      return { kind: code ?? 'thrown', message }
    }
  })
  assert.equal(found, expected, `${run} on ${stored?.slice(0, 200)}`)
  return found?.kind as string
}

const nested = (depth: number, open: string, close: string) => `${open.repeat(depth)}0${close.repeat(depth)}`
const hidden = (object: object, name: PropertyKey, value: unknown) => Object.defineProperty(object, name, { value })
const getter = (object: object, name: PropertyKey, get: () => unknown) =>
  Object.defineProperty(object, name, { get, enumerable: true })

const NAMES = ['a', 'b', '0', '7', '', '__proto__', 'toJSON', 'constructor', 'length']

const TEXTS = [
  ...['0', '-0', '1', '1.0', '1e2', '12345678901234567890', '1e999', '-1e999', '1e-999', 'null', 'true', ' false\n'],
  ...['"a"', '"\\u0061"', '"\\/"', '"ü"', '"\\ud800"', '[]', '{}', '{"a":1e999,"a":1}', '', '\ufeff1', '[1,]'],
  ...[999, 1000, 1001].flatMap((depth) => [nested(depth, '[', ']'), nested(depth, '{"a":', '}')]),
]

/** Makers of values. `item` makes a further one. */
const VALUES: readonly ((item: () => unknown) => unknown)[] = [
  ...[0, -0, 1, Number.NaN, -Infinity, 'a', '\ud800', null, true, undefined, 1n, Symbol('a')].map((one) => () => one),
  ...[Date, Map, Error, Uint8Array, Number, String, class Seat {}].map((Class) => () => Reflect.construct(Class, [])),
  ...[999, 1000, 1001].map((depth) => () => JSON.parse(nested(depth, '[', ']'))),
  () => () => 1,
  () => Promise.resolve(),
  () => /a/.exec('a'),
  // From Node 21 on, this gives a text that differs from the serialization of its parsed value.
  () => (JSON as { rawJSON?: (text: string) => unknown }).rawJSON?.('1.0'),
  () => hidden({}, 'toJSON', () => undefined),
  (item) => [item(), item()],
  (item) => ({ b: item(), a: item(), 7: item() }),
  (item) => ({ ['__proto__']: item() }),
  (item) => ({ [Symbol('a')]: item(), [Symbol.toStringTag]: 'Seat' }),
  (item) => ({ toJSON: item() }),
  (item) => hidden({ a: item() }, 'toJSON', () => 1),
  (item) => hidden([item()], 'toJSON', () => 1),
  (item) => hidden({}, 'a', item()),
  (item) => Object.assign([], { 1: item() }),
  (item) => Object.assign([1], { extra: item() }),
  (item) => Object.assign(hidden([], 0, 1), { extra: item() }),
  (item) => Object.assign(Object.create(null), { a: item() }),
  (item) => Object.create({ a: item() }),
  (item) => Object.create(Object.assign(Object.create(null), { a: item() })),
  (item) => Object.setPrototypeOf([item()], null),
  (item) => Object.setPrototypeOf(Array(1), [item()]),
  (item) => new Proxy({ a: item(), 7: 1 }, { ownKeys: () => ['a', '7'] }),
  (item) => new Proxy([item()], {}),
  (item) => foreign(item()),
  (item) => getter({}, 'a', constant(item())),
  (item) => getter([], 0, constant(item())),
  (item) => getter({ a: item() }, 'b', () => fail('getter', 'b')),
  (item) => getter([item()], 'extra', () => fail('getter', 'extra')),
  (item) => {
    const cyclic: unknown[] = [item()]
    cyclic.push({ cyclic })
    return cyclic
  },
]

const foreign: Run = runInNewContext('(item) => ({ a: [item] })')
const constant = (value: unknown) => () => value

function randomText(random: Random, depth = 3): string {
  if (depth === 0 || random.chance(0.3)) return random.pick(random.chance(0.8) ? TEXTS.slice(0, 6) : TEXTS)
  const items = Array.from({ length: random.below(4) }, () => randomText(random, depth - 1))
  if (random.chance(0.5)) return `[${items.join(random.pick([',', ', ']))}]`
  return `{${items.map((item) => `"${random.pick(NAMES)}":${item}`).join()}}`
}

function randomValue(random: Random, depth = 3): unknown {
  if (depth === 0 || random.chance(0.3)) return random.below(2)
  return random.pick(VALUES)(() => randomValue(random, depth - 1))
}

/** Returns the value, a replacement, or the value after a change in place at any depth. */
function edit(random: Random, value: unknown): unknown {
  if (random.chance(0.2)) return value
  if (typeof value !== 'object' || value === null || random.chance(0.2)) return randomValue(random)
  const object = value as Record<string, unknown>
  const name = random.pick([...Object.keys(object), 'a'])
  if (random.chance(0.2)) delete object[name]
  else object[name] = edit(random, object[name])
  return object
}

test('each odd value has the same effect or error, over each odd text', () => {
  for (const stored of [undefined, ...TEXTS]) {
    compare(stored, (value) => value)
    for (const make of VALUES) compare(stored, () => make(() => 1))
  }
  for (const outer of VALUES) for (const inner of VALUES) compare('1', () => outer(() => inner(() => 1)))
})

test('a function that changes its copy is compared with the stored value, not with the copy', () => {
  const push = (list: unknown) => (list as unknown[]).push(2)
  const kinds = [(list: unknown) => push(list) && list, (list: unknown) => push(list) && [1]].map((run) =>
    compare('[ 1.0 ]', run),
  )
  assert.equal(kinds, ['changed', 'unchanged'])
})

test('random functions have the same effects and errors on random texts', () => {
  const random = new Random(freshSeed())
  const kinds = new Set<string>()
  for (let i = 0; i < rounds(3000); i++) {
    const seed = random.below(2 ** 31)
    kinds.add(compare(randomText(random), (value) => edit(new Random(seed), value)))
  }
  for (const kind of ['changed', 'unchanged', 'bad_command', 'wrong_type']) assert.ok(kinds.has(kind), kind)
})

test.run()

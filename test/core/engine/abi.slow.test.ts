import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { engineSection, engineWasm } from '../../../src/core/engine/generated/engine-wasm.ts'
import { ReferenceEngine } from '../../../src/core/engine/reference.ts'
import { type EngineExports, engineImports, WasmEngine } from '../../../src/core/engine/wasm.ts'
import { engineMakers } from '../../support/clusters/engine-makers.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { write } from './engines.ts'
import { Pair } from './pair.ts'
import { drawShape, Schedule } from './schedule.ts'
import { CALL_NAMES, firstDifference, type Vectors, vectorsText } from './vectors.ts'

const test = suite('engine: the interface for other hosts')

const MODULE = new WebAssembly.Module(Buffer.from(engineWasm, 'hex'))
const TEXT = readFileSync(createRequire(import.meta.url).resolve('epaxos/engine-vectors.json'), 'utf8')
const VECTORS = JSON.parse(TEXT) as Vectors
const PAGE = readFileSync(new URL('../../../docs/engine.md', import.meta.url), 'utf8')

const [WRONG_ORDER, INVALID_ROW, INVALID_SLOT, INVALID_VECTOR, INVALID_SIZE, INVALID_FOOTPRINT] = [
  -1, -2, -3, -4, -5, -6,
]

const instantiate = (imports = engineImports) =>
  new WebAssembly.Instance(MODULE, imports).exports as unknown as EngineExports

test('the packaged vectors are those of the reference, and have every call', () => {
  assert.ok(TEXT === vectorsText(), 'stale: run npm run generate')
  assert.ok(TEXT.length <= 300_000, `${TEXT.length} bytes`)
  assert.is(VECTORS.abiVersion, instantiate().abiVersion())
  const names = new Set(VECTORS.cases.flatMap(({ calls }) => calls.map(([name]) => name)))
  assert.equal([...names].sort(), [...CALL_NAMES].sort())
})

for (const { kind, make } of engineMakers) {
  test(`${kind} passes the vectors`, () => assert.is(firstDifference(VECTORS, make), null))
}

test('the page names every import and export', () => {
  const names = [...WebAssembly.Module.imports(MODULE), ...WebAssembly.Module.exports(MODULE)].map(({ name }) => name)
  assert.equal(
    names.filter((name) => !new RegExp(`\`${name}[\`(]`).test(PAGE)),
    [],
  )
})

test('the last section is not empty, which wazero would refuse', () => {
  assert.is(WebAssembly.Module.customSections(MODULE, engineSection)[0]?.byteLength, 1)
})

/** Makes each call that needs an open engine, with valid arguments. */
function resultsOfAll(wasm: EngineExports): number[] {
  const withWords = [wasm.dependencies, wasm.enter, wasm.enterExecuted, wasm.blockedSlot, wasm.footprint]
  const others = [wasm.conflicts, wasm.writers, wasm.writersBeyond, wasm.commit, wasm.commitNoop]
  return [...withWords, ...others, wasm.execute, wasm.truncate, wasm.begin].map((call) => call(0, 1, 1))
}

test('open comes first and once, and begin before any instance', () => {
  const wasm = instantiate()
  assert.equal([...new Set(resultsOfAll(wasm))], [WRONG_ORDER])
  assert.is(wasm.footprintArea(1), 0)
  const opened = [0, 17, -1, 16, 3].map((rows) => wasm.open(rows, 1, 2))
  assert.equal(opened, [INVALID_ROW, INVALID_ROW, INVALID_ROW, 0, WRONG_ORDER])
  assert.is(wasm.enter(0, 1, 1), INVALID_SIZE, 'there is no area yet')
  assert.equal([wasm.begin(), wasm.commitNoop(0, 1), wasm.begin()], [0, 0, WRONG_ORDER])
})

/** Takes all memory, so that the module cannot grow. */
function exhaust({ memory }: EngineExports): void {
  memory.grow(65_536 - memory.buffer.byteLength / 65_536)
}

test('after it has run out of memory, the module refuses all calls, even if the host has not thrown', () => {
  const wasm = instantiate({ host: { outOfMemory: () => {} } })
  wasm.open(3, 1, 2)
  exhaust(wasm)
  throws(() => wasm.footprintArea(1 << 20), /unreachable/)
  assert.equal([...new Set(resultsOfAll(wasm))], [WRONG_ORDER])
})

test('the engine then keeps reporting the lack of memory, until it is restarted', () => {
  const instances: EngineExports[] = []
  const engine = new WasmEngine(() => instances[instances.push(instantiate()) - 1] as EngineExports, 1)
  engine.enter(0, 1, write(1))
  exhaust(instances[0] as EngineExports)
  throws(() => engine.enter(0, 2, new Uint32Array(1 + (1 << 20))), 'resources')
  throws(() => engine.dependencies(0, 2, write(1)), 'resources')
  throws(() => engine.commit(0, 1, [0]), 'resources')
  engine.restart([0])
  assert.equal(engine.dependencies(0, 1, write(1)), [0])
})

const WRONG_SLOTS = [-1, 0.5, 1.5, 2 ** 53, 1e300, Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY]

/** Makes one call in which exactly one argument is wrong, and checks its code. */
function callWrongly(wasm: EngineExports, rows: number, random: Random): void {
  const footprintAt = wasm.footprintArea(5)
  const memory = new DataView(wasm.memory.buffer)
  let [row, slot, words] = [random.below(rows), 1 + random.below(40), 5]
  for (let at = 0; at < rows; at++) memory.setFloat64(wasm.vectorArea() + 8 * at, random.below(40), true)
  memory.setUint32(footprintAt, random.below(3), true)
  const withFootprint = [wasm.dependencies, wasm.enter, wasm.enterExecuted, () => wasm.conflicts(words)]
  let calls = [...withFootprint.slice(0, 3), wasm.commit, wasm.commitNoop, wasm.blockedSlot, wasm.footprint]
  const code = random.pick([INVALID_ROW, INVALID_SLOT, INVALID_VECTOR, INVALID_SIZE, INVALID_FOOTPRINT])
  if (code === INVALID_ROW) row = random.pick([rows, 16, 255, -1, 2 ** 31])
  else if (code === INVALID_SLOT) slot = random.pick([0, -0, ...WRONG_SLOTS])
  else if (code === INVALID_VECTOR) {
    memory.setFloat64(wasm.vectorArea() + 8 * row, random.pick(WRONG_SLOTS), true)
    calls = [wasm.commit, wasm.truncate, () => wasm.conflicts(words), () => wasm.writersBeyond(2)]
  } else if (code === INVALID_SIZE) {
    words = random.pick([2, 4, 2 ** 20 - 1, 2 ** 20 + 3, 2 ** 31 + 1, -1])
    calls = [...withFootprint, () => wasm.writersBeyond(random.pick([2 ** 19, 2 ** 31, -1]))]
  } else {
    memory.setUint32(footprintAt, random.pick([3, 2 ** 31 - 1, 2 ** 31 + 3, 2 ** 32 - 1]), true)
    calls = withFootprint
  }
  const result = random.pick(calls)(row, slot, words)
  if (result !== code) assert.unreachable(`${result} instead of ${code}`)
}

test('a million calls with a wrong argument leave the module equal to the reference', () => {
  for (let [seed, count] = [freshSeed(), 0]; count < 1e6; seed++) {
    const random = new Random(seed)
    const shape = { ...drawShape(random), operations: 500 }
    const wasm = instantiate()
    const pair = new Pair(new WasmEngine(() => wasm, shape.replicas), new ReferenceEngine(shape.replicas))
    const schedule = new Schedule(random, shape, pair)
    try {
      for (; pair.calls < shape.operations; schedule.step()) {
        for (let left = 400; left > 0; left--, count++) callWrongly(wasm, shape.replicas, random)
      }
      schedule.drain()
    } catch (error) {
      throw new Error(`seed ${seed}: ${(error as Error).message}`, { cause: error })
    }
  }
})

test.run()

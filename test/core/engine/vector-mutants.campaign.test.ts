/** Proves that the test vectors can fail: each of these defects of assembly/ makes a call differ, trap or hang. */
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { runInNewContext } from 'node:vm'
import asc from 'assemblyscript/asc'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type EngineExports, engineImports, WasmEngine } from '../../../src/core/engine/wasm.ts'
import { firstDifference, VECTORS_FILE, type Vectors } from './vectors.ts'

const test = suite('engine: mutants against the test vectors')

const ROOT = join(import.meta.dirname, '../../..')
const VECTORS = JSON.parse(readFileSync(VECTORS_FILE, 'utf8')) as Vectors
const HANG_MS = 10_000

type Mutant = readonly [file: string, from: string, to: string]

const MUTANTS: readonly Mutant[] = [
  ['blocker.ts', 'work > maxWork', 'work >= maxWork'],
  ['blocker.ts', 'row > blockerRow', 'row < blockerRow'],
  ['checks.ts', 'slot <= f64.MAX_SAFE_INTEGER', 'slot < f64.MAX_SAFE_INTEGER'],
  ['edges.ts', 'covering && flags & COVERS', 'covering'],
  ['edges.ts', 'if (!(reference & WRITES)) return false', 'return false'],
  ['edges.ts', 'x.level = max(x.level, y.level + 1)', 'x.level = max(x.level, y.level)'],
  ['hash-table.ts', 'bucket -= half', 'bucket = 0'],
  ['index.ts', 'if (x.flags & KNOWN) endEdges(x)', 'if (x.flags & KNOWN) {}'],
  ['index.ts', '(row << 3), slot - 1)', '(row << 3), slot)'],
  ['instance.ts', '| (row << 24)', '| 0'],
  ['keys.ts', 'if (load<f64>(high) == x.slot) store<f64>(high, 0)', ''],
  ['keys.ts', 'else if (before >= slot) insert(writesCell(key, row), x)', ''],
  ['list.ts', 'itemOf(list, middle).slot <= slot', 'itemOf(list, middle).slot < slot'],
  ['memory.ts', 'block < end; block += 8', 'block < end; block += 16'],
  ['payloads.ts', 'if (row.highestBarrier <= x.slot) row.highestBarrier = 0', ''],
  ['predecessors.ts', 'if (writes && highestRead(key, row) > executed) complete = false', ''],
  ['prefetch.ts', 'for (let i: u32 = 0; i < rest; ++i) {', 'for (let i: u32 = 1; i < rest; ++i) {'],
  ['queries.ts', '(mark && reference & WRITES)', 'mark'],
  ['rows.ts', 'need(heap, up, row) <= need(heap, i, row)', 'true'],
  ['search.ts', '    lower(low)\n', ''],
  ['search.ts', 'raiseLevel(level + 1)', 'raiseLevel(level)'],
  ['sort.ts', 'a.row < b.row', 'a.row > b.row'],
  ['sort.ts', 'if (highest == 1) return', 'return'],
  ['waiting.ts', 'waiter = x.details.after', 'waiter = 0'],
]

async function compile([file, from, to]: Mutant): Promise<WebAssembly.Module> {
  const source = readFileSync(join(ROOT, 'assembly', file), 'utf8')
  assert.is(source.split(from).length, 2, 'the text must occur once')
  let binary = new Uint8Array(0)
  const { error, stderr } = await asc.main(['--baseDir', ROOT, '--optimizeLevel', '0', '-o', 'engine.wasm'], {
    readFile: (name, folder) =>
      basename(name) === file ? source.replace(from, to) : readFileSync(join(folder, name), 'utf8'),
    writeFile: (_, contents) => {
      binary = Uint8Array.from(contents as Uint8Array)
    },
  })
  assert.not(error, `${stderr}`)
  return new WebAssembly.Module(binary)
}

/** Returns null if the module passes the vectors. */
function failureOf(module: WebAssembly.Module): string | null {
  const instantiate = () => new WebAssembly.Instance(module, engineImports).exports as unknown as EngineExports
  const run = () => firstDifference(VECTORS, (rows) => new WasmEngine(instantiate, rows))
  try {
    return runInNewContext('run()', { run }, { timeout: HANG_MS }) as string | null
  } catch (error) {
    return String(error)
  }
}

test('a change without effect passes', async () => {
  assert.is(failureOf(await compile(['blocker.ts', 'work > maxWork', 'maxWork < work'])), null)
})

for (const mutant of MUTANTS) {
  test(`${mutant[0]}: ${mutant[1].trim()}`, async () => assert.is.not(failureOf(await compile(mutant)), null))
}

test.run()

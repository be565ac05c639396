import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../../support/cli.ts'

const test = suite('the check of layers and import cycles')

const LAYERS = [fileURLToPath(new URL('../../../scripts/layers.mjs', import.meta.url)), '.']
const BIOME = [fileURLToPath(new URL('../../../node_modules/@biomejs/biome/bin/biome', import.meta.url)), 'lint', 'src']

/** Checks a tree that has these files with a program. */
async function check(
  files: Readonly<Record<string, string>>,
  program: readonly string[] = LAYERS,
): Promise<{ status: number | null; said: string }> {
  let checked = { status: null as number | null, said: '' }
  await withFolder(async (folder) => {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(join(folder, 'src', dirname(path)), { recursive: true })
      writeFileSync(join(folder, 'src', path), text)
    }
    for (const path of ['biome.json', 'scripts/uvu-throws.grit']) cpSync(path, join(folder, path))
    const { status, stdout, stderr } = spawnSync(process.execPath, program, { cwd: folder, encoding: 'utf8' })
    checked = { status, said: stdout + stderr }
  })
  return checked
}

const GOOD = {
  'core/base/errors.ts': 'export const ErrorCode = 1\n',
  'core/engine/engine.ts': "import { ErrorCode } from '../base/errors.ts'\nexport const engine = ErrorCode\n",
  'core/protocol/handle.ts': "export { engine } from '../engine/engine.ts'\n",
  'consensus/node/status.ts': "export { writeSync } from 'node:fs'\nexport * from '../../core/protocol/handle.ts'\n",
  'embedded/replica.ts': "export * from '../consensus/node/status.ts'\n",
  'cli/main.ts': "export const main = [import('../core/protocol/handle.ts'), import('../embedded/replica.ts')]\n",
}

test('what imports inwards passes', async () => {
  const { status, said } = await check(GOOD)
  assert.is(status, 0, said)
})

test('an import outwards fails with its location, in any syntax', async () => {
  const cases: [path: string, text: string, why: string][] = [
    ['core/engine/bad.ts', "import { a } from '../protocol/core.ts'\nexport const b = a\n", 'only from itself'],
    [
      'core/protocol/bad.ts',
      "import type { A } from '../../consensus/node/status.ts'\nexport type B = A\n",
      'core/engine',
    ],
    ['core/protocol/bad.ts', "export * from '../../cli/main.ts'\n", 'src/core/engine'],
    ['consensus/execution/bad.ts', "export const a = import('../node/status.ts')\n", 'src/core/protocol'],
    ['consensus/execution/bad.ts', "export { now } from 'node:perf_hooks'\n", 'src/core/protocol'],
    ['consensus/storage/bad.ts', "export * from '../transport/links.ts'\n", 'only from src/core/engine'],
    ['consensus/node/bad.ts', "import type { Core } from '../../core/protocol/core.ts'\n", 'visible only through'],
    ['cli/bad.ts', "export * from '../core/protocol/peers.ts'\n", 'visible only through'],
    ['cli/bad.ts', "export * from '../testing/index.ts'\n", 'production code never imports'],
    ['consensus/base/bad.ts', "export * from '../../core/engine/engine.ts'\n", 'only from itself'],
    ['core/bad.ts', "export * from '../consensus/base/runtime.ts'\n", 'only from itself'],
    ['core/codec/bad.ts', "export { crc32 } from 'node:zlib'\n", 'src/core/codec imports only'],
    ['consensus/index.ts', "export * from '../store/key-value/machine.ts'\n", 'only from src/core'],
    ['consensus/new/bad.ts', "export * from '../../server/json.ts'\n", 'only from src/core'],
    ['consensus/node/bad.ts', "export * from '../../store/users/users.ts'\n", 'src/consensus/node imports only'],
    ['consensus/node/member/bad.ts', "export * from '../../../tools/dashboard/life.ts'\n", 'node/member imports only'],
    ['store/bad.ts', "import 'lmdb'\n", 'src/consensus/execution'],
    ['store/tree/bad.ts', "import {\n  a,\n} from '../keyspace/keyspace.ts'\n", 'src/store/tree imports only'],
    ['store/json/bad.ts', "export * from '../../server/json.ts'\n", 'src/store/json imports only'],
    ['client/bad.ts', "export * from '../embedded/replica.ts'\n", 'src/client imports only'],
    ['client/deep/bad.ts', "export * from '../../consensus/node/status.ts'\n", 'src/consensus/execution'],
  ]
  for (const [path, text, why] of cases) {
    const { status, said } = await check({ ...GOOD, [path]: text })
    assert.is(status, 1, `${path}: ${text}${said}`)
    assert.ok(said.includes(`src/${path}:1:`) && said.includes(why), said)
  }
})

test('a cycle between folders fails at any depth, although its files form none', async () => {
  const cycles: Record<string, Record<string, string>> = {
    'src/a -> src/b -> src/a': { 'a/x.ts': '../b/y.ts', 'b/x.ts': '../a/y.ts' },
    'src/a/*.ts -> src/a/z -> src/a/*.ts': { 'a/index.ts': './z/y.ts', 'a/z/x.ts': '../y.ts' },
    'src/client/a -> src/client/b -> src/client/c -> src/client/a': {
      'client/a/deep/x.ts': '../../b/y.ts',
      'client/b/x.ts': '../c/deep/y.ts',
      'client/c/x.ts': '../a/y.ts',
    },
  }
  for (const [cycle, imports] of Object.entries(cycles)) {
    const files = Object.entries(imports).map(([path, target]) => [path, `import type { Y } from '${target}'\n`])
    const closed = await check(Object.fromEntries(files))
    assert.is(closed.status, 1, cycle)
    assert.match(closed.said, `cycle between folders: ${cycle}\n`)
    const open = await check(Object.fromEntries(files.slice(1)))
    assert.is(open.status, 0, open.said)
  }
})

test('a cycle between files fails, even of types; acyclic imports pass', async () => {
  const a = "import type { B } from './b.ts'\n\nexport interface A extends B {}\n"
  const b = "import type { C } from './c.ts'\n\nexport interface B extends C {}\n"
  const c = "import type { A } from './a.ts'\n\nexport interface C {\n  readonly a: A\n}\n"
  const good = await check({ ...GOOD, 'node/a.ts': a, 'node/b.ts': b, 'node/c.ts': 'export type C = object\n' }, BIOME)
  assert.is(good.status, 0, good.said)
  const bad = await check({ ...GOOD, 'node/a.ts': a, 'node/b.ts': b, 'node/c.ts': c }, BIOME)
  assert.is(bad.status, 1, bad.said)
  assert.match(bad.said, /src\/node\/a\.ts:1:.*noImportCycles/)
})

test.run()

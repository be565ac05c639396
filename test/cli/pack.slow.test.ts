import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LISTEN_MS } from '../../src/consensus/node/identity/bootstrap-guard.ts'
import { blocksOf } from '../docs/page.ts'
import { withFolder } from '../support/cli.ts'
import { freePorts } from '../support/ports.ts'
import { assertWithin, references } from '../support/time-limits.ts'
import { some } from '../support/volumes.ts'

const test = suite('the package')

const root = fileURLToPath(new URL('../..', import.meta.url))

/** Runs a program to its end and returns its stdout. */
async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(npm_|EPAXOS_)/i.test(name)))
  const child = spawn(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  assert.is(child.exitCode, 0, `${program} ${args.join(' ')}\n${stdout}${stderr}`)
  return stdout
}

/** The program of the README, and what it prints. */
function example(): [program: string, output: string] {
  const blocks = blocksOf(readFileSync(join(root, 'README.md'), 'utf8'))
  const at = blocks.findIndex(({ language }) => language === 'js')
  return [blocks[at]?.text as string, blocks[at + 1]?.text as string]
}

/** The first start waits for a fixed time. The rest of the example takes about 60 references. */
const EXAMPLE_MS = LISTEN_MS + references(200)

const MAX_INSTALLED_BYTES = 50 << 20

const LIBRARY = `
import { strict as assert } from 'node:assert'
import { KeyValueStore, Replica } from 'epaxos'
import { connect } from 'epaxos/client'
import { FootprintBuilder, loadEngine } from 'epaxos/engine'

assert.equal(typeof connect, 'function')
const engine = await loadEngine({ replicas: 3 })
const keys = new FootprintBuilder()
keys.write(new TextEncoder().encode('alice'))
assert.deepEqual([...engine.dependencies(0, 1, keys.take())], [0, 0, 0])

const machine = new KeyValueStore()
const replica = await Replica.open({ id: 0, peers: ['127.0.0.1:' + process.argv[2]], data: './data', machine })
await replica.close()
console.log('works')
`

const TYPES = `
import { KeyValueStore, Replica, type StateMachine } from 'epaxos'
import { connect } from 'epaxos/client'
import { type Engine, loadEngine } from 'epaxos/engine'

export const engine: Promise<Engine> = loadEngine({ replicas: 3 })
export const machine: StateMachine = new KeyValueStore()
export const replica: Promise<Replica> = Replica.open({ id: 0, peers: ['127.0.0.1:7101'], data: './data', machine })
export async function write(): Promise<void> {
  const db = await connect(['ws://127.0.0.1:7001'])
  await db.put('k', 'v')
  await db.close()
}
// @ts-expect-error: there is no such durability
void Replica.open({ id: 0, peers: [], machine, durability: 'none' })
`

const CONFIGURATION = {
  compilerOptions: {
    strict: true,
    module: 'nodenext',
    // Older than what the library uses itself.
    target: 'es2020',
    lib: ['es2020', 'dom'],
    types: [],
    noEmit: true,
  },
  files: ['types.ts'],
}

test('its tarball works as a command and as a library, with types', () =>
  withFolder(async (temporary) => {
    // Characters that mean something in a URL: some packages look for their files by one.
    const folder = join(temporary, '100% #1')
    mkdirSync(folder)
    const [{ files }] = JSON.parse(
      await run(root, 'npm', 'pack', '--silent', '--json', '--pack-destination', folder),
    ) as [{ files: { path: string }[] }]
    const paths = files.map(({ path }) => path)
    for (const path of [
      'LICENSE',
      'README.md',
      'deploy/chart/templates/_helpers.tpl',
      'deploy/epaxos.service',
      'docs/protocol.md',
      'dist/cli/main.js',
      'dist/index.d.ts',
    ])
      assert.ok(paths.includes(path))
    const others = paths.filter((path) => /^(src|test|build|scripts)\//.test(path))
    assert.ok(others.includes('src/consensus/metrics/README.md'), 'docs/monitoring.md names it')
    assert.ok(others.every((path) => /^src\/.*README\.md$/.test(path)))

    writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, type: 'module' }))
    const install = (step: string) => run(folder, 'sh', '-c', `export npm_config_prefer_offline=true; ${step}`)
    await install('npm install --no-audit --no-fund --ignore-scripts ./epaxos-*.tgz')
    assert.ok(diskBytes(join(folder, 'node_modules')) < MAX_INSTALLED_BYTES)
    assert.not(existsSync(join(folder, 'node_modules/uWebSockets.js')), 'it is optional')
    assert.match(await run(folder, 'npx', '--no-install', 'epaxos', '--version'), /^\d+\.\d+\.\d+ \(format \d+\)\n$/)

    const [port] = await freePorts(1)
    const pasted = join(folder, 'pasted')
    mkdirSync(pasted)
    const [program, output] = example()
    writeFileSync(join(pasted, 'hello.mjs'), program.replace('7201', String(port)))
    const startedAt = performance.now()
    assert.is((await run(pasted, process.execPath, 'hello.mjs')).trim(), output.trim())
    assertWithin(performance.now() - startedAt, EXAMPLE_MS, 'the example')

    writeFileSync(join(folder, 'library.js'), LIBRARY)
    assert.is(await run(folder, process.execPath, 'library.js', String(port)), 'works\n')
    assert.match(await run(folder, 'npx', '--no-install', 'epaxos', 'inspect', 'data'), /^replica +0 of 1 /m)

    writeFileSync(join(folder, 'types.ts'), TYPES)
    writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(CONFIGURATION))
    await run(folder, process.execPath, join(root, 'node_modules/typescript/bin/tsc'), '-p', '.')
    const ways = [[], ['--module', 'commonjs', '--moduleResolution', 'node']]
    for (const options of some('ways to use the types', ways, 1)) {
      await run(folder, process.execPath, join(root, 'node_modules/typescript-5.6/bin/tsc'), '-p', '.', ...options)
    }
  }))

/** Returns the disk usage of the files, in whole blocks. */
function diskBytes(folder: string): number {
  const paths = readdirSync(folder, { recursive: true }).map((path) => lstatSync(join(folder, `${path}`)))
  return paths.reduce((sum, { blocks }) => sum + 512 * blocks, 0)
}

test.run()

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { extraProgram } from '../../../scripts/extras/extras.ts'
import { LISTEN_MS } from '../../../src/consensus/node/identity/bootstrap-guard.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { freePorts, reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { rejects } from '../../support/throws.ts'
import { assertWithin, references } from '../../support/time-limits.ts'
import { some } from '../../support/volumes.ts'
import { blocksOf } from '../docs/page.ts'

const test = suite('the package')
const withGit = requiring(test, 'git')

const root = fileURLToPath(new URL('../../..', import.meta.url))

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

async function assertExampleRuns(project: string): Promise<void> {
  const [port] = await freePorts(1)
  const pasted = join(project, 'pasted')
  mkdirSync(pasted)
  const [program, output] = example()
  writeFileSync(join(pasted, 'hello.mjs'), program.replace('7201', String(port)))
  const startedAt = performance.now()
  assert.is((await run(pasted, process.execPath, 'hello.mjs')).trim(), output.trim())
  assertWithin(performance.now() - startedAt, EXAMPLE_MS, 'the example')
}

async function assertClusterRuns(project: string): Promise<void> {
  const port = await reservePortRange(6)
  const flags = ['--data', 'cluster', '--client-port', `${port}`, '--peer-port', `${port + 3}`, '--redis-port', '0']
  const cluster = new Cli(['cluster', ...flags], { cwd: project, group: true }, ['npx', '--no-install', 'epaxos'])
  try {
    const [, one, other] = await cluster.says(/^ready: (\S+) (\S+) /m)
    assert.ok((await fetch(`${one}/kv/greeting`, { method: 'PUT', body: 'hello' })).ok)
    assert.is(await (await fetch(`${other}/kv/greeting`)).text(), 'hello')
  } finally {
    if (!cluster.ended) cluster.signalGroup('SIGKILL')
    await cluster.exited()
  }
}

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
    assert.equal(others, [])

    writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, type: 'module' }))
    const install = (step: string) => run(folder, 'sh', '-c', `export npm_config_prefer_offline=true; ${step}`)
    await install('npm install --no-audit --no-fund --ignore-scripts ./epaxos-*.tgz')
    assert.ok(diskBytes(join(folder, 'node_modules')) < MAX_INSTALLED_BYTES)
    assert.not(existsSync(join(folder, 'node_modules/uWebSockets.js')), 'it is optional')
    assert.match(await run(folder, 'npx', '--no-install', 'epaxos', '--version'), /^\d+\.\d+\.\d+ \(format \d+\)\n$/)

    await assertExampleRuns(folder)
    await assertClusterRuns(folder)

    const [port] = await freePorts(1)
    writeFileSync(join(folder, 'library.js'), LIBRARY)
    assert.is(await run(folder, process.execPath, 'library.js', String(port)), 'works\n')
    assert.match(await run(folder, 'npx', '--no-install', 'epaxos', 'inspect', 'data'), /^replica +0 of 1 /m)

    writeFileSync(join(folder, 'types.ts'), TYPES)
    writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(CONFIGURATION))
    await run(folder, process.execPath, join(root, 'node_modules/typescript/bin/tsc'), '-p', '.')
    const ways = [[], ['--module', 'commonjs', '--moduleResolution', 'node']]
    for (const options of some('ways to use the types', ways, 1)) {
      await run(folder, process.execPath, extraProgram('typescript-5.6/bin/tsc'), '-p', '.', ...options)
    }
  }))

/** Copies the working tree, with its uncommitted changes but without ignored files, and returns the copy's path. */
async function copyOfSources(folder: string): Promise<string> {
  const copy = join(folder, 'sources')
  const paths = await run(root, 'git', 'ls-files', '-z', '--cached', '--others', '--exclude-standard')
  for (const path of paths.split('\0')) {
    if (path !== '' && existsSync(join(root, path))) cpSync(join(root, path), join(copy, path))
  }
  return copy
}

withGit('installed from a git URL, it works as a command and as a library', () =>
  withFolder(async (folder) => {
    const sources = await copyOfSources(folder)
    await run(sources, 'git', 'init')
    await run(sources, 'git', 'add', '.')
    const settings = ['user.name=test', 'user.email=test@example.org', 'commit.gpgSign=false', 'gc.auto=0']
    await run(sources, 'git', ...settings.flatMap((setting) => ['-c', setting]), 'commit', '--message', 'Sources')
    const project = join(folder, 'project')
    mkdirSync(project)
    writeFileSync(join(project, 'package.json'), '{}')
    const flags = ['--allow-git=root', '--prefer-offline', '--no-audit', '--no-fund']
    await run(project, 'npm', 'install', ...flags, `git+${pathToFileURL(sources)}`)
    await assertExampleRuns(project)
    await assertClusterRuns(project)
  }),
)

withGit('without devDependencies, a clone says what is missing, unless it is built already', () =>
  withFolder(async (folder) => {
    const sources = await copyOfSources(folder)
    const prepare = () => run(sources, 'npm', 'run', 'prepare')
    await rejects(prepare(), /cannot build epaxos without its devDependencies/)
    for (const path of ['dist', 'build/dist.stamp']) cpSync(join(root, path), join(sources, path), { recursive: true })
    await prepare()
  }),
)

/** Returns the disk usage of the files, in whole blocks. */
function diskBytes(folder: string): number {
  const paths = readdirSync(folder, { recursive: true }).map((path) => lstatSync(join(folder, `${path}`)))
  return paths.reduce((sum, { blocks }) => sum + 512 * blocks, 0)
}

test.run()

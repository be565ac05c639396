import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { gzipSync } from 'node:zlib'
import { build } from 'esbuild'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { reachableFrom } from '../../../scripts/reachable.mjs'
import * as client from '../../../src/client/index.ts'
import * as consensus from '../../../src/consensus/index.ts'
import * as engine from '../../../src/core/engine/index.ts'
import * as core from '../../../src/core/index.ts'
import * as epaxos from '../../../src/index.ts'
import { PrintingMachine } from '../../../src/store/printing.ts'
import * as testing from '../../../src/testing/index.ts'
import { freePorts } from '../../support/ports.ts'
import { rejects } from '../../support/throws.ts'

const test = suite('the exports of the package')

const ROOT = fileURLToPath(new URL('../../..', import.meta.url))

const ENTRY_POINTS = ['', 'client/', 'consensus/', 'core/', 'core/engine/', 'testing/'].map((path) => `${path}index.js`)

const ERRORS = ['CommandError', 'EpaxosError', 'ErrorCode']
const CONSENSUS = [
  ...ERRORS,
  'FootprintBuilder',
  'Replica',
  'ResultBuffer',
  'SecretFile',
  'backUpSurvivor',
  'encodeGroup',
  'restoreBackup',
]
const MACHINES = ['CallError', 'KeyValueStore', 'agreedTime', 'jsonMachine', 'machineVersion']
const SERVERS = ['serveClients', 'serveRedis']
const BUILDERS = [
  'compareAndSetCommand',
  'deleteCommand',
  'getCommand',
  'incrementCommand',
  'putCommand',
  'setCommand',
  'transactionCommand',
]
const READERS = ['ResultOutcome', 'oldValue', 'readResult', 'readTransactionResult']

function assertExports(module: object, names: readonly string[]): void {
  assert.equal(Object.keys(module).sort(), [...names].sort())
}

/** Returns the built files that importing the entry points can load, statically or dynamically. */
const filesOf = (...entryPoints: string[]) => [...reachableFrom(entryPoints.map((path) => join(ROOT, 'dist', path)))]

/** Returns the matches of a global pattern in those files. */
function matchesIn(entryPoints: string[], pattern: RegExp): string[] {
  return filesOf(...entryPoints).flatMap((path) => readFileSync(path, 'utf8').match(pattern) ?? [])
}

/** Returns the source modules in those files. The build starts each with a comment that names it. */
const modulesOf = (...entryPoints: string[]) => matchesIn(entryPoints, /(?<=^\/\/ src\/).+\.ts$/gm)

const importBuilt = (entryPoint: string) => import(pathToFileURL(join(ROOT, 'dist', entryPoint)).href)

test('each entry point exports exactly these values', () => {
  assertExports(consensus, CONSENSUS)
  assertExports(epaxos, [...CONSENSUS, ...MACHINES, ...SERVERS, ...BUILDERS, ...READERS, 'connect'])
  assertExports(client, [
    ...ERRORS,
    'CallError',
    'Connection',
    'ResultReader',
    'ResultStatus',
    'connect',
    'encodeGroup',
  ])
  assertExports(core, ['EpaxosError', 'ErrorCode', 'RawNode', 'ReferenceEngine', 'loadEngine'])
  assertExports(testing, ['MachineCheckError', 'checkMachine', 'testCluster', 'withContext'])
  assertExports(engine, [
    'EVERYTHING',
    'FootprintBuilder',
    'MAX_FOOTPRINT_KEYS',
    'MAX_REPLICAS',
    'ReferenceEngine',
    'byInstance',
    'hashKey',
    'hashed',
    'isFootprint',
    'loadEngine',
  ])
})

test('epaxos/consensus loads no module of the store, the server or Lua', () => {
  const outside = (paths: string[]) => paths.filter((path) => !/^(core|consensus)\//.test(path))
  const library = modulesOf('consensus/index.js')
  assert.ok(library.includes('consensus/node/replica.ts'))
  assert.equal(outside(library), [])
  // The same check finds all three in the main entry point.
  const rest = outside(modulesOf('index.js'))
  for (const path of ['store/key-value/machine.ts', 'server/http/server.ts', 'store/scripting/lua/interpreter.ts']) {
    assert.ok(rest.includes(path), path)
  }
})

test('the built library has each module once, and no file that its entry points do not load', () => {
  const modules = modulesOf(...ENTRY_POINTS)
  assert.equal(modules, [...new Set(modules)])
  const built = readdirSync(join(ROOT, 'dist'), { recursive: true, encoding: 'utf8' })
  const library = built.filter((path) => path.endsWith('.js') && dirname(path) !== 'cli')
  assert.equal(library.map((path) => join(ROOT, 'dist', path)).sort(), filesOf(...ENTRY_POINTS).sort())
})

test('the built library does not import node:http, which would load undici', () => {
  const imported = matchesIn(ENTRY_POINTS, /(?<=\b(?:from |import |import\()['"])node:\w+/g)
  assert.ok(imported.includes('node:net'))
  assert.not.ok(imported.includes('node:http'))
})

test('the built entry points share their classes, and keep the names of their functions', async () => {
  const built = await Promise.all(ENTRY_POINTS.map(importBuilt))
  const all = Object.assign({}, ...built)
  for (const [name, value] of built.flatMap((exports) => Object.entries(exports))) {
    if (typeof value === 'function') assert.is(value.name, name)
    if (name !== 'Replica') assert.is(value, all[name], name)
  }
  assert.is(Object.getPrototypeOf(built[0].Replica), all.Replica)
  const { stack } = await all.loadEngine({ replicas: 0 }).catch((error: Error) => error)
  assert.match(stack, /at checkReplicas .*at \S*loadEngine /s)
})

test('a replica of the built library serves the dashboard', async () => {
  const { KeyValueStore, Replica, serveClients }: typeof epaxos = await importBuilt('index.js')
  const peers = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
  const replica = await Replica.open({ id: 0, peers, durability: 'memory', machine: new KeyValueStore() })
  const server = await serveClients(replica, { host: '127.0.0.1', port: 0 })
  try {
    const page = await (await fetch(`http://127.0.0.1:${server.port}/`)).text()
    assert.ok(page === readFileSync(join(ROOT, 'dist/pages/live.html'), 'utf8'), page.slice(0, 200))
  } finally {
    await server.close()
    await replica.close()
  }
})

test('epaxos/core bundles for a browser, to at most 60 kB gzipped', async () => {
  const entryPoints = [join(ROOT, 'dist/core/index.js')]
  const { outputFiles } = await build({ entryPoints, bundle: true, minify: true, format: 'esm', write: false })
  const { length } = gzipSync(outputFiles[0]!.contents)
  assert.ok(length <= 60_000, `${length} bytes`)
})

test('the declarations do not show how the store is implemented', () => {
  const paths = readdirSync(join(ROOT, 'dist/store'), { recursive: true, encoding: 'utf8' })
  const declarations = paths.filter((path) => path.endsWith('.d.ts'))
  assert.ok(declarations.includes(join('key-value', 'machine.d.ts')))
  assert.equal(
    declarations.filter((path) => /^(keyspace|scripting|users)\b|profiler|json-calls/.test(path)),
    [],
  )
})

test('the servers accept the Replica of epaxos/consensus, and refuse what is not a replica', async () => {
  const peers = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
  const machine = new epaxos.KeyValueStore()
  const replica = await consensus.Replica.open({ id: 0, peers, durability: 'memory', machine })
  try {
    const address = { host: '127.0.0.1', port: 0 }
    await (await epaxos.serveClients(replica, address)).close()
    await (await epaxos.serveRedis(replica, address)).close()
    // @ts-expect-error: only JavaScript can make this mistake.
    await rejects(epaxos.serveClients(Promise.resolve(replica), address), ['configuration', /await it/])
    // @ts-expect-error: only JavaScript can make this mistake.
    await rejects(epaxos.serveRedis(Promise.resolve(replica), address), ['configuration', /await it/])
  } finally {
    await replica.close()
  }
})

test('serveRedis refuses a custom state machine, which would misinterpret the commands of the store', async () => {
  const peers = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
  const machine = new PrintingMachine()
  const replica = await epaxos.Replica.open({ id: 0, peers, durability: 'memory', machine })
  try {
    const served = epaxos.serveRedis(replica, { host: '127.0.0.1', port: 0 }).then((server) => server.close())
    await rejects(served, epaxos.ErrorCode.configuration)
  } finally {
    await replica.close()
  }
})

test.run()

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { build } from 'esbuild'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import * as client from '../src/client/index.ts'
import * as consensus from '../src/consensus/index.ts'
import * as engine from '../src/core/engine/index.ts'
import * as core from '../src/core/index.ts'
import * as epaxos from '../src/index.ts'
import { PrintingMachine } from '../src/store/printing.ts'
import * as testing from '../src/testing/index.ts'
import { freePorts } from './support/ports.ts'
import { rejects } from './support/throws.ts'

const test = suite('the exports of the package')

const ROOT = fileURLToPath(new URL('..', import.meta.url))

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

/** Returns the built modules that importing the entry point can load, statically or dynamically. */
async function modulesOf(entryPoint: string): Promise<string[]> {
  const { metafile } = await build({
    entryPoints: [fileURLToPath(new URL(`../dist/${entryPoint}`, import.meta.url))],
    absWorkingDir: ROOT,
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    write: false,
    metafile: true,
  })
  return Object.keys(metafile.inputs)
}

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

test('epaxos/consensus loads no module of the store, the server or Lua', async () => {
  const outside = (paths: string[]) => paths.filter((path) => !/^dist\/(core|consensus)\//.test(path))
  const library = await modulesOf('consensus/index.js')
  assert.ok(library.includes('dist/consensus/node/replica.js'))
  assert.equal(outside(library), [])
  // The same check finds all three in the main entry point.
  const rest = outside(await modulesOf('index.js'))
  for (const path of ['store/key-value/machine.js', 'server/http/server.js', 'store/scripting/lua/interpreter.js']) {
    assert.ok(rest.includes(`dist/${path}`), path)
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

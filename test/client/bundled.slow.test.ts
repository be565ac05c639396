import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { type BuildOptions, build } from 'esbuild'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../support/cli.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { freePorts } from '../support/ports.ts'

const test = suite('in a bundle')

const PROGRAM = `import { connect } from './src/client/index.ts'
async function run() {
  const db = await connect([process.argv[2]])
  await db.put('k', 'välue')
  console.log(await db.get('k'))
  await db.close()
}
run()`

const root = fileURLToPath(new URL('../..', import.meta.url))

function bundle(outfile: string, options: BuildOptions) {
  return build({
    stdin: { contents: PROGRAM, resolveDir: root },
    bundle: true,
    outfile,
    logLevel: 'silent',
    ...options,
  })
}

async function assertPrints(expected: string, folder: string, args: readonly string[], more = {}): Promise<void> {
  const env = { ...process.env, ...more }
  const child = spawn(process.execPath, args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'pipe'] })
  const [output, errors] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  assert.is(output, expected, errors)
}

/** What esbuild needs to put packages in CommonJS, such as `ws`, into a module. */
const WITH_REQUIRE = "import { createRequire } from 'node:module'; const require = createRequire(process.argv[1])"

/** The WebSocket that newer versions of Node have by default. */
const OWN_WEBSOCKET = '--experimental-websocket'

const programs: [title: string, file: string, options: BuildOptions, flags: string[]][] = [
  ['CommonJS', 'program.cjs', { format: 'cjs' }, []],
  ['a module', 'program.mjs', { format: 'esm', banner: { js: WITH_REQUIRE } }, []],
  ["a module that cannot load ws, with Node's own WebSocket", 'program.mjs', { format: 'esm' }, [OWN_WEBSOCKET]],
  // Cloudflare Workers have `process.versions.node` too.
  ['a module for browsers, with the stub of ws', 'program.mjs', { format: 'esm', platform: 'browser' }, []],
]

for (const [title, file, options, flags] of programs) {
  test(`a client in ${title} in one file, without node_modules, reaches the cluster`, () =>
    withFolder(async (folder) => {
      const replicas = await Replicas.open({ count: 1 })
      try {
        await bundle(join(folder, file), { platform: 'node', ...options })
        await assertPrints('välue\n', folder, [...flags, file, replicas.url(0)])
      } finally {
        await replicas.close()
      }
    }))
}

const REPLICA = `import { KeyValueStore, Replica, serveClients } from './src/index.ts'
async function run() {
  const machine = new KeyValueStore()
  const replica = await Replica.open({ id: 0, peers: [process.argv[2]], durability: 'memory', machine })
  const server = await serveClients(replica, { host: '127.0.0.1', port: 0 })
  await replica.put('k', 'välue')
  console.log(await replica.get('k'), (await fetch('http://127.0.0.1:' + server.port)).status)
  await replica.close()
  await server.close()
}
run()`

test('a replica in CommonJS, beside the packages with binaries, runs without its page', () =>
  withFolder(async (folder) => {
    const external = ['lmdb', 'uWebSockets.js']
    const stdin = { contents: REPLICA, resolveDir: root }
    await bundle(join(folder, 'replica.cjs'), { stdin, platform: 'node', format: 'cjs', external })
    const [port] = await freePorts(1)
    const packages = { NODE_PATH: join(root, 'node_modules') }
    await assertPrints('välue 500\n', folder, ['replica.cjs', `127.0.0.1:${port}`], packages)
  }))

test('bundlers can read the name of whatever the client imports', async () => {
  const contents = "import { connect } from './dist/client/index.js'; connect()"
  const stdin = { contents, resolveDir: root }
  const { outputFiles = [] } = await bundle('program.js', { stdin, format: 'esm', external: ['ws'], write: false })
  const imports = outputFiles[0]?.text.match(/\bimport\(.*/g)
  assert.equal(imports, ['import("ws")).default;'])
})

test('bundlers for browsers need no package of Node', async () => {
  const { warnings } = await bundle('program.js', { platform: 'browser', write: false })
  assert.equal(warnings, [])
})

test.run()

import { spawnSync } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import type { ClientRequest, IncomingMessage } from 'node:http'
import { Server, Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ask } from '../../../src/cli/base/http.ts'
import { warmUp } from '../../../src/cli/replica/warm-up.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Cli, killAllCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { rejects } from '../../support/throws.ts'
import { until } from '../../support/until.ts'

const test = suite('the warm-up of a replica')

test.after(killAllCli)

const LONG_MS = '60000'
const HELD = { NODE_OPTIONS: `--import=${new URL('held-connections.mjs', import.meta.url)}` }

/** The warm-up runs this long before it is interrupted. The test must pass wherever that finds it. */
const INTERRUPT_MS = 1000

for (const durability of ['fsync', 'memory']) {
  test(`durability ${durability}: it serves clients meanwhile, /readyz waits, and nothing is left of it`, async () => {
    await withFolder(async (folder) => {
      const data = join(folder, 'data')
      const warmUpPath = join(data, 'warm-up')
      const [client, peer] = await freePorts(2)
      const url = `http://127.0.0.1:${client}`
      const where = ['--peers', `127.0.0.1:${peer}`, '--client', `127.0.0.1:${client}`, '--data', data]
      const start = (ms: string, env = {}) =>
        new Cli(['replica', '--id', '0', ...where, '--durability', durability, '--warm-up-ms', ms], { env })
      const statusOf = async (method: string, path: string) => {
        const response = await ask({ url, timeoutMs: 5000 }, method, path).catch(() => null)
        return response === null ? '' : `${response.status} ${response.message}`
      }

      const first = start(LONG_MS, HELD)
      await until(async () => /^503 .*warming up/.test(await statusOf('GET', '/readyz')), 'the warm-up')
      assert.match(await statusOf('PUT', '/kv/a'), /^204/)
      // The warm-up directory is created when the warm-up starts.
      if (durability === 'fsync') await until(() => existsSync(warmUpPath), 'its folder')
      first.process.kill('SIGUSR2')
      await pause(INTERRUPT_MS)
      assert.is((await first.kill('SIGTERM')).code, 0)
      assert.not(existsSync(warmUpPath))

      // As if the process had been killed meanwhile.
      if (durability === 'fsync') await mkdir(join(warmUpPath, '0', 'journal'), { recursive: true })
      const second = start('1000')
      await until(async () => (await statusOf('GET', '/readyz')).startsWith('200'), 'readiness')
      assert.not(existsSync(warmUpPath), 'the replica was ready before the warm-up had cleaned up')
      assert.not(/warm-up failed/.test(second.stderr), second.stderr)
      assert.is((await second.kill('SIGTERM')).code, 0)
    })
  })
}

test('if no port may be used, the warm-up gives up and logs why', async () => {
  const { listen } = Server.prototype
  Server.prototype.listen = function (this: Server) {
    setImmediate(() => this.emit('error', Object.assign(new Error('listen EPERM'), { code: 'EPERM' })))
    return this
  }
  try {
    const warmUpPath = warmUp({ durability: 'memory', machine: new KeyValueMachine() }, 60_000, new AbortController())
    await rejects(warmUpPath, /failed to find 6 consecutive free ports: listen EPERM/)
  } finally {
    Server.prototype.listen = listen
  }
})

test('connection resets at the end of the warm-up are harmless', async () => {
  const { destroy } = Socket.prototype
  Socket.prototype.destroy = function (this: Socket & { resetAndClosing?: boolean }, error) {
    this.resetAndClosing = true
    return destroy.call(this, error)
  }
  try {
    await warmUp({ durability: 'memory', machine: new KeyValueMachine() }, 700, new AbortController())
    // What a socket reports comes later.
    await pause(100)
  } finally {
    Socket.prototype.destroy = destroy
  }
})

test('a backup that a busy replica refuses is requested again, and the trace follows', async () => {
  const finished = new AbortController()
  const paths: string[] = []
  const onRequest = (message: unknown) => {
    const { path } = (message as { request: ClientRequest }).request
    if (path === '/backup' || path === '/events') paths.push(path)
    if (path === '/events') finished.abort()
  }
  const onResponse = (message: unknown) => {
    const { request, response } = message as { request: ClientRequest; response: IncomingMessage }
    if (request.path === '/backup') response.statusCode = paths.length === 1 ? 503 : 200
  }
  subscribe('http.client.request.start', onRequest)
  subscribe('http.client.response.finish', onResponse)
  try {
    await warmUp({ durability: 'memory', machine: new KeyValueMachine() }, 60_000, finished)
  } finally {
    unsubscribe('http.client.request.start', onRequest)
    unsubscribe('http.client.response.finish', onResponse)
  }
  assert.equal(paths, ['/backup', '/backup', '/events'])
})

test('its scrape does not start the timer that samples the event loop, but a later scrape does', () => {
  const src = new URL('../../../src/', import.meta.url).href
  const code = `
    const hooks = process.getBuiltinModule('node:perf_hooks')
    const { monitorEventLoopDelay } = hooks
    const finished = new AbortController()
    hooks.monitorEventLoopDelay = (options) => {
      console.log(options.resolution < 1000 ? 'sampled' : 'not sampled')
      finished.abort()
      return monitorEventLoopDelay(options)
    }
    const { warmUp } = await import('${src}cli/replica/warm-up.ts')
    const { KeyValueStore, Replica, serveClients } = await import('${src}index.ts')
    const options = { id: 0, peers: [process.argv[1]], durability: 'memory', machine: new KeyValueStore() }
    await warmUp(options, 60_000, finished)
    const { port } = await serveClients(await Replica.create(options), { host: '127.0.0.1', port: 0 })
    await fetch(\`http://127.0.0.1:\${port}/metrics\`)
    process.exit()`
  const args = [...process.execArgv, '--input-type=module', '--eval', code, '127.0.0.1:1']
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 120_000 })
  assert.equal([stderr, stdout], ['', 'not sampled\nsampled\n'])
})

test('it ends after enough writes, without a time limit', async () => {
  const maxTimerMs = 2 ** 31 - 1
  await warmUp({ durability: 'memory', machine: new KeyValueMachine() }, maxTimerMs, new AbortController())
})

test('it ends in time, whatever is collected meanwhile', async () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  const collecting = setInterval(collect, 50)
  try {
    await warmUp({ durability: 'memory', machine: new KeyValueMachine() }, 500, new AbortController())
  } finally {
    clearInterval(collecting)
  }
})

test.run()

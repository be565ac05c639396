import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { serveRedis } from '../../../src/server/redis/index.ts'
import { Cli, type CliResult, killAllCli, runCli, withFolder } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { freePorts } from '../../support/ports.ts'

const test = suite('commands with several URLs')
const servers: Server[] = []
let replicas: Replicas
let live: string
let dead: string

test.before(async () => {
  replicas = await Replicas.open({ count: 1, durability: 'fsync', machine: () => new KeyValueStore() })
  live = replicas.url(0)
  dead = `http://127.0.0.1:${(await freePorts(1))[0]}`
})
test.after(async () => {
  await killAllCli()
  for (const server of servers) server.close().closeAllConnections()
  await replicas.close()
})

async function urlOf(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  servers.push(server)
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** A replica that is alive, and handles all other requests with `listener`. */
function alive(listener: RequestListener): Promise<string> {
  return urlOf((request, response) => (request.url === '/livez' ? response.end() : listener(request, response)))
}

function failing(status: number, code: string): Promise<string> {
  return alive((_, response) => response.writeHead(status).end(JSON.stringify({ error: { code, message: 'no' } })))
}

function at(urls: readonly string[], ...args: string[]): Promise<CliResult> {
  return runCli(args, { env: { EPAXOS_URL: urls.join() } })
}

test('every command works while the first replica is down', async () => {
  await withFolder(async (folder) => {
    const lines = [
      ...['put k v', 'get k', 'cas k v w', 'incr n', 'keys', 'explain k', 'del k', 'lock l -- true', 'elect e -- true'],
      ...['status --check', 'top --once', 'members', 'users', 'upgrade', 'raise-tokens 5'],
      `backup ${join(folder, 'daily')}`,
      `backup ${join(folder, 'last')} --final`,
      'resume',
    ]
    for (const line of lines) {
      const { code, stderr } = await at([dead, live], ...line.split(' '))
      assert.is(code, 0, `${line}: ${stderr}`)
    }
  })
  await new Cli(['watch', '--present', '--url', dead, '--url', live]).says(/put\tn\t1/)
})

test('a write passes a replica that hangs or refuses it, and is applied once', async () => {
  const firsts = [
    await urlOf(() => {}),
    await urlOf((_, response) => response.writeHead(502).end()),
    await failing(503, 'not_ready'),
    await failing(503, 'removed'),
  ]
  for (const [i, first] of firsts.entries()) {
    assert.equal(await at([first, dead, live], 'incr', 'once'), { code: 0, stdout: `${i + 1}\n`, stderr: '' })
  }
})

test('a write whose outcome is unknown is not repeated, and a read is', async () => {
  await replicas.replica(0).put('kept', '7')
  const firsts = [
    await alive((request) => request.socket.destroy()),
    await alive((_, response) => response.writeHead(503).end('from a proxy')),
    await failing(504, 'timeout'),
  ]
  // It never responds, so the first URL is chosen however busy the machine is.
  const methods = new Set<string | undefined>()
  const second = await urlOf(({ method }) => methods.add(method))
  for (const first of firsts) {
    assert.is((await at([first, second], 'incr', 'kept')).code, 3)
    assert.equal(await at([first, live], 'get', 'kept'), { code: 0, stdout: '7\n', stderr: '' })
  }
  assert.not.ok(methods.has('POST'))
})

test('a refusal that holds for the whole cluster is final', async () => {
  const { code, stderr } = await at([await failing(403, 'read_only'), await urlOf(() => {})], 'put', 'k', 'v')
  assert.equal([code, stderr], [4, 'epaxos: put: no (read_only)\n'])
})

test('if no replica serves the request, the error has the reason of each', async () => {
  const { code, stderr } = await at([await failing(503, 'not_ready'), dead], 'put', 'k', 'v')
  assert.is(code, 4)
  assert.match(stderr, /not_ready.*cannot be reached/s)
})

test('import and export use the first replica that is up', async () => {
  const other = await Replicas.open({ count: 1, machine: () => new KeyValueStore() })
  const ports = await Promise.all(
    [replicas, other].map((one) => serveRedis(one.replica(0), { host: '127.0.0.1', port: 0 })),
  )
  try {
    const [own, outside] = ports.map(({ port }) => `redis://127.0.0.1:${port}`) as [string, string]
    const down = dead.replace('http', 'redis')
    await other.replica(0).put('imported', '1')
    assert.match((await runCli(['import', outside, '--to', `${down},${own}`])).stdout, /1 keys? +copied/)
    assert.match((await runCli(['export', outside, '--from', down, '--from', own])).stdout, /keys? +copied/)
  } finally {
    await other.close()
    await Promise.all(ports.map((port) => port.close()))
  }
})

test.run()

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { Connection } from '../../../src/client/index.ts'
import { EpaxosError, ErrorCode } from '../../../src/core/base/errors.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { serveRedis } from '../../../src/server/redis/index.ts'
import { ask, raw } from '../../server/http/ask.ts'
import { Client } from '../../server/redis/compatibility/conversation.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { HANG_MS, until } from '../../support/until.ts'
import { LiveCluster } from '../live/cluster.ts'
import { placed, placedHaproxy, textOf } from './files.ts'

const test = suite('proxies in front of the replicas, configured as in deploy/')

interface Proxy {
  readonly program: string
  readonly file: string
  /** What the program is started with, if its directory has the file. */
  readonly args: (folder: string, file: string) => string[]
}

const PROXIES: readonly Proxy[] = [
  { program: 'haproxy', file: 'haproxy.cfg', args: (_, file) => ['-db', '-f', file] },
  {
    program: 'nginx',
    file: 'nginx.conf',
    args: (folder, file) => {
      const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`)
      const http = `access_log off; ${paths.join(' ')} include ${file};`
      const whole = join(folder, 'whole.conf')
      writeFileSync(whole, `daemon off; master_process off; pid pid; events {}\nhttp { ${http} }`)
      return ['-p', folder, '-e', 'stderr', '-c', whole]
    },
  },
]

interface RedisProxy {
  readonly port: number
  /** Sets the replicas that accept writes, and waits until six new connections in a row reach the first of them. */
  readonly routeTo: (...writers: number[]) => Promise<void>
}

/** Resolves with the id of the client's replica; with NaN if its connection is closed. */
async function replicaOf(client: Client): Promise<number> {
  client.write('sentinel myid\r\n')
  await until(() => client.received !== '' || client.isClosed, 'a reply, or none')
  return Number(client.take().split(' ')[1])
}

/** Runs `body` with HAProxy, whose configuration has one setting replaced to save time. */
function withRedisProxy(
  setting: string,
  replacement: string,
  body: (proxy: RedisProxy) => Promise<void>,
): Promise<void> {
  return withFolder(async (folder) => {
    const fakes = [0, 1, 2].map((id) => new FakeRequests(id))
    let writers = [0, 1, 2]
    for (const fake of fakes) Object.defineProperty(fake, 'forWrites', { get: () => writers })
    const servers = await Promise.all(fakes.map((fake) => serveClients(fake, { host: '127.0.0.1', port: 0 })))
    const redis = await Promise.all(fakes.map((fake) => serveRedis(fake, { host: '127.0.0.1', port: 0 })))
    const [httpPort = 0, port = 0] = await freePorts(2)
    const path = join(folder, 'haproxy.cfg')
    const text = placedHaproxy(servers, redis, httpPort, port)
    writeFileSync(path, text.replaceAll(setting, replacement))
    const proxy = new Cli(['-db', '-f', path], {}, ['haproxy'])
    const routeTo = (...ids: number[]) => {
      writers = ids
      let inRow = 0
      return until(async () => {
        assert.not(proxy.ended, proxy.stderr)
        const client = new Client(port)
        inRow = (await replicaOf(client)) === ids[0] ? inRow + 1 : 0
        client.close()
        return inRow === 6
      }, `all new connections to reach replica ${ids[0]}`)
    }
    try {
      await body({ port, routeTo })
    } finally {
      await proxy.kill()
      await Promise.all([...servers, ...redis].map((server) => server.close()))
    }
  })
}

const withHaproxy = requiring(test, 'haproxy')

withHaproxy(
  'haproxy: Redis clients use the first replica that accepts writes, and failing back cuts no connection',
  () =>
    withRedisProxy('rise 40', 'rise 2', async ({ port, routeTo }) => {
      await routeTo(0, 1, 2)
      await routeTo(1, 2)
      const client = new Client(port)
      assert.is(await replicaOf(client), 1)
      await routeTo(0, 1, 2)
      assert.is(await replicaOf(client), 1)
      client.close()
    }),
)

withHaproxy('haproxy: a replica that has just returned gets Redis clients only if no other one accepts writes', () =>
  withRedisProxy('rise 40', 'rise 4000', async ({ routeTo }) => {
    await routeTo(1, 2)
    await routeTo(0)
    await routeTo(2, 0)
  }),
)

withHaproxy('haproxy: a silent Redis connection outlasts the client and server timeouts', () =>
  withRedisProxy(' 1m', ' 500ms', async ({ port, routeTo }) => {
    await routeTo(0)
    const client = new Client(port)
    assert.is(await replicaOf(client), 0)
    await pause(1500)
    assert.is(await replicaOf(client), 0)
    client.close()
  }),
)

/** Responds to a DNS query with one IPv4 address; if that is null, with the error that the name does not exist. */
function dnsResponse(query: Buffer, address: string | null): Buffer {
  const question = query.subarray(12, query.indexOf(0, 12) + 5)
  const isFound = address !== null && question.at(-3) === 1
  const header = [0x85, address === null ? 0x83 : 0x80, 0, 1, 0, Number(isFound), 0, 0, 0, 0]
  const record = isFound ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, ...address.split('.').map(Number)] : []
  return Buffer.from([...query.subarray(0, 2), ...header, ...question, ...record])
}

withHaproxy('haproxy: it follows a name to a new address, and keeps that if DNS then fails', () =>
  withFolder(async (folder) => {
    let address: string | null = null
    let queries = 0
    const dns = createSocket('udp4', (query, sender) => {
      queries++
      dns.send(dnsResponse(query, address), sender.port, sender.address)
    })
    await once(dns.bind(0, '127.0.0.1'), 'listening')
    const fake = new FakeRequests(0)
    const moved = { host: '127.0.0.2', port: 0 }
    const [server, redis] = await Promise.all([serveClients(fake, moved), serveRedis(fake, moved)])
    const [httpPort = 0, port = 0] = await freePorts(2)
    const shorterDefaults = 'timeout resolve 100ms\nhold nx 1ms'
    // At its start, HAProxy gets the old address from /etc/hosts. Only the entry `a-returning` can get Redis clients.
    const text = placed('haproxy.cfg', [server, server, server], httpPort, port)
      .replace(/(server [a-c]) 127.0.0.1/g, '$1 localhost')
      .replaceAll('10.0.0.1:6400', `localhost:${redis.port} port ${server.port}`)
      .replace(/.*10\.0\.0\.\d:6400.*/g, '')
      .replace('rise 40', 'rise 4000 port 1')
      .replace('parse-resolv-conf', `nameserver test 127.0.0.1:${dns.address().port}\n${shorterDefaults}`)
    const path = join(folder, 'haproxy.cfg')
    writeFileSync(path, text)
    const proxy = new Cli(['-db', '-f', path], {}, ['haproxy'])
    const serves = async () => {
      assert.not(proxy.ended, proxy.stderr)
      const client = new Client(port)
      const id = await replicaOf(client)
      client.close()
      return id === 0 && (await ask(`http://127.0.0.1:${httpPort}`, 'GET', '/livez')).status === 200
    }
    try {
      address = moved.host
      await until(serves, 'both ports to reach the new address')
      address = null
      const before = queries
      await until(() => queries > before + 8, 'several failed lookups')
      assert.ok(await serves())
    } finally {
      await proxy.kill()
      dns.close()
      await Promise.all([server.close(), redis.close()])
    }
  }),
)

for (const { program, file, args } of PROXIES) {
  requiring(test, program)(`${program}: clients do not notice a replica that refuses`, () =>
    withFolder(async (folder) => {
      const fakes = [0, 1, 2].map((id) => new FakeRequests(id))
      const [, , last] = fakes as [FakeRequests, FakeRequests, FakeRequests]
      const servers = await Promise.all(fakes.map((fake) => serveClients(fake, { host: '127.0.0.1', port: 0 })))
      try {
        const [port = 0, redisPort = 0] = await freePorts(2)
        const path = join(folder, file)
        writeFileSync(path, placed(file, servers, port, redisPort))
        const proxy = new Cli(args(folder, path), {}, [program])
        const url = `http://127.0.0.1:${port}`
        const responses = () =>
          ask(url, 'GET', '/livez').then(
            ({ status }) => status === 200,
            () => false,
          )
        for (const end = performance.now() + HANG_MS; !(await responses()); await pause(20)) {
          assert.ok(!proxy.ended && performance.now() < end, proxy.stderr)
        }
        const connection = await Connection.open(url, { openTimeoutMs: HANG_MS })
        connection.close()
        const value = 'x'.repeat(1 << 20)
        assert.is.not((await ask(url, 'POST', '/transaction', value.repeat(3))).status, 413)

        last.notReady = { kind: 'no quorum', text: 'no quorum' }
        for (let i = 0; i < 9; i++) assert.is((await ask(url, 'POST', '/members', '{"remove":1}')).status, 200)
        assert.is(
          fakes.reduce((sum, { changes }) => sum + changes.length, 0),
          9,
        )

        // The response of all replicas to a write when their disks are full, and in a read-only cluster.
        for (const [code, status] of [
          [ErrorCode.diskFull, 503],
          [ErrorCode.readOnly, 403],
        ] as const) {
          for (const fake of fakes) {
            fake.notReady = null
            fake.onChange = async () => {
              throw new EpaxosError(code, 'no writes')
            }
          }
          for (let i = 0; i < 9; i++) {
            assert.is((await ask(url, 'POST', '/members', '{"remove":1}')).status, status)
            assert.is((await ask(url, 'GET', '/members')).status, 200, 'reads go on')
          }
        }
      } finally {
        await Promise.all(servers.map((server) => server.close()))
      }
    }),
  )
}

test('both files listen only on loopback, because their clients send the secret in clear', () => {
  const addresses = PROXIES.flatMap(({ file }) => [...textOf(file).matchAll(/^ *(?:bind|listen) ([^\s;]+)/gm)])
  assert.equal(
    addresses.map(([, address]) => address),
    ['127.0.0.1:7000', '127.0.0.1:6400', '127.0.0.1:7000'],
  )
})

/** After this pause, a replica withdraws the writes of closed connections. It is too short for an outage. */
const PAUSE_MS = 1700

/** The time in that pause at which the clients give up. */
const GIVE_UP_MS = 700

const put = (key: string) => `PUT /kv/${key} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nold`

requiring(
  test,
  'haproxy',
  'nginx',
)('the write of a client that gives up during a pause of its replica does not overwrite a newer one', () =>
  LiveCluster.use({}, async (cluster) => {
    const [haproxy = 0, nginx = 0, redis = 0] = await freePorts(3)
    // Both proxies reach only the first replica.
    const servers = cluster.ids.map(() => ({ port: Number(new URL(cluster.url(0)).port) }))
    const redisServers = cluster.ids.map(() => ({ port: cluster.redisPort(0) }))
    const texts = [placedHaproxy(servers, redisServers, haproxy, redis), placed('nginx.conf', servers, nginx, 0)]
    const proxies = PROXIES.map(({ program, file, args }, at) => {
      writeFileSync(join(cluster.folder, file), texts[at] as string)
      return new Cli(args(cluster.folder, join(cluster.folder, file)), {}, [program])
    })
    const routes = [
      ['haproxy', haproxy, put, /^HTTP\/1.1 204/],
      ['nginx', nginx, put, /^HTTP\/1.1 204/],
      ['redis', redis, (key: string) => `set ${key} old\r\n`, /^\+OK/],
    ] as const
    try {
      for (const [name, port, write, done] of routes)
        await until(async () => done.test(await raw(port, write('first'))), `a write through ${name}`)
      assert.is(await raw(redis, 'ping\r\n', true), '+PONG\r\n', 'a Redis client may half-close')

      cluster.signal(0, 'SIGSTOP')
      const pauseEnded = pause(PAUSE_MS)
      const abandoned = routes.flatMap(([name, port, write]) =>
        (['destroy', 'resetAndDestroy'] as const).map((close) => {
          const [key, socket] = [`${name}-${close}`, connect(port, '127.0.0.1')]
          socket.write(write(key))
          return pause(GIVE_UP_MS).then(async () => {
            socket[close]()
            await until(async () => (await ask(cluster.url(1), 'PUT', `/kv/${key}`, 'new')).status === 204, 'a write')
            return key
          })
        }),
      )
      const [keys] = await Promise.all([Promise.all(abandoned), pauseEnded])
      cluster.signal(0, 'SIGCONT')
      await until(async () => (await ask(cluster.url(0), 'PUT', '/kv/last', '')).status === 204, 'a later write')
      await cluster.converged()
      const values = await Promise.all(keys.map(async (key) => (await ask(cluster.url(0), 'GET', `/kv/${key}`)).text))
      assert.equal(
        keys.filter((_, at) => values[at] !== 'new'),
        [],
      )
    } finally {
      cluster.signal(0, 'SIGCONT')
      await Promise.all(proxies.map((proxy) => proxy.kill()))
    }
  }),
)

test.run()

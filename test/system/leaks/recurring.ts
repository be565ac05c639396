/** Everything that recurs in the life of a replica. A feature that adds such a thing adds a row. */
import * as assert from 'uvu/assert'
import type { Client } from '../../../src/client/index.ts'
import { MIN_SESSION_TTL_MS } from '../../../src/consensus/node/base/requests.ts'
import { credentialsOf, MAX_PASSWORD_BYTES } from '../../../src/store/users/credentials.ts'
import { encodeCommand } from '../../server/redis/compatibility/conversation.ts'
import type { TcpProxy } from '../../support/tcp-proxy.ts'
import { rejects } from '../../support/throws.ts'
import { until } from '../../support/until.ts'
import { type Cluster, type ClusterOptions, IDS } from './cluster.ts'
import { type Ports, SECRET } from './ports.ts'
import type { Wire } from './wire.ts'

/**
 * The rows of a cluster are measured together. A new epoch and a restart discard what other rows may have leaked, and
 * after a watch, all writes fill a cache, so these have clusters of their own.
 */
export const CLUSTERS = {
  clients: {},
  TLS: { tls: true },
  reads: {},
  checkpoints: { proxies: true, replica: { checkpointIntervalBytes: 32 << 10 } },
  epochs: { proxies: true },
  restarts: {},
  followers: { replica: { followerSecret: 'the secret of the followers' } },
  caches: {},
  expiry: { replica: { sessionTtlMs: MIN_SESSION_TTL_MS } },
} satisfies Record<string, ClusterOptions>

export type ClusterName = keyof typeof CLUSTERS

/** Filling these caches and waiting for the expiry take minutes, so only the campaign's part `leaks` runs them. */
export const LONG: readonly ClusterName[] = ['caches', 'expiry']

export interface Recurring<Subject = Cluster> {
  readonly name: string
  /** The clusters on which it runs, each with the repetitions of a round at volume 1. */
  readonly counts: Partial<Record<ClusterName, number>>
  /** How many repetitions run at once; 1 by default. */
  readonly lanes?: number
  /** For a cache: so many repetitions fill it, and add at most `bytes` to the heap and the buffers. */
  readonly bound?: { readonly count: number; readonly bytes: number }
  /** For a cache that frees memory in steps: their size in bytes, by which the buffers of its cluster may vary too. */
  readonly stepBytes?: number
  /** For what expires: waits until it has, before each sample. */
  readonly expired?: (cluster: Cluster) => Promise<void>
  /** Does the thing once, and throws unless it has happened. No two calls have the same `n`. */
  readonly repeat: (cluster: Subject, n: number) => Promise<void>
}

const MIB = 1 << 20

/** Names have one length, so that the size of the state does not depend on `n`. */
const unique = (n: number) => `name-${n.toString().padStart(9, '0')}`

function request(line: string, body = '', headers = `Authorization: Bearer ${SECRET}\r\n`): string {
  return `${line} HTTP/1.1\r\nHost: 127.0.0.1\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`
}

/** Makes a request on a new connection, which the server closes. Resolves with the response, which must be 2xx. */
export async function http(cluster: Ports, id: number, line: string, body = '', headers = ''): Promise<string> {
  const wire = cluster.wire('client', id)
  void wire.send(request(line, body, `Authorization: Bearer ${SECRET}\r\nConnection: close\r\n${headers}`))
  const response = await wire.closed()
  assert.ok(response.startsWith('HTTP/1.1 2'), `${line}: ${response.slice(0, 500)}`)
  return response
}

export async function metric(cluster: Ports, id: number, name: string): Promise<number> {
  const [, value] = new RegExp(`^${name}\\S* (\\S+)`, 'm').exec(await http(cluster, id, 'GET /metrics')) ?? []
  assert.ok(value, `no metric ${name}`)
  return Number(value)
}

export async function redis(cluster: Ports, id: number): Promise<Wire> {
  const wire = cluster.wire('redis', id)
  await wire.ask(encodeCommand(['AUTH', SECRET]), /^\+OK\r\n/)
  return wire
}

async function writeAndRead(client: Client): Promise<void> {
  await client.put('key', 'value')
  assert.is(await client.get('key'), 'value')
}

/** Starts two epochs. */
async function changeEpochs(cluster: Cluster): Promise<void> {
  const epochs: number[] = []
  for (const readOnly of [true, false]) {
    const response = await http(cluster, 0, 'POST /members', JSON.stringify({ readOnly, force: true }))
    epochs.push(Number(/"epoch":(\d+)/.exec(response)?.[1]))
  }
  assert.is(epochs[1], (epochs[0] as number) + 1)
}

const UPGRADE =
  'Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n' +
  'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n'

const PASSWORD = 'the password of each user'
const { iterations, ...keys } = await credentialsOf(PASSWORD)
const USER = JSON.stringify({
  roles: ['write'],
  iterations,
  ...Object.fromEntries(Object.entries(keys).map(([name, bytes]) => [name, Buffer.from(bytes).toString('base64')])),
})

/** What clients do through the ports alone, with small values. The campaign's part `soak` repeats these rows too. */
export const OF_CLIENTS: readonly Recurring<Ports>[] = [
  {
    name: 'an HTTP connection',
    counts: { clients: 24, TLS: 9 },
    lanes: 24,
    async repeat(cluster, n) {
      const wire = cluster.wire('client', n % 3)
      await wire.ask(request(`PUT /kv/${unique(n)}`, 'value'), /^HTTP\/1.1 204/)
      await wire.ask(request(`GET /kv/${unique(n)}`), /value$/)
      await wire.ask(request(`DELETE /kv/${unique(n)}`), /^HTTP\/1.1 204/)
      await wire.end()
    },
  },
  {
    name: 'a Redis connection',
    counts: { clients: 24, TLS: 9 },
    lanes: 24,
    async repeat(cluster, n) {
      const wire = await redis(cluster, n % 3)
      const key = unique(n)
      await wire.ask(`CLIENT SETNAME ${key}\r\nSET ${key} 1 EX 999\r\nGET ${key}\r\nDEL ${key}\r\n`, /\n1\r\n:1\r\n$/)
      await wire.end()
    },
  },
  {
    name: 'a transaction under WATCH, which commits, aborts and is abandoned',
    counts: { clients: 24 },
    lanes: 24,
    async repeat(cluster, n) {
      const wire = await redis(cluster, n % 3)
      const key = unique(n)
      const [watch, exec] = [`WATCH ${key}\r\n`, `MULTI\r\nDEL ${key}\r\nEXEC\r\n`]
      await wire.ask(`${watch}SET ${key} 1\r\n${exec}`, /\*-1\r\n$/)
      await wire.ask(watch + exec, /\*1\r\n:1\r\n$/)
      await wire.ask(watch, /^\+OK/)
      await wire.send(exec)
      wire.reset()
    },
  },
  {
    name: 'a read of 500 new keys',
    counts: { clients: 3 },
    bound: { count: 30, bytes: 2 * MIB },
    async repeat(cluster, n) {
      const wire = await redis(cluster, n % 3)
      const keys = Array.from({ length: 500 }, (_, i) => unique(500 * n + i))
      await wire.ask(encodeCommand(['EXISTS', ...keys]), /^:0/)
      await wire.end()
    },
  },
  {
    name: 'a session of the client library',
    counts: { clients: 24, TLS: 9 },
    lanes: 24,
    repeat: (cluster, n) => cluster.withClient(n % 3, { secret: SECRET }, writeAndRead),
  },
  {
    name: 'a connection to each port that is reset in the middle of a request',
    counts: { clients: 24, TLS: 9 },
    lanes: 24,
    async repeat(cluster, n) {
      const [web, resp, peer] = [
        cluster.wire('client', n % 3),
        await redis(cluster, n % 3),
        cluster.wire('peer', n % 3),
      ]
      await web.ask(request('GET /livez') + request('PUT /kv/key', 'value').slice(0, -1), /^HTTP\/1.1 200/)
      await resp.ask(`WATCH ${unique(n)}\r\nMULTI\r\nSET key value\r\n*3\r\n$3\r\nSET`, /QUEUED/)
      await peer.send('GET /peer HTTP/1.1\r\n')
      for (const wire of [web, resp, peer]) wire.reset()
    },
  },
  {
    name: 'a connection to each port that speaks another protocol',
    counts: { clients: 24, TLS: 9 },
    lanes: 24,
    async repeat(cluster, n) {
      for (const port of ['client', 'redis', 'peer'] as const) {
        const wire = cluster.wire(port, n % 3, true)
        void wire.send('*x\x00\r\n\r\n')
        await wire.closed()
      }
    },
  },
  {
    name: 'a WebSocket that is reset before its handshake',
    counts: { clients: 24 },
    lanes: 24,
    async repeat(cluster, n) {
      for (const port of ['client', 'peer'] as const) {
        const wire = cluster.wire(port, n % 3)
        await wire.ask(`GET /${port} HTTP/1.1\r\nHost: 127.0.0.1\r\n${UPGRADE}\r\n`, /^HTTP\/1.1 101/)
        wire.reset()
      }
    },
  },
  {
    name: 'a wrong secret on each client port',
    counts: { clients: 24 },
    lanes: 24,
    async repeat(cluster, n) {
      const [web, resp] = [cluster.wire('client', n % 3), cluster.wire('redis', n % 3)]
      await web.ask(request('GET /status', '', `Authorization: Bearer ${unique(n)}\r\n`), /^HTTP\/1.1 401/)
      await resp.ask(`AUTH ${unique(n)}\r\n`, /^-WRONGPASS/)
      await Promise.all([web.end(), resp.end()])
      await rejects(cluster.withClient(n % 3, { secret: unique(n) }, writeAndRead), 'unauthorized')
    },
  },
  {
    name: 'a script that runs again, and a new one that is loaded and flushed',
    counts: { clients: 24 },
    lanes: 24,
    // The interpreter keeps compiled scripts.
    bound: { count: 400, bytes: 40 * MIB },
    async repeat(cluster, n) {
      const wire = await redis(cluster, n % 3)
      await wire.ask(`EVAL "return redis.call('exists', KEYS[1])" 1 ${unique(n)}\r\n`, /^:0/)
      await wire.ask(`SCRIPT LOAD "return '${unique(n)}'"\r\nSCRIPT FLUSH\r\n`, /^\$40\r\n\w+\r\n\+OK/)
      await wire.end()
    },
  },
  {
    name: 'a subscription',
    counts: { clients: 24 },
    lanes: 24,
    async repeat(cluster, n) {
      const [subscriber, publisher] = [await redis(cluster, n % 3), await redis(cluster, n % 3)]
      const name = unique(n)
      await subscriber.ask(`PSUBSCRIBE ${name}*\r\nSSUBSCRIBE ${name}\r\nSUBSCRIBE ${name}\r\n`, /\nsubscribe\r/)
      await publisher.ask(`PUBLISH ${name} hello\r\n`, /^:2/)
      await subscriber.ask('', /hello/)
      if (n % 2 === 0) await subscriber.ask('PUNSUBSCRIBE\r\nSUNSUBSCRIBE\r\nUNSUBSCRIBE\r\n', /\nunsubscribe\r/)
      subscriber.reset()
      await publisher.end()
    },
  },
  {
    name: 'a blocked client, which is served, times out and leaves',
    counts: { clients: 24 },
    lanes: 24,
    async repeat(cluster, n) {
      const [worker, producer] = [await redis(cluster, n % 3), await redis(cluster, (n + 1) % 3)]
      await worker.ask(`BLPOP ${unique(n)} 0.001\r\n`, /^\*-1/)
      await Promise.all([
        worker.ask(`BLPOP ${unique(n)} 0\r\n`, /job/),
        producer.ask(`RPUSH ${unique(n)} job\r\n`, /^:1/),
      ])
      await worker.send(`BLPOP ${unique(n)} 0\r\n`)
      await producer.end()
      worker.reset()
    },
  },
  {
    name: 'a scrape of the metrics and the status',
    counts: { clients: 10 },
    lanes: 4,
    async repeat(cluster, n) {
      for (const path of ['metrics', 'status', 'readyz']) await http(cluster, n % 3, `GET /${path}`)
      const wire = await redis(cluster, n % 3)
      await wire.ask('INFO everything\r\n', /# Keyspace/)
      await wire.end()
    },
  },
  {
    name: 'a stream of the dashboard',
    counts: { clients: 10 },
    lanes: 4,
    async repeat(cluster, n) {
      const wire = cluster.wire('client', n % 3)
      await wire.ask(request('GET /events'), /^HTTP\/1.1 200/)
      wire.reset()
    },
  },
  {
    name: 'a user who is added, logs in and is removed',
    counts: { clients: 10 },
    async repeat(cluster, n) {
      await http(cluster, 0, `PUT /users/${unique(n)}`, USER)
      await cluster.withClient(n % 3, { user: unique(n), password: PASSWORD }, writeAndRead)
      await http(cluster, 0, `DELETE /users/${unique(n)}`)
    },
  },
  {
    name: 'a backup that its client abandons',
    counts: { checkpoints: 3 },
    async repeat(cluster, n) {
      const wire = cluster.wire('client', n % 3)
      await wire.send(request('GET /backup'))
      await http(cluster, n % 3, 'PUT /kv/key', 'value')
      wire.reset()
    },
  },
  {
    name: 'a watch',
    counts: { reads: 24 },
    lanes: 24,
    async repeat(cluster, n) {
      const wire = cluster.wire('client', n % 3)
      await wire.ask(request(`GET /watch?present=true&prefix=${unique(n)}`), /"current"/)
      wire.reset()
      await cluster.withClient(n % 3, { secret: SECRET, session: false }, async (client) => {
        for await (const { type } of client.watch(unique(n), { present: true })) if (type === 'current') break
      })
    },
  },
  {
    name: 'a session that its client abandons',
    counts: { expiry: 100 },
    lanes: 24,
    async repeat(cluster, n) {
      // A chosen name stays until a sweep closes it, so these recur. Their results must go.
      const numbers = `Epaxos-Request: ${n + 1}\r\nEpaxos-Acknowledged: ${n}\r\n`
      await http(cluster, n % 3, 'PUT /kv/key', 'value', `Epaxos-Session: ${unique(n % 100)}\r\n${numbers}`)
    },
    expired: (cluster) =>
      until(async () => (await metric(cluster, 0, 'epaxos_session_requests')) === 0, 'the sessions to expire'),
  },
]

export const RECURRING: readonly Recurring[] = [
  ...OF_CLIENTS,
  {
    name: 'a MiB of written keys, which replicas remember for WATCH',
    counts: { caches: 1 },
    async repeat(cluster, n) {
      const wire = await redis(cluster, n % 3)
      const script = "for _ = 1, 128 do redis.call('set', KEYS[1], '') end return redis.call('del', KEYS[1])"
      await wire.ask(encodeCommand(['EVAL', script, '1', unique(n).padEnd(8190, 'x')]), /^:1/)
      await wire.end()
      await until(async () => (await cluster.call('recentBytes')) <= 16 * MIB, 'the recent writes to be trimmed')
    },
    expired: (cluster) => until(async () => (await cluster.call('recentBytes')) < MIB, 'the last trim'),
  },
  {
    name: 'a script that asks for the time on 10,000 new keys, which replicas remember',
    counts: { caches: 1 },
    async repeat(cluster, n) {
      const wire = await redis(cluster, n % 3)
      const keys = Array.from({ length: 10_000 }, (_, i) => unique(10_000 * n + i))
      await wire.ask(encodeCommand(['EVAL', "return #redis.call('time')", '10000', ...keys]), /^:2/)
      await wire.end()
    },
    expired: (cluster) => until(async () => (await cluster.call('timesBytes')) < 1000, 'the last fold'),
  },
  {
    name: 'a client in the process of the replica',
    counts: { clients: 24 },
    lanes: 24,
    repeat: (cluster, n) => cluster.call('useInProcessClient', n % 3),
  },
  {
    name: 'a timer that runs, one that fails, and one that is deleted',
    counts: { clients: 12 },
    lanes: 12,
    repeat: (cluster, n) =>
      cluster.withClient(n % 3, { secret: SECRET }, async (client) => {
        const prefix = `{t}${unique(n)}`
        const pending = async () => (await Array.fromAsync(client.timers({ prefix, failed: false }))).length
        await client.call('schedule', prefix)
        await until(async () => (await pending()) === 1, 'the due timers to end')
        const deleted = ['runs', 'fails', 'waits'].map((name) => client.deleteTimer(prefix + name))
        assert.equal(await Promise.all(deleted), [false, true, true])
      }),
  },
  {
    name: 'an event of a feed, which is trimmed',
    counts: { clients: 12 },
    lanes: 12,
    repeat: (cluster, n) =>
      cluster.withClient(n % 3, { secret: SECRET }, async (client) => {
        await client.call('append', 'feed')
        await client.feed('feed').trim(await client.feed('feed').end())
      }),
  },
  {
    name: 'a feed that is followed: until a break, until its client closes, and never',
    counts: { reads: 12 },
    lanes: 12,
    repeat: (cluster, n) =>
      cluster.withClient(n % 3, { secret: SECRET, session: false }, async (client) => {
        const feed = client.feed('feed')
        // Further writes would fill the cache of the watches.
        if ((await feed.last(1)).length === 0) await client.call('append', 'feed')
        for await (const _ of feed.follow()) break
        const waiting = feed.follow({ after: await feed.end() })
        void Promise.allSettled([waiting.next()])
        await feed.last(1)
        feed.follow()
      }),
  },
  {
    name: 'a follower that comes and goes',
    counts: { followers: 6 },
    lanes: 6,
    repeat: (cluster, n) => cluster.call('useFollower', n % 3),
    expired: (cluster) => until(async () => (await cluster.call('followers')) === 0, 'the followers to be gone'),
  },
  {
    name: 'a backup',
    counts: { checkpoints: 6 },
    async repeat(cluster, n) {
      await http(cluster, 0, 'PUT /kv/key', 'value')
      await http(cluster, n % 3, 'GET /backup')
    },
  },
  { name: 'two changes of epoch', counts: { epochs: 1 }, repeat: changeEpochs },
  {
    name: 'a restart of a replica in its process',
    counts: { restarts: 2 },
    async repeat(cluster, n) {
      await cluster.call('restart', n % 2)
      await cluster.call('ready')
    },
  },
  {
    name: 'a checkpoint on each replica',
    counts: { checkpoints: 11 },
    async repeat(cluster) {
      const counts = () => Promise.all(IDS.map((id) => metric(cluster, id, 'epaxos_checkpoints_total')))
      const before = await counts()
      // The journal must grow by the size of the last checkpoint, which may include the value.
      const writeAndCheck = async () => {
        await http(cluster, 0, 'PUT /kv/key', 'x'.repeat(64 << 10))
        await http(cluster, 0, 'DELETE /kv/key')
        return (await counts()).every((count, id) => count > (before[id] as number))
      }
      await until(writeAndCheck, 'checkpoints')
    },
  },
  {
    name: 'a reconnect of all peers',
    counts: { checkpoints: 2 },
    async repeat(cluster) {
      for (const proxy of cluster.proxies) proxy.sever()
      // A write succeeds only through new links.
      await until(() => http(cluster, 0, 'PUT /kv/key', 'value').then(Boolean, () => false), 'a write')
      await cluster.call('ready')
    },
  },
  {
    name: "an install of a peer's checkpoint",
    counts: { epochs: 2 },
    async repeat(cluster, n) {
      const id = 1 + (n % 2)
      const before = await metric(cluster, id, 'epaxos_checkpoints_installed_total')
      const proxy = cluster.proxies[id] as TcpProxy
      proxy.shut()
      await changeEpochs(cluster).finally(() => {
        proxy.reopen()
        proxy.sever()
      })
      await cluster.call('ready')
      assert.ok((await metric(cluster, id, 'epaxos_checkpoints_installed_total')) > before, 'nothing was installed')
    },
  },
  {
    name: 'a write that is retained for watches',
    counts: { caches: 12 },
    lanes: 4,
    bound: { count: 600, bytes: 3 * 40 * MIB },
    stepBytes: 8 * MIB,
    async repeat(cluster, n) {
      const wire = cluster.wire('client', n % 3)
      await wire.ask(request(`GET /watch?present=true&prefix=${unique(n)}`), /"current"/)
      await http(cluster, n % 3, `PUT /kv/${unique(n)}`, 'x'.repeat(64 << 10))
      await http(cluster, n % 3, `DELETE /kv/${unique(n)}`)
      await wire.ask('', /"delete"/)
      wire.reset()
    },
  },
  {
    name: 'a script with a new text',
    counts: { caches: 24 },
    lanes: 4,
    // Each store keeps 16 MiB of texts, the port 32 MiB, and the interpreter 32 MiB of compiled scripts.
    bound: { count: 600, bytes: 120 * MIB },
    async repeat(cluster, n) {
      const wire = await redis(cluster, 0)
      const script = `redis.call('exists', KEYS[1]) return '${unique(n)}' --${'x'.repeat(64 << 10)}`
      await wire.ask(encodeCommand(['EVAL', script, '1', 'key']), /name-/)
      await wire.end()
    },
  },
  {
    name: 'a failed login with a new name, ten times',
    counts: { reads: 12 },
    lanes: 4,
    bound: { count: 1000, bytes: 8 * MIB },
    async repeat(cluster, n) {
      const wire = cluster.wire('redis', 0)
      // A password of this length is refused without the 200 ms of a hash.
      const password = 'x'.repeat(MAX_PASSWORD_BYTES + 1)
      for (let i = 0; i < 10; i++)
        await wire.ask(encodeCommand(['AUTH', unique(10 * n + i).padEnd(4096, 'x'), password]), /^-WRONGPASS/)
      await wire.end()
    },
  },
]

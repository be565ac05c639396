import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { get } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { connect as connectClient } from '../../client/index.ts'
import type { ReplicaOptions } from '../../consensus/node/options.ts'
import { sizes } from '../../consensus/storage/space.ts'
import { KeyValueStore } from '../../embedded/key-value-store.ts'
import { Replica } from '../../embedded/replica.ts'
import { type ClientServer, serveClients } from '../../server/http/server.ts'
import { type RedisServer, serveRedis } from '../../server/redis/server.ts'
import { RespWriter } from '../../store/encoding/resp-writer.ts'
import { freePortRange } from '../base/ports.ts'
import { defined } from '../base/settings.ts'
import { untilAborted } from '../base/stop.ts'

const HOST = '127.0.0.1'
const REPLICAS = 3

/** The number of client connections. Each has one request in flight. */
const CONNECTIONS = 30

/** Every this many connections, one uses the client library, and one the Redis port. */
const KINDS = 3

/** The file descriptors that a warm-up needs: both ends of each connection, and three replicas. About 100 are used. */
export const WARM_UP_DESCRIPTORS = 2 * CONNECTIONS + 24 * REPLICAS

/**
 * The warm-up ends after this many requests. V8 counts calls, not time, and the functions that run once per turn are
 * optimized last.
 */
const REQUESTS = 12_000

/** The first scrape, checkpoint and trace make V8 discard code, so they come early: after this many requests. */
const RARE_AFTER = 200
const RARE_PATHS = ['/metrics', '/status', '/backup', '/events']

/** The trace is an endless response, so each response is read for at most this long. */
const VISIT_MS = 500

/** Sizes decide which code copies and stores a value. */
const VALUES = [5, 100, 20, 300, 100, 1500, 60].map((size) => 'v'.repeat(size))

/** One Redis connection writes through this script, which uses the commands and libraries that job queues use. */
const SCRIPT = `
local job, wait, active, done, events = KEYS[1], KEYS[2] .. 'wait', KEYS[2] .. 'active', KEYS[2] .. 'done', KEYS[2]
local id = redis.call('INCR', KEYS[2] .. 'id')
local options = cjson.encode(cmsgpack.unpack(cmsgpack.pack({ id = id, names = { job } })))
redis.call('HSET', job, 'data', ARGV[1], 'options', options)
redis.call('HINCRBY', job, 'attempts', cjson.decode(redis.call('HMGET', job, 'options', 'parent')[1]).id)
redis.call('LPUSH', wait, id)
redis.call('LREM', active, -1, redis.call('RPOPLPUSH', wait, active))
redis.call('ZADD', done, id, job)
redis.call('ZRANGEBYSCORE', done, 0, id, 'LIMIT', 0, 1)
redis.call('XADD', events, 'MAXLEN', '~', 100, '*', 'job', id)
return { redis.call('HGETALL', job), redis.call('DEL', job) }`

/** Keys per connection: a few writes create a key, and most overwrite one. */
const KEYS = 50

/**
 * With less free disk space than this, in bytes, the warm-up runs in memory, because its journals could fill the disk
 * of the real replica.
 */
const MIN_FREE_BYTES = 1 << 30

/** Bounds how long requests in flight can delay the end of the warm-up. */
const REQUEST_TIMEOUT_MS = 200

const RETRY_MS = 20

/**
 * Warms up the JIT. V8 optimizes only hot code, and at a few writes per second nothing gets hot: writes would be 50 %
 * slower for hours. So the process runs a private cluster with everything that a real one has: servers, links, journals
 * and clients. It listens on loopback and has a random secret.
 *
 * Resolves after {@link REQUESTS} requests, after `ms`, or when `finished` is aborted. Rejects if the warm-up fails.
 *
 * @param hasRedis the replica serves Redis clients, so that path is warmed up as well as HTTP and WebSocket
 */
export async function warmUp(
  { data, durability = 'fsync', journal, engine, server }: ReplicaOptions,
  ms: number,
  finished: AbortController,
  hasRedis = false,
): Promise<void> {
  const timer = setTimeout(() => finished.abort(), ms)
  const secret = randomUUID()
  const options = {
    secret,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
    onFailure: () => {},
    ...defined({ journal, engine, server }),
  }
  // The data directory may be the only writable location. Existing files are leftovers of a killed process.
  const directory = data === undefined || durability === 'memory' ? null : join(data, 'warm-up')
  const replicas: Replica[] = []
  const servers: ClientServer[] = []
  const redisServers: RedisServer[] = []
  const libraryLoads: Promise<void>[] = []
  try {
    if (directory !== null) await rm(directory, { recursive: true, force: true })
    const hasSpace = directory !== null && (await sizes(data as string)).free >= MIN_FREE_BYTES
    const firstPort = await freePortRange(2 * REPLICAS)
    const peers = Array.from({ length: REPLICAS }, (_, id) => `${HOST}:${firstPort + id}`)
    for (const id of peers.keys()) {
      const storage = hasSpace ? { data: join(directory, `${id}`) } : ({ durability: 'memory' } as const)
      const replica = await Replica.create({ ...options, ...storage, id, peers, machine: new KeyValueStore() })
      replicas.push(replica)
      const port = firstPort + REPLICAS + id
      // A scrape of a prepared server would start a timer that wakes the process for the rest of its life.
      servers.push(await serveClients(replica, { host: HOST, port, isPrepared: () => false }))
      if (hasRedis) redisServers.push(await serveRedis(replica, { host: HOST, port: 0 }))
    }
    const runLoad = async () => {
      await Promise.all(replicas.map((replica) => replica.start()))
      await Promise.all(replicas.map((replica) => replica.ready()))
      if (finished.signal.aborted) return
      let requests = 0
      const responded = () => {
        if (++requests === REQUESTS) finished.abort()
      }
      const doRareThings = async () => {
        while (requests < RARE_AFTER && !finished.signal.aborted) await pause(RETRY_MS)
        for (const path of RARE_PATHS) {
          const url = `http://${HOST}:${firstPort + REPLICAS}${path}`
          // On a busy machine, a cold replica exceeds the short request timeout.
          while ((await visit(url, secret, finished.signal)) >= 500) await pause(RETRY_MS)
        }
      }
      const loads = Array.from({ length: CONNECTIONS }, (_, connection) => {
        const [id, kind] = [connection % REPLICAS, Math.floor(connection / REPLICAS) % KINDS]
        const load = {
          port: (servers[id] as ClientServer).port,
          connection,
          secret,
          finished: finished.signal,
          responded,
        }
        const redis = redisServers[id]
        if (kind === 1 && redis !== undefined) return loadRedis({ ...load, port: redis.port }, connection === REPLICAS)
        if (kind !== 2) return loadHttp(load)
        libraryLoads.push(loadLibrary(load))
        return libraryLoads.at(-1)
      })
      await Promise.all([...loads, doRareThings()])
    }
    await Promise.race([untilAborted(finished.signal), runLoad()])
  } finally {
    clearTimeout(timer)
    finished.abort()
    await Promise.all(libraryLoads)
    await Promise.all(replicas.map((replica) => replica.close()))
    await Promise.all([...servers, ...redisServers].map((server) => server.close()))
    if (directory !== null) await rm(directory, { recursive: true, force: true })
  }
}

/** Requests a URL, and discards the response. Resolves with its HTTP status, or with 0 if there is none. */
function visit(url: string, secret: string, signal: AbortSignal): Promise<number> {
  const options = { headers: { authorization: `Bearer ${secret}` }, agent: false, signal }
  let status = 0
  const request = get(url, options, (response) => {
    status = response.statusCode ?? 0
    response.resume()
    setTimeout(() => request.destroy(), VISIT_MS).unref()
  })
  return new Promise((resolve) => request.on('error', () => {}).on('close', () => resolve(status)))
}

/** The sequential requests of one connection. */
interface Load {
  readonly port: number
  readonly connection: number
  readonly secret: string
  readonly finished: AbortSignal
  readonly responded: () => void
}

/** Yields the key of each request, and its value unless it is a read. A few are for a key that all connections use. */
function* requestsOf({ connection, finished }: Load): Generator<readonly [key: string, value?: string]> {
  for (let i = connection; !finished.aborted; i++) {
    const key = i % 101 === 0 ? 'shared' : `${connection}${i % 2 === 0 ? ':' : '-'}${i % KEYS}`
    yield i % 4 === 3 ? [key] : [key, VALUES[i % VALUES.length] as string]
  }
}

function loadHttp(load: Load): Promise<void> {
  const head = `HTTP/1.1\r\nHost: ${HOST}\r\nAuthorization: Bearer ${load.secret}\r\n`
  return send(load, (key, value) =>
    value === undefined
      ? `GET /kv/${key} ${head}\r\n`
      : `PUT /kv/${key} ${head}Content-Length: ${value.length}\r\n\r\n${value}`,
  )
}

function loadRedis(load: Load, usesScript: boolean): Promise<void> {
  const out = new RespWriter()
  out.texts(['AUTH', load.secret])
  return send(load, (key, value) => {
    if (value === undefined) out.texts(['GET', key])
    else out.texts(usesScript ? ['EVAL', SCRIPT, '2', `jobs:${key}`, 'jobs:', value] : ['SET', key, value])
    return out.take()
  })
}

async function send(load: Load, encode: (key: string, value?: string) => string | Uint8Array): Promise<void> {
  const socket = connect(load.port, HOST)
  // The server may close the socket between two requests, and an unhandled error would crash the process.
  socket.on('error', () => {})
  for (const request of requestsOf(load)) {
    socket.write(encode(...request))
    await once(socket, 'data')
    load.responded()
  }
}

/** Never rejects: a cold process may exceed the short timeouts, and the other connections go on. */
async function loadLibrary(load: Load): Promise<void> {
  const options = { secret: load.secret, learn: false, requestTimeoutMs: 2 * REQUEST_TIMEOUT_MS }
  const db = await connectClient(`http://${HOST}:${load.port}`, options).catch(() => null)
  if (db === null) return
  for (const [key, value] of requestsOf(load))
    await (value === undefined ? db.get(key) : db.put(key, value)).then(load.responded, () => pause(RETRY_MS))
  await db.close()
}

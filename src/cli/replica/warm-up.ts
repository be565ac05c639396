import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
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
import { shrinkHeap } from './v8.ts'

const HOST = '127.0.0.1'
const REPLICAS = 3

/** The number of client connections. Each has one write in flight. */
const CONNECTIONS = 30

/** Every this many connections, one uses the client library, and one the Redis port. */
const KINDS = 3

/** The file descriptors that a warm-up needs: both ends of each connection, and three replicas. About 100 are used. */
export const WARM_UP_DESCRIPTORS = 2 * CONNECTIONS + 24 * REPLICAS

/**
 * The warm-up ends after this many writes. V8 counts calls, not time, and the functions that run once per turn are
 * optimized last.
 */
const WRITES = 10_000

/** The heap is shrunk after this share of the writes or of the time. The rest recompiles what that has discarded. */
const SHRINK_SHARE = 0.8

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
 * Resolves after {@link WRITES} writes, after `ms`, or when `finished` is aborted. Rejects if the warm-up fails.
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
  let shrinkMs: number | null = performance.now() + SHRINK_SHARE * ms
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
      servers.push(await serveClients(replica, { host: HOST, port: firstPort + REPLICAS + id, secret }))
      if (hasRedis) redisServers.push(await serveRedis(replica, { host: HOST, port: 0, secret }))
    }
    const runLoad = async () => {
      await Promise.all(replicas.map((replica) => replica.start()))
      await Promise.all(replicas.map((replica) => replica.ready()))
      if (finished.signal.aborted) return
      let writes = 0
      const wrote = () => {
        if (++writes === WRITES) finished.abort()
        if (shrinkMs === null || (writes < SHRINK_SHARE * WRITES && performance.now() < shrinkMs)) return
        shrinkMs = null
        setImmediate(() => finished.signal.aborted || shrinkHeap(finished.signal))
      }
      const loads = Array.from({ length: CONNECTIONS }, (_, connection) => {
        const [id, kind] = [connection % REPLICAS, Math.floor(connection / REPLICAS) % KINDS]
        const load = { port: (servers[id] as ClientServer).port, connection, secret, finished: finished.signal, wrote }
        const redis = redisServers[id]
        if (kind === 1 && redis !== undefined) return writeRedis({ ...load, port: redis.port })
        if (kind !== 2) return writeHttp(load)
        libraryLoads.push(writeWithLibrary(load))
        return libraryLoads.at(-1)
      })
      await Promise.all(loads)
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

/** The sequential writes of one connection. */
interface Load {
  readonly port: number
  readonly connection: number
  readonly secret: string
  readonly finished: AbortSignal
  /** Called after each response. */
  readonly wrote: () => void
}

function writeHttp(load: Load): Promise<void> {
  const head = `Host: ${HOST}\r\nAuthorization: Bearer ${load.secret}\r\nContent-Length: 5`
  return write(load, (key) => `PUT /kv/${key} HTTP/1.1\r\n${head}\r\n\r\nvalue`)
}

function writeRedis(load: Load): Promise<void> {
  const out = new RespWriter()
  return write(load, (key, i) => {
    out.texts(i === 0 ? ['AUTH', load.secret] : ['SET', key, 'value'])
    return out.take()
  })
}

async function write(load: Load, request: (key: string, i: number) => string | Uint8Array): Promise<void> {
  const { port, connection, finished, wrote } = load
  const socket = connect(port, HOST)
  // The server may close the socket between two writes, and an unhandled error would crash the process.
  socket.on('error', () => {})
  for (let i = 0; !finished.aborted; i++) {
    socket.write(request(`${connection}-${i % KEYS}`, i))
    await once(socket, 'data')
    wrote()
  }
}

/** Never rejects: a cold process may exceed the short timeouts, and the other connections go on. */
async function writeWithLibrary({ port, connection, secret, finished, wrote }: Load): Promise<void> {
  const options = { secret, learn: false, requestTimeoutMs: 2 * REQUEST_TIMEOUT_MS }
  const db = await connectClient(`http://${HOST}:${port}`, options).catch(() => null)
  if (db === null) return
  for (let i = 0; !finished.aborted; i++) {
    await db.put(`${connection}-${i % KEYS}`, 'value').then(wrote, () => pause(RETRY_MS))
  }
  await db.close()
}

import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import type { ReplicaOptions } from '../../consensus/node/options.ts'
import { sizes } from '../../consensus/storage/space.ts'
import { type ClientServer, serveClients } from '../../server/http/server.ts'
import { KeyValueStore } from '../../server/redis/store.ts'
import { Replica } from '../../store/replica.ts'
import { freePortRange } from '../ports.ts'
import { defined } from '../settings.ts'
import { untilAborted } from '../stop.ts'

const HOST = '127.0.0.1'
const REPLICAS = 3

/** The number of client connections. Each has one write in flight. */
const LINKS = 30

/** The file descriptors that a warm-up needs: both ends of each connection, and three replicas. About 100 are used. */
export const WARM_UP_DESCRIPTORS = 2 * LINKS + 24 * REPLICAS

/** Keys per connection: a few writes create a key, and most overwrite one. */
const KEYS = 50

/**
 * With less free disk space than this, in bytes, the warm-up runs in memory, because its journals could fill the disk
 * of the real replica.
 */
const MIN_FREE_BYTES = 1 << 30

/** Bounds how long requests in flight can delay the end of the warm-up. */
const REQUEST_TIMEOUT_MS = 200

/**
 * Warms up the JIT. V8 optimizes only hot code, and at a few writes per second nothing gets hot: writes would be 50 %
 * slower for hours. So the process runs a private cluster with everything that a real one has: servers, links, journals
 * and clients. It listens on loopback and has a random secret.
 *
 * Resolves after `ms`, or when `finished` is aborted. Rejects if the warm-up fails.
 */
export async function warmUp(
  { data, durability = 'fsync', journal, engine, server }: ReplicaOptions,
  ms: number,
  finished: AbortController,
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
    }
    const runLoad = async () => {
      await Promise.all(replicas.map((replica) => replica.start()))
      await Promise.all(replicas.map((replica) => replica.ready()))
      const ports = Array.from({ length: LINKS }, (_, link) => (servers[link % REPLICAS] as ClientServer).port)
      await Promise.all(ports.map((port, link) => write(port, link, secret, finished.signal)))
    }
    await Promise.race([untilAborted(finished.signal), runLoad()])
  } finally {
    clearTimeout(timer)
    finished.abort()
    await Promise.all(replicas.map((replica) => replica.close()))
    await Promise.all(servers.map((server) => server.close()))
    if (directory !== null) await rm(directory, { recursive: true, force: true })
  }
}

/** Sends sequential writes on one connection. */
async function write(port: number, link: number, secret: string, finished: AbortSignal): Promise<void> {
  const socket = connect(port, HOST)
  // The server may close the socket between two writes, and an unhandled error would crash the process.
  socket.on('error', () => {})
  const head = `Host: ${HOST}\r\nAuthorization: Bearer ${secret}\r\nContent-Length: 5`
  for (let i = 0; !finished.aborted; i++) {
    socket.write(`PUT /kv/${link}-${i % KEYS} HTTP/1.1\r\n${head}\r\n\r\nvalue`)
    await once(socket, 'data')
  }
}

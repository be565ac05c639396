/** The ordinary applications that `builds` compares. All their clients use the first replica. */
import { once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { setImmediate as iteration, setTimeout as pause } from 'node:timers/promises'
import { connect } from '../../src/client/index.ts'
import { load } from '../comparisons/drivers/packages.ts'
import { Loader, pipelineOf } from '../harness/loader.ts'
import type { Replicas } from '../harness/replicas.ts'
import { median } from '../harness/result.ts'

/** A worker fills one of its slots per round trip, so a closed loop runs for this long before the loaders start. */
const RAMP_MS = 1000
const SETTLE_MS = 300

/** An open loop has fallen behind if a call has no reply this long after the last one began. */
const GRACE_MS = 1000

/** Clients that each send their next request when the last has its reply. */
interface Running {
  /** The successes and the failures so far. */
  count(): { readonly done: number; readonly failed: number }
  /** Resolves when the requests in flight have ended. */
  stop(): Promise<unknown>
}

export type ClosedLoop = (cluster: Replicas) => Promise<Running>

/** One connection that all callers of an application share. */
interface Client {
  put(key: string, value: string): Promise<unknown>
  get(key: string): Promise<unknown>
  close(): unknown
  readonly lock?: { readonly held: boolean }
}

type Open = (cluster: Replicas) => Promise<Client>

const range = <Item>(length: number, make: (at: number) => Item) => Array.from({ length }, (_, at) => make(at))

const redisOf = ({ redisPorts }: Replicas) => ({ host: '127.0.0.1', port: redisPorts[0] as number })

/** Repeats each step until the returned function is called, which resolves when all have ended. */
function repeat(steps: readonly (() => Promise<unknown>)[]): () => Promise<unknown> {
  let isRunning = true
  const ended = Promise.all(
    steps.map(async (step) => {
      while (isRunning) await step()
    }),
  )
  return () => {
    isRunning = false
    return ended
  }
}

export function loaders(count: number, depth: number): ClosedLoop {
  return async (cluster) => {
    const all = await Promise.all(range(count, () => Loader.open(redisOf(cluster).port)))
    const pipelines = range(count, (id) => pipelineOf(id, 0, depth, 100))
    const stop = repeat(all.map((loader, id) => () => loader.send(pipelines[id] as Buffer, depth)))
    const sum = (name: 'replies' | 'stored') => all.reduce((total, loader) => total + loader[name], 0)
    return {
      count: () => ({ done: sum('stored'), failed: sum('replies') - sum('stored') }),
      stop: () => stop().then(() => all.map((loader) => loader.close())),
    }
  }
}

let queues = 0

/** BullMQ workers, each with its own queue and producer. Each job adds the next one. */
export function workers(count: number, concurrency: number): ClosedLoop {
  return async (cluster) => {
    const { Queue, Worker } = load('bullmq')
    const connection = redisOf(cluster)
    const counts = { done: 0, failed: 0 }
    const adding = new Set<Promise<unknown>>()
    const start = async () => {
      const name = `queue-${queues++}`
      const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } })
      const add = () => queue.add('mail', { text: 'x'.repeat(100) }).catch(() => counts.failed++)
      await Promise.all(range(4 * concurrency, add))
      const run = async () => {
        const added = add().finally(() => adding.delete(added))
        adding.add(added)
      }
      const worker = new Worker(name, run, { connection, concurrency })
      worker.on('completed', () => counts.done++).on('error', () => counts.failed++)
      return async () => {
        await worker.close()
        await Promise.all(adding)
        await queue.close()
      }
    }
    const stops = await Promise.all(range(count, start))
    return { count: () => ({ ...counts }), stop: () => Promise.all(stops.map((stop) => stop())) }
  }
}

/** Callers that each write a value of this size, and read it back. */
export function callers(open: Open, count: number, valueBytes: number): ClosedLoop {
  return async (cluster) => {
    const [client, value, counts] = [await open(cluster), 'x'.repeat(valueBytes), { done: 0, failed: 0 }]
    const call = async (key: string) => {
      await client.put(key, value)
      await client.get(key)
      counts.done += 2
    }
    const stop = repeat(range(count, (id) => () => call(`caller/${id}`).catch(() => counts.failed++)))
    return { count: () => ({ ...counts }), stop: () => stop().then(() => client.close()) }
  }
}

/** With `isBatched`, ioredis sends what has gathered only when its last batch has its replies. */
export function ioredis(isBatched = false): Open {
  return async (cluster) => {
    const redis = new (load('ioredis'))({ ...redisOf(cluster), enableAutoPipelining: isBatched })
    return { put: (key, value) => redis.set(key, value), get: (key) => redis.get(key), close: () => redis.disconnect() }
  }
}

/** The client library, which also holds a lock of 3 s. */
export const library: Open = async ({ urls }) => {
  const client = await connect(urls[0] as string, { learn: false })
  const lock = await client.lock(`lock/${performance.now()}`, { ttlMs: 3000 })
  return {
    put: (key, value) => client.put(key, value),
    get: (key) => client.get(key),
    close: () => client.close(),
    lock,
  }
}

/** A pool with one HTTP connection for each concurrent call. */
export const http: Open = async ({ urls }) => {
  const agent = new Agent({ keepAlive: true })
  const call = async (key: string, body?: string) => {
    const sent = request(`${urls[0]}/kv/${key}`, { agent, method: body === undefined ? 'GET' : 'PUT' })
    const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage]
    await once(response.resume(), 'end')
    if ((response.statusCode as number) >= 300) throw new Error(`unexpected status ${response.statusCode}`)
  }
  return { put: call, get: call, close: () => agent.destroy() }
}

export interface Throughput {
  readonly perSecond: number
  readonly failed: number
}

/** Measures a closed loop beside this many loaders of depth 500. */
export async function runClosed(cluster: Replicas, loop: ClosedLoop, beside: number, ms: number): Promise<Throughput> {
  const running = await loop(cluster)
  await pause(RAMP_MS)
  const neighbours = await loaders(beside, 500)(cluster)
  if (beside > 0) await pause(SETTLE_MS)
  const [before, startMs] = [running.count(), performance.now()]
  await pause(ms)
  const perSecond = (1000 * (running.count().done - before.done)) / (performance.now() - startMs)
  await Promise.all([neighbours.stop(), running.stop()])
  return { perSecond, failed: running.count().failed }
}

/** An application that makes its calls at a fixed rate, whatever their latency. A fifth of them are writes. */
export interface OpenLoop {
  readonly open: Open
  readonly perSecond: number
  readonly valueBytes: number
}

export interface Lag {
  /** The median latency of the last third of the calls. */
  readonly lastMs: number
  /** The calls that had failed, or had no reply, after {@link GRACE_MS}. */
  readonly missing: number
  readonly isLockLost: boolean
}

/** Measures an open loop beside this many loaders of depth 500. */
export async function runOpen(cluster: Replicas, loop: OpenLoop, beside: number, ms: number): Promise<Lag> {
  const [client, value] = [await loop.open(cluster), 'x'.repeat(loop.valueBytes)]
  await client.put('open/0', value)
  const neighbours = await loaders(beside, 500)(cluster)
  const [total, startMs] = [Math.round((loop.perSecond * ms) / 1000), performance.now()]
  const [calls, latencies] = [[] as Promise<unknown>[], [] as number[]]
  let missing = total
  const call = async (at: number, sinceMs = performance.now()) => {
    await (at % 5 === 0 ? client.put(`open/${at}`, value) : client.get('open/0'))
    missing--
    if (3 * at >= 2 * total) latencies.push(performance.now() - sinceMs)
  }
  while (calls.length < total) {
    if (1000 * calls.length > loop.perSecond * (performance.now() - startMs)) await pause(1)
    else calls.push(call(calls.length).catch(() => {}))
    // Each call has an iteration of its own, as each request of a web server has.
    await iteration()
  }
  await Promise.race([Promise.all(calls), pause(GRACE_MS)])
  const verdict = { missing, isLockLost: client.lock?.held === false }
  await Promise.all([neighbours.stop(), ...calls])
  await client.close()
  return { ...verdict, lastMs: median(latencies) ?? Number.NaN }
}

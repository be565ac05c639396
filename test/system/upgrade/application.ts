/** The load of an upgrade: BullMQ, a script, a lock, keys with TTLs and new features, through each replica. */
import { randomUUID } from 'node:crypto'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import type { Client } from '../../../src/client/index.ts'
import { type LiveCluster, until } from '../live/cluster.ts'
import type { Build } from './builds.ts'
import type { Features } from './features.ts'

const require = createRequire(join(import.meta.dirname, '../../server/redis/applications/package.json'))

/** The script is idempotent, because ioredis resends a command whose connection was lost. */
const SCRIPT = `
  if redis.call('sadd', KEYS[1], ARGV[1]) == 0 then return end
  redis.call('xadd', KEYS[2], '*', 'call', cjson.encode({ ARGV[1], redis.call('decr', KEYS[3]) }))`
const SCRIPT_KEYS = ['{script}:ids', '{script}:log', '{script}:countdown']

/** With these options, the job of a worker that was stopped is retried within seconds. */
const QUICK_RETRIES = { lockDuration: 2000, stalledInterval: 1000, maxStalledCount: 100, runRetryDelay: 500 }

/** The number of further writes that each writer needs before and after a step. */
const PROGRESS = 5

const ignore = () => {}

/** The writes that a cluster has acknowledged. */
export interface Acknowledged {
  /** The ids of the jobs that were added, that a worker has received, and whose completion was acknowledged. */
  readonly added: string[]
  readonly started: string[]
  readonly completed: string[]
  /** The argument of each call of the script. */
  readonly scripts: string[]
  /** The keys whose TTL outlasts the test, each with its expiry time in ms; null until that has been read. */
  readonly expiries: Map<string, number | null>
  /** The fencing tokens, each with the highest one that was known before its request. */
  readonly tokens: { readonly token: number; readonly before: number }[]
}

export function nothingAcknowledged(): Acknowledged {
  return { added: [], started: [], completed: [], scripts: [], expiries: new Map(), tokens: [] }
}

/** Writes until it is stopped, and records what is acknowledged. After a failure, a writer makes its next write. */
export class Application {
  readonly #acknowledged: Acknowledged
  readonly #writers: { done: number }[] = []
  readonly #loops: Promise<void>[] = []
  readonly #closers: (() => unknown)[] = []
  readonly #stopped = new AbortController()

  private constructor(acknowledged: Acknowledged) {
    this.#acknowledged = acknowledged
  }

  /** @param build provides the client library */
  static async start(
    cluster: LiveCluster,
    build: Build,
    acknowledged: Acknowledged,
    features: Features | null,
  ): Promise<Application> {
    const { connect } = await build.load<typeof import('../../../src/client/index.ts')>('client/index.js')
    const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id))))
    const ports = cluster.ids.map((id) => cluster.redisPort(id))
    const application = new Application(acknowledged)
    for (const [id, client] of clients.entries()) {
      application.#useLibrary(client)
      application.#useRedis([...ports.slice(id), ...ports.slice(0, id)])
      if (features !== null)
        application.#tryFeatures(features, cluster.redisPort(id), ports[(id + 1) % ports.length] as number)
    }
    return application
  }

  /** Returns a condition that holds once every writer has had several more writes acknowledged, and jobs have run. */
  progress(): () => boolean {
    const counts = () => [this.#acknowledged.completed.length, ...this.#writers.map(({ done }) => done)]
    const before = counts()
    return () => counts().every((count, i) => count >= (before[i] as number) + PROGRESS)
  }

  /** Leaves the jobs that are waiting, delayed or active in the queue. */
  async stop(): Promise<void> {
    this.#stopped.abort()
    await Promise.all(this.#loops)
    await Promise.all(this.#closers.map((close) => close()))
  }

  #useLibrary(client: Client): void {
    const { expiries, tokens } = this.#acknowledged
    this.#closers.push(() => client.close())
    this.#repeat(async (id) => {
      await client.put(`lasting/${id}`, 'v', { ttlMs: 3_600_000 })
      expiries.set(`lasting/${id}`, null)
      await client.put(`brief/${id}`, 'v', { ttlMs: 200 })
    })
    this.#repeat(async () => {
      const before = Math.max(0, ...tokens.map(({ token }) => token))
      const lease = await client.lock('lock', { ttlMs: 2000, signal: this.#stopped.signal })
      tokens.push({ token: lease.token, before })
      await lease.release()
    })
  }

  #useRedis(ports: readonly number[]): void {
    const { Queue, Worker } = require('bullmq')
    const { Redis } = require('ioredis')
    const { added, started, completed, scripts } = this.#acknowledged
    const sentinels = ports.map((port) => ({ host: '127.0.0.1', port }))
    const connection = { name: 'mymaster', sentinels, failoverDetector: true }
    const redis = new Redis(connection).on('error', ignore)
    const queue = new Queue('jobs', { connection }).on('error', ignore)
    const perform = ({ id }: { id: string }) => {
      started.push(id)
      return pause(10)
    }
    const worker = new Worker('jobs', perform, { connection, concurrency: 4, ...QUICK_RETRIES })
    worker.on('error', ignore).on('completed', ({ id }: { id: string }) => completed.push(id))
    this.#closers.push(() => Promise.all([redis.disconnect(), queue.close(), worker.close(true)]))
    redis.defineCommand('record', { numberOfKeys: SCRIPT_KEYS.length, lua: SCRIPT })
    this.#repeat(async (id) => {
      await redis.record(...SCRIPT_KEYS, id)
      scripts.push(id)
    })
    this.#repeat(async (jobId) => {
      await queue.add('job', {}, { jobId, delay: added.length % 4 === 0 ? 2000 : 0 })
      added.push(jobId)
    })
  }

  #tryFeatures(features: Features, port: number, otherPort: number): void {
    const { Redis } = require('ioredis')
    // ioredis keeps a timer for this long after it disconnects from a dead replica, which must not outlast the test.
    const options = { retryStrategy: null, disconnectTimeout: 200 }
    const connect = (to = port) => new Redis(to, '127.0.0.1', options).on('error', ignore)
    // One try has dozens of writes. Two of them are progress, because the second one starts after the first has ended.
    this.#repeat((id) => features.tryAll(connect, id).then(() => pause(200)), PROGRESS / 2)
    this.#repeat((id) => features.tryMessages(connect(), connect(otherPort), id), PROGRESS / 2)
  }

  /** @param weight how many writes a success counts as */
  #repeat(write: (id: string) => Promise<void>, weight = 1): void {
    const writer = { done: 0 }
    const count = () => {
      writer.done += weight
    }
    const loop = async () => {
      for (; !this.#stopped.signal.aborted; await pause(50)) await write(randomUUID()).then(count, ignore)
    }
    this.#writers.push(writer)
    this.#loops.push(loop())
  }
}

/** Fails unless the replica with this Redis port has every acknowledged write, and expires the keys that are due. */
export async function assertNothingLost(
  port: number,
  acknowledged: Acknowledged,
  features: Features | null,
): Promise<void> {
  const { added, completed, scripts, expiries, tokens } = acknowledged
  const { Redis } = require('ioredis')
  const redis = new Redis(port, '127.0.0.1')
  try {
    await features?.check(redis)
    // A transaction sees each job in exactly one state, even if a worker's last command is still in flight.
    const states = redis.multi()
    for (const state of ['completed', 'delayed']) states.zrange(`bull:jobs:${state}`, 0, -1)
    for (const state of ['wait', 'active']) states.lrange(`bull:jobs:${state}`, 0, -1)
    const jobs = (await states.exec()).map(([, ids]: [null, string[]]) => ids)
    // BullMQ moves a job here if its completion gets an error.
    const failed: string[] = await redis.zrange('bull:jobs:failed', 0, -1)
    const reasons = await Promise.all(failed.map((id) => redis.hget(`bull:jobs:${id}`, 'failedReason')))
    assert.equal(reasons, [], 'failed jobs')
    assert.equal(missing(added, jobs.flat()), [], 'lost jobs')
    assert.equal(missing(completed, jobs[0]), [], 'lost completions of jobs')

    const ids = await redis.smembers(SCRIPT_KEYS[0])
    assert.equal(missing(scripts, ids), [], 'lost calls of the script')
    assert.is(await redis.xlen(SCRIPT_KEYS[1]), ids.length, 'each call of the script adds one entry')

    const times: number[] = await Promise.all([...expiries.keys()].map((key) => redis.pexpiretime(key)))
    for (const [i, [key, known]] of [...expiries].entries()) {
      const time = times[i] as number
      assert.ok(time > 0 && time === (known ?? time), `the expiry time of ${key} was ${known}, and is ${time}`)
      expiries.set(key, time)
    }
    await until('brief keys expire', async () => (await redis.keys('brief/*')).length === 0)

    const increasing = new Set(tokens.filter(({ token, before }) => token > before).map(({ token }) => token))
    assert.is(increasing.size, tokens.length, 'fencing tokens are unique, and increase')
  } finally {
    redis.disconnect()
  }
}

/** Returns the expected ids that were not found. */
export function missing(expected: readonly string[], found: readonly string[]): string[] {
  const present = new Set(found)
  return expected.filter((id) => !present.has(id))
}

import { setTimeout as pause } from 'node:timers/promises'
import { type Client, CommandError, connect } from '../../../src/client/index.ts'
import type { Random } from '../../support/random.ts'
import { type Pool, Pools } from '../../verify/simulator/workloads/workload.ts'
import { type KeyValueClientInput, keyValueWorkload } from '../../verify/simulator/workloads/workload-key-value.ts'
import type { KeyValueOperation } from './history-file.ts'
import { RedisClient } from './redis-client.ts'

/** The concurrent operations per client, except for the client that only increments. */
const LANES = 2
/**
 * A client with a session gets its response from any live replica; a client without a session learns at once that an
 * outcome is unknown.
 */
const SESSION_TIMEOUT_MS = 20_000
const PLAIN_TIMEOUT_MS = 3000
/** The longest pause between two operations of a lane. */
const THINK_MS = 12
const REFUSED_PAUSE_MS = 20

/** Keys are used long enough to have a meaningful history, but not longer than the checker can handle. */
const KEYS = { pools: [1, 1, 1, 2, 2, 3], hot: 0.3, reads: 0.4, transactions: 0.2, rotateMs: 700 }
const workload = keyValueWorkload(KEYS)

/** The increments of one counter, all made in sessions. */
export interface Count {
  acknowledged: number
  unknown: number
}

/** Performs an operation through a client, and resolves with the result in the workload's format. */
type Doing = (input: KeyValueClientInput) => Promise<string>

/**
 * Library clients at every replica, with and without sessions, plus Redis clients, and the history that they observe.
 */
export class Clients {
  readonly history: KeyValueOperation[] = []
  readonly count: Count = { acknowledged: 0, unknown: 0 }
  /** The number of operations that were definitely not applied. */
  refused = 0
  longestMs = 0
  readonly #name: string
  readonly #random: Random
  readonly #pools = new Pools(KEYS)
  readonly #startedAt = performance.now()
  readonly #clients: Client[] = []
  #redis: readonly RedisClient[] = []
  #running: Promise<unknown> = Promise.resolve()
  #ended = false
  #operations = 0

  /**
   * @param urls two clients connect to each
   * @param redisPorts one more client connects to each
   * @param name the prefix of every key, so that rounds use different keys
   */
  static async start(
    urls: readonly (readonly string[])[],
    redisPorts: readonly number[],
    random: Random,
    name: string,
  ): Promise<Clients> {
    const clients = new Clients(random, name)
    const sessions: Client[] = []
    for (const own of urls) {
      sessions.push(await connect(own, { requestTimeoutMs: SESSION_TIMEOUT_MS }))
      clients.#clients.push(await connect(own, { session: false, requestTimeoutMs: PLAIN_TIMEOUT_MS }))
    }
    clients.#clients.push(...sessions)
    const lanes = clients.#clients.flatMap((client, process) =>
      Array.from({ length: LANES }, (_, lane) => clients.#load(doing(client), process * LANES + lane)),
    )
    clients.#redis = redisPorts.map((port) => new RedisClient(port))
    const ofRedis = clients.#redis.map((client, i) => clients.#loadRedis(client, lanes.length + i))
    clients.#running = Promise.all([...lanes, ...ofRedis, ...sessions.map((client) => clients.#increment(client))])
    // The failure is reported when they stop.
    clients.#running.catch(() => {})
    return clients
  }

  private constructor(random: Random, name: string) {
    this.#random = random
    this.#name = name
  }

  /** Starts no new operation; resolves when everything in flight has ended. */
  async stop(): Promise<void> {
    this.#ended = true
    await this.#running
  }

  /** Reads every key that was used, and the counter; returns the counter's value. */
  async readAll(): Promise<number> {
    const client = this.#clients.at(-1) as Client
    const reads = this.#pools.used.map((pool) => this.#pool(pool)).flatMap((pool) => workload.readAll(pool))
    const acknowledged = await Promise.all(reads.map((input) => this.#ask(doing(client), -1, input)))
    if (acknowledged.includes(false))
      throw new Error('failed to read a key at the end, so its history cannot be checked')
    return Number((await client.get(this.#counter)) ?? 0)
  }

  async close(): Promise<void> {
    this.#ended = true
    for (const client of this.#redis) client.close()
    await Promise.all(this.#clients.map((client) => client.close()))
  }

  get #counter(): string {
    return `${this.#name}:counter`
  }

  #pool({ name, keys }: Pool): Pool {
    return { name: `${this.#name}:${name}`, keys: keys.map((key) => `${this.#name}:${key}`) }
  }

  async #load(act: Doing, process: number): Promise<void> {
    while (!this.#ended) {
      await this.#ask(act, process, this.#draw())
      await pause(this.#random.next() * THINK_MS)
    }
  }

  async #loadRedis(client: RedisClient, process: number): Promise<void> {
    while (!this.#ended) {
      const input = this.#draw()
      if (RedisClient.can(input)) await this.#ask((asked) => client.ask(asked), process, input)
      await pause(this.#random.next() * THINK_MS)
    }
  }

  #draw(): KeyValueClientInput {
    const pool = this.#pool(this.#pools.draw(this.#random, performance.now() - this.#startedAt))
    return workload.draw(this.#random, pool, `v${++this.#operations}`)
  }

  /** Resolves with whether there was a response. */
  async #ask(act: Doing, process: number, input: KeyValueClientInput): Promise<boolean> {
    const calledAt = performance.now()
    const result = await this.#outcome(() => act(input))
    const returnedAt = performance.now()
    if (result === 'refused') return false
    const isKnown = result !== 'unknown'
    const output = isKnown ? result : null
    this.history.push({ process, input, output, calledAt, returnedAt: isKnown ? returnedAt : Number.POSITIVE_INFINITY })
    return isKnown
  }

  async #increment(client: Client): Promise<void> {
    while (!this.#ended) {
      const result = await this.#outcome(() => client.increment(this.#counter))
      if (result === 'unknown') this.count.unknown++
      else if (result !== 'refused') this.count.acknowledged++
      await pause(this.#random.next() * THINK_MS)
    }
  }

  async #outcome<T>(call: () => Promise<T>): Promise<T | 'unknown' | 'refused'> {
    const calledAt = performance.now()
    try {
      const result = await call()
      this.longestMs = Math.max(this.longestMs, performance.now() - calledAt)
      return result
    } catch (error) {
      // Only its client uses a session, and the session has not ended yet.
      if (!(error instanceof CommandError) || error.code === 'session_expired') throw error
      if (error.outcome === 'unknown') return 'unknown'
      this.refused++
      await pause(REFUSED_PAUSE_MS)
      return 'refused'
    }
  }
}

function doing(client: Client): Doing {
  return async (input) => {
    const reads = input.f === 'operation' && 'get' in input.operation
    return workload.output(input, await client.execute(workload.command(input), { reads }))
  }
}

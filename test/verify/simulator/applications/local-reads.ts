import { MAX_LOCAL_AGE_MS } from '../../../../src/consensus/node/base/requests.ts'
import { Violation } from '../checks/violation.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { Counter } from './counter.ts'
import { Failure, RedisClient, type RedisCommand, type Reply } from './redis-client.ts'
import { APP, type Scenario } from './scenario.ts'

const KEY = `${APP}local`
const GET = ['GET', KEY]
const ROUNDS = 4

/** Longer than the time for which a replica that is cut off still expires keys. */
const LONG_TTL_MS = 400

interface Operation {
  readonly kind: 'write' | 'local' | 'linearizable'
  readonly commands: readonly RedisCommand[]
  /** The index of the reply that holds the value of the counter. */
  readonly at: number
}

const LOCAL: readonly Operation[] = [
  { kind: 'local', commands: [GET], at: 0 },
  { kind: 'local', commands: [['MGET', KEY, `${KEY}:other`]], at: 0 },
]
const WRITES: readonly Operation[] = [
  { kind: 'write', commands: [['INCR', KEY]], at: 0 },
  // The undeclared key makes the port resend the commands behind this one.
  { kind: 'write', commands: [['EVAL', "return redis.call('incr', ARGV[1])", 0, KEY]], at: 0 },
]
const LINEARIZABLE: readonly Operation[] = [
  { kind: 'linearizable', commands: [['MULTI'], GET, ['EXEC']], at: 2 },
  { kind: 'linearizable', commands: [['WATCH', `${KEY}:other`], GET, ['UNWATCH']], at: 1 },
  { kind: 'linearizable', commands: [['EVAL_RO', "return redis.call('get', KEYS[1])", 1, KEY]], at: 0 },
  { kind: 'linearizable', commands: [['READWRITE'], GET, ['READONLY']], at: 1 },
]

/**
 * Clients send `READONLY`, and then read and increment one counter. Each connection sees its commands in order. Only
 * its plain reads are stale, within the bound. They never come from a replica that is not ready, or show an expired
 * key.
 */
export class LocalReads implements Scenario {
  readonly #world: World
  readonly #counter = new Counter(KEY)
  /** The highest acknowledged value over virtual time. */
  readonly #history = [{ atMs: Number.NEGATIVE_INFINITY, value: 0 }]
  /** For each key with a TTL that is being read: the agreed time that had passed when its replica got the read. */
  readonly #passedMs = new Map<string, number>()

  constructor(world: World) {
    this.#world = world
  }

  /** Observes the state of a replica at the moment of each local read, which a client cannot know. */
  watch({ runner }: ReplicaRun): void {
    const { requests } = runner
    const route = requests.route.bind(requests)
    requests.route = (group, mode, respond, ...rest) => {
      if (mode !== 'local') return route(group, mode, respond, ...rest)
      const { notReady } = runner
      if (notReady !== null) this.#world.counters.add('local reads at a replica that is not ready')
      const key = [...this.#passedMs.keys()].find((key) => notReady === null && Buffer.from(group).includes(key))
      if (key !== undefined) this.#passedMs.set(key, runner.member.time.passed())
      // A replica that responds at once has asked no majority, so it must not rely on the last confirmed time.
      let unconfirmedMs = key === undefined ? null : runner.member.time.now()
      const checked: typeof respond = (response) => {
        if (key !== undefined && unconfirmedMs !== null) this.#passedMs.set(key, unconfirmedMs)
        if (notReady !== null && response.outcome === 'done')
          this.#world.fail(
            new Violation('Local reads', `replica ${runner.id} serves one while not ready: ${notReady.text}`),
          )
        respond(response)
      }
      route(group, mode, checked, ...rest)
      unconfirmedMs = null
    }
  }

  async redis({ host }: RedisClient): Promise<void> {
    const { random, world } = host
    const replica = random.pick(world.members)
    const { run } = replica
    const client = new RedisClient(host, replica, 4 * world.options.requestTimeoutMs)
    if (run !== null && (await client.call('READONLY')) === 'OK') {
      let last = 0
      for (let round = 0; round < ROUNDS; round++) last = await this.#overlap(client, run, last)
      if (random.chance(0.5)) await this.#readExpiring(client)
    }
    client.close()
  }

  /** Sends operations without waiting for replies. Takes and returns the last value that the connection has seen. */
  async #overlap(client: RedisClient, run: ReplicaRun, before: number): Promise<number> {
    const { random, world } = client.host
    const counter = this.#counter
    const [{ seen }, sentMs] = [counter, world.time.now]
    const draw = () => random.pick(random.pick([LOCAL, LOCAL, WRITES, LINEARIZABLE]))
    const operations = Array.from({ length: 1 + random.below(4) }, draw)
    const replies = await client.overlap(operations.flatMap(({ commands }) => commands))
    let last = before
    for (const { kind, commands, at } of operations) {
      const reply = replies.splice(0, commands.length)[at] as Reply
      if (reply instanceof Failure) continue
      const value = Number(Array.isArray(reply) ? reply[0] : reply)
      const after = Math.max(last, kind === 'local' ? this.#oldestAllowed(run, sentMs) : seen)
      if (kind === 'write') counter.incremented(value, after)
      else counter.read(value, after)
      if (value < seen) world.counters.add('local reads that are stale')
      last = value
    }
    this.#history.push({ atMs: world.time.now, value: counter.seen })
    return last
  }

  /** The clock of the replica may be slow, and stands still during simulated work and while its machine sleeps. */
  #oldestAllowed({ boot, process }: ReplicaRun, sentMs: number): number {
    const slowestRate = this.#world.clockRate(boot.id) - Math.abs(process.slew.rate)
    const freshMs = process.firstShownMs(sentMs - MAX_LOCAL_AGE_MS / slowestRate - process.sleptMs)
    return this.#history.findLast(({ atMs }) => atMs < freshMs)?.value ?? 0
  }

  async #readExpiring(client: RedisClient): Promise<void> {
    const { host } = client
    const key = `${APP}${host.unique()}:expiring`
    const ttlMs = host.random.chance(0.1) ? LONG_TTL_MS : host.random.pick([1, 20])
    const written = await client.transaction([
      ['SET', key, 'v', 'PX', ttlMs],
      ['PEXPIRETIME', key],
    ])
    if (!Array.isArray(written)) return
    await host.sleep(ttlMs === LONG_TTL_MS ? ttlMs : ttlMs * host.random.next())
    this.#passedMs.set(key, Number.NEGATIVE_INFINITY)
    const value = await client.call('GET', key)
    const isExpired = (this.#passedMs.get(key) as number) > written[1]
    this.#passedMs.delete(key)
    if (!isExpired) return
    if (value === 'v') throw new Violation('Local reads', `${host.name} reads ${key} after its expiry time`)
    host.world.counters.add('local reads of expired keys')
  }
}

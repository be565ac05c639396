import { createHash } from 'node:crypto'
import { CommandError } from '../../../../src/core/base/errors.ts'
import { Violation } from '../checks/violation.ts'
import { Counter } from './counter.ts'
import type { LibraryClient } from './library-client.ts'
import { Failure, type RedisClient, type RedisCommand, type Reply, show } from './redis-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

/** The accounts share a hash tag, so a script that declares one of them may touch all. */
const ACCOUNTS = ['a', 'b', 'c'].map((name) => `{${APP}bank}:${name}`)

/** The amount depends on the undeclared account, so replicas that order two transfers differently diverge. */
const TRANSFER = `local by = ARGV[2] + (redis.call('get', ARGV[1]) or 0) % 3
redis.call('decrby', KEYS[1], by) return redis.call('incrby', ARGV[1], by)`
const TRANSFER_SHA = createHash('sha1').update(TRANSFER).digest('hex')

const EVENTS = `${APP}events`

/** Each adds one entry to the stream, and needs the agreed time for its id. */
const ADD_EVENT: readonly RedisCommand[] = [
  ['XADD', EVENTS, '*', 'f', 'v'],
  ['EVAL', "return redis.call('xadd', KEYS[1], '*', 'f', 'v')", 1, EVENTS],
]

/**
 * Each guards a counter that is not watched itself, by writes that leave the guard as it was. As in Redis, any write of
 * a watched key must abort the other transactions.
 */
const GUARDS: readonly ((key: string) => readonly RedisCommand[])[] = [
  (key) => [['SET', key, 1]],
  (key) => [
    ['DEL', key],
    ['RPUSH', key, 1],
  ],
  (key) => [
    ['SET', key, 1],
    ['DEL', key],
  ],
]

/** Fills the recent writes, so that replicas trim them: each round adds 8 KB. */
const REWRITE = "for i = 1, ARGV[1] do redis.call('set', KEYS[1], '') end return redis.call('del', KEYS[1])"
const LONG_KEY = `${APP}rewritten`.padEnd(8000, '.')

/**
 * Transactions are applied as a whole or not at all: the sum of the accounts stays 0, a stream is as long as the
 * counter that is incremented with it, and no update under `WATCH` is lost.
 */
export class Transactions implements Scenario {
  readonly #events = new Counter(`${APP}event-count`)
  readonly #watched = new Counter(`${APP}watched`)
  readonly #guarded = GUARDS.map((_, at) => new Counter(`${APP}guarded${at}`))

  async redis(client: RedisClient): Promise<void> {
    const { random } = client.host
    const choice = random.next()
    if (choice < 0.35) await this.#addEvent(client)
    else if (choice < 0.45) await incrementWatched(client, this.#watched, [this.#watched.key, `${APP}other`], [])
    else if (choice < 0.64) await this.#incrementGuarded(client)
    else if (choice < 0.65) await client.call('EVAL', REWRITE, 1, LONG_KEY, random.pick([150, 1000]))
    else if (choice < 0.87) await transfer(client)
    else {
      const reply = await client.transaction(this.#reads)
      if (!(reply instanceof Failure)) checkState(reply as readonly Reply[])
    }
  }

  async library(client: LibraryClient): Promise<void> {
    const { random } = client.host
    const by = 1 + random.below(9)
    const then = [
      { increment: random.pick(ACCOUNTS), by: -by },
      { increment: random.pick(ACCOUNTS), by },
      ...ACCOUNTS.map((key) => ({ increment: key, by: 0 })),
    ]
    const response = await client.host.attempt('transfer', client.db.transaction({ then }))
    if (response instanceof CommandError) return
    checkSum(response.results.slice(2).map((result) => (result as { number: number }).number))
  }

  async json(client: LibraryClient): Promise<void> {
    const { random, world } = client.host
    const [from, to] = random.pick([ACCOUNTS, ACCOUNTS.slice(1), ACCOUNTS.toReversed()]) as [string, string]
    await client.host.attempt('transfer', client.db.call('transfer', from, to, 1 + random.below(9)))
    const balances = await client.host.attempt('balances', client.db.call('numbers', ACCOUNTS))
    if (balances instanceof CommandError) return
    checkSum(balances)
    world.counters.add('calls of a jsonMachine')
  }

  async checkStore(inspector: Inspector): Promise<void> {
    const [watched, ...state] = await inspector.retryUntilDone(['GET', this.#watched.key], ...this.#reads)
    checkState(state)
    this.#events.check(Number(state[0]))
    this.#watched.check(Number(watched))
    const counts = await inspector.retryUntilDone(...this.#guarded.map(({ key }) => ['GET', key]))
    for (const [at, counter] of this.#guarded.entries()) counter.check(Number(counts[at]))
  }

  async checkJson(inspector: Inspector): Promise<void> {
    checkSum(await inspector.numbers(...ACCOUNTS))
  }

  /** See {@link checkState}. */
  get #reads(): readonly RedisCommand[] {
    return [['GET', this.#events.key], ['XLEN', EVENTS], ...ACCOUNTS.map((key) => ['GET', key])]
  }

  async #addEvent(client: RedisClient): Promise<void> {
    const { random, world } = client.host
    const counter = this.#events
    const { key, seen } = counter
    const reply = await client.transaction([['INCR', key], random.pick(ADD_EVENT)])
    if (reply instanceof Failure) {
      if (reply.text.startsWith('TRYAGAIN') && /time/.test(reply.text)) world.counters.add('MULTI without the time')
      return counter.failed(reply.isUnknown)
    }
    const [count, id] = reply as readonly Reply[]
    if (typeof id !== 'string') throw new Violation('Atomicity', `a transaction is applied in part: ${show(reply)}`)
    counter.incremented(count as number, seen)
  }

  async #incrementGuarded(client: RedisClient): Promise<void> {
    const at = client.host.random.below(GUARDS.length)
    const [counter, guard] = [this.#guarded[at] as Counter, `${APP}guard${at}`]
    await incrementWatched(client, counter, [guard], GUARDS[at]?.(guard) ?? [])
  }
}

/** @param writes further commands of the transaction */
async function incrementWatched(
  client: RedisClient,
  counter: Counter,
  watched: readonly string[],
  writes: readonly RedisCommand[],
): Promise<void> {
  const { key, seen } = counter
  const [watching, value] = await client.pipeline([
    ['WATCH', ...watched],
    ['GET', key],
  ])
  if (watching instanceof Failure || value instanceof Failure) return void (await client.call('UNWATCH'))
  // Rivals set equal values. The INCR makes a replica diverge if it alone commits one more of them.
  const reply = await client.transaction([['SET', key, Number(value) + 1], ['INCR', `${key}:commits`], ...writes])
  if (reply instanceof Failure) return counter.failed(reply.isUnknown)
  if (reply !== null) counter.incremented(Number(value) + 1, seen)
  client.host.world.counters.add(reply === null ? 'EXEC aborted by WATCH' : 'EXEC done under WATCH')
}

/** Moves an amount by a transaction, or by a script that is called by its SHA-1, as Redis clients do. */
async function transfer(client: RedisClient): Promise<void> {
  const { random, world } = client.host
  const [from, to, by] = [random.pick(ACCOUNTS), random.pick(ACCOUNTS), 1 + random.below(9)]
  if (random.chance(0.3)) {
    await client.transaction([
      ['DECRBY', from, by],
      ['INCRBY', to, by],
    ])
    return
  }
  const reply = await client.call('EVALSHA', TRANSFER_SHA, 1, from, to, by)
  if (typeof reply === 'number' && from !== to) world.counters.add('named scripts on a hash tag')
  if (reply instanceof Failure && reply.text.startsWith('NOSCRIPT'))
    await client.call('EVAL', TRANSFER, 1, from, to, by)
}

function checkState([count, length, ...balances]: readonly Reply[]): void {
  if (Number(count) !== length) throw new Violation('Atomicity', `${count} events were counted, and ${length} added`)
  checkSum(balances.map(Number))
}

function checkSum(balances: readonly number[]): void {
  if (balances.reduce((sum, balance) => sum + balance, 0) === 0) return
  throw new Violation('Atomicity', `the accounts of the applications have ${balances}`)
}

import { createHash } from 'node:crypto'
import { CommandError } from '../../../../src/core/base/errors.ts'
import { Violation } from '../checks/violation.ts'
import { Counter } from './counter.ts'
import type { LibraryClient } from './library-client.ts'
import { Failure, type RedisClient, type RedisCommand, type Reply } from './redis-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

const INCREMENT = "return redis.call('incr', KEYS[1])"
const INCREMENT_SHA = createHash('sha1').update(INCREMENT).digest('hex')
/** Its first run is rolled back because of the undeclared key, and the commands behind it must wait for the second. */
const UNDECLARED = "return redis.call('incr', ARGV[1])"
/** This script first reads in other namespaces, and finds one per run. With three of them, it uses up its retries. */
const WANDERING = `for i = 2, #ARGV do redis.call('get', ARGV[i]) end ${UNDECLARED}`

/** These are the same for read-only scripts. Only their own replica learns that they must be sent again. */
const READ = "return redis.call('get', KEYS[1]) or 0"
const READ_SHA = createHash('sha1').update(READ).digest('hex')
const WANDERING_READ = "for i = 2, #ARGV do redis.call('get', ARGV[i]) end return redis.call('get', ARGV[1]) or 0"

const TTL_MS = 500

/** One operation in a pipeline. The last reply of its commands holds the value of the counter. */
interface Operation {
  readonly commands: readonly RedisCommand[]
  readonly isRead?: boolean
}

/**
 * Clients increment counters without waiting for replies, so the results show in which order that was done. The
 * commands of one connection take effect in the order in which they were sent. Some of them need the agreed time.
 */
export class WriteOrder implements Scenario {
  readonly #counters = ['', 'other:', '{tag}'].map((namespace) => new Counter(`${namespace}${APP}counter`))

  async redis(client: RedisClient): Promise<void> {
    const { random, world } = client.host
    const counter = random.pick(this.#counters)
    const all = operationsOn(counter.key)
    let after = counter.seen
    // The later pipelines arrive while the first one is in flight.
    const sent: Promise<readonly (readonly [Operation, Reply])[]>[] = []
    for (let left = 1 + random.below(3); left > 0; left--) {
      const operations = Array.from({ length: 1 + random.below(3) }, () => random.pick(all))
      sent.push(send(client, operations))
      await client.host.sleep(2 * random.next())
    }
    for (const [{ isRead }, reply] of (await Promise.all(sent)).flat()) {
      if (reply instanceof Failure) {
        if (!isRead) counter.failed(reply.isUnknown)
        continue
      }
      const value = Number(Array.isArray(reply) ? reply[0] : reply)
      if (isRead) counter.read(value, after)
      else counter.incremented(value, after)
      after = value
      world.counters.add('Redis commands in order')
    }
  }

  library(client: LibraryClient): Promise<void> {
    return this.#burst(client, async (key, needsTime) => {
      if (!needsTime) return client.db.increment(key)
      const then = [{ increment: key }, { put: `${key}:ttl`, value: '', ttlMs: TTL_MS }]
      const { results } = await client.db.transaction({ then })
      return (results[0] as { number: number }).number
    })
  }

  json(client: LibraryClient): Promise<void> {
    if (client.hasSession && client.host.random.chance(0.3)) return incrementExpiring(client)
    return this.#burst(client, (key, needsTime) => client.db.call('increment', key, needsTime))
  }

  async checkStore(inspector: Inspector): Promise<void> {
    const values = await inspector.retryUntilDone(...this.#counters.map(({ key }) => ['GET', key]))
    for (const [i, counter] of this.#counters.entries()) counter.check(Number(values[i]))
  }

  async checkJson(inspector: Inspector): Promise<void> {
    const values = await inspector.numbers(...this.#counters.map(({ key }) => key))
    for (const [i, counter] of this.#counters.entries()) counter.check(values[i] as number)
  }

  /** Calls some writes in different turns, so that several requests are in flight. */
  async #burst(client: LibraryClient, increment: (key: string, needsTime: boolean) => Promise<number>): Promise<void> {
    const { random, world, name } = client.host
    const counter = random.pick(this.#counters)
    const { key, seen } = counter
    const write = (needsTime: boolean) =>
      client.host.attempt(`increment ${key}${needsTime ? ' with time' : ''}`, increment(key, needsTime))
    const writes: Promise<number | CommandError>[] = []
    const gapMs = random.pick([0.1, 2, 20])
    for (let left = 2 + random.below(5); left > 0; left--) {
      writes.push(write(random.chance(0.5)))
      if (random.chance(0.8)) await client.host.sleep(gapMs * random.next())
    }
    let previous = 0
    for (const result of await Promise.all(writes)) {
      if (result instanceof CommandError) {
        counter.failed(result.outcome === 'unknown')
        continue
      }
      counter.incremented(result, seen)
      if (result < previous) {
        throw new Violation(
          'Order',
          `a write of ${name} overtakes an earlier one: ${key} is ${previous}, then ${result}`,
        )
      }
      previous = result
      world.counters.add('library writes in order')
    }
  }
}

function operationsOn(key: string): readonly Operation[] {
  return [
    { commands: [['INCR', key]] },
    { commands: [['GET', key]], isRead: true },
    { commands: [['MULTI'], ['INCR', key], ['SET', `${key}:ttl`, '', 'PX', TTL_MS], ['EXEC']] },
    { commands: [['EVAL', INCREMENT, 1, key]] },
    { commands: [['EVALSHA', INCREMENT_SHA, 1, key]] },
    { commands: [['EVAL', UNDECLARED, 0, key]] },
    { commands: [['EVAL', WANDERING, 0, key, 'a:1']] },
    { commands: [['MULTI'], ['EVAL', WANDERING, 0, key, 'a:1', 'b:1', 'c:1'], ['EXEC']] },
    { commands: [['EVAL_RO', READ, 1, key]], isRead: true },
    { commands: [['EVALSHA_RO', READ_SHA, 1, key]], isRead: true },
    { commands: [['EVAL', `#!lua flags=no-writes\n${WANDERING_READ}`, 0, key]], isRead: true },
    { commands: [['MULTI'], ['EVAL_RO', WANDERING_READ, 0, key, 'a:1', 'b:1'], ['EXEC']], isRead: true },
    { commands: [['MULTI'], ['INCR', key], ['EVAL_RO', WANDERING_READ, 0, key, 'c:1'], ['EXEC']] },
  ]
}

async function send(client: RedisClient, operations: readonly Operation[]): Promise<(readonly [Operation, Reply])[]> {
  const replies = await client.pipeline(operations.flatMap(({ commands }) => commands))
  return operations.map((operation) => [operation, replies.splice(0, operation.commands.length).at(-1) as Reply])
}

/** Calls a JSON command on a key that is about to expire. The call either keeps the TTL, or finds no key. */
async function incrementExpiring({ db, host }: LibraryClient): Promise<void> {
  const { random, world } = host
  const key = `${APP}expiring-${host.unique()}`
  const ttlMs = random.pick([1, 20, 5000])
  if ((await host.attempt(`put ${key}`, db.put(key, '100', { ttlMs }))) instanceof CommandError) return
  await host.sleep(40 * random.next())
  const count = await host.attempt(`increment ${key}`, db.call('increment', key, false))
  const leftMs = await host.attempt(`ttl ${key}`, db.ttl(key))
  if (count instanceof CommandError || leftMs instanceof CommandError) return
  if (count !== (leftMs === Number.POSITIVE_INFINITY ? 1 : 101)) {
    throw new Violation('Atomicity', `a call counts ${count} in ${key}, and leaves a TTL of ${leftMs}`)
  }
  world.counters.add(count === 1 ? 'calls on an expired key' : 'calls that keep a TTL')
}

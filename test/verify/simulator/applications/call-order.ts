import { CommandError, type Outcome } from '../../../../src/core/base/errors.ts'
import * as calls from '../../../../src/store/encoding/calls.ts'
import type { Transaction } from '../../../../src/store/encoding/commands.ts'
import { jsonCall } from '../../../../src/store/json/call.ts'
import { Violation } from '../checks/violation.ts'
import type { EmbeddedClient } from './embedded-client.ts'
import type { Host } from './host.ts'
import type { LibraryClient } from './library-client.ts'
import { Failure, type RedisClient, type RedisCommand } from './redis-client.ts'
import { APP, type Scenario } from './scenario.ts'

/** The value of a write, which occurs once in a run. */
const TAG = /write-[a-z]+\d+\.\d+;/

/** Its first run is rolled back because of the undeclared key. */
const UNDECLARED = "return redis.call('set', ARGV[1], ARGV[2])"

/** Only its own replica runs it, and learns that it has missed its key. The later writes must wait for that. */
const UNDECLARED_READ = "return redis.call('get', ARGV[1])"

const MAX_CALLS = 16

/** Keys with this TTL outlast the run. */
const TTL_MS = 86_400_000

/** One Redis connection, one client of the library, or one embedding application. */
interface Caller {
  /** The number of its calls so far. */
  calls: number
  /** Its last write that has taken effect. */
  last: Write | null
}

interface Write {
  readonly tag: string
  readonly caller: Caller
  /** Its place among the calls of its caller. */
  readonly number: number
  /** A plain write has an effect whenever it is applied. Others need the agreed time, or are scripts. */
  readonly isPlain: boolean
  /** The positions in the log at which it was applied. */
  readonly positions: Set<string>
  /** Its place among all applied writes; 0 if it was not applied. */
  moment: number
  outcome: Outcome | 'done'
}

interface Read {
  readonly value: unknown
  /** Whether a response was lost meanwhile, so that the read may have run twice. Such a read is not checked. */
  readonly mayBeRepeated?: boolean
  /** Whether it is a transaction, which has its place among the writes of its client, but not among its reads. */
  readonly isTransaction?: boolean
}

/** How one kind of client writes and reads. Failures resolve as a `Failure` or a `CommandError`. */
interface Commands {
  write(key: string, value: string, isPlain: boolean): Promise<unknown>
  read?(key: string): Promise<Read>
}

/**
 * Checks the promise of docs/consistency.md: the writes of a client take effect in the order of their calls, and its
 * reads see the earlier ones and no later one. The check watches the state machines, so it covers different keys, and
 * writes that have failed or whose outcome is unknown.
 */
export class CallOrder implements Scenario {
  readonly #callers = new Map<object, Caller>()
  readonly #writes = new Map<string, Write>()
  #moment = 0

  redis(client: RedisClient): Promise<void> {
    return this.#burst(client, {
      write(key, value, isPlain) {
        const set = ['SET', key, value]
        const others: RedisCommand[] = [
          [...set, 'PX', TTL_MS],
          ['EVAL', UNDECLARED, 0, key, value],
        ]
        return client.call(...(isPlain ? set : client.host.random.pick(others)))
      },
      async read(key) {
        const { host } = client
        if (host.random.chance(0.7)) return { value: await client.call('GET', key) }
        // The port has learned nothing about a new text.
        const value = await client.call('EVAL_RO', `${UNDECLARED_READ} --${host.random.below(1000)}`, 0, key)
        if (!(value instanceof Failure)) host.world.counters.add('read-only scripts among ordered writes')
        return { value }
      },
    })
  }

  async library(client: LibraryClient): Promise<void> {
    const { db, host, hasSession } = client
    if (!hasSession) return
    await this.#burst(client, {
      write: (key, value, isPlain) => host.attempt(value, db.put(key, value, isPlain ? {} : { ttlMs: TTL_MS })),
      async read(key) {
        const { lostResponses } = client
        const isTransaction = host.random.chance(0.5)
        const read = isTransaction ? db.transaction(readOf(key)).then(firstValue) : db.get(key, { consistency: 'log' })
        const value = await host.attempt(`get ${key}`, read)
        return { value, isTransaction, mayBeRepeated: client.lostResponses > lostResponses }
      },
    })
  }

  async json(client: LibraryClient): Promise<void> {
    const { db, host, hasSession } = client
    if (!hasSession) return
    await this.#burst(client, {
      write: (key, value, isPlain) => host.attempt(value, db.call('set', key, value, !isPlain)),
    })
  }

  embedded(client: EmbeddedClient): Promise<void> {
    const { host } = client
    if (host.world.options.machine === 'json') {
      return this.#burst(client, {
        write: (key, value, isPlain) => host.attempt(value, client.call(jsonCall('set', [key, value, !isPlain]))),
      })
    }
    return this.#burst(client, {
      write: (key, value, isPlain) =>
        host.attempt(value, client.call(calls.put(key, value, isPlain ? {} : { ttlMs: TTL_MS }))),
      async read(key) {
        const isTransaction = host.random.chance(0.5)
        const read = isTransaction
          ? client.read(calls.transaction(readOf(key))).then(firstValue)
          : client.call(calls.get(key))
        return { value: await host.attempt(`get ${key}`, read), isTransaction }
      },
    })
  }

  /** Some replica has applied the command at this position of the log, without rolling it back. */
  applied(position: string, command: string): void {
    const write = this.#writeOf(command)
    if (write === undefined || write.positions.has(position)) return
    write.positions.add(position)
    write.moment = ++this.#moment
    const { last } = write.caller
    if (last !== null && last.number > write.number) {
      throw new Violation('Order', `${write.tag} takes effect after the later ${last.tag}`)
    }
    write.caller.last = write
    checkCount(write)
  }

  #writeOf(text: string): Write | undefined {
    return this.#writes.get(TAG.exec(text)?.[0] ?? '')
  }

  /** Makes calls in different turns, so that several groups are in flight. All clients contend for one of the keys. */
  async #burst(client: { readonly host: Host }, commands: Commands): Promise<void> {
    const { host } = client
    const { random, name, world } = host
    const caller = this.#callers.get(client) ?? { calls: 0, last: null }
    this.#callers.set(client, caller)
    const keys = [`${APP}${name}`, `other:${APP}${name}`, `${APP}shared`].slice(0, 1 + random.below(3))
    const gapMs = random.pick([2, 20, world.options.requestTimeoutMs / 3])
    const pending: Promise<readonly [key: string, seen: Write | null | undefined, read: Read | undefined]>[] = []
    for (let left = 2 + random.below(MAX_CALLS - 1); left > 0; left--) {
      const key = random.pick(keys)
      const read = random.chance(0.3) ? commands.read?.(key) : undefined
      const call = read === undefined ? this.#write(host, caller, key, commands) : this.#read(host, caller, read)
      pending.push(call.catch((error) => void world.fail(error)).then(async (seen) => [key, seen, await read]))
      if (random.chance(0.6)) await host.sleep(gapMs * random.next())
    }
    const latest = new Map<string, Write | null>()
    const written = new Map<string, Write | null>()
    for (const [key, seen, read] of await Promise.all(pending)) {
      if (seen === undefined) continue
      const before = (read?.isTransaction ? written : latest).get(key)
      if ((seen?.moment ?? 0) < (before?.moment ?? 0)) {
        throw new Violation('Order', `${name} finds ${seen?.tag ?? 'nothing'} in ${key} after ${before?.tag}`)
      }
      if (read === undefined) written.set(key, seen)
      if (!read?.isTransaction) latest.set(key, seen)
    }
  }

  /** Resolves with the write if it was acknowledged. */
  async #write(host: Host, caller: Caller, key: string, commands: Commands): Promise<Write | undefined> {
    const [tag, number, isPlain] = [`write-${host.unique()};`, ++caller.calls, host.random.chance(0.85)]
    const write: Write = { tag, caller, number, isPlain, positions: new Set(), moment: 0, outcome: 'unknown' }
    this.#writes.set(tag, write)
    const text = tag.padEnd(host.random.pick([0, 40]), '.')
    // A call fails on a key whose value is not JSON.
    const value = host.world.options.machine === 'json' ? JSON.stringify(text) : text
    write.outcome = outcomeOf(await commands.write(key, value, isPlain))
    host.world.counters.add(`ordered writes ${write.outcome}`)
    checkCount(write)
    return write.outcome === 'done' ? write : undefined
  }

  /** Resolves with the write that the read has seen, null for none, or undefined if the read has no place. */
  async #read({ name, world }: Host, caller: Caller, read: Promise<Read>): Promise<Write | null | undefined> {
    const number = ++caller.calls
    const { value, mayBeRepeated } = await read
    if (outcomeOf(value) !== 'done' || mayBeRepeated) return undefined
    const seen = this.#writeOf(String(value)) ?? null
    if (seen?.caller === caller && seen.number > number) {
      throw new Violation('Order', `a read of ${name} sees the later ${seen.tag}`)
    }
    world.counters.add('ordered reads done')
    return seen
  }
}

function readOf(key: string): Transaction {
  return { then: [{ get: key }, { get: `${APP}unwritten` }] }
}

function firstValue({ results: [first] }: calls.TransactionResponse): unknown {
  return first !== undefined && 'value' in first && first.value ? calls.utf8(first.value) : null
}

function outcomeOf(result: unknown): Outcome | 'done' {
  if (result instanceof Failure) return result.isUnknown ? 'unknown' : 'refused'
  return result instanceof CommandError ? result.outcome : 'done'
}

function checkCount({ tag, isPlain, outcome, positions: { size } }: Write): void {
  const isTooOften = isPlain && size > (outcome === 'refused' ? 0 : 1)
  if (isTooOften || (outcome === 'done' && size === 0)) {
    throw new Violation('Exactly once', `${tag} is ${outcome}, and was applied ${size} times`)
  }
}

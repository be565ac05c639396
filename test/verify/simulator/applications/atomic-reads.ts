import { CommandError } from '../../../../src/core/base/errors.ts'
import * as calls from '../../../../src/store/encoding/calls.ts'
import type { Transaction } from '../../../../src/store/encoding/commands.ts'
import { check } from '../../linearizability/checker.ts'
import type { Model, Operation } from '../../linearizability/history.ts'
import { Violation } from '../checks/violation.ts'
import type { EmbeddedClient } from './embedded-client.ts'
import type { Host } from './host.ts'
import type { LibraryClient } from './library-client.ts'
import { Failure, RedisClient, type Reply } from './redis-client.ts'
import { APP, type Scenario } from './scenario.ts'

const KEYS = 4
const WRITES = 2
const READERS = 4
const MAX_READS = 4

/** This script does not declare its key, so a read finds it only as a writer of the namespace. */
const INCREMENT = "return redis.call('incr', ARGV[1])"

/** The index of the counter to increment, or a read of all counters. */
type Input = number | 'read'

export type CounterOperation = Operation<Input, string>

/** All counters are one object, so its linearizability is the strict serializability of the commands. */
const COUNTERS: Model<Input, string, readonly number[]> = {
  partition: () => 'counters',
  initial: new Array(KEYS).fill(0),
  key: String,
  step(before, input, output) {
    const state = before.map((count, key) => (key === input ? count + 1 : count))
    return output === null || output === String(input === 'read' ? state : state[input]) ? { state } : null
  },
  describe: (input, output) => `${input === 'read' ? input : `increment ${input}`} -> ${output ?? '?'}`,
}

/** Throws a `Violation` unless one order of the operations explains their results and respects real time. */
export function checkCounters(history: readonly CounterOperation[]): void {
  const verdict = check(COUNTERS, history)
  if (!verdict.linearizable) throw new Violation('Strict serializability', `no order explains\n${verdict.window}`)
}

/** Reads all counters at once. Resolves with anything but an array of numbers if it fails. */
type Reader = (keys: readonly string[]) => Promise<unknown>

/**
 * Each of several new counters has a writer of its own, and no two of them interfere. Meanwhile, readers read all of
 * them with `MGET` or `MULTI`, each at any replica. Half of them use a transaction or a JSON command instead, if the
 * step belongs to a client of the library or to an embedding application.
 */
export class AtomicReads implements Scenario {
  redis({ host }: RedisClient): Promise<void> {
    return host.random.chance(0.3) ? followStream(host) : readCounters(host)
  }

  library({ host, db }: LibraryClient): Promise<void> {
    return readCounters(host, 'the library', (keys) => db.transaction(getsOf(keys)).then(numbersOf))
  }

  json({ host, db }: LibraryClient): Promise<void> {
    return readCounters(host, 'a JSON command', (keys) => db.call('numbers', keys))
  }

  embedded(client: EmbeddedClient): Promise<void> {
    const read: Reader = (keys) => client.read(calls.transaction(getsOf(keys))).then(numbersOf)
    return readCounters(client.host, 'an embedding application', read)
  }
}

function getsOf(keys: readonly string[]): Transaction {
  return { then: keys.map((key) => ({ get: key })) }
}

function numbersOf({ results }: calls.TransactionResponse): number[] {
  return results.map((result) => ('value' in result && result.value ? Number(calls.utf8(result.value)) : 0))
}

function readCounters(host: Host, readerName = '', reader?: Reader): Promise<void> {
  const { world, random } = host
  // Each key has a namespace of its own.
  const keys = Array.from({ length: KEYS }, () => `${host.unique()}.${APP}counter`)
  return judge(host, keys, [...keys.keys()], async (client, input, process) => {
    if (input !== 'read') {
      const key = keys[input] as string
      return random.chance(0.3) ? client.call('EVAL', INCREMENT, 0, key) : client.call('INCR', key)
    }
    const isOwn = reader !== undefined && process % 2 === 0
    const gets = keys.map((key) => ['GET', key])
    const reply = await (isOwn
      ? host.attempt('read counters', reader(keys))
      : random.chance(0.5)
        ? client.call('MGET', ...keys)
        : client.transaction(gets))
    if (!hasFailed(reply))
      world.counters.add(isOwn ? `reads of several keys by ${readerName}` : 'reads of several keys')
    return reply
  })
}

/** The first counter is the length of a stream. Readers learn it from a blocking `XREAD`, or from `XLEN`. */
function followStream(host: Host): Promise<void> {
  const { world, random } = host
  const key = `${host.unique()}.${APP}stream`
  const withLength = (length: unknown) => [length, ...new Array(KEYS - 1).fill(0)]
  const positions = new Map<RedisClient, { readonly id: string; readonly length: number }>()
  return judge(host, [key], [0, 0], async (client, input) => {
    if (input !== 'read') {
      const replies = await client.transaction([
        ['XADD', key, '*', 'field', 'value'],
        ['XLEN', key],
      ])
      return hasFailed(replies) ? replies : (replies as Reply[])[1]
    }
    if (random.chance(0.3)) return withLength(await client.call('XLEN', key))
    const { id, length } = positions.get(client) ?? { id: '0', length: 0 }
    const reply = await client.call('XREAD', 'BLOCK', 1 + random.below(100), 'STREAMS', key, id)
    if (hasFailed(reply)) return reply
    const entries = (reply as [string, [string][]][] | null)?.[0]?.[1] ?? []
    positions.set(client, { id: entries.at(-1)?.[0] ?? id, length: length + entries.length })
    if (entries.length > 0) world.counters.add('blocking reads of a stream')
    return withLength(length + entries.length)
  })
}

function hasFailed(reply: unknown): boolean {
  return [reply].flat().some((part) => part instanceof Failure || part instanceof CommandError)
}

/** Runs a writer for each of the given counters beside the readers, checks their history, and deletes the keys. */
async function judge(
  host: Host,
  keys: readonly string[],
  written: readonly number[],
  send: (client: RedisClient, input: Input, process: number) => Promise<unknown>,
): Promise<void> {
  const { world, random } = host
  const connect = () => new RedisClient(host, random.pick(world.members), world.options.requestTimeoutMs)
  const pauseMs = random.pick([1, 5, 20])
  const history: CounterOperation[] = []
  let moment = 0
  const repeat = async (input: Input, process: number) => {
    const client = connect()
    for (let left = input === 'read' ? MAX_READS : WRITES; left > 0 && client.isOpen; left--) {
      await host.sleep(2 * pauseMs * random.next())
      const called = { process, input, calledAt: ++moment }
      const reply = await send(client, input, process)
      if (hasFailed(reply)) {
        if (input !== 'read') history.push({ ...called, output: null, returnedAt: Number.POSITIVE_INFINITY })
        break
      }
      history.push({ ...called, output: String([reply].flat().map(Number)), returnedAt: ++moment })
    }
    client.close()
  }
  await Promise.all([...written, ...new Array<Input>(READERS).fill('read')].map(repeat))
  checkCounters(history)
  const cleaner = connect()
  await cleaner.call('DEL', ...keys)
  cleaner.close()
}

import { check } from '../../linearizability/checker.ts'
import type { Model, Operation } from '../../linearizability/history.ts'
import { Violation } from '../checks/violation.ts'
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

/**
 * Each of several new counters has a writer of its own, and no two of them interfere. Meanwhile, readers read all of
 * them with `MGET` or `MULTI`. Each client connects to any replica.
 */
export class AtomicReads implements Scenario {
  async redis(owner: RedisClient): Promise<void> {
    const { host } = owner
    const { world, random } = host
    // Each key has a namespace of its own.
    const keys = Array.from({ length: KEYS }, () => `${host.unique()}.${APP}counter`)
    const pauseMs = random.pick([1, 5, 20])
    const history: CounterOperation[] = []
    let moment = 0
    const send = (client: RedisClient, input: Input): Promise<Reply> => {
      if (input === 'read')
        return random.chance(0.5) ? client.call('MGET', ...keys) : client.transaction(keys.map((key) => ['GET', key]))
      const key = keys[input] as string
      return random.chance(0.3) ? client.call('EVAL', INCREMENT, 0, key) : client.call('INCR', key)
    }
    const repeat = async (input: Input, process: number) => {
      const client = new RedisClient(host, random.pick(world.members), world.options.requestTimeoutMs)
      for (let left = input === 'read' ? MAX_READS : WRITES; left > 0 && client.isOpen; left--) {
        await host.sleep(2 * pauseMs * random.next())
        const called = { process, input, calledAt: ++moment }
        const reply = await send(client, input)
        const parts = [reply].flat()
        if (parts.some((part) => part instanceof Failure)) {
          if (input !== 'read') history.push({ ...called, output: null, returnedAt: Number.POSITIVE_INFINITY })
          break
        }
        history.push({ ...called, output: String(parts.map(Number)), returnedAt: ++moment })
        if (input === 'read') world.counters.add('reads of several keys')
      }
      client.close()
    }
    await Promise.all([...keys.keys(), ...new Array<Input>(READERS).fill('read')].map(repeat))
    checkCounters(history)
    await owner.call('DEL', ...keys)
  }
}

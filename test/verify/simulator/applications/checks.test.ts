import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Random } from '../../../support/random.ts'
import { throws } from '../../../support/throws.ts'
import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { Counters } from '../counters.ts'
import { type CounterOperation, checkCounters } from './atomic-reads.ts'
import { Counter } from './counter.ts'
import { Queues } from './queues.ts'
import type { RedisClient } from './redis-client.ts'
import type { Inspector } from './scenario.ts'

const test = suite('the checks of the applications')

test('a counter that falls, or that has lost an acknowledged increment, is a violation', () => {
  const counter = new Counter('n')
  counter.incremented(1, 0)
  counter.incremented(2, 1)
  counter.failed(true)
  throws(() => counter.read(1, 2), [Violation, /^Order/])
  throws(() => counter.check(1), [Violation, /^Exactly once/])
  throws(() => counter.check(4), [Violation, /^Exactly once/])
  counter.check(2)
  counter.check(3)
})

test('two reads that see two independent writes in opposite orders are a violation, although each alone is not', () => {
  const during = { process: 0, calledAt: 0, returnedAt: 1 }
  const writes = [0, 1].map((input) => ({ ...during, input, output: '1' }))
  const reads = ['1,0,0,0', '0,1,0,0'].map((output): CounterOperation => ({ ...during, input: 'read', output }))
  for (const read of reads) checkCounters([...writes, read])
  throws(() => checkCounters([...writes, ...reads]), [Violation, /^Strict serializability/])
})

test('a job that is gone although every pop got its reply is a violation', async () => {
  const queues = new Queues({ counters: new Counters() } as World)
  let jobs = 0
  const host = { random: new Random(1), unique: () => `redis0.${++jobs}` }
  const client = {
    host,
    call: async () => 1,
    overlap: async (pops: unknown[]) => pops.map(() => null),
  } as unknown as RedisClient
  while (jobs === 0) await queues.redis(client)
  const inspector = { retryUntilDone: async () => [[], []], sleep: async () => {} } as unknown as Inspector
  const error = await queues.checkStore(inspector).catch((caught) => caught)
  assert.match(String(error?.message), /^Jobs: .* are lost/)
})

test.run()

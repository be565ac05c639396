import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as assert from 'uvu/assert'
import { COMMAND_LIMITS } from '../../../../../src/consensus/execution/allowance.ts'
import { Budget, UNLIMITED } from '../../../../../src/consensus/execution/batch-execution.ts'
import { encodeGroup } from '../../../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../../../src/consensus/execution/machine.ts'
import { ResultReader, Status } from '../../../../../src/consensus/execution/results.ts'
import { realClock } from '../../../../../src/consensus/node/base/clock.ts'
import { MaxAllowances } from '../../../../../src/consensus/node/base/max-allowances.ts'
import { ANY_REQUESTER, type Respond } from '../../../../../src/consensus/node/base/requests.ts'
import type { OwnedRead } from '../../../../../src/consensus/node/clients/reads/read-groups.ts'
import { Reads } from '../../../../../src/consensus/node/clients/reads/reads.ts'
import { ErrorCode } from '../../../../../src/core/base/errors.ts'
import { FootprintBuilder } from '../../../../../src/core/engine/footprint.ts'
import { getCommand } from '../../../../../src/store/encoding/commands.ts'
import { sizesCommand } from '../../../../../src/store/encoding/queries.ts'
import { KeyValueMachine } from '../../../../../src/store/key-value/machine.ts'
import { testBudget } from '../../../../support/clusters/test-budget.ts'
import { MeteredMachine, type Needs, needing } from '../../../../support/machines/metered-machine.ts'
import { suite } from '../../../../support/suite.ts'

const test = suite('groups of reads')

const TURNS = 500
const READS_PER_TURN = 10

/** Reads, and what they have asked the core for since the last turn. */
function openReads(machine: StateMachine = new KeyValueMachine()) {
  const opened = {
    asked: [] as readonly OwnedRead[],
    submit: (keys: readonly string[], respond: Respond) =>
      opened.reads.submit(encodeGroup(keys.map((key) => getCommand(key))), 0, null, respond),
    reads: new Reads(
      {
        options: {
          maxAllowances: new MaxAllowances(COMMAND_LIMITS),
          memoryBudget: testBudget({ requestTimeoutMs: 1e9 }),
          machine,
          clock: realClock,
          requestTimeoutMs: 1e9,
        },
        core: {
          read(reads: readonly OwnedRead[]) {
            opened.asked = reads
          },
          countUnwritten: () => 0,
          unexecutedWriters: () => new Float64Array(0),
          executed: { vector: [] },
          peers: { floorMs: 0 },
        },
        expiries: { stampTime: () => null, seesDue: () => false },
        listings: { holds: () => false },
        readUpTo() {},
        arm() {},
      },
      () => assert.unreachable('a read went through the log'),
    ),
  }
  return opened
}

test('a group is served when all of its keys may be read, in whichever order', () => {
  for (const first of [0, 1]) {
    const opened = openReads()
    const responses: number[][] = []
    opened.submit(['a', 'b'], (response) => {
      const reader = new ResultReader(response.outcome === 'done' ? response.results : new Uint8Array())
      const statuses: number[] = []
      while (reader.next()) statuses.push(reader.status)
      responses.push(statuses)
    })
    opened.reads.turn()
    for (const at of [first, 1 - first]) {
      opened.asked[at]?.finished()
      opened.reads.run(UNLIMITED)
    }
    assert.equal(responses, [[Status.applied, Status.applied]])
  }
})

test('a read waits for its own key, although the machine hashes another one while it stamps', () => {
  const hashOfRead = (stamp: () => void) => {
    const opened = openReads(Object.defineProperty(new KeyValueMachine(), 'timestamps', { value: { stamp } }))
    opened.submit(['a'], () => {})
    opened.reads.turn()
    return opened.asked.map(({ lo, hi }) => [lo, hi])
  }
  assert.equal(
    hashOfRead(() => new FootprintBuilder().read('b')),
    hashOfRead(() => {}),
  )
})

test('served groups are released, although there are always more to serve', async () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  const opened = openReads()
  const { reads } = opened
  const waiters: WeakRef<() => void>[] = []
  const submit = (key: string): void => {
    const respond = (): void => {}
    waiters.push(new WeakRef(respond))
    opened.submit([key], respond)
  }
  submit('one more than ever gets a response')
  for (let turn = 0; turn < TURNS; turn++) {
    for (let i = 0; i < READS_PER_TURN; i++) submit(`${turn} ${i}`)
    reads.turn()
    for (const read of opened.asked) read.finished()
    const budget = new Budget({ work: 1, ms: 1e9, now: () => 0 })
    for (let i = 0; i < READS_PER_TURN; i++) {
      budget.renew()
      reads.run(budget)
    }
    assert.ok(reads.pending)
  }
  opened.asked = []
  // Until this turn of the event loop ends, every target of a WeakRef is kept.
  await new Promise((resolve) => setImmediate(resolve))
  collect()
  const kept = waiters.filter((waiter) => waiter.deref() !== undefined).length
  assert.is(reads.counts.complete, TURNS * READS_PER_TURN)
  // The last read of each part of the hash is kept.
  assert.ok(kept < waiters.length / 2, `${kept} of ${waiters.length} are kept`)
})

test('a request submitted from the callback of an abandoned read is not abandoned with it', () => {
  const { reads, submit } = openReads()
  const outcomes: string[] = []
  const ask = (key: string) =>
    submit([key], ({ outcome }) => {
      outcomes.push(`${key} ${outcome}`)
      // Like a Redis client with a long pipeline, submit the next commands immediately.
      if (outcomes.length < 5) ask(`behind ${key}`)
    })
  ask('a')
  reads.abandon(ErrorCode.timeout, 'the process of the replica was paused during the request')
  assert.equal(outcomes, ['a unknown'])
  assert.is(reads.waiting, 1)
})

test('a served group is not retained through its key, which would retain the reply of its client', async () => {
  setFlagsFromString('--expose-gc')
  const opened = openReads()
  const clients = [0, 1].map(() => {
    const respond = () => {}
    opened.submit(['a'], respond)
    return new WeakRef(respond)
  })
  opened.reads.turn()
  for (const read of opened.asked) read.finished()
  opened.reads.run(UNLIMITED)
  await new Promise(setImmediate)
  runInNewContext('gc')()
  assert.equal([opened.asked.length, ...clients.map((client) => client.deref())], [1, undefined, undefined])
})

test('a small read does not wait for all the expensive reads before it', () => {
  const opened = openReads(new MeteredMachine())
  const served: string[] = []
  const submit = (name: string, needs: Needs) =>
    opened.reads.submit(encodeGroup([needing({ ...needs, reads: true })]), 0, null, () => served.push(name))
  for (let i = 0; i < 10; i++) submit('expensive', { work: 20e6 })
  submit('small', {})
  opened.reads.turn()
  for (const read of opened.asked) read.finished()
  opened.reads.run(UNLIMITED)
  assert.equal([served.indexOf('small'), served.length], [1, 11])
})

test('the query of a client that has disconnected is not evaluated', () => {
  const { reads } = openReads()
  const budget = testBudget({ requestTimeoutMs: 1e9 })
  const accounts = [budget.open(), budget.open()]
  const outcomes: string[] = []
  const respond: Respond = (response) => void outcomes.push(response.outcome === 'done' ? 'done' : response.code)
  for (const account of accounts)
    reads.query(encodeGroup([sizesCommand()]), 'stale', respond, { ...ANY_REQUESTER, account })
  accounts[0]?.close()
  for (const _ of accounts) reads.background()
  assert.equal(outcomes, ['closed', 'done'])
})

test.run()

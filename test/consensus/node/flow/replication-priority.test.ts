import { mock } from 'node:test'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { ResultWriter } from '../../../../src/consensus/execution/results.ts'
import { encodeWatch, FROM_PRESENT } from '../../../../src/consensus/execution/watch.ts'
import { realClock } from '../../../../src/consensus/node/base/clock.ts'
import { MaxAllowances } from '../../../../src/consensus/node/base/max-allowances.ts'
import { ANY_REQUESTER, type Respond } from '../../../../src/consensus/node/base/requests.ts'
import { Reads } from '../../../../src/consensus/node/clients/reads/reads.ts'
import { Watches } from '../../../../src/consensus/node/clients/watches/watches.ts'
import { MemoryBudget } from '../../../../src/consensus/node/flow/memory-budget.ts'
import { ExecutedSet } from '../../../../src/consensus/protocol/executed.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { sizesCommand } from '../../../../src/store/encoding/queries.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('replication has priority over queries and watches')

const TURN_MS = 10
const TIMEOUT_MS = 2000
const CROWD = 20
const QUERY = encodeGroup([sizesCommand()])

/** The queries and watches of a lagging replica that is never idle. Each result takes `resultMs` to build. */
async function laggingReplica(resultMs: number, valueBytes = 1) {
  const time = new VirtualTime()
  const machine = new KeyValueMachine()
  const put = putCommand('key', 'x'.repeat(valueBytes))
  machine.apply(put, 0, put.length, new ResultWriter().begin())
  const spies = [mock.method(machine.keyspace.queries, 'evaluate'), mock.method(machine.watches, 'each')]
  const built = () => spies.reduce((sum, spy) => sum + spy.mock.callCount(), 0)
  const now = () => time.now + resultMs * built()
  const soon = (action: () => void) => time.after(0, action)
  const clock = { ...realClock, now, idle: () => 0, soon, after: time.after.bind(time) }
  const memoryBudget = new MemoryBudget({ clock, requestTimeoutMs: TIMEOUT_MS })
  const executed = new ExecutedSet(3)
  const core = { read() {}, readUpTo() {}, countUnwritten: () => 0, executed, peers: { floorMs: 0 } }
  let isArmed = false
  const arm = () => {
    isArmed = true
  }
  const common = { core, machine, clock, memoryBudget, arm, requestTimeoutMs: TIMEOUT_MS }
  const reads = new Reads({ ...common, maxAllowances: new MaxAllowances(), time: () => null })
  const identity = { epoch: 0, clusterId: () => 'ab'.repeat(16), random: () => 0 }
  const watches = new Watches({ ...common, ...identity, executor: { unfinished: null }, broadcast() {} })
  const outcomes: string[] = []
  const respond: Respond = (response) => void outcomes.push(response.outcome === 'done' ? 'done' : response.code)
  const replica = {
    memoryBudget,
    outcomes,
    query(requester = ANY_REQUESTER): void {
      reads.query(QUERY, 'stale', respond, requester)
      arm()
    },
    watch: () => watches.submit(encodeWatch(new Uint8Array(0), FROM_PRESENT), respond),
    poll: () => reads.poll(now()),
    /** Runs the turns that are requested within this time, and returns the number of results built so far. */
    async run(ms: number, { isLagging = true } = {}): Promise<number> {
      for (const endMs = time.now + ms; time.now < endMs; await time.run(time.now + TURN_MS)) {
        memoryBudget.scheduler.update(isLagging)
        if (!isArmed) continue
        isArmed = false
        watches.turned(now())
        reads.background()
      }
      return built()
    },
  }
  await replica.run(200)
  return replica
}

const times = (count: number, outcome: string) => Array<string>(count).fill(outcome)

for (const kind of ['query', 'watch'] as const) {
  test(`one expensive ${kind} is evaluated per second, and the rest when the replica has caught up`, async () => {
    const replica = await laggingReplica(10, 100_000)
    for (let i = 0; i < CROWD; i++) replica[kind]()
    assert.is(await replica.run(500), 1)
    // A watch that gets the reservation of a slice is served in addition.
    assert.is(await replica.run(2000), kind === 'query' ? 3 : 5)
    await replica.run(1000, { isLagging: false })
    assert.equal(replica.outcomes, times(CROWD, 'done'))
  })
}

test('cheap queries do not pause', async () => {
  const replica = await laggingReplica(1)
  for (let count = 1; count <= CROWD; count++) {
    replica.query()
    assert.is(await replica.run(TURN_MS), count)
  }
})

test('watches with small responses do not pause, however long they take', async () => {
  const replica = await laggingReplica(10)
  for (let i = 0; i < CROWD; i++) replica.watch()
  await replica.run(CROWD * TURN_MS)
  assert.equal(replica.outcomes, times(CROWD, 'done'))
})

test('paused queries time out, and are not evaluated afterwards', async () => {
  const replica = await laggingReplica(10)
  for (let i = 0; i < CROWD; i++) replica.query()
  await replica.run(TIMEOUT_MS)
  replica.poll()
  assert.is(await replica.run(1000, { isLagging: false }), 3)
  assert.equal(replica.outcomes, [...times(3, 'done'), ...times(CROWD - 3, 'timeout')])
})

test('the query of a client that has disconnected is not evaluated', async () => {
  const replica = await laggingReplica(0)
  const accounts = [replica.memoryBudget.open(), replica.memoryBudget.open()]
  for (const account of accounts) replica.query({ ...ANY_REQUESTER, account })
  accounts[0]?.close()
  assert.equal([await replica.run(TURN_MS), replica.outcomes], [1, ['closed', 'done']])
})

test.run()

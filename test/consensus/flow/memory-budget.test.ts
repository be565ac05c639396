import { spawnSync } from 'node:child_process'
import { setImmediate as turn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Account, CONNECTION_BYTES, NO_QUEUE } from '../../../src/consensus/flow/memory-budget.ts'
import { VirtualTime } from '../../../src/testing/memory/virtual-time.ts'
import { testBudget } from '../../support/clusters/test-budget.ts'

const test = suite('the memory budget')

const MIB = 1 << 20

/** A budget of 96 MiB, of which 32 MiB are shared. No timer fires sooner than after `iterationMs`. */
function setUp(iterationMs = 0, writeRoom = NO_QUEUE.writeRoom) {
  const time = new VirtualTime()
  const after = (ms: number, act: () => void) => time.after(Math.max(ms, iterationMs), act)
  const clock = { now: () => time.now, soon: (act: () => void) => time.after(0, act), after }
  const budget = testBudget({ clientBudgetBytes: 96 * MIB, requestTimeoutMs: 2000, clock }, () => ({
    ...NO_QUEUE,
    writeRoom,
  }))
  const events: string[] = []
  const connect = (name: string, mib = 0, pinnedBytes = () => Number.POSITIVE_INFINITY) => {
    const account = budget.open({ extraBytes: 0, pinnedBytes, disconnect: () => events.push(`-${name}`) })
    if (mib > 0) account.take(mib * MIB - CONNECTION_BYTES)
    return account
  }
  const ask = (name: string, account: Account, mib: number) => account.reserve(mib * MIB, () => events.push(`+${name}`))
  /** Returns the grants (+) and disconnections (-) of that time. */
  const pass = async (ms: number) => {
    await time.run(time.now + ms)
    return events.splice(0).join(' ')
  }
  return { budget, time, events, connect, ask, pass }
}

test('reservations wait in order of arrival, and a later one that would fit does not overtake', async () => {
  const { budget, connect, ask, pass } = setUp()
  const [full, overdrawer] = [connect('full', 30), connect('overdrawer')]
  assert.ok(ask('overdrawer', overdrawer, 3))
  assert.not.ok(ask('a', connect('a'), 8))
  full.release(4 * MIB)
  assert.not.ok(ask('b', connect('b'), 1))
  assert.is(await pass(100), '')
  full.close()
  assert.is(await pass(0), '+a +b')
  assert.is(budget.metrics.budgetUsedBytes, 12 * MIB + 3 * CONNECTION_BYTES)
  assert.equal([budget.metrics.budgetWaits, budget.metrics.budgetWaiting], [2, 0])
})

test('accounts take turns with their large replies', async () => {
  const { budget, events, connect, pass } = setUp()
  const [full, a, b] = [connect('full', 90), connect('a'), connect('b')]
  for (const [name, account] of Object.entries({ a1: a, a2: a, a3: a, b1: b })) {
    const room = budget.reserveReply(() => {
      events.push(name)
      room.close()
    }, account)
  }
  full.close()
  assert.is(await pass(0), 'a1 b1 a2 a3')
})

test('the replies of a client that has left stop waiting, and take no memory', async () => {
  const { budget, connect, pass } = setUp()
  const [full, gone] = [connect('full', 90), connect('gone')]
  const rooms = [1, 2, 3].map(() => budget.reserveReply(() => {}, gone))
  gone.close()
  await pass(0)
  assert.not.ok(rooms.some(({ isWaiting }) => isWaiting))
  assert.is(budget.metrics.budgetUsedBytes, full.bytes + CONNECTION_BYTES)
})

test('a client that leaves after a wait is garbage at once, because its buffers no longer count', async () => {
  const { connect, ask, pass } = setUp()
  const [full, gone] = [connect('full', 90), connect('gone')]
  const client = new WeakRef(gone.client as object)
  assert.not.ok(ask('gone', gone, 3))
  full.close()
  assert.is(await pass(0), '+gone')
  gone.close()
  setFlagsFromString('--expose-gc')
  await turn()
  runInNewContext('gc')()
  assert.equal([gone.isClosed, client.deref()], [true, undefined])
})

test('half-read requests complete one after another, and none is disconnected', async () => {
  const { budget, time, connect, pass } = setUp()
  let completed = 0
  for (const account of Array.from({ length: 40 }, (_, at) => connect(`${at}`, 1))) {
    const read = (left: number): void => {
      if (left === 0) {
        completed++
        account.close()
      } else if (account.reserve(MIB, () => read(left - 1))) time.after(10, () => read(left - 1))
    }
    read(3)
  }
  assert.is(await pass(60_000), '')
  assert.is(completed, 40)
  assert.is(budget.metrics.budgetUsedBytes, 0)
})

test('one iteration admits only the uploads that the queue has room for, even if each ends at once', async () => {
  const { connect, pass } = setUp(0, { bytes: 8 * MIB, flightMs: 100 })
  let served = 0
  for (const account of Array.from({ length: 200 }, (_, at) => connect(`${at}`))) {
    const serve = () => {
      served++
      account.close()
    }
    if (account.reserve(MIB, serve, MIB)) serve()
  }
  assert.is(served, 8)
  assert.is(await pass(0), '')
  assert.is(served, 200)
})

test('a slow upload keeps the next one out for one flight, and a full queue for half a second', async () => {
  const room = { bytes: MIB, flightMs: 100 }
  const { events, connect, pass } = setUp(0, room)
  for (const name of 'abc') connect(name).reserve(MIB, () => events.push(name), MIB)
  assert.equal([await pass(100), await pass(20)], ['', 'b'])
  room.bytes = 0
  assert.equal([await pass(450), await pass(500)], ['', 'c'])
})

test('long iterations of the event loop do not make an upload count as slow', async () => {
  const { events, connect, pass } = setUp(20, { bytes: MIB, flightMs: 0 })
  for (const name of 'abc') connect(name).reserve(MIB, () => events.push(name), MIB)
  assert.equal([await pass(300), await pass(40)], ['', 'b'])
})

test('a small account and one largest reply have room while large requests wait', async () => {
  const { budget, connect, ask, pass } = setUp()
  connect('full', 32)
  assert.ok(ask('overdrawer', connect('overdrawer'), 4))
  assert.not.ok(ask('large', connect('large'), 1))
  const [reply, next] = [budget.reserveReply(() => {}), budget.reserveReply(() => {})]
  assert.equal([reply.isWaiting, next.isWaiting], [false, true])
  assert.ok(ask('small', connect('small'), 1 / 16))
  reply.close()
  assert.not.ok(budget.hasReplyRoom, 'a new reply does not overtake one that waits')
  await pass(0)
  assert.not.ok(next.isWaiting)
})

test('the clients that pin the most are disconnected once another has stalled, until the rest pin little', async () => {
  const { connect, ask, pass } = setUp()
  connect('awaits the replica', 30, () => 0)
  for (const mib of [5, 29, 20]) connect(`${mib}`, mib)
  assert.is(await pass(60_000), '')
  assert.not.ok(ask('waiter', connect('waiter'), 5))
  assert.equal([await pass(2400), await pass(200)], ['', '-29 -20 +waiter'])
})

test('a client that frees what it pins now and then stays connected', async () => {
  const { connect, ask, pass } = setUp()
  const reader = connect('reader', 45)
  connect('awaits the replica', 45, () => 0)
  assert.not.ok(ask('waiter', connect('waiter'), 5))
  for (let round = 0; round < 10; round++) {
    const { bytes } = reader
    reader.release(bytes)
    reader.take(bytes)
    assert.is(await pass(1000), '')
  }
})

test('uploads do not hide unread output that keeps replies waiting', async () => {
  const { budget, connect, pass } = setUp()
  const writer = connect('writer', 60)
  const room = budget.reserveReply(() => {})
  for (let round = 0; round < 6; round++) {
    if (writer.reserve(MIB, () => {}, MIB)) writer.release(MIB)
    writer.uploaded()
    await pass(500)
  }
  assert.equal([writer.isClosed, room.isWaiting], [true, false])
})

test('a client is not spared because it waits itself', async () => {
  const { connect, ask, pass } = setUp()
  connect('awaits the replica', 10, () => 0)
  assert.not.ok(ask('a', connect('a', 80), 4))
  assert.is(await pass(3000), '-a')
})

test('clients that wait for each other and pin nothing go on, one at a time', async () => {
  const { connect, ask, pass } = setUp()
  const [a, b] = [connect('a', 44, () => 0), connect('b', 45, () => 0)]
  assert.not.ok(ask('a', a, 1) || ask('b', b, 1))
  assert.is(await pass(60_000), '+a')
  a.close()
  assert.is(await pass(0), '+b')
})

test('a double release fails a test, but a replica only warns', () => {
  const url = (path: string) => JSON.stringify(new URL(path, import.meta.url))
  const run = (prelude: string) => {
    const program = `${prelude}
      const { MemoryBudget } = await import(${url('../../../src/consensus/flow/memory-budget.ts')})
      const account = new MemoryBudget({ commandLimits: {} }).open()
      account.take(5)
      account.release(5)
      account.release(5)`
    const options = [...process.execArgv, '--input-type=module', '--eval', program]
    const { status, stderr } = spawnSync(process.execPath, options, { encoding: 'utf8' })
    assert.match(stderr, 'invariant violated: released 5 of 0 bytes of an account')
    return status
  }
  assert.equal([run(''), run(`await import(${url('../../support/accounts.ts')})`)], [0, 1])
})

test('bytes that cannot wait disconnect the largest account at the limit', () => {
  const { budget, events, connect } = setUp()
  const [largest, other] = [connect('largest', 50), connect('other', 46)]
  assert.equal(events, [])
  other.take(1)
  assert.equal(events, ['-largest'])
  largest.take(MIB)
  largest.release(MIB)
  assert.is(budget.metrics.budgetUsedBytes, 46 * MIB + 1)
})

test('idle connections leave room for requests', () => {
  const { budget, connect, ask } = setUp()
  let count = 0
  for (; budget.hasConnectionRoom; count++) connect('idle')
  assert.is(count, 3584)
  assert.ok(ask('large', connect('large'), 3))
  assert.not.ok(budget.isSpent)
})

test.run()

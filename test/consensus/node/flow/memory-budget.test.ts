import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CONNECTION_BYTES, type Holder, MemoryBudget } from '../../../../src/consensus/node/flow/memory-budget.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'

const test = suite('the memory budget')

const MIB = 1 << 20

/** A budget of 96 MiB, of which 32 MiB are shared. */
function setUp() {
  const time = new VirtualTime()
  const clock = { now: () => time.now, soon: (act: () => void) => time.after(0, act), after: time.after.bind(time) }
  const budget = new MemoryBudget({ clientBudgetBytes: 96 * MIB, requestTimeoutMs: 2000, clock })
  const events: string[] = []
  const connect = (name: string, mib = 0) => {
    const holder = budget.open(() => events.push(`-${name}`))
    if (mib > 0) holder.take(mib * MIB - CONNECTION_BYTES)
    return holder
  }
  const ask = (name: string, holder: Holder, mib: number) => holder.reserve(mib * MIB, () => events.push(`+${name}`))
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

test('waiting replies that take long to build leave two thirds of the time to other work', async () => {
  const time = new VirtualTime()
  let busyUntilMs = 0
  const now = () => Math.max(time.now, busyUntilMs)
  const after = (ms: number, act: () => void) => time.after(now() - time.now + ms, act)
  const clock = { now, after, soon: (act: () => void) => after(0, act) }
  const budget = new MemoryBudget({ clientBudgetBytes: 96 * MIB, requestTimeoutMs: 2000, clock })
  const full = budget.open()
  full.take(90 * MIB)
  const startsMs: number[] = []
  for (const buildMs of [200, 1, 1, 2000, 1]) {
    const holder = budget.open()
    const build = () => {
      startsMs.push(now())
      busyUntilMs = now() + buildMs
      holder.close()
    }
    // After a long command, a replica starts no other for two iterations.
    holder.reserveReply(() => clock.soon(() => clock.soon(() => clock.soon(build))))
  }
  full.close()
  await time.run(10_000)
  assert.equal(startsMs, [0, 600, 601, 602, 3602])
})

test('half-read requests complete one after another, and none is disconnected', async () => {
  const { budget, time, connect, pass } = setUp()
  let completed = 0
  for (const holder of Array.from({ length: 40 }, (_, at) => connect(`${at}`, 1))) {
    const read = (left: number): void => {
      if (left === 0) {
        completed++
        holder.close()
      } else if (holder.reserve(MIB, () => read(left - 1))) time.after(10, () => read(left - 1))
    }
    read(3)
  }
  assert.is(await pass(60_000), '')
  assert.is(completed, 40)
  assert.is(budget.metrics.budgetUsedBytes, 0)
})

test('one turn grants little more than the shared part, even if each request is released at once', async () => {
  const { connect, pass } = setUp()
  let served = 0
  for (const holder of Array.from({ length: 200 }, (_, at) => connect(`${at}`))) {
    const serve = () => {
      served++
      holder.close()
    }
    if (holder.reserve(MIB, serve)) serve()
  }
  assert.is(served, 33)
  assert.is(await pass(0), '')
  assert.is(served, 200)
})

test('a small holder and one largest reply have room while large requests wait', async () => {
  const { budget, connect, ask, pass } = setUp()
  connect('full', 32)
  assert.ok(ask('overdrawer', connect('overdrawer'), 4))
  assert.not.ok(ask('large', connect('large'), 1))
  const [reply, next] = [budget.open(), budget.open()]
  assert.ok(reply.reserveReply(() => {}))
  assert.not.ok(budget.hasReplyRoom)
  assert.not.ok(next.reserveReply(() => {}))
  assert.ok(ask('small', connect('small'), 1 / 16))
  reply.close()
  assert.not.ok(budget.hasReplyRoom, 'a new reply does not overtake one that waits')
  await pass(0)
  assert.is(next.bytes, 32 * MIB)
})

test('only the largest stalled holder is disconnected, and only once another has waited', async () => {
  const { budget, connect, ask, pass } = setUp()
  const slow = connect('slow', 30)
  connect('smaller', 25)
  connect('stalled', 29)
  connect('idle')
  assert.is(await pass(60_000), '')
  assert.not.ok(ask('waiter', connect('waiter'), 5))
  const seen = []
  for (let at = 0; at < 8; at++) {
    slow.transferred(MIB)
    seen.push(await pass(500))
  }
  assert.equal(seen, ['', '', '', '', '-stalled +waiter', '', '', ''])
  assert.is(budget.metrics.budgetDisconnections, 1)
})

test('a holder that waits itself is disconnected only if no other can release anything', async () => {
  const { budget, connect, ask, pass } = setUp()
  const own = budget.open()
  own.take(10 * MIB)
  assert.not.ok(ask('a', connect('a', 80), 4))
  assert.is(await pass(60_000), '')
  own.close()
  assert.is(await pass(60_000), '+a')
})

test('holders that all wait for each other lose the largest', async () => {
  const { connect, ask, pass } = setUp()
  const [a, b] = [connect('a', 44), connect('b', 45)]
  assert.not.ok(ask('a', a, 1) || ask('b', b, 1))
  assert.is(await pass(60_000), '-b +a')
})

test('bytes that cannot wait disconnect the largest holder at the limit', () => {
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

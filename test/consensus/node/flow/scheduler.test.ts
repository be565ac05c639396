import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MemoryBudget } from '../../../../src/consensus/node/flow/memory-budget.ts'
import { Scheduler } from '../../../../src/consensus/node/flow/scheduler.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'

const test = suite('the scheduler')

function setUp() {
  const time = new VirtualTime()
  let idleMs = 0
  const soon = (action: () => void) => time.after(0, action)
  const clock = { now: () => time.now, idle: () => idleMs, soon, after: time.after.bind(time) }
  const budget = new MemoryBudget({ requestTimeoutMs: 2000, clock })
  const { scheduler } = budget
  /** Lets time pass in turns of 10 ms, of which the event loop is idle for this share. */
  const pass = async (ms: number, { isLagging = true, idleShare = 0 } = {}) => {
    for (const endMs = time.now + ms; time.now < endMs; idleMs += 10 * idleShare) {
      scheduler.update(isLagging)
      await time.run(time.now + 10)
    }
  }
  return { time, budget, scheduler, pass }
}

test('time is scarce only while the replica lags and is saturated', async () => {
  const { time, scheduler, pass } = setUp()
  const isScarceAfter = async (options: Parameters<typeof pass>[1]) => {
    await pass(250, options)
    return scheduler.isScarce
  }
  assert.not.ok(await isScarceAfter({ isLagging: false }))
  assert.ok(await isScarceAfter({ idleShare: 0.4 }))
  assert.not.ok(await isScarceAfter({ idleShare: 0.6 }))
  assert.ok(await isScarceAfter({ idleShare: 0 }))
  await time.run(time.now + 2000)
  assert.not.ok(scheduler.isScarce, 'a member that has ended leaves no shortage behind')
})

test('pipelines get a slice each second while time is scarce, and go on when the replica has caught up', async () => {
  const { time, scheduler, pass } = setUp()
  const slicesMs: number[] = []
  const slice = () => {
    if (slicesMs.push(time.now) < 4) time.after(0, () => scheduler.add(slice))
  }
  await pass(200)
  scheduler.add(slice)
  await pass(2500)
  await pass(2000, { isLagging: false })
  assert.equal(slicesMs, [1000, 2000, 2710, 2710])
})

test('large replies take turns while time is scarce, although memory is not', async () => {
  const { time, budget, pass } = setUp()
  await pass(200)
  assert.not.ok(budget.hasReplyRoom)
  const grantsMs: number[] = []
  for (let count = 0; count < 3; count++) {
    const room = budget.reserveReply(() => {
      grantsMs.push(time.now)
      room.close()
    })
  }
  await pass(1500)
  await pass(100, { isLagging: false })
  assert.equal([grantsMs, budget.hasReplyRoom], [[1000, 1710, 1710], true])
})

test('waiting replies that take long to build leave two thirds of the time to other work', async () => {
  const time = new VirtualTime()
  let busyUntilMs = 0
  const now = () => Math.max(time.now, busyUntilMs)
  const after = (ms: number, act: () => void) => time.after(now() - time.now + ms, act)
  const clock = { now, after, soon: (act: () => void) => after(0, act) }
  const budget = new MemoryBudget({ requestTimeoutMs: 2000, clock })
  const full = budget.holdReply(budget.limitBytes)
  const startsMs: number[] = []
  for (const buildMs of [200, 1, 1, 2000, 1]) {
    const build = () => {
      startsMs.push(now())
      busyUntilMs = now() + buildMs
      room.close()
    }
    // After a long command, a replica starts no other for two iterations.
    const room = budget.reserveReply(() => clock.soon(() => clock.soon(() => clock.soon(build))))
  }
  full.close()
  await time.run(10_000)
  assert.equal(startsMs, [0, 600, 601, 602, 3602])
})

for (const [name, taskMs, connections, expected] of [
  ['after a long task, waiting connections are accepted for as long as it overran', 100, 1000, [1, 91, 181]],
  ['tasks give way to connections for at most a second', 5000, 9000, [1, 1001, 2001]],
  ['tasks go on as soon as no connection waits', 100, 20, [1, 21, 22]],
  ['short tasks get a turn in each iteration that accepts a connection', 5, 1000, [1, 2, 3]],
] as const) {
  test(name, () => {
    let [nowMs, iteration] = [0, 0]
    const due: (() => void)[] = []
    const scheduler = new Scheduler({
      now: () => nowMs,
      accepted: () => Math.min(iteration, connections),
      soon: (action) => void due.push(action),
      after: () => assert.unreachable(),
    })
    const iterations: number[] = []
    for (const _ of expected) {
      scheduler.add(() => {
        iterations.push(iteration)
        nowMs += taskMs
      })
    }
    for (iteration++; due.length > 0; iteration++, nowMs++) for (const action of due.splice(0)) action()
    assert.equal(iterations, expected)
  })
}

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MemoryBudget } from '../../../../src/consensus/node/flow/memory-budget.ts'
import { PipelineTurns } from '../../../../src/server/pipeline-turns.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'

const test = suite('spare time')

function setUp() {
  const time = new VirtualTime()
  let idleMs = 0
  const soon = (action: () => void) => time.after(0, action)
  const clock = { now: () => time.now, idle: () => idleMs, soon, after: time.after.bind(time) }
  const budget = new MemoryBudget({ requestTimeoutMs: 2000, clock })
  const { spareTime } = budget
  /** Lets time pass in turns of 10 ms, of which the event loop is idle for this share. */
  const pass = async (ms: number, { isLagging = true, idleShare = 0 } = {}) => {
    for (const endMs = time.now + ms; time.now < endMs; idleMs += 10 * idleShare) {
      spareTime.update(isLagging)
      await time.run(time.now + 10)
    }
  }
  return { time, clock, budget, spareTime, pass }
}

test('time is scarce only while the replica lags and is saturated', async () => {
  const { time, spareTime, pass } = setUp()
  const isScarceAfter = async (options: Parameters<typeof pass>[1]) => {
    await pass(250, options)
    return spareTime.isScarce
  }
  assert.not.ok(await isScarceAfter({ isLagging: false }))
  assert.ok(await isScarceAfter({ idleShare: 0.4 }))
  assert.not.ok(await isScarceAfter({ idleShare: 0.6 }))
  assert.ok(await isScarceAfter({ idleShare: 0 }))
  await time.run(time.now + 2000)
  assert.not.ok(spareTime.isScarce, 'a member that has ended leaves no shortage behind')
})

test('pipelines get a slice each second while time is scarce, and go on when the replica has caught up', async () => {
  const { time, clock, spareTime, pass } = setUp()
  const turns = new PipelineTurns(clock, spareTime)
  const slicesMs: number[] = []
  const slice = () => {
    if (slicesMs.push(time.now) < 4) turns.add(slice)
  }
  await pass(200)
  turns.add(slice)
  await pass(2500)
  await pass(2000, { isLagging: false })
  assert.equal(slicesMs, [1200, 2200, 2700, 2700])
})

test('large replies take turns while time is scarce, although memory is not', async () => {
  const { time, budget, pass } = setUp()
  await pass(200)
  assert.not.ok(budget.hasReplyRoom)
  const grantsMs: number[] = []
  for (const holder of [budget.open(), budget.open(), budget.open()]) {
    const build = () => {
      grantsMs.push(time.now)
      holder.close()
    }
    assert.not.ok(holder.reserveReply(build))
  }
  await pass(1500)
  await pass(100, { isLagging: false })
  assert.equal([grantsMs, budget.hasReplyRoom], [[200, 1200, 1700], true])
})

test.run()

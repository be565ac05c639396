import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { LoopClock } from '../../../src/consensus/base/clock.ts'
import { Contender, FairQueue } from '../../../src/consensus/flow/fair-queue.ts'
import { Flow } from '../../../src/consensus/flow/flow.ts'
import { NO_QUEUE } from '../../../src/consensus/flow/memory-budget.ts'
import { Scheduler } from '../../../src/consensus/flow/scheduler.ts'
import { LIGHT_WORK, MIN_QUANTUM_WORK, SLICE_WORK } from '../../../src/consensus/flow/work.ts'
import { VirtualTime } from '../../../src/testing/memory/virtual-time.ts'
import { testBudget } from '../../support/clusters/test-budget.ts'
import { withholdQuanta } from '../../support/quanta.ts'

const test = suite('the scheduler')

/** Input that fills a whole slice. */
const LONG_BYTES = 2 << 20

const schedulerOn = (clock: LoopClock) => new Scheduler(clock, () => NO_QUEUE.pipelineRoom)

function setUp(pipelineRoom = NO_QUEUE.pipelineRoom) {
  const time = new VirtualTime()
  let idleMs = 0
  const soon = (action: () => void) => time.after(0, action)
  const clock = { now: () => time.now, idle: () => idleMs, soon, after: time.after.bind(time) }
  const budget = testBudget({ requestTimeoutMs: 2000, clock }, () => ({ ...NO_QUEUE, pipelineRoom }))
  const { scheduler } = budget
  /** Lets time pass in turns of 10 ms, of which the event loop is idle for this share. */
  const pass = async (ms: number, { isLagging = true, idleShare = 0 } = {}) => {
    for (const endMs = time.now + ms; time.now < endMs; idleMs += 10 * idleShare) {
      scheduler.scarcity.update(isLagging)
      await time.run(time.now + 10)
    }
  }
  return { time, budget, scheduler, pass }
}

test('time is scarce only while the replica lags and is saturated', async () => {
  const { time, scheduler, pass } = setUp()
  const isScarceAfter = async (options: Parameters<typeof pass>[1]) => {
    await pass(250, options)
    return scheduler.scarcity.isScarce
  }
  assert.not.ok(await isScarceAfter({ isLagging: false }))
  assert.ok(await isScarceAfter({ idleShare: 0.4 }))
  assert.not.ok(await isScarceAfter({ idleShare: 0.6 }))
  assert.ok(await isScarceAfter({ idleShare: 0 }))
  await time.run(time.now + 2000)
  assert.not.ok(scheduler.scarcity.isScarce, 'a member that has ended leaves no shortage behind')
})

test('pipelines get a slice each second while time is scarce, and go on when the replica has caught up', async () => {
  const { time, budget, pass } = setUp()
  const { flow } = budget.open()
  const slicesMs: number[] = []
  const slice = () => {
    if (slicesMs.push(time.now) < 5 && flow.ask(LONG_BYTES, slice) > 0) slice()
  }
  await pass(200)
  slice()
  await pass(2500)
  await pass(2000, { isLagging: false })
  assert.equal(slicesMs.slice(1), [200, 1000, 2000, 2710])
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

/** Starts a connection that always has more commands of this size and metered work. Each response takes 1 ms. */
function startHeavy({ time, budget }: ReturnType<typeof setUp>, bytes: number, meteredNs: number) {
  const { flow } = budget.open()
  const quantaMs: number[] = []
  const ask = () => flow.ask(LONG_BYTES, run) > 0 && run()
  const run = () => {
    quantaMs.push(time.now)
    const charge = flow.submitted(bytes, 1)
    time.after(1, () => {
      flow.metered(meteredNs, 1)
      charge(10)
      ask()
    })
  }
  ask()
  return quantaMs
}

test('heavy connections get about equal work, be it that of their requests or of their execution', async () => {
  const context = setUp()
  const quanta = [1, 2, 3, 4, 5].flatMap(() => [startHeavy(context, 1e6, 0), startHeavy(context, 10, 32e6)])
  await context.time.run(2000)
  const [large, slow] = quanta.map(({ length }) => length) as [number, number]
  assert.ok(large > 2.5 * slow && large < 5 * slow, `${large} and ${slow} quanta`)
})

test('a connection with a large debt still gets a quantum each second', async () => {
  const context = setUp()
  for (let count = 0; count < 10; count++) startHeavy(context, 1e6, 0)
  const quantaMs = startHeavy(context, 10, 1e12)
  await context.time.run(7000)
  // Its input is the oldest only until that of the others is a second old too.
  assert.is(quantaMs.filter((ms) => ms > 2000).length, 5)
})

/** Makes a connection with one cheap command behind it ask for a quantum. Returns the time and work of each one. */
function askOnce({ time, budget }: ReturnType<typeof setUp>, bytes: number, isNewcomer = false) {
  const { flow } = budget.open()
  if (!isNewcomer) flow.submitted(10, 1)(10)
  const quanta: { ms: number; work: number }[] = []
  const onQuantum = (work: number) => {
    quanta.push({ ms: time.now, work })
    const charge = flow.submitted(work, 0)
    time.after(1, () => charge(10))
  }
  flow.received(bytes)
  const work = flow.ask(bytes, onQuantum)
  if (work > 0) onQuantum(work)
  return quanta
}

for (const [what, isNewcomer, isLagging, maxWork] of [
  ['takes a whole slice', false, false, SLICE_WORK],
  ['of a newcomer is small', true, false, MIN_QUANTUM_WORK],
  ['is small while time is scarce', false, true, MIN_QUANTUM_WORK],
] as const) {
  test(`a quantum by age ${what}`, async () => {
    const context = setUp()
    await context.pass(200, { isLagging })
    const release = withholdQuanta(context.budget)
    const all = Array.from({ length: 30 }, () => askOnce(context, LONG_BYTES, isNewcomer))
    release()
    await context.pass(900, { isLagging })
    const [first, second] = all.flat().map(({ work }) => work)
    assert.equal([first, second], [MIN_QUANTUM_WORK, maxWork])
  })
}

test('the halves are balanced by metered work, so expensive quanta by age leave many quanta by debt', () => {
  const queue = new FairQueue()
  const [old, cheap] = [new Contender(), new Contender()]
  old.finish = 1e12
  for (const [at, contender] of [old, cheap].entries()) {
    contender.input.wait(1, 100 * at)
    queue.add(contender, 100 * at)
  }
  let cheapQuanta = 0
  for (let quantum = 0; quantum < 1010; quantum++) {
    const [next, reason] = queue.next(200)
    if (next === cheap) cheapQuanta++
    queue.count(next, reason, next === old ? 100 * MIN_QUANTUM_WORK : MIN_QUANTUM_WORK)
  }
  assert.is(cheapQuanta, 1000)
})

test('the work that a response reveals counts towards the half of its quantum', async () => {
  const context = setUp()
  const reasons = { age: 0, debt: 0 }
  const { scheduler } = context
  const release = withholdQuanta(context.budget)
  for (let count = 0; count < 20; count++) {
    const contender = Object.assign(new Contender(), { inputWork: MIN_QUANTUM_WORK })
    const run = () => {
      const reason = contender.reason === 'debt' ? 'debt' : 'age'
      reasons[reason]++
      scheduler.submitted(contender, MIN_QUANTUM_WORK, MIN_QUANTUM_WORK)
      context.time.after(1, () => {
        scheduler.charge(contender, (reason === 'age' ? 10 : 1) * MIN_QUANTUM_WORK, MIN_QUANTUM_WORK, reason)
        if (scheduler.ask(contender, 1, run) > 0) run()
      })
    }
    scheduler.ask(contender, 1, run)
  }
  release()
  await context.time.run(500)
  assert.ok(reasons.debt > 9 * reasons.age && reasons.debt < 11 * reasons.age, JSON.stringify(reasons))
})

test('a small request without debt passes a full window, but a crowd of them overdraws it by only a slice', () => {
  const context = setUp()
  context.scheduler.submitted(new Contender(), SLICE_WORK, SLICE_WORK)
  const isServed = (bytes: number, isNewcomer = false) => askOnce(context, bytes, isNewcomer).length > 0
  assert.equal([isServed(LONG_BYTES), isServed(20_000, true)], [false, false])
  assert.is(Array.from({ length: 100 }, () => isServed(20_000)).filter(Boolean).length, SLICE_WORK / MIN_QUANTUM_WORK)
})

test('a light connection never waits, and a newcomer that is taken for heavy waits for no crowd', async () => {
  const context = setUp()
  const { flow: light } = context.budget.open()
  light.submitted(100, 1)(10)
  for (let count = 0; count < 500; count++) startHeavy(context, 10, 20e6)
  await context.time.run(700)
  assert.ok(light.ask(100, () => assert.unreachable()) > 0)
  let quantumMs = 0
  const onQuantum = () => {
    quantumMs = context.time.now
  }
  assert.is(context.budget.open().flow.ask(100, onQuantum), 0)
  await context.time.run(710)
  assert.ok(quantumMs >= 700)
})

test('watches that have kept no connection waiting leave no debt', async () => {
  const context = setUp()
  const { flow } = context.budget.open()
  flow.received(0, 20)
  for (let count = 0; count < 10_000; count++) {
    assert.ok(flow.ask(100, () => assert.unreachable()) > 0)
    flow.submitted(0, 0)(10)
    await context.time.run(context.time.now + 1)
  }
  for (let count = 0; count < 10; count++) startHeavy(context, 1e6, 0)
  // Their input is then older, so only a lack of debt can help.
  await context.time.run(context.time.now + 200)
  const askedMs = context.time.now
  let waitedMs = Number.POSITIVE_INFINITY
  const onQuantum = () => {
    waitedMs = context.time.now - askedMs
  }
  if (flow.ask(100, onQuantum) > 0) onQuantum()
  await context.time.run(askedMs + 2000)
  assert.ok(waitedMs < 10, `${waitedMs} ms`)
})

test('without room, each connection runs a command each second, whatever its debt', async () => {
  const { time, budget } = setUp()
  withholdQuanta(budget)
  const counts = [0, 0, 0]
  for (const at of counts.keys()) {
    const { flow } = budget.open()
    flow.ask(LONG_BYTES, () => {})
    flow.submitted(at * 1e9, 1)(10)
    const run = () => {
      counts[at] = (counts[at] as number) + 1
      flow.ask(LONG_BYTES, run)
    }
    flow.ask(LONG_BYTES, run)
  }
  await time.run(5500)
  assert.equal(counts, [5, 5, 5])
})

test('requests with a deadline are refused at it, however many wait and however heavy they are', async () => {
  const { time, budget } = setUp()
  withholdQuanta(budget)
  budget.scheduler.newcomerWork.set('', 9e6)
  for (let count = 0; count < 1000; count++) {
    const { flow } = budget.open()
    flow.setDeadline(count >= 10)
    flow.ask(100, () => {})
  }
  await time.run(2100)
  assert.is(budget.scheduler.waiting, 8)
})

test('the memory of connections that wait for a quantum does not hold up the large reply they wait for', async () => {
  const { time, budget } = setUp()
  withholdQuanta(budget)
  const waiter = budget.open()
  waiter.take(budget.limitBytes)
  waiter.flow.ask(LONG_BYTES, () => {})
  const room = budget.reserveReply(() => {})
  await time.run(100)
  assert.not(room.isWaiting)
})

test('a connection becomes light again after two cheap requests, also if its port serves them by itself', () => {
  for (const isSubmitted of [true, false]) {
    const { flow } = setUp().budget.open()
    flow.metered(5e6, 1)
    flow.submitted(30, 1)(10)
    const areHeavy = [0, 1, 2].map(() => {
      assert.ok(flow.ask(30, () => assert.unreachable()) > 0)
      if (isSubmitted) flow.submitted(30, 1)(10)
      return flow.isHeavy
    })
    assert.equal(areHeavy, [true, true, false])
  }
})

test('work in flight that leaves the replica idle does not keep the other connections waiting', async () => {
  const context = setUp()
  const { flow: stuck } = context.budget.open()
  stuck.ask(LONG_BYTES, () => {})
  stuck.submitted(LONG_BYTES, 1)
  const quantaMs = startHeavy(context, 10, 0)
  await context.pass(200, { isLagging: false })
  assert.equal(quantaMs, [])
  await context.pass(200, { isLagging: false, idleShare: 1 })
  assert.ok(quantaMs.length >= 9, `${quantaMs}`)
})

test('modest requests do not hide that the work in flight is stalled', async () => {
  const context = setUp()
  context.scheduler.submitted(new Contender(), 1.2 * SLICE_WORK, 1.2 * SLICE_WORK)
  const quantaMs = startHeavy(context, 10, 0)
  for (let count = 0; count < 40; count++) {
    const { flow } = context.budget.open()
    flow.submitted(10, 1)(10)
    await context.pass(10, { isLagging: false, idleShare: 0.5 })
    assert.ok(flow.ask(30_000, () => {}) > 0)
  }
  assert.ok(quantaMs.length >= 15, `${quantaMs}`)
})

for (const [name, taskMs, connections, expected] of [
  ['after a long task, waiting connections are accepted for twice its time', 100, 1000, [1, 204, 407]],
  ['tasks give way to connections for at most a second', 900, 9000, [1, 101, 201]],
  ['tasks go on as soon as no connection waits', 100, 20, [1, 21, 22]],
  ['short tasks share a slice', 4, 1000, [1, 1, 1, 28]],
] as const) {
  test(name, () => {
    let [nowMs, iteration] = [0, 0]
    const due: (() => void)[] = []
    const scheduler = schedulerOn({
      now: () => nowMs,
      accepted: () => Math.min(iteration, connections),
      soon: (action) => void due.push(action),
      after: () => assert.unreachable(),
    })
    const iterations: number[] = []
    new Flow(scheduler).ask(LONG_BYTES, () => assert.unreachable())
    for (const _ of expected) {
      new Flow(scheduler).ask(32 << 10, () => {
        iterations.push(iteration)
        nowMs += taskMs
      })
    }
    for (iteration++; due.length > 0; iteration++, nowMs++) for (const action of due.splice(0)) action()
    assert.equal(iterations, expected)
  })
}

test('after a large reply that took over 50 ms, the next one waits for twice that time', async () => {
  const { time, scheduler } = setUp()
  const startsMs: number[] = []
  let extraMs = 0
  const slow = schedulerOn({
    now: () => time.now + extraMs,
    soon: (run) => time.after(0, run),
    after: time.after.bind(time),
  })
  const reply = (owner: Scheduler, tookMs: number) => () => {
    extraMs += tookMs
    if (startsMs.push(time.now) % 3 > 0) owner.first.add(reply(owner, tookMs))
  }
  scheduler.first.add(reply(scheduler, 0))
  await time.run(1000)
  slow.first.add(reply(slow, 80))
  await time.run(2000)
  assert.equal(startsMs, [0, 0, 0, 1000, 1160, 1320])
})

test('after a large reply, waiting connections are accepted for twice the time that the port takes', () => {
  let [nowMs, quantumMs] = [0, 0]
  const due: (() => void)[] = []
  const soon = (action: () => void) => void due.push(action)
  const scheduler = schedulerOn({ now: () => nowMs, accepted: () => nowMs, soon, after: () => assert.unreachable() })
  const reader = new Flow(scheduler)
  reader.ask(LONG_BYTES, () => {})
  const charge = reader.submitted(LONG_BYTES, 1)
  // The response comes in a later iteration than the quantum.
  for (const action of due.splice(0)) action()
  new Flow(scheduler).ask(LONG_BYTES, () => {
    quantumMs = nowMs
  })
  charge(7e6)
  // The port encodes the reply as JSON.
  nowMs += 99
  for (nowMs++; due.length > 0; nowMs++) for (const action of due.splice(0)) action()
  assert.is(quantumMs, 300)
})

test('the room in the queue of writes limits the size of a quantum, and not its metered work', () => {
  const { scheduler } = setUp({ work: 2 * MIN_QUANTUM_WORK, roundTripMs: 0, syncMs: 0 })
  const [loader, worker] = [new Flow(scheduler), new Flow(scheduler)]
  loader.submitted(300, 1)(10)
  const charge = worker.submitted(300, 1)
  worker.metered(1e6, 1)
  charge(10)
  const quanta = [loader, worker].map((flow) => Math.round(flow.ask(300 * 50, () => {}, 50) / MIN_QUANTUM_WORK))
  assert.ok(quanta[0] === 2 && (quanta[1] as number) >= 50, `quanta of ${quanta} ms`)
})

test('after a slice of requests that were taken for light, light connections get only a light quantum', async () => {
  const { time, budget } = setUp()
  /** Its first input looks like a few commands, but fills its quantum. */
  const newcomer = () => {
    const { flow } = budget.open()
    const work = flow.ask(4000, () => assert.unreachable())
    flow.submitted(4000, Math.floor((work - 4000) / 1024))
    return work
  }
  const quanta = Array.from({ length: 100 }, newcomer)
  assert.equal(
    [quanta[0], quanta[10], quanta[11], quanta[99]],
    [MIN_QUANTUM_WORK, MIN_QUANTUM_WORK, LIGHT_WORK, LIGHT_WORK],
  )
  await time.run(time.now + 1)
  assert.is(newcomer(), MIN_QUANTUM_WORK, 'the next iteration starts afresh')
})

test.run()

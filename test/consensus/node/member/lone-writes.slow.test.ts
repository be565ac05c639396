import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { Core } from '../../../../src/core/protocol/core.ts'
import { DEFAULT_TIMING } from '../../../../src/core/protocol/timing.ts'
import { deleteCommand, incrementCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { suite } from '../../../support/suite.ts'
import type { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'
import { type PausableCluster, withPausableCluster } from '../pausable-cluster.ts'

const test = suite('lone writes')

const ROUND_TRIP_MS = 0.4

/** The times after a heartbeat at which the faults begin, in ms. */
const PHASES = [40, 190]

/** Three members on a LAN. */
class Lan {
  readonly cluster: PausableCluster
  /** The links that lose their frames, as `from>to`. */
  readonly lossy: Set<string>
  /** The link of each frame that was sent, in order. Tests add their own events. */
  readonly events: string[]
  #keys = 0

  constructor(cluster: PausableCluster, lossy: Set<string>, events: string[]) {
    this.cluster = cluster
    this.lossy = lossy
    this.events = events
  }

  runner(id: number): EpochRunner {
    return this.cluster.members[id] as EpochRunner
  }

  core(id: number): Core {
    return this.runner(id).member.core as Core
  }

  process(id: number): SimulatedProcess {
    return this.cluster.processes[id] as SimulatedProcess
  }

  /** Returns how long the condition took to hold, in ms. */
  async until(holds: () => boolean): Promise<number> {
    const { time } = this.cluster
    const startMs = time.now
    while (!holds()) {
      assert.ok(time.now < startMs + 10_000, `still false: ${holds}`)
      await time.run(time.now + 1, holds)
    }
    return time.now - startMs
  }

  /** Waits until this long after a heartbeat of a healthy cluster, with no check of the clocks in the next 200 ms. */
  async settle(phaseMs: number): Promise<void> {
    const { members, wait } = this.cluster
    await wait(500)
    await this.until(() => members.every(({ notReady }) => notReady === null))
    const { number } = this.core(0).reads
    await this.until(() => this.core(0).reads.number > number)
    const { heartbeatMs } = this.core(0)
    await this.until(() => this.core(0).heartbeatMs > heartbeatMs)
    await wait(phaseMs)
  }

  /** Submits a put, by default of a new key, and returns a function that yields its outcome. */
  begin(id: number, key = `k${this.#keys++}`, value = 'v'): () => string {
    let outcome = ''
    this.runner(id).requests.submit(encodeGroup([putCommand(key, value)]), (response) => {
      outcome = response.outcome
    })
    return () => outcome
  }

  /** Returns the latency of a put, in ms. */
  async write(id: number, key?: string, value?: string): Promise<number> {
    const outcome = this.begin(id, key, value)
    const tookMs = await this.until(() => outcome() !== '')
    assert.is(outcome(), 'done')
    return tookMs
  }

  /** Returns the longest latency of lone writes in the next 700 ms. */
  async slowestWrite(id: number): Promise<number> {
    const { time, wait } = this.cluster
    let slowestMs = 0
    for (const endMs = time.now + 700; time.now < endMs; await wait(33))
      slowestMs = Math.max(slowestMs, await this.write(id))
    return slowestMs
  }
}

function withLan(body: (lan: Lan) => Promise<void>, size = 3, requestTimeoutMs = 5000): Promise<void> {
  const ids = Array.from({ length: size }, (_, id) => id)
  const lossy = new Set<string>()
  const events: string[] = []
  const fate = (from: number, to: number) => {
    events.push(`${from}>${to}`)
    return lossy.has(`${from}>${to}`) ? [] : [ROUND_TRIP_MS / 2]
  }
  return withPausableCluster(
    () => new KeyValueMachine(),
    requestTimeoutMs,
    (cluster) => body(new Lan(cluster, lossy, events)),
    { roundTripMs: ids.map((from) => ids.map((to) => (from === to ? 0 : ROUND_TRIP_MS))), links: { fate } },
  )
}

test('healthy writes run no check, and start no timer but the brief wait', () =>
  withLan(async (lan) => {
    await lan.settle(20)
    const timers: number[] = []
    for (const clock of lan.cluster.processes) {
      const [every, after] = [clock.every.bind(clock), clock.after.bind(clock)]
      clock.every = (ms, action) => {
        timers.push(ms)
        return every(ms, action)
      }
      clock.after = (ms, action) => {
        timers.push(ms)
        after(ms, action)
      }
    }
    const checks = () => [0, 1, 2].map((id) => lan.core(id).nextCheckMs)
    const before = checks()
    for (let id = 0; id < 6; id++) {
      assert.ok((await lan.write(id % 3)) < 2)
      await lan.cluster.wait(20)
    }
    assert.equal(checks(), before)
    assert.equal(
      timers.filter((ms) => ms > DEFAULT_TIMING.recordMs + 1),
      [],
    )
  }))

test('large writes bring the frequent checks back', () =>
  withLan(async (lan) => {
    await lan.settle(20)
    const before = [0, 1, 2].map((id) => lan.core(id).nextCheckMs)
    for (let count = 0; count < 8; count++) await lan.write(0, undefined, 'v'.repeat(10_000))
    for (const [id, checkMs] of before.entries()) assert.ok(lan.core(id).nextCheckMs > checkMs, `member ${id}`)
  }))

test('a short request timeout is kept', () =>
  withLan(
    async (lan) => {
      await lan.settle(20)
      lan.cluster.hungDisks.add(0)
      const outcome = lan.begin(0)
      const tookMs = await lan.until(() => outcome() !== '')
      assert.ok(tookMs < 100, `${outcome()} after ${tookMs} ms`)
    },
    3,
    50,
  ))

/** Runs the commands at member 0, and returns whether its reply was flushed before its Commits were sent. */
async function repliesFirst(lan: Lan, ...commands: Uint8Array[]): Promise<boolean> {
  const { events } = lan
  const { requests, shared } = lan.runner(0)
  let isDone = false
  events.length = 0
  const stop = shared.listeners.turn.add(() => isDone && events.push('flush'))
  requests.submit(encodeGroup(commands), ({ outcome }) => {
    isDone = outcome === 'done'
    events.push(outcome)
  })
  await lan.until(() => isDone)
  stop()
  const own = events.filter((event) => !/^[12]>/.test(event))
  const order = own.slice(2, 6).join(' ')
  assert.ok(['done flush 0>1 0>2', '0>1 0>2 done flush'].includes(order), own.join(' '))
  await lan.cluster.wait(2)
  return order.startsWith('done')
}

test('a short write gets its reply before its Commits leave, and whatever may be long executes after them', () =>
  withLan(async (lan) => {
    await lan.write(0, 'long', 'v'.repeat(20_000))
    await lan.settle(20)
    assert.ok(await repliesFirst(lan, putCommand('k', '1')))
    assert.ok(await repliesFirst(lan, incrementCommand('k')))
    assert.ok(await repliesFirst(lan, deleteCommand('k')))
    assert.not(await repliesFirst(lan, putCommand('a', '1'), putCommand('b', '1')))
    assert.not(await repliesFirst(lan, putCommand('long', '1')))
    assert.not(await repliesFirst(lan, putCommand('k', 'v'.repeat(20_000))))
    assert.not(await repliesFirst(lan, dataCommand('hset', ['hash'], ['field', 'value'])))
    assert.not(await repliesFirst(lan, deleteCommand('hash')))
  }))

test('a vote leaves before the hooks of the parts run', () =>
  withLan(async (lan) => {
    await lan.settle(20)
    lan.events.length = 0
    lan.runner(1).shared.listeners.turn.add(() => lan.events.push('end'))
    await lan.write(0)
    await lan.cluster.wait(2)
    assert.equal(
      lan.events.filter((event) => event === 'end' || event === '1>0'),
      ['1>0', 'end'],
    )
  }))

/** Member 0 fails just after its PreAccept has reached some peers. Returns the latency of that key at member 2. */
async function failOver(lan: Lan, fail: () => void, reached: readonly number[]): Promise<number> {
  for (const id of [1, 2]) if (!reached.includes(id)) lan.lossy.add(`0>${id}`)
  lan.begin(0, 'shared')
  await lan.until(() => lan.core(0).row(0).committedPrefix < lan.core(1).row(0).highest)
  fail()
  await lan.cluster.wait(5)
  return lan.write(2, 'shared')
}

function kill(lan: Lan): void {
  lan.process(0).pause()
  for (const id of [1, 2]) {
    lan.cluster.network.cut(0, id)
    lan.cluster.network.cut(id, 0)
  }
}

function slowDisks(lan: Lan, ids: readonly number[], ms: number): Promise<number> {
  for (const id of ids) lan.cluster.addedSyncMs[id] = ms
  return lan.slowestWrite(0)
}

/** Each fault returns the time that its clients notice, in ms. */
const FAULTS: Readonly<Record<string, (lan: Lan) => Promise<number>>> = {
  'writes beside a paused member': (lan) => {
    lan.process(2).pause()
    return lan.slowestWrite(0)
  },
  'writes beside a hung disk': (lan) => {
    lan.cluster.hungDisks.add(2)
    return lan.slowestWrite(0)
  },
  'writes beside a slow disk': (lan) => slowDisks(lan, [2], 30),
  'writes beside two slow disks': (lan) => slowDisks(lan, [1, 2], 30),
  'writes with a slow disk': (lan) => slowDisks(lan, [0], 30),
  'conflicting writes beside a paused member': async (lan) => {
    lan.process(2).pause()
    lan.begin(1, 'shared')
    return lan.write(0, 'shared')
  },
  'the failover from a paused coordinator': (lan) => failOver(lan, () => lan.process(0).pause(), [1, 2]),
  'the same if only one peer has its write': (lan) => failOver(lan, () => lan.process(0).pause(), [1]),
  'the failover from a killed coordinator': (lan) => failOver(lan, () => kill(lan), [1, 2]),
  'the same if one peer lacks its write': (lan) => failOver(lan, () => kill(lan), [1]),
  'the failover from a hung disk': (lan) => {
    lan.cluster.hungDisks.add(0)
    return failOver(lan, () => {}, [1, 2])
  },
  'a write whose PreAccepts are lost': async (lan) => {
    lan.lossy.add('0>1').add('0>2')
    lan.cluster.time.after(2, () => lan.lossy.clear())
    return lan.write(0)
  },
  'the time until a member without peers is unready': (lan) => {
    for (const id of [1, 2]) lan.process(id).pause()
    lan.begin(0)
    return lan.until(() => lan.runner(0).notReady !== null)
  },
}

/** Returns the time that the fault takes at each phase. */
async function timesOf(fault: (lan: Lan) => Promise<number>, size: number): Promise<number[]> {
  const times: number[] = []
  for (const phaseMs of PHASES) {
    await withLan(async (lan) => {
      await lan.settle(phaseMs)
      times.push(await fault(lan))
      const { processes, network } = lan.cluster
      lan.lossy.clear()
      network.healAll()
      for (const process of processes) process.resume()
    }, size)
  }
  return times
}

for (const [name, fault] of Object.entries(FAULTS)) {
  for (const size of name.includes('beside a paused') ? [3, 5] : [3]) {
    test(`the calm state does not prolong ${name}, among ${size} members`, async () => {
      const calm = await timesOf(fault, size)
      const { beginCalm } = Core.prototype
      Core.prototype.beginCalm = () => {}
      const plain = await timesOf(fault, size).finally(() => Object.assign(Core.prototype, { beginCalm }))
      for (const [at, plainMs] of plain.entries()) {
        // A timeout is noticed by one of the regular checks, whose phases differ, and an alarm rounds up to a ms.
        const slackMs = plainMs > 50 ? DEFAULT_TIMING.checkIntervalMs + 1 : 0.5
        assert.ok((calm[at] as number) <= plainMs + slackMs, `${calm} ms instead of ${plain}`)
      }
    })
  }
}

test.run()

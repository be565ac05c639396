import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { limitsWithin, memoryOf, SESSION_LIMITS } from '../../../src/consensus/execution/sweep.ts'
import type { Checkpointer } from '../../../src/consensus/node/checkpoints/checkpointer.ts'
import type { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import type { Member } from '../../../src/consensus/node/member/member.ts'
import type { Core } from '../../../src/core/protocol/core.ts'
import type { Shares } from '../../../src/core/protocol/messages.ts'
import { suite } from '../../support/suite.ts'
import type { World } from '../simulator/cluster/world.ts'
import { add, ask, askGroup, bootstrapped, type Replica, reached, settled } from './steps.ts'

/** What a replica holds for its peers and for sessions stays within the smallest share among the members. */
const test = suite('shares of memory')

const encoder = new TextEncoder()

const PEER_BYTES = 400_000
const NONE: Shares = { peerBytes: 0, sessionBytes: 0, journalMib: 0 }
const SMALL: Shares = { peerBytes: PEER_BYTES, sessionBytes: 0, journalMib: 0 }

/** Only replica 2 has little memory. */
const SHARES = [NONE, NONE, SMALL]

/** The reference engine is slow with a long backlog. */
const TINY_BYTES = 120_000
const TINY_SHARES = [NONE, NONE, { ...NONE, peerBytes: TINY_BYTES }]

const NO_ROLLOVER = 0
const LATE_ROLLOVER = 2 ** 30

function memberOf({ runner }: Replica): Member {
  return (runner as EpochRunner).member
}

/** The size of the batches in memory that have not executed. */
function openBytes(replica: Replica): number {
  const open = (memberOf(replica).core as Core).rows.flatMap((row) => [...row.open])
  return open.reduce((sum, { batch }) => sum + (batch?.commands.length ?? 0), 0)
}

let keys = 0

/** A write of a new key. Its batch has about this size, but leaves the state small. */
function write(replica: Replica, bytes = 0): Promise<string> {
  const commands = [`r ${'p'.repeat(bytes)}~`, `a k${++keys} v`]
  return askGroup(replica, encodeGroup(commands.map((text) => encoder.encode(text))))
}

/** Starts a write every `everyMs`, `count` times. Returns the peak of `measure`, and how many writes were done. */
async function peakOf(
  world: World,
  count: number,
  everyMs: number,
  start: () => Promise<string>,
  measure: () => number,
) {
  let [peak, done] = [0, 0]
  for (let i = 0; i < count; i++) {
    void start().then((result) => {
      if (!/^(refused|unknown|down)/.test(result)) done++
    })
    await world.run(everyMs)
    peak = Math.max(peak, measure())
  }
  await world.run(100)
  assert.is(world.failure, null, String(world.failure?.stack))
  return { peak, done }
}

async function converged(world: World): Promise<void> {
  const isEqual = () => new Set(world.running.map(({ runner }) => runner?.stateHash)).size === 1
  await reached(world, () => world.running.every(({ ready }) => ready) && isEqual(), 'one state')
}

test('the index of tiny commands for a member that is down is dropped by rollovers, and no write waits', async () => {
  const world = await bootstrapped(3, { shares: TINY_SHARES, backlogLimitBytes: LATE_ROLLOVER })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  const { peak, done } = await peakOf(
    world,
    600,
    30,
    () => write(zero),
    () => memberOf(zero).options.engine.bytes,
  )
  assert.ok(peak <= TINY_BYTES / 2, `${peak} bytes`)
  assert.ok(zero.epoch >= 2 && done > 580, `epoch ${zero.epoch}, ${done} writes`)
  two.start()
  await converged(world)
})

test('while a state transfer postpones the rollover, writes slow down, but do not stop', async () => {
  const world = await bootstrapped(3, { shares: TINY_SHARES, backlogLimitBytes: LATE_ROLLOVER })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  const asking = { chunk: 0 }
  const start = () => {
    for (const replica of world.running) memberOf(replica).options.listener.asked(2, asking as never)
    asking.chunk++
    return write(zero)
  }
  const measure = () => memberOf(zero).options.engine.bytes
  const { peak } = await peakOf(world, 600, 2, start, measure)
  assert.ok(peak <= 0.55 * TINY_BYTES, `${peak} bytes`)
  const { done } = await peakOf(world, 100, 300, start, measure)
  assert.ok(zero.epoch === 0 && done > 5, `epoch ${zero.epoch}, ${done} writes`)
  assert.ok(await world.until(() => zero.epoch === 1 && zero.ready, 60_000), 'a rollover, once the transfer stalls')
  assert.not.match(await settled(world, write(zero)), /^(refused|unknown)/)
})

test('a member that does not execute keeps voting, and reads the batches back from its journal', async () => {
  const world = await bootstrapped(3, { shares: SHARES, backlogLimitBytes: NO_ROLLOVER })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const { executor } = memberOf(two)
  Object.defineProperty(executor, 'pending', { value: false, configurable: true })
  one.crash()
  const { peak, done } = await peakOf(
    world,
    200,
    10,
    () => write(zero, 10_000),
    () => openBytes(two),
  )
  assert.ok(peak <= PEER_BYTES / 4, `${peak} bytes`)
  assert.is(done, 200)
  // A checkpoint that is requested now contains the spilled batches.
  ;(await settled(world, (memberOf(two).checkpointer as Checkpointer).take())).close()
  await peakOf(
    world,
    20,
    10,
    () => write(zero, 10_000),
    () => 0,
  )
  two.crash()
  two.start()
  one.start()
  await converged(world)
})

test('the batches that arrive while a checkpoint is fetched are spilled, and execute after its install', async () => {
  const bytesPerMs = (_: number, to: number) => (to === 2 ? 1500 : Number.POSITIVE_INFINITY)
  const world = await bootstrapped(3, { shares: SHARES, backlogLimitBytes: NO_ROLLOVER, network: { bytesPerMs } })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  two.crash()
  for (let i = 0; i < 40; i++) await settled(world, ask(zero, `a large${i} ${'v'.repeat(10_000)}`))
  await peakOf(
    world,
    300,
    5,
    () => write(zero, 10_000),
    () => 0,
  )
  two.start()
  await reached(world, () => memberOf(two).executor.paused, 'it needs a checkpoint')
  const { peak } = await peakOf(
    world,
    200,
    10,
    () => write(zero, 10_000),
    () => openBytes(two),
  )
  assert.ok(peak <= PEER_BYTES / 4, `${peak} bytes`)
  await converged(world)
  const { checkpointsInstalled, spilledBytes } = (two.runner as EpochRunner).metrics
  assert.ok(checkpointsInstalled > 0)
  assert.is(spilledBytes, 0)
})

test('a member whose disk hangs stops accepting batches, and requests them later', async () => {
  const world = await bootstrapped(3, { shares: SHARES, backlogLimitBytes: NO_ROLLOVER })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  const { core } = memberOf(two)
  let durable = 0
  Object.defineProperty(core, 'durable', { value: (number: number) => (durable = number), configurable: true })
  const { peak, done } = await peakOf(
    world,
    100,
    10,
    () => write(zero, 10_000),
    () => memberOf(two).journal.bytes,
  )
  assert.ok(peak <= PEER_BYTES / 8 + 30_000, `${peak} bytes`)
  assert.is(done, 100)
  Reflect.deleteProperty(core, 'durable')
  core.durable(durable)
  await converged(world)
})

test('a slow link gets no more batches than its part of the share, stays open, and catches up', async () => {
  const bytesPerMs = (_: number, to: number) => (to === 2 ? 200 : Number.POSITIVE_INFINITY)
  const world = await bootstrapped(3, { shares: SHARES, backlogLimitBytes: NO_ROLLOVER, network: { bytesPerMs } })
  const [zero] = world.replicas as [Replica]
  const { transport } = memberOf(zero).options
  const { peak, done } = await peakOf(
    world,
    100,
    5,
    () => write(zero, 10_000),
    () => transport.buffered(2),
  )
  assert.ok(peak <= PEER_BYTES / 8 + 20_000, `${peak} bytes`)
  assert.is(done, 100)
  await converged(world)
})

test('a member behind a full link fetches large batches from a third one, in order, and keeps up', async () => {
  const bytesPerMs = (from: number, to: number) => (from === 0 && to === 2 ? 400 : Number.POSITIVE_INFINITY)
  const options = { shares: SHARES, backlogLimitBytes: NO_ROLLOVER, longFactor: Number.POSITIVE_INFINITY }
  const world = await bootstrapped(3, { ...options, network: { bytesPerMs } })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  const committed = (replica: Replica) => memberOf(replica).core.committed[0] as number
  const { peak, done } = await peakOf(
    world,
    200,
    25,
    () => write(zero, 40_000),
    () => committed(zero) - committed(two),
  )
  assert.ok(peak <= 30, `it lags by ${peak} instances`)
  assert.is(done, 200)
  await converged(world)
})

test('a learner receives more batches than the share holds', async () => {
  const bytesPerMs = (from: number, to: number) => (from === 3 || to === 3 ? 300 : Number.POSITIVE_INFINITY)
  const world = await bootstrapped(3, { shares: SHARES, backlogLimitBytes: NO_ROLLOVER, network: { bytesPerMs } })
  const [zero] = world.replicas as [Replica]
  for (let i = 0; i < 40; i++) await settled(world, ask(zero, `a large${i} ${'v'.repeat(10_000)}`))
  const { listener } = memberOf(zero).options
  let [writes, peak] = [0, 0]
  const next = () => {
    if (listener.feed !== null && writes++ < 100) void write(zero, 10_000)
    peak = Math.max(peak, listener.feed?.bytes ?? 0)
    if (writes < 110) world.time.after(10, next)
  }
  next()
  await add(world, zero)
  assert.ok(peak > 0 && peak <= PEER_BYTES / 4, `${peak} bytes`)
  await converged(world)
})

test('16 members all commit a batch that is larger than the whole share, at the same time', async () => {
  const world = await bootstrapped(16, { shares: [{ ...NONE, peerBytes: 32_000 }], requestTimeoutMs: 20_000 })
  const results = await settled(world, Promise.all(world.replicas.map((replica) => write(replica, 40_000))))
  assert.equal(
    results.filter((result) => /^(refused|unknown)/.test(result)),
    [],
  )
  await converged(world)
})

test('sessions stay within the share of the smallest member, even while it is down', async () => {
  const sessionBytes = 100_000
  const world = await bootstrapped(3, { shares: [NONE, NONE, { ...NONE, sessionBytes }] })
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  const append = (replica: Replica, session: string, first: number) => {
    const group = encodeGroup([encoder.encode(`a ${session} v${first}`)], {
      session: encoder.encode(session),
      first,
      acknowledged: 0,
    })
    return askGroup(replica, group)
  }
  two.crash()
  let [names, used] = [0, 0]
  const start = () => {
    if (names % 2 === 0) void append(one, 'steady', ++used)
    return append(zero, `flood${++names}`, 1)
  }
  const { sessions } = memberOf(zero)
  const { peak } = await peakOf(world, 600, 25, start, () => memoryOf(sessions.kept))
  assert.ok(peak <= sessionBytes, `${peak} bytes`)
  assert.ok(sessions.kept.tombstones >= limitsWithin(sessionBytes, SESSION_LIMITS).tombstones)
  assert.not.match(await settled(world, append(one, 'steady', ++used)), /^(refused|unknown)/)
  assert.is((await settled(world, ask(zero, 'r steady'))).split('v').length - 1, used, 'each write was applied once')
  // The session of this retry is closed.
  await settled(world, append(one, 'flood1', 1))
  assert.is((await settled(world, ask(zero, 'r flood1'))).split('v').length - 1, 1)
  two.start()
  await converged(world)
})

test.run()

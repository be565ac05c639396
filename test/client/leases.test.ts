import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { signalFor } from '../../src/cli/keys/lock.ts'
import { Elapsed, Lease, type LeaseStore, leaseKeys } from '../../src/client/leases/lease.ts'
import { Leases } from '../../src/client/leases/leases.ts'
import { type Runtime, systemRuntime, type Timer } from '../../src/consensus/base/runtime.ts'
import type { TransactionResponse } from '../../src/store/encoding/calls.ts'
import type { Transaction } from '../../src/store/encoding/commands.ts'
import { SimulatedTime } from '../consensus/transport/simulated-time.ts'
import { until } from '../support/until.ts'

/** A lock that was just acquired. */
function leaseOf(store: LeaseStore, ttlMs: number, minHoldMs = 0, runtime = systemRuntime): Lease {
  const claim = {
    store,
    runtime,
    name: 'x',
    keys: leaseKeys('locks', 'x'),
    id: 'me',
    value: 'mine',
    ttlMs,
    minHoldMs,
    acceptsHandover: false,
  }
  return new Lease(claim, { token: 1, since: new Elapsed(runtime), next: '' }, () => {})
}

/** A machine whose clocks and timers run at `rate` times the simulated time. */
function runtimeOn(time: SimulatedTime, rate = 1): Runtime {
  const now = () => rate * time.nowMs
  const after = (ms: number, action: () => void) => {
    const timer: Timer = { cancel: time.schedule(ms / rate, action), unref: () => timer }
    return timer
  }
  return { ...systemRuntime, now, wall: now, after }
}

const test = suite('a lock that is won at the moment when its caller gives up')

/** A fake store that tracks only the holder, and responds immediately or after a delay. */
class OneLock implements LeaseStore {
  isTaken = false
  readonly #delayMs: number

  constructor(delayMs = 0) {
    this.#delayMs = delayMs
  }

  async transaction({ then = [] }: Transaction): Promise<TransactionResponse> {
    if (then.some((operation) => 'increment' in operation)) this.isTaken = true
    if (then.some((operation) => 'delete' in operation && String(operation.delete).endsWith('/holder'))) {
      this.isTaken = false
    }
    if (this.#delayMs > 0) await pause(this.#delayMs)
    return { succeeded: true, results: [{ number: 1 }] } as unknown as TransactionResponse
  }

  async get(): Promise<null> {
    return null
  }

  ttl(): Promise<null> {
    return this.get()
  }

  async expire(): Promise<boolean> {
    return false
  }

  withSignal = () => this
  rejection = () => null

  watchLazily(): never {
    throw new Error('no waiter is expected')
  }

  readonly execute = this.watchLazily
  readonly peek = this.watchLazily
  readonly entryPages = this.watchLazily
}

/** More than occur between the replica's response and the caller. */
const STEPS = 20

for (const [what, isKept] of [
  ['aborting the call', true],
  ['closing the client', false],
] as const) {
  test(`${what} leaves a lock that is held and taken, or neither`, async () => {
    const seen = new Set<string>()
    for (let steps = 0; steps < STEPS; steps++) {
      const store = new OneLock()
      const leases = new Leases(store)
      const stop = new AbortController()
      const taking = leases.lock('x', { signal: stop.signal }).catch(() => null)
      for (let step = 0; step < steps; step++) await null
      if (isKept) stop.abort(null)
      else leases.close()
      const lease = await taking
      const isHeld = lease?.held ?? false
      await new Promise((resolve) => setImmediate(resolve))
      assert.is(store.isTaken, isHeld, `after ${steps} steps`)
      seen.add(lease === null ? 'rejected' : 'won')
      await lease?.release()
    }
    assert.equal([...seen], ['rejected', 'won'])
  })
}

test('a free lock is acquired with waitMs 0, however long the response takes', async () => {
  const store = new OneLock(30)
  for (const waitMs of [0, 1]) {
    const leases = new Leases(store)
    for (const lease of [await leases.lock('x', { waitMs }), await leases.elect('x', { waitMs })]) {
      assert.equal([lease.held, store.isTaken], [true, true], `${waitMs} ms`)
    }
    leases.close()
    assert.is(store.isTaken, false)
  }
})

test('every signal aborts when the TTL ends while no replica responds', async () => {
  const store = new OneLock()
  store.transaction = () => new Promise(() => {})
  let aborted = 0
  for (let i = 0; i < 100; i++) {
    // They begin at different parts of a millisecond: then about half of the timers fire too early.
    await pause(Math.random() * 3)
    leaseOf(store, 300).signal.addEventListener('abort', () => aborted++)
  }
  await until(() => aborted === 100, 'all signals to abort')
})

test('a renewal without a response does not lose the lock, because the next one does not wait for it', async () => {
  const store = new OneLock()
  const response = store.transaction.bind(store)
  let renewals = 0
  store.transaction = (transaction) => (renewals++ === 0 ? new Promise(() => {}) : response(transaction))
  const time = new SimulatedTime()
  const lease = leaseOf(store, 1500, 0, runtimeOn(time))
  await time.pass(2000)
  assert.ok(lease.held)
  await lease.release()
})

test('a lock that arrives already expired is freed without waiting for its minimum hold time', async () => {
  const store = new OneLock()
  const response = store.transaction.bind(store)
  const sent: unknown[] = []
  store.transaction = (transaction) => {
    sent.push(transaction.then)
    return response(transaction)
  }
  // The safety margin of a lease is longer than this TTL.
  await leaseOf(store, 100, 60_000).release()
  assert.equal(sent, [[{ delete: 'locks/x/holder' }]])
})

/** A lock whose renewals get their responses `delayMs` after they were sent. */
function renewedAfter(delayMs: number, ttlMs: number, rate = 1) {
  const [store, time] = [new OneLock(), new SimulatedTime()]
  const response = store.transaction.bind(store)
  store.transaction = (sent) => new Promise((resolve) => time.schedule(delayMs, () => resolve(response(sent))))
  return { time, lease: leaseOf(store, ttlMs, 0, runtimeOn(time, rate)) }
}

test('a holder whose clock is slewed by up to 10 % gives up before its key can expire', async () => {
  for (const ttlMs of [1000, 10_000, 600_000, 86_400_000]) {
    for (const rate of [1 - 1 / 12, 0.9, 1, 1.1]) {
      const { time, lease } = renewedAfter(2 * ttlMs, ttlMs, rate)
      await time.pass(ttlMs / 2)
      assert.ok(lease.held)
      await time.pass(ttlMs / 2 - 200)
      assert.ok(lease.signal.aborted, `a TTL of ${ttlMs} ms at a rate of ${rate}`)
    }
  }
})

test('a lock outlasts renewals that take two thirds of its TTL, less 200 ms', async () => {
  for (const ttlMs of [1000, 10_000, 600_000]) {
    const { time, lease } = renewedAfter((2 * ttlMs) / 3 - 200, ttlMs)
    await time.pass(3 * ttlMs)
    assert.ok(lease.held, `${ttlMs} ms`)
  }
})

test('epaxos lock stops its command only after half of the TTL, and kills it while the lock is held', async () => {
  for (const ttlMs of [5000, 10_000, 600_000]) {
    const { time, lease } = renewedAfter(2 * ttlMs, ttlMs)
    await time.pass(0.499 * ttlMs - 210)
    assert.is(signalFor(lease, ttlMs), null)
    await time.pass(0.001 * ttlMs + 20)
    assert.is(signalFor(lease, ttlMs), 'SIGTERM')
    await time.pass(lease.leftMs - 400)
    assert.equal([signalFor(lease, ttlMs), lease.held], ['SIGKILL', true])
  }
})

test('epaxos lock keeps its command through slow renewals, also while its clock is slewed', async () => {
  for (const rate of [0.9, 1, 1.1]) {
    const { time, lease } = renewedAfter(1000, 5000, rate)
    for (; time.nowMs < 15_000; await time.pass(50)) assert.is(signalFor(lease, 5000), null, `at a rate of ${rate}`)
  }
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect, type Lease } from '../../src/client/index.ts'
import { KeyValueStore } from '../../src/index.ts'
import { testCluster } from '../../src/testing/index.ts'
import { Random } from '../support/random.ts'
import { rejects } from '../support/throws.ts'
import { Gate, HOP_MS } from './gate.ts'

const test = suite('the end of a lock, and of a wait for it')

const ttlMs = 2000

async function open(options: { readonly roundTripMs?: number[][] } = {}) {
  const cluster = await testCluster({ machine: () => new KeyValueStore(), ...options })
  const gate = new Gate(cluster)
  const [db, other] = [await gate.connect(), await connect(cluster.replica(1))]
  /** Resolves with the virtual time that a call takes. */
  const msOf = async (call: () => Promise<unknown>) => {
    const startMs = cluster.now
    await call()
    return cluster.now - startMs
  }
  const close = () => db.close().then(() => cluster.close())
  return { cluster, gate, db, other, msOf, [Symbol.asyncDispose]: close }
}

const HOLDS = {
  lock: (db: Client) => db.lock('x', { ttlMs }),
  elect: (db: Client) => db.elect('x', { ttlMs }),
  ephemeral: (db: Client) => db.ephemeral('x', '', { ttlMs }),
}

for (const [kind, hold] of Object.entries(HOLDS)) {
  test(`${kind}: the signal aborts before the release is sent, and its listener may close the client`, async () => {
    await using all = await open()
    const { gate, db, other } = all
    const held = await hold(db)
    const { bytes } = gate
    let seen: unknown[] = []
    held.signal.addEventListener('abort', () => {
      seen = [held.signal.reason.code, gate.bytes - bytes]
      void Promise.all([held.release(), db.close()])
    })
    const releasing = held.release()
    assert.equal(seen, ['released', 0])
    await releasing
    const left = await Promise.all(['locks/x/holder', 'leaders/x/holder', 'x'].map((key) => other.get(key)))
    assert.equal(left, [null, null, null])
  })

  test(`${kind}: in an outage, a release and a close wait no longer than the TTL`, async () => {
    await using all = await open()
    const held = await hold(all.db)
    all.gate.set('unreachable')
    assert.ok((await all.msOf(() => held.release())) <= ttlMs)
    assert.ok((await all.msOf(() => all.db.close())) <= 600)
  })
}

for (const outage of ['unreachable', 'no quorum']) {
  test(`the cleanup of a lost lock does not wait for the cluster: ${outage}`, async () => {
    await using all = await open()
    const { cluster, gate, db, msOf } = all
    const lock = await db.lock('x', { ttlMs })
    await (outage === 'unreachable' ? gate.set('unreachable') : cluster.partition([0], [1]))
    await cluster.sleep(ttlMs)
    assert.equal([await msOf(() => lock.release()), lock.signal.reason.code], [0, 'lost'])
    assert.ok((await msOf(() => db.close())) <= 1100)
  })
}

for (const failingCall of [1, 2, 3]) {
  test(`an onRetry that throws in its call ${failingCall} ends the wait with that error`, async () => {
    await using all = await open()
    const db = await all.gate.connect({ requestTimeoutMs: 1000 })
    all.gate.set('unreachable')
    const thrown = new Error('thrown')
    let calls = 0
    const onRetry = () => {
      if (++calls === failingCall) throw thrown
    }
    const ended = db.lock('x', { onRetry, waitMs: 20_000 }).catch((error) => error)
    assert.is(await ended, thrown)
    await all.cluster.sleep(5000)
    assert.is(calls, failingCall)
    await db.close()
  })
}

test('in an outage, waitMs ends a wait with the error of its request', async () => {
  await using all = await open()
  const db = await all.gate.connect({ requestTimeoutMs: 1000 })
  all.gate.set('unreachable')
  for (const waitMs of [0, 500, 2500]) {
    const ms = await all.msOf(() => rejects(db.lock('x', { waitMs }), 'timeout'))
    assert.ok(Math.abs(ms - Math.max(waitMs, 1000)) <= 100, `${ms} ms for ${waitMs}`)
  }
  await db.close()
})

test('a wait does not stand behind what its own lost request has taken', async () => {
  for (const isHeld of [false, true]) {
    await using all = await open()
    const { cluster, gate, other } = all
    const db = await gate.connect({ requestTimeoutMs: 1000 })
    await db.put('session', '')
    const holder = isHeld ? await other.lock('x') : null
    const taking = db.lock('x', { ttlMs: 600_000 })
    await cluster.sleep(HOP_MS + 0.2)
    gate.set('unreachable')
    await cluster.sleep(5000)
    gate.set('open')
    await holder?.release()
    assert.ok((await all.msOf(() => taking)) < 2000)
    await db.close()
  }
})

test('a waiter whose acquisition has lost its response keeps the minimum hold time', async () => {
  await using all = await open()
  const { cluster, gate, other } = all
  await using db = await gate.connect({ requestTimeoutMs: 1000 })
  const holder = await other.lock('x')
  const taking = db.lock('x', { ttlMs: 5000, minHoldMs: 600_000 })
  await cluster.sleep(100)
  const watch = cluster.replica(0).watch('locks/x/holder')
  await watch.ready
  void holder.release()
  for await (const { type } of watch) if (type === 'put') break
  gate.set('unreachable')
  await cluster.sleep(2000)
  gate.set('open')
  await taking
  assert.ok(((await other.ttl('locks/x/holder')) as number) > 590_000)
})

test('a stream ends at its signal, even within a batch', async () => {
  await using all = await open()
  await Promise.all(['a', 'b', 'c'].map((key) => all.db.put(key, '')))
  const stop = new AbortController()
  const keys: string[] = []
  for await (const { key } of all.db.watch('', { present: true, signal: stop.signal })) stop.abort(keys.push(key))
  assert.is(keys.length, 1)
})

const FENCED: Record<string, (db: Client) => Promise<Lease>> = {
  'a lock': HOLDS.lock,
  'a leadership with a value': (db) => db.elect('x', { ttlMs, value: 'é' }),
  'a lock with a minimum hold time': (db) => db.lock('x', { ttlMs, minHoldMs: ttlMs }),
}

for (const [kind, take] of Object.entries(FENCED)) {
  test(`the fence of ${kind} fails after a release or an expiry, with or without a successor`, async () => {
    await using all = await open()
    const { cluster, gate, db, other } = all
    const passes = async ({ fence }: Lease) =>
      (await other.transaction({ if: fence, then: [{ increment: 'n' }] })).succeeded
    const first = await take(db)
    assert.ok(await passes(first))
    await first.release()
    assert.not(await passes(first))
    const second = await take(db)
    await cluster.sleep(ttlMs)
    assert.equal([await passes(first), await passes(second)], [false, true])
    gate.set('unreachable')
    await cluster.sleep(ttlMs + 50)
    assert.not(await passes(second))
  })
}

test('elect refuses a value that is no string', async () => {
  await using all = await open()
  for (const value of [{ host: 'a' }, ['a'], Uint8Array.of(1), 8080]) {
    await rejects(all.db.elect('x', { value: value as never }), ['bad_command', /^invalid value: must be a string/])
  }
  assert.equal((await all.other.keys('leaders/')).keys, [])
})

const REGIONS = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 70)))

const singly = (all: number[]) => all.map((at) => [at])
const inPairs = (all: number[]) => all.filter((at) => at % 2 === 0).map((at) => [at, at + 1])

function atRandom(all: number[]): number[][] {
  const random = new Random(1)
  return Array.from({ length: all.length }, () => all.splice(random.below(all.length), 1))
}

/** Each has the groups of waiters that give up together, in order, and the most bytes that each of 200 may cost. */
for (const [name, leaving, maxBytes, options] of [
  ['from the first', singly, 2200, {}],
  ['from the first, across regions', singly, 1000, { roundTripMs: REGIONS }],
  ['from the last', (all: number[]) => singly(all).reverse(), 1000, {}],
  ['in pairs', inPairs, 1500, {}],
  ['at random', atRandom, 3700, {}],
] as const) {
  test(`waiters that give up cost the same, however many there are: ${name}`, async () => {
    const bytesEach = async (count: number) => {
      await using all = await open(options)
      const { cluster, gate, db, other } = all
      const long = { ttlMs: 600_000 }
      const holder = await other.lock('x', long)
      const stops = Array.from({ length: count }, () => new AbortController())
      const waits = stops.map(({ signal }) => rejects(db.lock('x', { ...long, signal }), 'aborted'))
      await cluster.sleep(1000)
      const { bytes } = gate
      for (const together of leaving([...stops.keys()])) {
        for (const at of together) stops[at]?.abort()
        await cluster.sleep(10)
      }
      await Promise.all([...waits, cluster.sleep(500)])
      await holder.release()
      // If the end of the queue is lost, no waiter knows that it is the last, and the next call deletes the count.
      if (name === 'at random') await (await other.lock('x', { waitMs: 0 })).release()
      assert.equal((await other.keys('locks/')).keys, ['locks/x/token'])
      return (gate.bytes - bytes) / count
    }
    const [few, many] = [await bytesEach(20), await bytesEach(200)]
    // This permits half as much again: at random, a short queue has fewer waiters that follow several predecessors.
    assert.ok(many <= 1.5 * few && many <= maxBytes, `${few} bytes for each of 20, and ${many} for each of 200`)
  })
}

test('the waiters that remain get the lock in order, and cost the same, however many have given up', async () => {
  const bytesEach = async (count: number) => {
    await using all = await open()
    const { cluster, gate, db, other } = all
    const long = { ttlMs: 600_000 }
    const holder = await other.lock('x', long)
    const stops = Array.from({ length: count }, () => new AbortController())
    const order: number[] = []
    const waits = stops.map(async ({ signal }, at) => {
      await using _ = await db.lock('x', { ...long, signal })
      order.push(at)
    })
    const ended = Promise.allSettled(waits)
    await cluster.sleep(1000)
    const { bytes } = gate
    for (const at of [...stops.keys()].filter((at) => at % 4 !== 3)) {
      stops[at]?.abort()
      await cluster.sleep(20)
    }
    await Promise.all([holder.release(), ended])
    assert.equal(
      order,
      [...stops.keys()].filter((at) => at % 4 === 3),
    )
    return (gate.bytes - bytes) / count
  }
  const [few, many] = [await bytesEach(20), await bytesEach(200)]
  assert.ok(many <= 1.25 * few, `${few} bytes for each of 20, and ${many} for each of 200`)
})

test.run()

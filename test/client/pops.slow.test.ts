import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, type CommandError, type ConnectOptions, connect } from '../../src/client/index.ts'
import { KeyValueStore } from '../../src/index.ts'
import { testCluster } from '../../src/testing/index.ts'
import { Gate, HOP_MS } from './gate.ts'

const test = suite('a pop that may have run')

const requestTimeoutMs = 1000

const POPS: Record<string, (db: Client) => Promise<string | null | undefined>> = {
  'list.shift': (db) => db.list('list').shift(),
  'list.pop': (db) => db.list('list').pop(),
  'sortedSet.shift': async (db) => (await db.sortedSet('sorted').shift())?.[0],
}

/** Follows a call: its state is `pending`, its result, or the code and outcome of its error. */
function followed(call: Promise<unknown>): { state: string } {
  const seen = { state: 'pending' }
  const describe = ({ code, outcome }: CommandError) => `${code} ${outcome}`
  void call.then(String, describe).then((state) => Object.assign(seen, { state }))
  return seen
}

async function open(options: ConnectOptions = {}) {
  const cluster = await testCluster({ machine: () => new KeyValueStore() })
  const gate = new Gate(cluster)
  const [db, other] = [await gate.connect({ requestTimeoutMs, ...options }), await connect(cluster.replica(1))]
  await Promise.all([db.list('list').push('job'), db.sortedSet('sorted').set('job', 1)])
  const stop = new AbortController()
  return {
    cluster,
    gate,
    db,
    other,
    stop,
    view: db.withSignal(stop.signal),
    /** Resolves when the calls so far have reached the replica, and no response has left it. */
    sent: () => cluster.sleep(HOP_MS + 0.2),
    async [Symbol.asyncDispose]() {
      await db.close()
      await cluster.close()
    },
  }
}

for (const [name, pop] of Object.entries(POPS)) {
  test(`${name}: after an abort at any moment, the element is either delivered or still there`, async () => {
    const seen = new Set<string>()
    for (const session of [true, false, 'named']) {
      await using all = await open({ session })
      const { cluster, db, other } = all
      for (const afterMs of [null, 0.1, 1.5, 3, 20]) {
        await Promise.all([db.delete('list'), db.list('list').push('job'), db.sortedSet('sorted').set('job', 1)])
        const stop = new AbortController()
        const popping = followed(pop(db.withSignal(stop.signal)))
        if (afterMs !== null) await cluster.sleep(afterMs)
        stop.abort()
        await cluster.sleep(50)
        seen.add(`${popping.state}, and then ${(await pop(other)) ?? null}`)
      }
    }
    assert.equal([...seen], ['aborted refused, and then job', 'job, and then null'])
  })
}

for (const outage of ['unreachable', 'no quorum']) {
  test(`it waits through an outage, while the other calls of its group time out: ${outage}`, async () => {
    await using all = await open()
    const { cluster, gate, db, other } = all
    const calls = [db.increment('n'), db.list('list').shift(), db.increment('n')].map(followed)
    await all.sent()
    await (outage === 'unreachable' ? gate.set('unreachable') : cluster.partition([0], [1]))
    await cluster.sleep(100)
    const later = followed(db.put('later', ''))
    await cluster.sleep(5 * requestTimeoutMs)
    assert.equal(
      calls.map(({ state }) => state),
      ['timeout unknown', 'pending', 'timeout unknown'],
    )
    assert.is.not(later.state, 'pending')
    gate.set('open')
    await cluster.heal()
    await cluster.sleep(requestTimeoutMs)
    assert.equal([calls[1]?.state, await db.increment('n'), await other.list('list').length()], ['job', 3, 0])
  })
}

for (const [ending, code] of [
  ['abort', 'aborted'],
  ['close', 'timeout'],
]) {
  for (const isHealed of [true, false]) {
    test(`after ${ending} it waits for one request timeout: the outage ${isHealed ? 'ends' : 'lasts'}`, async () => {
      await using all = await open()
      const { cluster, gate, db, view, stop } = all
      const [popping, beside] = [followed(view.list('list').shift()), followed(db.sortedSet('sorted').shift())]
      await all.sent()
      gate.set('unreachable')
      await cluster.sleep(3 * requestTimeoutMs)
      const closing = ending === 'close' ? followed(db.close()) : stop.abort()
      await cluster.sleep(requestTimeoutMs / 2)
      assert.is(popping.state, 'pending')
      if (isHealed) gate.set('open')
      await cluster.sleep(requestTimeoutMs / 2 + 100)
      assert.is(popping.state, isHealed ? 'job' : `${code} unknown`)
      assert.is(beside.state, isHealed ? 'job,1' : ending === 'close' ? 'timeout unknown' : 'pending')
      assert.is.not(closing?.state, 'pending')
    })
  }
}

test('one that was never sent times out, and one without a session ends with its connection', async () => {
  await using all = await open({ session: false })
  const { cluster, gate, db } = all
  const sent = followed(db.list('list').shift())
  await all.sent()
  gate.set('unreachable')
  await cluster.sleep(10)
  const unsent = followed(db.sortedSet('sorted').shift())
  await cluster.sleep(requestTimeoutMs + 100)
  assert.equal([sent.state, unsent.state], ['closed unknown', 'timeout refused'])
})

test('it ends when the credentials are rejected', async () => {
  await using all = await open()
  const popping = followed(all.db.list('list').shift())
  await all.sent()
  all.gate.set('unauthorized')
  await all.cluster.sleep(2 * requestTimeoutMs)
  assert.is(popping.state, 'unauthorized unknown')
})

test('its timeout spares later writes, even if its signal aborts when it is read, like that of a lock', async () => {
  await using all = await open()
  const { cluster, gate, db, view, stop } = all
  gate.set('unreachable')
  // The client checks deadlines every 50 ms from this call on, so the next two calls time out together.
  followed(db.get('first'))
  await cluster.sleep(10)
  const endMs = cluster.now + requestTimeoutMs
  const isAborted = () => {
    if (cluster.now >= endMs) stop.abort()
    return cluster.now >= endMs
  }
  Object.defineProperty(stop.signal, 'aborted', { get: isAborted })
  followed(view.list('list').shift())
  await cluster.sleep(0.1)
  followed(view.put('beside', ''))
  await cluster.sleep(requestTimeoutMs - 100)
  const later = followed(db.increment('n'))
  await cluster.sleep(200)
  gate.set('open')
  await cluster.sleep(requestTimeoutMs)
  assert.is(later.state, '1')
})

test.run()

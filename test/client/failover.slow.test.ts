import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { type Client, type CommandError, connect } from '../../src/client/index.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { serveClients } from '../../src/server/http/server.ts'
import { FakeRequests } from '../support/clusters/fake-requests.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { serverSuite } from '../support/servers.ts'
import { TcpProxy } from '../support/tcp-proxy.ts'
import { assertWithin, LONGEST_CALL_MS } from '../support/time-limits.ts'
import { until, untilDone } from '../support/until.ts'
import { volume } from '../support/volumes.ts'

const test = serverSuite('Client fail-over')

/** The outcomes of calls made one after the other, by several callers at once. */
interface Tally {
  acknowledged: number
  unknown: number
  refused: number
  longestMs: number
}

/** Starts callers that increment until they have made `calls` together; `done` resolves with the outcomes. */
function incrementing(
  client: Client,
  key: string,
  callers: number,
  calls: number,
): { tally: Tally; done: Promise<void> } {
  const tally: Tally = { acknowledged: 0, unknown: 0, refused: 0, longestMs: 0 }
  let left = calls
  const call = async () => {
    while (left-- > 0) {
      const before = performance.now()
      try {
        await client.increment(key)
        tally.acknowledged++
      } catch (error) {
        tally[(error as CommandError).outcome]++
      }
      tally.longestMs = Math.max(tally.longestMs, performance.now() - before)
    }
  }
  return { tally, done: Promise.all(Array.from({ length: callers }, call)).then(() => {}) }
}

test('with sessions no increment is lost or doubled when replicas go and come back (scenario 15)', async () => {
  const replicas = await Replicas.open({ requestTimeoutMs: 2000, durability: 'fsync' })
  try {
    const calls = 700
    const clients = await Promise.all([0, 1, 2].map((id) => connect([replicas.url(id), ...replicas.urls])))
    const runs = clients.map((client) => incrementing(client, 'n', 16, calls))
    const acknowledged = () => runs.reduce((sum, { tally }) => sum + tally.acknowledged, 0)
    await until(() => acknowledged() > 200, 'work')
    await replicas.stop(0)
    await until(() => acknowledged() > 800, 'work with two')
    await replicas.start(0)
    await replicas.ready()
    await replicas.stop(1)
    await Promise.all(runs.map(({ done }) => done))
    for (const { tally } of runs) {
      assert.equal([tally.acknowledged, tally.unknown, tally.refused], [calls, 0, 0])
      assertWithin(tally.longestMs, LONGEST_CALL_MS, 'the longest call')
    }
    const client = clients[1] as Client
    assert.is(await client.get('n'), String(3 * calls))
    await Promise.all(clients.map((each) => each.close()))
    volume('increments failed over', 3 * calls)
  } finally {
    await replicas.close()
  }
})

test('without a session the count lies between acknowledged and acknowledged + unknown (scenario 26)', async () => {
  const replicas = await Replicas.open({ requestTimeoutMs: 2000 })
  try {
    const client = await connect(replicas.urls, { session: false })
    const { tally, done } = incrementing(client, 'n', 32, 1000)
    await until(() => tally.acknowledged > 100, 'work')
    await replicas.stop(0)
    await done
    assert.is(tally.acknowledged + tally.unknown, 1000)
    assert.ok(tally.unknown > 0 && tally.unknown <= 32, `${tally.unknown} unknown`)
    const count = Number(await client.get('n'))
    assert.ok(count >= tally.acknowledged && count <= tally.acknowledged + tally.unknown)
    await client.close()
  } finally {
    await replicas.close()
  }
})

test('reads without a session are retried on another replica', async () => {
  const replicas = await Replicas.open({ requestTimeoutMs: 2000 })
  try {
    const client = await connect(replicas.urls, { session: false })
    await client.put('k', 'v')
    const reads: Promise<string | null>[] = []
    for (let i = 0; i < 200; i++) {
      reads.push(client.get('k', { consistency: i % 2 === 0 ? 'linearizable' : 'stale' }))
      if (i === 100) await replicas.stop(0)
    }
    const values = await Promise.all(reads)
    assert.ok(values.filter((_, i) => i % 2 === 0).every((value) => value === 'v'))
    await client.close()
  } finally {
    await replicas.close()
  }
})

test('the client fails over within a second from a silent replica whose connection is still open', async () => {
  const replicas = await Replicas.open({ requestTimeoutMs: 2000 })
  const proxy = await TcpProxy.open(replicas.port(0))
  try {
    const client = await connect([`http://127.0.0.1:${proxy.port}`, replicas.url(1), replicas.url(2)])
    const { tally, done } = incrementing(client, 'n', 8, 400)
    await until(() => tally.acknowledged > 50, 'work')
    proxy.shut()
    await done
    assert.is(tally.acknowledged, 400)
    assertWithin(tally.longestMs, LONGEST_CALL_MS, 'the longest call')
    assert.is(await client.get('n'), '400')
    await client.close()
  } finally {
    await proxy.close()
    await replicas.close()
  }
})

test('writes that were not awaited keep their order when they are sent to another replica', async () => {
  const replicas = await Replicas.open()
  const proxy = await TcpProxy.open(replicas.port(0))
  try {
    const client = await connect([`http://127.0.0.1:${proxy.port}`, replicas.url(1), replicas.url(2)])
    await client.put('k', 'before')
    proxy.shut()
    const puts: Promise<void>[] = []
    for (let i = 1; i <= 5; i++) {
      puts.push(client.put('k', String(i)))
      // Each travels alone.
      await pause(1)
    }
    await Promise.all(puts)
    assert.is(await client.get('k'), '5')
    await client.close()
  } finally {
    await proxy.close()
    await replicas.close()
  }
})

test('the client fails over from a partitioned replica, although it responds', async () => {
  const replicas = await Replicas.open({ requestTimeoutMs: 2000, proxies: true })
  try {
    const client = await connect(replicas.urls)
    const { tally, done } = incrementing(client, 'n', 8, 400)
    await until(() => tally.acknowledged > 50, 'work')
    replicas.cutOff(0)
    await done
    assert.is(tally.acknowledged, 400)
    assertWithin(tally.longestMs, LONGEST_CALL_MS, 'the longest call')
    assert.is(await client.get('n'), '400')
    await client.close()
  } finally {
    await replicas.close()
  }
})

test('the other replicas are discovered from the one that is given', async () => {
  const replicas = await Replicas.open()
  try {
    await until(() => requestsOf(replicas.replica(2)).clientUrls.every((url) => url !== ''), 'addresses learned')
    const client = await connect(replicas.url(2))
    await client.put('k', 'v')
    await replicas.stop(2)
    assert.is(await client.get('k'), 'v')
    await client.close()
  } finally {
    await replicas.close()
  }
})

test('a replica that is not ready refuses, and the next one is asked', async () => {
  const lone = await Replicas.open({ open: [0] })
  const replicas = await Replicas.open()
  try {
    const client = await connect([lone.url(0), ...replicas.urls])
    await client.put('k', 'v')
    assert.is(await client.get('k', { consistency: 'stale' }), 'v')
    await client.close()
  } finally {
    await lone.close()
    await replicas.close()
  }
})

test('if no replica can serve it, a call is refused at its deadline (scenario 26)', async () => {
  const lone = await Replicas.open({ requestTimeoutMs: 2000 })
  try {
    await Promise.all([lone.stop(1), lone.stop(2)])
    await until(() => lone.replica(0).notReady !== null, 'the loss of the quorum')
    const client = await connect(lone.urls.slice(0, 1), { requestTimeoutMs: 400 })
    const before = performance.now()
    const { tally, done } = incrementing(client, 'n', 4, 4)
    await done
    assert.is(tally.refused, 4)
    assert.ok(performance.now() - before >= 390)
    // A call may spend all its time in the backoff between two connections, and then knows of no refusal.
    await assertRejects(
      untilDone(() => client.get('n')),
      'not_ready',
      'refused',
    )
    await lone.stop(0)
    await assertRejects(client.increment('n'), 'timeout', 'refused')
    await client.close()
  } finally {
    await lone.close()
  }
})

test('commands in flight when the last replica goes down are unknown (scenario 26)', async () => {
  const replicas = await Replicas.open({ requestTimeoutMs: 2000, proxies: true })
  const proxy = await TcpProxy.open(replicas.port(0))
  try {
    const client = await connect(`http://127.0.0.1:${proxy.port}`, { requestTimeoutMs: 500 })
    await untilDone(() => client.put('k', 'v'))
    proxy.shut()
    await assertRejects(client.increment('n'), 'timeout', 'unknown')
    await client.close()
  } finally {
    await proxy.close()
    await replicas.close()
  }
})

test('commands that expire during an outage free the queue for later ones', async () => {
  const fake = new FakeRequests(0)
  const first = await serveClients(fake, { host: '127.0.0.1', port: 0 })
  const client = await connect(`http://127.0.0.1:${first.port}`, { session: false, requestTimeoutMs: 500 })
  await first.close()
  await client.put('k', 'v').catch(() => {})
  const value = new Uint8Array(1 << 20)
  const codes = new Set<string>()
  const tries = Array.from({ length: 70 }, () => client.put('k', value).catch(({ code }) => codes.add(code)))
  await Promise.all(tries)
  assert.equal([...codes].sort(), ['busy', 'timeout'])
  const second = await serveClients(fake, { host: '127.0.0.1', port: first.port })
  await untilDone(() => client.put('k', value))
  await client.close()
  await second.close()
})

async function assertRejects(call: Promise<unknown>, code: string, outcome: string): Promise<void> {
  try {
    await call
  } catch (error) {
    const { code: given, outcome: ended } = error as CommandError
    assert.equal([given, ended], [code, outcome])
    return
  }
  assert.unreachable('it did not reject')
}

test.run()

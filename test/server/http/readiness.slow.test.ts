import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { type CommandError, connect } from '../../../src/client/index.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { readResult } from '../../../src/store/encoding/command-results.ts'
import { getCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { freePorts } from '../../support/ports.ts'
import { serverSuite } from '../../support/servers.ts'
import { throws } from '../../support/throws.ts'
import { assertWithin, LONGEST_CALL_MS } from '../../support/time-limits.ts'
import { HANG_MS, until, untilDone } from '../../support/until.ts'
import { ask, atOnce, codeOf, statusOf } from './ask.ts'

const test = serverSuite('HTTP without a quorum')

test('a lone replica of three responds with 503 immediately, and queues nothing (scenario 24)', async () => {
  const replicas = await Replicas.open({ open: [1] })
  try {
    const url = replicas.url(1)
    const requests = [
      ['GET', '/kv/a'],
      ['PUT', '/kv/a'],
      ['DELETE', '/kv/a'],
      ['POST', '/kv/a/increment'],
      ['POST', '/transaction'],
      ['GET', '/readyz'],
    ] as const
    const before = performance.now()
    for (const [method, path] of requests) {
      const response = await ask(url, method, path)
      assert.is(response.status, 503, `${method} ${path}`)
      assert.is(codeOf(response), 'not_ready')
      assert.ok(response.text.includes('bootstrap: waiting for replica 0'))
    }
    assertWithin(performance.now() - before, 6000, 'all refusals')
    assert.is((await ask(url, 'GET', '/livez')).status, 200)
    const status = JSON.parse((await ask(url, 'GET', '/status')).text)
    assert.is(status.ready, false)
    assert.equal(
      status.replicas.map(({ up }: { up: boolean }) => up),
      [false, true, false],
    )
    await replicas.start(0)
    await replicas.start(2)
    await replicas.ready()
    assert.is((await ask(url, 'GET', '/readyz')).status, 200)
    assert.is((await ask(url, 'PUT', '/kv/a', 'x')).status, 204)
  } finally {
    await replicas.close()
  }
})

test('a stale read is served without a quorum, over HTTP and WebSocket and by the library', async () => {
  const replicas = await Replicas.open()
  try {
    const client = await connect(replicas.url(0), { learn: false, requestTimeoutMs: 1000 })
    await untilDone(() => client.put('k', 'v'))
    await replicas.stop(1)
    await replicas.stop(2)
    const url = replicas.url(0)
    await until(() => replicas.replica(0).notReady !== null, 'the loss of the quorum')
    const stale = await ask(url, 'GET', '/kv/k?consistency=stale')
    assert.equal([stale.status, stale.text], [200, 'v'])
    assert.is((await ask(url, 'GET', '/kv/none?consistency=stale')).status, 404)
    assert.is((await ask(url, 'GET', '/kv/k')).status, 503)
    assert.is((await ask(url, 'PUT', '/kv/k', 'x')).status, 503)
    assert.is((await ask(url, 'PUT', '/kv/k?consistency=stale', 'x')).status, 400)
    assert.is(await untilDone(() => client.get('k', { consistency: 'stale' })), 'v')
    const fresh = await connect(url, { learn: false, requestTimeoutMs: 1000 })
    const refused = fresh.put('k', 'w').catch((error) => error)
    assert.is(await untilDone(() => fresh.get('k', { consistency: 'stale' })), 'v')
    assert.equal(Buffer.from(readResult(replicas.replica(0).readStale(getCommand('k'))).value).toString(), 'v')
    const { code, outcome } = (await refused) as CommandError
    // The deadline may pass during a retry.
    assert.ok(code === 'not_ready' || code === 'timeout', code)
    assert.is(outcome, 'refused')
    await Promise.all([client.close(), fresh.close()])
  } finally {
    await replicas.close()
  }
})

test('a stale read is refused while the journal is being replayed', async () => {
  const [port] = (await freePorts(1)) as [number]
  const peers = [`127.0.0.1:${port}`]
  const replica = await Replica.create({ id: 0, peers, machine: new KeyValueMachine(), durability: 'memory' })
  assert.match(replica.notReady ?? '', /journal is being replayed/)
  throws(() => replica.readStale(getCommand('k')), /journal is being replayed/)
  await replica.close()
})

test('a request accepted before the quorum was lost gets 504 when the outage begins (scenario 24, 26)', async () => {
  const replicas = await Replicas.open({ requestTimeoutMs: 600, proxies: true })
  try {
    const seen: { status: number; code: string; tookMs: number }[] = []
    const write = async () => {
      const before = performance.now()
      const response = await ask(replicas.url(0), 'PUT', '/kv/a', 'x')
      const code = response.status === 204 ? '' : codeOf(response)
      seen.push({ status: response.status, code, tookMs: performance.now() - before })
      return response.status
    }
    const writer = async () => {
      while ((await write()) === 204);
    }
    const writers = [writer(), writer(), writer()]
    await until(() => seen.length >= 3, 'writes that are done')
    replicas.cutOff(0)
    await Promise.all(writers)
    const unknown = seen.filter(({ status }) => status === 504)
    assert.ok(unknown.length > 0, 'each writer had one in flight')
    for (const { code, tookMs } of unknown) {
      assert.is(code, 'timeout')
      assert.ok(tookMs >= 590, `responded after ${tookMs} ms`)
      assertWithin(tookMs, LONGEST_CALL_MS, 'the response')
    }
    // An outage also closes the connections that arrive in its first moment.
    await until(async () => (await write().catch(() => null)) !== null, 'a response')
    assert.is(seen.at(-1)?.status, 503)
  } finally {
    await replicas.close()
  }
})

test('requests beyond the queue limit get 429: definitely not applied', async () => {
  const statuses = new Set<number>()
  // On a slow machine the loss of the quorum may be noticed first, and everything is 503: try again.
  for (let attempt = 0; attempt < 5 && !statuses.has(429); attempt++) {
    const replicas = await Replicas.open({ requestTimeoutMs: 600, proxies: true })
    try {
      const length = 1 << 20
      const head = `PUT /kv/waiting HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${length}\r\n\r\n`
      const puts = new Array<Buffer>(48).fill(Buffer.concat([Buffer.from(head), Buffer.alloc(length, 7)]))
      for (const response of await atOnce(replicas.port(0), puts, () => replicas.cutOff(0))) {
        statuses.add(statusOf(response))
        if (statusOf(response) === 429) assert.match(response, /"code":"busy"/)
      }
    } finally {
      await replicas.close()
    }
  }
  assert.ok(statuses.has(429), `statuses ${[...statuses]}`)
  assert.not.ok(statuses.has(204))
})

test('a closing replica responds to accepted requests, then refuses new ones', async () => {
  const replicas = await Replicas.open()
  try {
    const asked = Array.from({ length: 50 }, (_, i) => ask(replicas.url(0), 'PUT', `/kv/${i}`, 'x'))
    await Promise.race(asked)
    const closed = replicas.replica(0).close()
    const statuses = (await Promise.all(asked)).map(({ status }) => status)
    await closed
    assert.is((await ask(replicas.url(0), 'GET', '/kv/0')).status, 503)
    for (const [i, status] of statuses.entries()) {
      assert.ok(status === 204 || status === 503, String(status))
      const response = await askUntilReady(replicas.url(1), `/kv/${i}`)
      assert.is(response.status, status === 204 ? 200 : 404, response.text)
    }
  } finally {
    await replicas.close()
  }
})

/** Retries while the request is refused: on a slow machine a replica may briefly lose its peers. */
async function askUntilReady(url: string, path: string) {
  const deadline = performance.now() + HANG_MS
  for (;;) {
    const response = await ask(url, 'GET', path)
    if (response.status !== 503 || performance.now() > deadline) return response
    await pause(50)
  }
}

test.run()

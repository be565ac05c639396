import { connect } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('live cluster, HTTP')

interface HttpResult {
  readonly status: number
  readonly body: string
}

async function ask(url: string, method: string, body?: string | Uint8Array, headers = {}): Promise<HttpResult> {
  const response = await fetch(url, { method, headers, ...(body === undefined ? {} : { body: body as BodyInit }) })
  return { status: response.status, body: await response.text() }
}

/** `[method, path, body, status, response body]`, in order, each sent to the next replica. */
const CASES: readonly (readonly [string, string, string | undefined, number, string | RegExp])[] = [
  ['GET', '/livez', undefined, 200, /./],
  ['GET', '/readyz', undefined, 200, /./],
  ['PUT', '/kv/a', 'one', 204, ''],
  ['GET', '/kv/a', undefined, 200, 'one'],
  ['GET', '/kv/a?consistency=linearizable', undefined, 200, 'one'],
  ['GET', '/kv/missing', undefined, 404, /not_found/],
  ['DELETE', '/kv/a', undefined, 204, ''],
  ['DELETE', '/kv/a', undefined, 404, /not_found/],
  ['PUT', '/kv/%00%ff%2F', 'bytes', 204, ''],
  ['GET', '/kv/%00%ff%2F', undefined, 200, 'bytes'],
  ['POST', '/kv/n/increment', undefined, 200, '1'],
  ['POST', '/kv/n/increment', '41', 200, '42'],
  ['GET', '/kv/n', undefined, 200, '42'],
  ['PUT', '/kv/text', 'no number', 204, ''],
  ['POST', '/kv/text/increment', undefined, 409, /not_counter/],
  ['POST', '/kv/n/increment', `${2 ** 53 - 1}`, 409, /not_counter/],
  ['POST', '/kv/n/increment', 'x', 400, /bad_command|malformed/],
  [
    'POST',
    '/transaction',
    '{"if":[{"key":"n","equals":"42"}],"then":[{"put":"b","value":"B"},{"get":"n"}]}',
    200,
    /"succeeded":true/,
  ],
  [
    'POST',
    '/transaction',
    '{"if":[{"key":"b","absent":true}],"then":[],"else":[{"get":"b"}]}',
    200,
    /"succeeded":false.*"B"/,
  ],
  [
    'POST',
    '/transaction',
    '{"if":[{"key":"b","present":true}],"then":[{"delete":"b"},{"increment":"n","by":-2}]}',
    200,
    /40/,
  ],
  [
    'POST',
    '/transaction',
    '{"if":[{"key":"n","equals64":"NDA="}],"then":[{"put":"c","value64":"//4="}]}',
    200,
    /"succeeded":true/,
  ],
  ['POST', '/transaction', '{"then":', 400, /"code"/],
  ['GET', '/kv/', undefined, 400, /"code"/],
  ['GET', '/kv/a?consistency=sometimes', undefined, 400, /"code"/],
  ['PUT', `/kv/${'k'.repeat(513)}`, 'x', 413, /too_large/],
  ['PUT', '/kv/large', 'x'.repeat((1 << 20) + 1), 413, /too_large/],
  ['PATCH', '/kv/a', 'x', 405, /method_not_allowed/],
  ['GET', '/nowhere', undefined, 404, /not_found/],
  ['GET', '/status', undefined, 200, /"oldestUncommittedMs".*"durability":"fsync","engine":"wasm".*"stateHash"/],
]

test('every row of the surface, at real processes', () =>
  LiveCluster.use({ flags: ['--request-timeout-ms', '30000'] }, async (cluster) => {
    for (const [i, [method, path, body, status, expectedBody]] of CASES.entries()) {
      const received = await ask(cluster.url(i % 3) + path, method, body)
      assert.is(received.status, status, `${method} ${path}: ${received.status} ${received.body}`)
      if (typeof expectedBody === 'string') assert.is(received.body, expectedBody)
      else assert.match(received.body, expectedBody)
    }
    const session = { 'Epaxos-Session': 's', 'Epaxos-Request': '1' }
    for (const id of cluster.ids) {
      assert.is((await ask(`${cluster.url(id)}/kv/once/increment`, 'POST', undefined, session)).body, '1')
    }
    assert.is((await ask(`${cluster.url(0)}/kv/once`, 'GET')).body, '1')
    const foreign = await ask(`${cluster.url(0)}/kv/a`, 'PUT', 'x', { Origin: 'http://elsewhere.example' })
    assert.is(foreign.status, 403)
  }))

test('a request without a quorum gets 504, then all requests are refused with 503', () =>
  LiveCluster.use({}, async (cluster) => {
    assert.is((await ask(`${cluster.url(0)}/kv/a`, 'PUT', 'before')).status, 204)
    for (const id of [1, 2]) cluster.signal(id, 'SIGSTOP')
    const unknown = await ask(`${cluster.url(0)}/kv/a`, 'PUT', 'maybe')
    assert.is(unknown.status, 504)
    assert.is(JSON.parse(unknown.body).error.code, 'timeout')
    // The replica has also closed the idle connections in the pool of `fetch`, which may not have noticed yet.
    await until('a new connection', () => ask(`${cluster.url(0)}/livez`, 'GET').then(Boolean, () => false))
    const refused = await ask(`${cluster.url(0)}/kv/a`, 'GET')
    assert.is(refused.status, 503)
    assert.is(JSON.parse(refused.body).error.code, 'not_ready')
    assert.is((await ask(`${cluster.url(0)}/readyz`, 'GET')).status, 503)
    assert.is((await ask(`${cluster.url(0)}/livez`, 'GET')).status, 200)
    for (const id of [1, 2]) cluster.signal(id, 'SIGCONT')
    await cluster.allReady()
    const read = await ask(`${cluster.url(1)}/kv/a`, 'GET')
    assert.is(read.status, 200, read.body)
    assert.match(read.body, /^(before|maybe)$/)
  }))

test('bodies that never arrive do not keep a large write out', () =>
  LiveCluster.use({ replicas: 1, flags: ['--available-memory-bytes', `${512 << 20}`] }, async (cluster) => {
    const { port, hostname } = new URL(cluster.url(0))
    const sockets = Array.from({ length: 50 }, () => {
      const socket = connect(Number(port), hostname)
      socket.on('error', () => {})
      socket.write('PUT /kv/left HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1048576\r\n\r\n')
      return socket
    })
    const metrics = async () => (await ask(`${cluster.url(0)}/metrics`, 'GET')).body
    await until('bodies wait', async () => /^epaxos_budget_waiting [1-9]/m.test(await metrics()))
    assert.is((await ask(`${cluster.url(0)}/kv/a`, 'PUT', 'x'.repeat(100_000))).status, 204)
    for (const socket of sockets) socket.destroy()
  }))

test.run()

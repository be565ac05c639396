import * as assert from 'uvu/assert'
import { PrintingMachine } from '../../../src/store/printing.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { serverSuite } from '../../support/servers.ts'
import { expiryTimeOf, runOnKey } from '../../support/store/sample-collections.ts'
import { HANG_MS, until } from '../../support/until.ts'
import { ask, atOnce, codeOf, statusOf } from './ask.ts'

const test = serverSuite('HTTP values')
let replicas: Replicas
const url = (id = 0) => replicas.url(id)

test.before(async () => {
  replicas = await Replicas.open()
})
test.after(() => replicas.close())

test('a value put at one replica is read at every replica, as the same bytes', async () => {
  const value = Uint8Array.from({ length: 256 }, (_, i) => i)
  const put = await ask(url(0), 'PUT', '/kv/bytes', value)
  assert.is(put.status, 204)
  assert.is(put.body.length, 0)
  for (const id of [0, 1, 2]) {
    const got = await ask(url(id), 'GET', '/kv/bytes')
    assert.is(got.status, 200)
    assert.is(got.headers['content-type'], 'application/octet-stream')
    assert.equal(new Uint8Array(got.body), value)
  }
})

test('a paged string is a value, and one that is too large for a response still has its headers', async () => {
  await runOnKey(replicas.replica(0), 'setbit', 'bitmap', String(2 ** 24 - 1), '1')
  await runOnKey(replicas.replica(0), 'setbit', 'sparse', String(2 ** 32 - 1), '1')
  await runOnKey(replicas.replica(0), 'rpush', 'no-string', 'a')
  const { body, headers } = await ask(url(1), 'GET', '/kv/bitmap')
  assert.ok(body.equals(Buffer.alloc(2 ** 21).fill(1, 2 ** 21 - 1)))
  assert.is((await ask(url(2), 'GET', '/kv/bitmap', '', { 'If-None-Match': headers.etag as string })).status, 304)
  const refused = await ask(url(1), 'GET', '/kv/sparse')
  assert.equal([refused.status, codeOf(refused)], [413, 'too_large'])
  assert.is((await ask(url(), 'HEAD', '/kv/no-string')).status, 409)
  for (const [key, length] of [
    ['bitmap', 2 ** 21],
    ['sparse', 2 ** 29],
  ] as const) {
    const head = await ask(url(1), 'HEAD', `/kv/${key}`)
    assert.equal([head.status, head.headers['content-length']], [200, String(length)])
    const page = JSON.parse((await ask(url(2), 'GET', `/browse/${key}`)).text)
    assert.equal([page.type, page.length, page.elements], ['string', length, []])
    const put = async (etag: unknown) => (await ask(url(2), 'PUT', `/kv/${key}`, 'v', { 'If-Match': `${etag}` })).status
    await runOnKey(replicas.replica(0), 'setbit', key, '0', '1')
    assert.is(await put(head.headers.etag), 412)
    assert.is(await put((await ask(url(1), 'HEAD', `/kv/${key}`)).headers.etag), 204)
  }
})

test('a key that is not there is 404, for GET and for DELETE', async () => {
  assert.is(codeOf(await ask(url(), 'GET', '/kv/none')), 'not_found')
  assert.is((await ask(url(), 'GET', '/kv/none')).status, 404)
  assert.is((await ask(url(), 'DELETE', '/kv/none')).status, 404)
})

test('a key is deleted once', async () => {
  await ask(url(), 'PUT', '/kv/gone', 'x')
  assert.is((await ask(url(1), 'DELETE', '/kv/gone')).status, 204)
  assert.is((await ask(url(2), 'DELETE', '/kv/gone')).status, 404)
  assert.is((await ask(url(2), 'GET', '/kv/gone')).status, 404)
})

test('an empty value is a value', async () => {
  assert.is((await ask(url(), 'PUT', '/kv/empty')).status, 204)
  const got = await ask(url(), 'GET', '/kv/empty')
  assert.is(got.status, 200)
  assert.is(got.body.length, 0)
})

test('HEAD returns the headers of GET, without the body', async () => {
  await ask(url(), 'PUT', '/kv/head', '12345')
  const head = await ask(url(), 'HEAD', '/kv/head')
  assert.is(head.status, 200)
  assert.is(head.headers['content-length'], '5')
  assert.is(head.body.length, 0)
  assert.is((await ask(url(), 'HEAD', '/kv/none')).status, 404)
})

test('keys are percent-decoded to arbitrary bytes', async () => {
  for (const path of ['%00%FF%FE', 'a%2Fb', '%25', 'increment', 'a', '%C3%A9', "!$&'()*+,;=:@-._~"]) {
    assert.is((await ask(url(), 'PUT', `/kv/${path}`, path)).status, 204, path)
    assert.is((await ask(url(1), 'GET', `/kv/${path}`)).text, path)
  }
  assert.is((await ask(url(), 'GET', '/kv/a%2fb')).text, 'a%2Fb')
  assert.is((await ask(url(), 'GET', '/kv/%61')).text, 'a')
})

test('slashes belong to the key, and dots are taken as they are', async () => {
  const paths = ['a/b', 'a//b', '/', '//', 'a/', '/a', '.', '..', '../..', './a', 'a/./b/../c', 'a/increment']
  for (const path of paths) assert.is((await ask(url(), 'PUT', `/kv/${path}`, path)).status, 204, path)
  for (const path of paths) {
    assert.is((await ask(url(1), 'GET', `/kv/${path}`)).text, path)
    assert.is((await ask(url(2), 'GET', `/kv/${path.replaceAll('/', '%2F').replaceAll('.', '%2E')}`)).text, path)
  }
  for (const path of paths) assert.is((await ask(url(), 'DELETE', `/kv/${path}`)).status, 204, path)
})

test('a key with a TTL reports the remaining time, and then expires', async () => {
  assert.is((await ask(url(), 'PUT', '/kv/brief?ttl=0.4', 'x')).status, 204)
  assert.is((await ask(url(), 'PUT', '/kv/long?ttl=100', 'x')).status, 204)
  const long = await ask(url(1), 'GET', '/kv/long')
  assert.ok(Number(long.headers['epaxos-ttl']) > 90 && Number(long.headers['epaxos-ttl']) <= 100)
  for (let tries = 0; (await ask(url(2), 'GET', '/kv/brief')).status === 200; tries++) assert.ok(tries < 10_000)
  assert.is((await ask(url(), 'PUT', '/kv/long', 'x')).status, 204)
  assert.is((await ask(url(1), 'GET', '/kv/long')).headers['epaxos-ttl'], undefined)
  for (const query of ['ttl=', 'ttl=0', 'ttl=-1', 'ttl=x', 'ttl=1&ttl=2', 'ttl=0.0001']) {
    assert.is((await ask(url(), 'PUT', `/kv/brief?${query}`, 'x')).status, 400, query)
  }
})

test('ttl=keep leaves the expiry time as it is, with and without a condition', async () => {
  const expiryTime = () => expiryTimeOf(replicas.replica(0), 'kept')
  const put = (value: string, headers = {}) => ask(url(1), 'PUT', '/kv/kept?ttl=keep', value, headers)
  assert.is((await put('new', { 'If-None-Match': '*' })).status, 204)
  assert.is((await ask(url(), 'GET', '/kv/kept')).headers['epaxos-ttl'], undefined)
  await ask(url(), 'PUT', '/kv/kept?ttl=1000', 'a')
  const before = await expiryTime()
  assert.is((await put('b')).status, 204)
  const { etag } = (await put('c', { 'If-Match': '*' })).headers
  assert.is((await ask(url(2), 'GET', '/kv/kept')).headers.etag, etag)
  assert.is((await put('d', { 'If-Match': etag })).status, 204)
  const late = await put('e', { 'If-Match': etag })
  assert.equal([late.status, late.headers.etag], [412, undefined])
  const { text, headers } = await ask(url(2), 'GET', '/kv/kept')
  assert.equal([text, 'epaxos-ttl' in headers, await expiryTime()], ['d', true, before])
})

test('no response may be cached', async () => {
  await ask(url(), 'PUT', '/kv/private', 'x')
  for (const path of ['/kv/private', '/kv/none', '/browse/private', '/list/none', '/keys', '/status', '/users']) {
    assert.is((await ask(url(), 'GET', path)).headers['cache-control'], 'no-store', path)
  }
  const { etag } = (await ask(url(), 'HEAD', '/kv/private')).headers
  const { status, headers } = await ask(url(), 'GET', '/kv/private', '', { 'If-None-Match': `${etag}` })
  assert.equal([status, headers['cache-control']], [304, 'no-store'])
})

test('a preview cuts long values between characters, and they do not shorten the page', async () => {
  const values = ['a'.repeat(1 << 20), 'b'.repeat(1 << 20), 'c'.repeat(1024), `dd${'€'.repeat(400)}`, '', 'last']
  for (const [i, value] of values.entries()) await ask(url(), 'PUT', `/kv/preview/${i}`, value)
  await ask(url(), 'PUT', '/kv/preview/4', Buffer.alloc(2000, 0xff))
  const { keys, next } = JSON.parse((await ask(url(), 'GET', '/keys?prefix=preview/&values=preview&limit=5')).text)
  assert.equal(keys, [
    { key: 'preview/0', value: 'a'.repeat(1024), truncated: true },
    { key: 'preview/1', value: 'b'.repeat(1024), truncated: true },
    { key: 'preview/2', value: 'c'.repeat(1024) },
    { key: 'preview/3', value: `dd${'€'.repeat(340)}`, truncated: true },
    { key: 'preview/4', value64: Buffer.alloc(1024, 0xff).toString('base64'), truncated: true },
  ])
  assert.is(next, '?prefix=preview/&after=preview/4&limit=5&values=preview')
})

test('a write can be conditional on an ETag, on presence or on absence', async () => {
  const put = async (headers: Record<string, string>) => (await ask(url(), 'PUT', '/kv/tagged', 'x', headers)).status
  assert.is(await put({ 'If-Match': '*' }), 412)
  assert.is(await put({ 'If-None-Match': '*' }), 204)
  assert.is(await put({ 'If-None-Match': '*' }), 412)
  const tag = (await ask(url(1), 'GET', '/kv/tagged')).headers.etag as string
  assert.is((await ask(url(1), 'GET', '/kv/tagged', undefined, { 'If-None-Match': tag })).status, 304)
  // A proxy that compresses the response makes the ETag weak.
  const weak = `W/${tag}`
  assert.is((await ask(url(1), 'GET', '/kv/tagged', undefined, { 'If-None-Match': weak })).status, 304)
  assert.is(await put({ 'If-Match': weak }), 204)
  assert.is(await put({ 'If-Match': tag }), 204)
  await ask(url(), 'PUT', '/kv/tagged', 'another')
  assert.is(await put({ 'If-Match': tag }), 412)
  assert.is((await ask(url(), 'DELETE', '/kv/tagged', undefined, { 'If-Match': tag })).status, 412)
  assert.is((await ask(url(), 'DELETE', '/kv/tagged', undefined, { 'If-Match': '*' })).status, 204)
  assert.is(await put({ 'If-Match': 'x' }), 400)
  assert.is(await put({ 'If-Match': '*', 'If-None-Match': '*' }), 400)
})

test('a POST increments the key before its last /increment', async () => {
  for (const [path, key] of [
    ['x/y/increment', 'x/y'],
    ['x/increment/increment', 'x/increment'],
    ['x%2Fz/increment', 'x/z'],
    ['x//increment', 'x/'],
  ]) {
    assert.is((await ask(url(), 'POST', `/kv/${path}`)).text, '1', path)
    assert.is((await ask(url(), 'GET', `/kv/${key}`)).text, '1', key)
  }
})

test('an invalid key gets 400 or 413', async () => {
  for (const path of ['/kv/', '/kv/%', '/kv/%1', '/kv/%zz', '/kv/a/%', '/kv//increment']) {
    const response = await ask(url(), path.endsWith('increment') ? 'POST' : 'GET', path)
    assert.is(response.status, 400, path)
    assert.is(codeOf(response), 'malformed')
  }
  assert.is((await ask(url(), 'PUT', `/kv/${'k'.repeat(512)}`, 'x')).status, 204)
  assert.is((await ask(url(), 'PUT', `/kv/${'%6B'.repeat(512)}`, 'x')).status, 204)
  const long = await ask(url(), 'PUT', `/kv/${'k'.repeat(513)}`, 'x')
  assert.is(long.status, 413)
  assert.is(codeOf(long), 'too_large')
})

test('a value has up to 1 MiB', async () => {
  const value = Buffer.alloc(1 << 20, 7)
  assert.is((await ask(url(), 'PUT', '/kv/large', value)).status, 204)
  const got = await ask(url(1), 'GET', '/kv/large')
  assert.ok(got.body.equals(value))
  const announced = await ask(url(), 'PUT', '/kv/large', Buffer.alloc((1 << 20) + 1))
  assert.is(announced.status, 413)
  assert.is(codeOf(announced), 'too_large')
})

test('other paths are 404, other methods 405 with those that are allowed', async () => {
  for (const path of ['/kv', '/kvx/a', '//kv/a', '/KV/a', '/statusx']) {
    assert.is((await ask(url(), 'GET', path)).status, 404, path)
  }
  assert.is((await ask(url(), 'GET', '/client')).status, 426, 'it is for WebSockets')
  const cases = [
    ['POST', '/kv/a', 'GET, HEAD, PUT, DELETE'],
    ['PATCH', '/kv/a', 'GET, HEAD, PUT, DELETE'],
    ['OPTIONS', '/kv/a', 'GET, HEAD, PUT, DELETE'],
    ['POST', '/kv/increment', 'GET, HEAD, PUT, DELETE'],
    ['GET', '/transaction', 'POST'],
    ['POST', '/status', 'GET, HEAD'],
    ['DELETE', '/readyz', 'GET, HEAD'],
  ] as const
  for (const [method, path, allowed] of cases) {
    const response = await ask(url(), method, path)
    assert.is(response.status, 405, `${method} ${path}`)
    assert.is(response.headers.allow, allowed)
    assert.is(codeOf(response), 'method_not_allowed')
  }
})

test('counters count at all replicas, by 1 or by a step', async () => {
  const increment = (id: number, body?: string) => ask(url(id), 'POST', '/kv/counter/increment', body)
  const first = await increment(0)
  assert.is(first.status, 200)
  assert.is(first.text, '1')
  assert.is((await increment(1, '41')).text, '42')
  assert.is((await increment(2, '-50\n')).text, '-8')
  assert.is((await ask(url(0), 'GET', '/kv/counter')).text, '-8')
  await ask(url(0), 'PUT', '/kv/counter', '100')
  assert.is((await increment(1)).text, '101')
})

test('incrementing a non-integer, or overflowing, gets 409 and changes nothing', async () => {
  await ask(url(), 'PUT', '/kv/text', 'one')
  const text = await ask(url(), 'POST', '/kv/text/increment')
  assert.is(text.status, 409)
  assert.is(codeOf(text), 'not_counter')
  await ask(url(), 'PUT', '/kv/most', '9007199254740991')
  assert.is((await ask(url(), 'POST', '/kv/most/increment')).status, 409)
  assert.is((await ask(url(), 'GET', '/kv/most')).text, '9007199254740991')
  for (const step of ['1.5', 'x', '+1', '9007199254740992', '1 2', '0x10', '1'.repeat(65)]) {
    const status = step.length > 64 ? 413 : 400
    assert.is((await ask(url(), 'POST', '/kv/most/increment', step)).status, status, step)
  }
})

test('stale reads are served from local state, and catch up', async () => {
  await ask(url(0), 'PUT', '/kv/stale', 'new')
  const before = replicas.replica(1).status().committed
  let text = ''
  const deadline = performance.now() + HANG_MS
  while (text !== 'new' && performance.now() < deadline) {
    text = (await ask(url(1), 'GET', '/kv/stale?consistency=stale')).text
  }
  assert.is(text, 'new')
  assert.is((await ask(url(1), 'GET', '/kv/none?consistency=stale')).status, 404)
  assert.equal(replicas.replica(1).status().committed[1], before[1], 'nothing went through the log')
  assert.is((await ask(url(1), 'GET', '/kv/stale?consistency=linearizable')).text, 'new')
})

test('a linearizable read makes no instance; consistency=log makes one', async () => {
  await ask(url(0), 'PUT', '/kv/read', 'x')
  const before = replicas.replica(1).status().committed[1] as number
  assert.is((await ask(url(1), 'GET', '/kv/read')).text, 'x')
  assert.is((await ask(url(1), 'GET', '/kv/none?consistency=linearizable')).status, 404)
  assert.is(replicas.replica(1).status().committed[1], before)
  assert.is((await ask(url(1), 'GET', '/kv/read?consistency=log')).text, 'x')
  assert.is(replicas.replica(1).status().committed[1], before + 1)
})

test('a min read sees what its token names, at any replica', async () => {
  for (let i = 0; i < 20; i++) {
    const written = await ask(url(i % 3), 'PUT', '/kv/min', `${i}`)
    const token = written.headers['epaxos-token'] as string
    const read = await ask(url((i + 1) % 3), 'GET', '/kv/min?consistency=min', '', { 'Epaxos-Token': token })
    assert.equal([read.status, read.text], [200, `${i}`])
    const again = { 'Epaxos-Token': read.headers['epaxos-token'] as string }
    assert.is((await ask(url((i + 2) % 3), 'GET', '/kv/min?consistency=min', '', again)).text, `${i}`)
  }
})

test("every response's token includes the request's token", async () => {
  const { headers } = await ask(url(0), 'PUT', '/kv/carried', '1')
  // This token is far ahead of all replicas, so none would produce it by itself.
  const carried = (headers['epaxos-token'] as string).replace(/\d+\.(\d+\.\d+)$/, '123456.$1')
  for (const [method, path, body, status] of [
    ['PUT', '/kv/carried', '2', 204],
    ['POST', '/kv/carried/increment', '', 200],
    ['POST', '/transaction', '{"then":[{"get":"carried"}]}', 200],
    ['GET', '/kv/carried', '', 200],
    ['GET', '/kv/carried?consistency=log', '', 200],
    ['GET', '/kv/carried?consistency=stale', '', 200],
    ['DELETE', '/kv/carried', '', 204],
    ['GET', '/kv/carried', '', 404],
  ] as const) {
    const response = await ask(url(1), method, path, body, { 'Epaxos-Token': carried })
    assert.is(response.status, status, `${method} ${path}`)
    assert.match(response.headers['epaxos-token'] as string, /-123456\.\d+\.\d+$/, `${method} ${path}`)
  }
})

test('a token that is wrong or missing is 400', async () => {
  const { headers } = await ask(url(0), 'PUT', '/kv/token', 'x')
  const token = headers['epaxos-token'] as string
  const min = (given: string) => ask(url(0), 'GET', '/kv/token?consistency=min', '', { 'Epaxos-Token': given })
  assert.is((await ask(url(0), 'GET', '/kv/token?consistency=min')).status, 400)
  for (const bad of ['x', `${token}.1`, token.replace(/^./, (digit) => (digit === '0' ? '1' : '0'))]) {
    assert.is((await min(bad)).status, 400, bad)
  }
  assert.is((await ask(url(0), 'PUT', '/kv/token', 'y', { 'Epaxos-Token': 'x' })).status, 400)
  assert.is((await ask(url(0), 'GET', '/kv/token')).text, 'x', 'and nothing is done')
})

test('a read with a token from the future ends with the request timeout', async () => {
  const lone = await Replicas.open({ count: 1, requestTimeoutMs: 300 })
  try {
    const { headers } = await ask(lone.url(0), 'PUT', '/kv/token', 'x')
    const future = (headers['epaxos-token'] as string).replace(/\d+$/, (slot) => `${Number(slot) + 1000}`)
    const response = await ask(lone.url(0), 'GET', '/kv/token?consistency=min', '', { 'Epaxos-Token': future })
    assert.is(response.status, 504)
  } finally {
    await lone.close()
  }
})

test('a stale read reports its maximum age', async () => {
  await ask(url(0), 'PUT', '/kv/age', 'x')
  let age = 'unknown'
  for (const end = performance.now() + HANG_MS; performance.now() < end && !(Number(age) < 1000);) {
    age = (await ask(url(1), 'GET', '/kv/age?consistency=stale')).headers['epaxos-age-ms'] as string
  }
  assert.match(age, /^\d{1,3}$/)
  assert.is((await ask(url(1), 'GET', '/kv/age')).headers['epaxos-age-ms'], undefined)
})

test('any other query is 400, and so is a stale write', async () => {
  for (const query of ['consistency=none', 'consistency', 'x=1', 'consistency=stale&x=1']) {
    assert.is((await ask(url(), 'GET', `/kv/a?${query}`)).status, 400, query)
  }
  assert.is((await ask(url(), 'PUT', '/kv/a?consistency=stale', 'x')).status, 400)
  assert.match((await ask(url(), 'PUT', '/kv/a?ttlMs=5', 'x')).text, 'where NAME is one of ttl')
  assert.is((await ask(url(), 'DELETE', '/kv/a?consistency=stale')).status, 400)
})

test('the status has the documented fields', async () => {
  await until(
    () =>
      replicas
        .replica(2)
        .status()
        .replicas.every(({ client }) => client !== ''),
    'addresses learned',
  )
  const status = JSON.parse((await ask(url(2), 'GET', '/status')).text)
  assert.is(status.id, 2)
  assert.is(status.cluster, 'local')
  assert.is(status.epoch, 0)
  assert.equal(
    status.replicas,
    replicas.urls.map((client, id) => ({ id, client, up: true })),
  )
  for (const name of ['committed', 'executed']) assert.is(status[name].length, 3)
  for (const name of ['fast', 'slow', 'recovered', 'noop']) assert.type(status.counts[name], 'number')
  for (const name of ['oldestUncommittedMs', 'journalBytes']) assert.type(status[name], 'number')
  assert.is(status.durability, 'memory')
  assert.ok(['wasm', 'reference'].includes(status.engine))
  assert.ok(status.stateHash.length >= 16)
  assert.is((await ask(url(), 'GET', '/livez')).status, 200)
  assert.is((await ask(url(), 'GET', '/readyz')).status, 200)
})

test('reads whose results exceed those of an instance together are resent, and all get their value', async () => {
  const own = await Replicas.open({ count: 1, requestTimeoutMs: 60_000 })
  try {
    assert.is((await ask(own.url(0), 'PUT', '/kv/crowded', 'x'.repeat(1 << 20))).status, 204)
    const read = Buffer.from('GET /kv/crowded?consistency=log HTTP/1.1\r\nHost: localhost\r\n\r\n')
    const responses = await atOnce(own.port(0), new Array<Buffer>(100).fill(read))
    // On a slow machine such a long turn counts as a process pause, and in-flight outcomes become unknown.
    const statuses = responses.filter((response) => !/paused during the request/.test(String(response))).map(statusOf)
    assert.equal(
      statuses.filter((status) => status !== 200),
      [],
    )
  } finally {
    await own.close()
  }
})

test('another state machine gets no commands of the store, whatever path is asked for', async () => {
  const machine = new PrintingMachine()
  const own = await Replicas.open({ count: 1, machine: () => machine })
  try {
    const requests = [
      ['GET', '/kv/a'],
      ['PUT', '/kv/a'],
      ['DELETE', '/kv/a'],
      ['POST', '/kv/a/increment'],
      ['GET', '/keys'],
      ['POST', '/transaction'],
      ['GET', '/users'],
      ['DELETE', '/users/ann'],
    ] as const
    for (const [method, path] of requests) {
      const response = await ask(own.url(0), method, path, method === 'POST' ? '{}' : '')
      assert.equal([response.status, codeOf(response)], [404, 'not_found'], `${method} ${path}`)
    }
    assert.is((await ask(own.url(0), 'GET', '/status')).status, 200)
    assert.equal(machine.lines, [])
  } finally {
    await own.close()
  }
})

test.run()

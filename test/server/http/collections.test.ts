import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type CommandError, connect } from '../../../src/client/index.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { ask } from './ask.ts'

const test = suite('collections over HTTP')
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open()
})
test.after(() => replicas.close())

/** The response body; for an error, its status and code. */
async function responseTo(method: string, path: string, body?: string, headers = {}): Promise<unknown> {
  const { status, text } = await ask(replicas.url(method === 'GET' ? 1 : 0), method, path, body, headers)
  const response = JSON.parse(text)
  return status === 200 ? response : `${status} ${response.error.code}`
}

const get = (path: string) => responseTo('GET', path)
const post = (path: string, ...args: unknown[]) => responseTo('POST', path, JSON.stringify(args))

test('each type is changed at one replica, and read at another one', async () => {
  assert.equal([await post('/list/to/do/push', 'a', 'b', 'c'), await post('/list/to/do/shift')], [3, 'a'])
  assert.equal([await get('/list/to/do'), await post('/list/to/do/range', -1, -1)], [['b', 'c'], ['c']])
  assert.equal([await post('/hash/h/set', { name: 'Ada' }), await post('/hash/h/increment', 'n', 2)], [null, 2])
  assert.equal(await get('/hash/h'), { name: 'Ada', n: '2' })
  assert.equal([await post('/set/s/add', 'x', 'x'), await get('/set/s')], [1, ['x']])
  await post('/sorted-set/z/set', 'last', 'inf')
  await post('/sorted-set/z/set', 'first', 1.5)
  assert.is(JSON.stringify(await get('/sorted-set/z')), '[["first",1.5],["last","inf"]]')
  const id = await post('/stream/log/add', { what: 'begun' })
  assert.equal(await get('/stream/log'), [{ id, fields: { what: 'begun' } }])
  assert.equal([await get('/list/absent'), await post('/list/absent/pop')], [[], null])
})

test('a stream is read whole, unless a cursor or a limit asks for a page, and fails if it does not fit', async () => {
  await using client = await connect(replicas.url(0))
  const stream = client.stream('long')
  const ids = await Promise.all(Array.from({ length: 1500 }, (_, n) => stream.add({ n: `${n}` })))
  const idsOf = (entries: unknown) => (entries as { id: string }[]).map(({ id }) => id)
  assert.equal(idsOf(await get('/stream/long')), ids)
  assert.equal(idsOf(await post('/stream/long/entries')), ids)
  assert.equal(idsOf(await stream.entries()), ids)
  assert.equal(idsOf(await stream.entries(ids[0])), ids.slice(1, 1001))
  assert.equal(idsOf(await post('/stream/long/entries', '0-0', 1200)), ids.slice(0, 1200))
  for (let i = 0; i < 9; i++) await stream.add({ large: 'x'.repeat(1 << 20) })
  assert.is(await get('/stream/long'), '413 too_large')
})

test('a pop that is retried in its session removes one element', async () => {
  await post('/list/once/push', 'a', 'b')
  const session = { 'Epaxos-Session': 'pops', 'Epaxos-Request': '1' }
  for (let i = 0; i < 2; i++) assert.is(await responseTo('POST', '/list/once/shift', '', session), 'a')
  assert.equal(await get('/list/once'), ['b'])
})

test('a precondition is refused, not ignored', async () => {
  for (const path of ['/list/guarded/push', '/kv/guarded/increment']) {
    assert.is(
      await responseTo('POST', path, path.endsWith('push') ? '["a"]' : '1', { 'If-Match': '*' }),
      '400 malformed',
    )
  }
  assert.equal(await get('/list/guarded'), [])
})

test('an invalid request gets its error code, and changes nothing', async () => {
  await post('/list/kept/push', 'a')
  assert.is(await get('/hash/kept'), '409 wrong_type')
  assert.is(await post('/set/kept/add', 'a'), '409 wrong_type')
  for (const path of ['', '/constructor', '/change', '/toString']) {
    assert.is(await post(`/list/kept${path}`), '404 not_found', path)
  }
  assert.is(await responseTo('DELETE', '/list/kept'), '405 method_not_allowed')
  assert.is(await responseTo('POST', '/list/kept/push', '"a"'), '400 malformed')
  assert.is(await post('/list/kept/push?consistency=stale', 'a'), '400 malformed')
  assert.is(await post('/list/kept/push', {}), '400 bad_command')
  const refusal = await fetch(`${replicas.url(0)}/list/kept/push`, { method: 'POST', body: '[{}]' })
  assert.match(await refusal.text(), 'must be a string, got object')
  assert.is(await post('/hash/other/set', null), '400 malformed')
  assert.is(await responseTo('POST', '/list/kept/push', JSON.stringify(Array(1_000_000).fill(1))), '400 malformed')
  assert.equal(await get('/list/kept'), ['a'])
})

test('a pop of an element that is not UTF-8 fails with that element, and is not reported as refused', async () => {
  await using client = await connect(replicas.url(0))
  const [list, ranks, bytes] = [client.list('bytes'), client.sortedSet('ranks'), Uint8Array.of(0xff)]
  await list.push(bytes, bytes, bytes, bytes)
  for (const member of [bytes, Uint8Array.of(0xfe)]) await ranks.set(member, 2)
  assert.is(await get('/list/bytes'), '400 malformed')
  for (const [path, removed] of [
    ['/list/bytes/pop', '/w=='],
    ['/list/bytes/shift', '/w=='],
    ['/sorted-set/ranks/shift', ['/g==', 2]],
  ] as const) {
    const { status, text } = await ask(replicas.url(0), 'POST', path)
    const { code, removed64 } = JSON.parse(text).error
    assert.equal([status, code, removed64], [504, 'malformed', removed])
  }
  const failure = ({ code, outcome, cause }: CommandError) => [code, outcome, cause]
  assert.equal(await list.pop().catch(failure), ['malformed', 'unknown', bytes])
  assert.equal(await list.shift().catch(failure), ['malformed', 'unknown', bytes])
  assert.equal(await ranks.shift().catch(failure), ['malformed', 'unknown', [bytes, 2]])
})

test('an increment whose result does not fit a number is not reported as refused', async () => {
  await post('/hash/high/set', 'n', `${Number.MAX_SAFE_INTEGER}`)
  assert.is(await post('/hash/high/increment', 'n', 2), '504 too_large')
  assert.equal(await get('/hash/high'), { n: '9007199254740993' })
})

test.run()

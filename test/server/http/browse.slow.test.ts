import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Bytes } from '../../../src/store/encoding/commands.ts'
import { TYPES } from '../../../src/store/keyspace/collection-root.ts'
import type { KeyPage } from '../../../src/tools/dashboard/key-page.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { createSamples, runOnKey } from '../../support/store/sample-collections.ts'
import { ask, codeOf } from './ask.ts'

const test = suite('GET /browse/KEY')
const COLLECTIONS = TYPES.filter((type) => type !== 'string')
let replicas: Replicas
let items: string[]

test.before(async () => {
  replicas = await Replicas.open()
  items = await createSamples(replicas.replica(0), 12)
})
test.after(() => replicas.close())

const run = (name: string, key: string, ...args: Bytes[]) => runOnKey(replicas.replica(0), name, key, ...args)

async function browse(path: string, url = replicas.url(0)): Promise<KeyPage> {
  const { status, text } = await ask(url, 'GET', `/browse/${path}`)
  assert.is(status, 200, text)
  return JSON.parse(text)
}

/** Reads all pages, each from another replica. */
async function pagesOf(key: string, limit: number): Promise<KeyPage[]> {
  const pages = [await browse(`${key}?limit=${limit}`)]
  for (const { next } of pages) {
    if (next !== null) pages.push(await browse(`${key}?limit=${limit}&cursor=${next}`, replicas.url(pages.length % 3)))
  }
  return pages
}

test('the pages of each type contain every element once, and no page is empty', async () => {
  for (const type of COLLECTIONS) {
    for (const limit of [4, 5, 12]) {
      const pages = await pagesOf(type, limit)
      assert.is(pages.length, Math.ceil(12 / limit), type)
      for (const page of pages) assert.equal([page.type, page.length, page.ttlMs], [type, 12, null])
      const found = [...JSON.stringify(pages).match(/item-\d+/g)!]
      if (type === 'hash' || type === 'set') assert.equal(found.sort(), [...items].sort())
      else assert.equal(found, items)
    }
  }
})

test('the etag of a page makes the deletion of a collection conditional', async () => {
  const remove = async (etag: string) =>
    (await ask(replicas.url(1), 'DELETE', '/kv/queue', '', { 'If-Match': etag })).status
  await run('rpush', 'queue', 'a')
  const { etag } = await browse('queue')
  await run('lset', 'queue', '0', 'b')
  assert.is(await remove(etag), 412)
  assert.is(await remove((await browse('queue')).etag), 204)
})

test('a min read sees the write of its token on another replica, and needs a token', async () => {
  const { headers } = await ask(replicas.url(0), 'POST', '/list/latest/push', '["a"]')
  const token = { 'Epaxos-Token': `${headers['epaxos-token']}` }
  const { text } = await ask(replicas.url(1), 'GET', '/browse/latest?consistency=min', '', token)
  assert.equal(JSON.parse(text).elements, [{ index: 0, value: 'a' }])
  assert.is(codeOf(await ask(replicas.url(1), 'GET', '/browse/latest?consistency=min')), 'malformed')
})

test('binary data, infinite scores and repeated stream fields are preserved', async () => {
  const binary = Uint8Array.of(0xff)
  const repeated = [
    { field: 'a', value: '1' },
    { field: 'a', value64: '/w==' },
  ]
  for (const [name, args, element] of [
    ['rpush', [binary], { index: 0, value64: '/w==' }],
    ['hset', [binary, ''], { field64: '/w==', value: '' }],
    ['sadd', [binary], { member64: '/w==' }],
    ['zadd', ['-inf', 'é'], { score: '-inf', member: 'é' }],
    ['xadd', ['1-1', 'a', '1', 'a', binary], { id: '1-1', fields: repeated }],
  ] as const) {
    await run(name, `odd/${name}`, ...args)
    assert.equal((await browse(`odd/${name}`)).elements, [element])
  }
  await run('xdel', 'odd/xadd', '1-1')
  assert.equal((await browse('odd/xadd')).elements, [])
})

test('a string has a length and a TTL, at every consistency', async () => {
  // A single replica always knows the agreed time, however busy the machine is.
  const single = await Replicas.open({ count: 1 })
  try {
    await single.replica(0).put('text', 'héllo', { ttlMs: 3_600_000 })
    for (const consistency of ['linearizable', 'log', 'stale']) {
      const { ttlMs, memoryBytes, etag, ...rest } = await browse(`text?consistency=${consistency}`, single.url(0))
      assert.equal(rest, { type: 'string', length: 6, elements: [], next: null })
      assert.is(Math.round(Number(ttlMs) / 3_600_000), 1)
      assert.ok(memoryBytes > 6)
      assert.is(etag, (await ask(single.url(0), 'HEAD', '/kv/text')).headers.etag)
    }
  } finally {
    await single.close()
  }
})

test('pages of large elements are shorter, even if the average element is small', async () => {
  for (let i = 0; i < 9; i++) await run('rpush', 'large', 'x'.repeat(1 << 20))
  assert.is((await browse('large')).next, '1')
  await run('rpush', 'large', ...Array.from({ length: 200 }, () => 'y'))
  assert.is((await browse('large')).next, '1')
  const indexes = (await pagesOf('large', 100)).flatMap(({ elements }) => elements.map(({ index }) => index))
  assert.equal(indexes, [...Array(209).keys()])
})

test('a missing key and an invalid query are refused', async () => {
  const refusal = async (path: string) => codeOf(await ask(replicas.url(0), 'GET', `/browse/${path}`))
  assert.is(await refusal('missing'), 'not_found')
  for (const query of [
    'limit=0',
    'limit=1001',
    'limit=all&cursor=1',
    'cursor=-1',
    'cursor=1-1',
    'cursor=',
    'consistency=min',
    'x=1',
  ]) {
    assert.is(await refusal(`list?${query}`), 'malformed', query)
  }
})

test('stale pages are served without a quorum', async () => {
  await Promise.all([replicas.stop(1), replicas.stop(2)])
  for (const type of COLLECTIONS) assert.is((await browse(`${type}?consistency=stale`)).elements.length, 12)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { MAX_PAGE_KEYS } from '../../../src/store/encoding/queries.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { runOnKey } from '../../support/store/sample-collections.ts'
import { rejects } from '../../support/throws.ts'
import { reduced } from '../../support/volumes.ts'
import { ask, codeOf } from './ask.ts'

const test = suite('keys in order')
let replicas: Replicas
const url = (id = 0) => replicas.url(id)

test.before(async () => {
  replicas = await Replicas.open()
})
test.after(() => replicas.close())

interface Page {
  readonly keys: readonly Readonly<Record<string, string>>[]
  readonly next: string | null
}

async function page(query: string, id = 0): Promise<Page> {
  const response = await ask(url(id), 'GET', `/keys${query}`)
  assert.is(response.status, 200, response.text)
  return JSON.parse(response.text)
}

test('each page names the next one, at whichever replica, and all together hold each key once', async () => {
  const keys = Array.from({ length: 25 }, (_, i) => `page/${String(i).padStart(2, '0')}`)
  await Promise.all(keys.map((key, i) => ask(url(i % 3), 'PUT', `/kv/${key}`, `of ${key}`)))
  const found: Page['keys'][number][] = []
  let query: string | null = '?prefix=page%2F&limit=10&values=true'
  for (let id = 0; query !== null; id++) {
    const { keys: some, next }: Page = await page(query, id % 3)
    found.push(...some)
    query = next
  }
  assert.equal(
    found,
    keys.map((key) => ({ key, value: `of ${key}` })),
  )
})

test('a page includes a write that another replica has just acknowledged', async () => {
  for (let i = 0; i < reduced(50, 9); i++) {
    await ask(url(i % 3), 'PUT', `/kv/fresh/${101 + i}`, 'x')
    assert.equal((await page(`?after=fresh/${100 + i}&limit=1`, (i + 1) % 3)).keys, [{ key: `fresh/${101 + i}` }])
  }
})

test('keys are ordered by their bytes, whatever these are', async () => {
  const paths = ['%00', 'a', 'a%00', 'a+b', 'a%20b', 'é', '%FF', '%FF%00']
    .map(encodeURI)
    .map((p) => p.replace(/%25/g, '%'))
  for (const path of paths) await ask(url(), 'PUT', `/kv/bytes:${path}`, 'x')
  const { keys } = await page('?prefix=bytes:')
  const names = ['\0', 'a', 'a\0', 'a b', 'a+b', 'é'].map((name) => ({ key: `bytes:${name}` }))
  const binary = [[0xff], [0xff, 0]].map((codes) => ({
    key64: Buffer.concat([Buffer.from('bytes:'), Buffer.from(codes)]).toString('base64'),
  }))
  assert.equal(keys, [...names, ...binary])
  let walked = 0
  for (let query: string | null = '?prefix=bytes:&limit=1'; query !== null; walked++) query = (await page(query)).next
  assert.is(walked, keys.length)
  assert.equal((await page('?prefix=bytes:a+b')).keys, [{ key: 'bytes:a b' }])
  assert.equal((await page('?prefix=bytes:a%2Bb')).keys, [{ key: 'bytes:a+b' }])
})

test('a page with a token reflects that token, and a stale page reports its age', async () => {
  const put = await ask(url(0), 'PUT', '/kv/token/1', 'x')
  const token = String(put.headers['epaxos-token'])
  const min = await ask(url(1), 'GET', '/keys?prefix=token/&consistency=min', undefined, { 'Epaxos-Token': token })
  assert.equal(JSON.parse(min.text).keys, [{ key: 'token/1' }])
  const stale = await ask(url(1), 'GET', '/keys?prefix=token/&consistency=stale&limit=1')
  assert.ok(stale.headers['epaxos-age-ms'] !== undefined)
})

test('any other query is refused', async () => {
  const wrong = [
    '?',
    '?limit',
    '?limit=0',
    `?limit=${MAX_PAGE_KEYS + 1}`,
    '?limit=1&limit=2',
    '?values=yes',
    '?prefix=%',
  ]
  for (const query of [
    ...wrong,
    '?consistency=log',
    '?consistency=min',
    '?x=1',
    '?after64=%2B',
    '?after=a&after64=YQ',
  ]) {
    const response = await ask(url(), 'GET', `/keys${query}`)
    if (query === '?') assert.is(response.status, 200)
    else assert.equal([response.status, codeOf(response)], [400, 'malformed'], query)
  }
  assert.is((await ask(url(), 'GET', `/keys?prefix=${'x'.repeat(513)}`)).status, 413)
  assert.is((await ask(url(), 'POST', '/keys', 'x')).status, 405)
})

test('a parameter that should be a header is refused with the name of that header', async () => {
  for (const [method, path, header] of [
    ['GET', '/kv/a?maxAgeMs=500', 'Epaxos-Max-Age-Ms'],
    ['GET', '/keys?prefix=a&max_age=500', 'Epaxos-Max-Age-Ms'],
    ['GET', '/kv/a?consistency=min&Epaxos-Token=x', 'Epaxos-Token'],
    ['PUT', '/kv/a?session=s', 'Epaxos-Session'],
    ['GET', '/kv/a?other=1', undefined],
  ] as const) {
    const { status, text } = await ask(url(), method, path)
    assert.equal([status, /send it as the header ([\w-]+)/.exec(text)?.[1]], [400, header], path)
  }
})

test('Redis collections have a type, and an empty value', async () => {
  const db = await connect(replicas.urls)
  await Promise.all([
    db.list('kinds/list').push('a'),
    db.sortedSet('kinds/scores').set('a', 1),
    db.put('kinds/text', ''),
  ])
  const [list, scores] = [
    { key: 'kinds/list', type: 'list' },
    { key: 'kinds/scores', type: 'zset' },
  ]
  assert.equal((await page('?prefix=kinds/')).keys, [list, scores, { key: 'kinds/text' }])
  const withValues = [list, scores, { key: 'kinds/text' }].map((entry) => ({ ...entry, value: '' }))
  assert.equal((await page('?prefix=kinds/&values=true')).keys, withValues)
  const types = (await db.entries('kinds/')).entries.map(({ type }) => type)
  assert.equal(types, ['list', 'zset', undefined])
  await db.close()
})

test('a paged string is listed with its value up to 1 MiB, and above that with its type', async () => {
  const db = await connect(replicas.urls)
  await runOnKey(replicas.replica(0), 'setbit', 'paged/a', String(2 ** 23), '1')
  await runOnKey(replicas.replica(0), 'setbit', 'paged/b', String(2 ** 23 - 1), '1')
  const value = `${'\0'.repeat(2 ** 20 - 1)}\x01`
  const { keys } = await page('?prefix=paged/&values=true')
  assert.equal(keys[0], { key: 'paged/a', type: 'string', value: '' })
  assert.ok(keys[1]?.value === value && keys[1].type === undefined)
  const entries = (await db.entries('paged/')).entries.map(({ type, value }) => `${type} ${value.length}`)
  assert.equal(entries, ['string 0', `undefined ${2 ** 20}`])
  await db.close()
})

test('pages continue after keys that are too long for a URL', async () => {
  const db = await connect(replicas.urls)
  const prefix = 'é'.repeat(256)
  const keys = [512, 513, 1025, 8191, 8192].map((length) => Buffer.alloc(length, 0xfb).fill(prefix, 0, 512))
  await Promise.all(keys.map((key) => db.put(key, '')))
  const lengths: number[] = []
  let query: string | null = `?prefix=${encodeURIComponent(prefix)}&limit=1`
  await db.put(`${prefix}\u{10ffff}`, '')
  await db.put(Buffer.alloc(513, 0xfc).fill(prefix, 0, 512), '')
  while (query !== null) {
    const { keys: some, next }: Page = await page(query)
    for (const { key, key64 = '' } of some) lengths.push((key ? Buffer.from(key) : Buffer.from(key64, 'base64')).length)
    query = next
  }
  assert.equal(lengths, [512, 516, 513, 1025, 8191, 8192, 513])
  assert.is((await ask(url(), 'GET', `/keys?after64=${'A'.repeat(10_924)}`)).status, 413)
  await db.close()
})

test('the client gives pages of texts, and of bytes with their values', async () => {
  const db = await connect(replicas.urls)
  await Promise.all(['c', 'a', 'b'].map((name) => db.put(`client/${name}`, name)))
  // In one turn with other reads.
  const [first, value] = await Promise.all([db.keys({ prefix: 'client/', limit: 2 }), db.get('client/a')])
  assert.equal([first, value], [{ keys: ['client/a', 'client/b'], next: 'client/b' }, 'a'])
  const rest = { prefix: 'client/', after: first.next as string }
  assert.equal(await db.keys(rest), { keys: ['client/c'], next: null })
  const { entries, next } = await db.entries({ ...rest, consistency: 'min' })
  assert.equal(
    [entries.map(({ key, value }) => [String(Buffer.from(key)), value[0]]), next],
    [[['client/c', 99]], null],
  )
  await db.put(Uint8Array.of(0xff), 'x')
  await rejects(db.keys({ prefix: Uint8Array.of(0xff) }), ['malformed', /key is not UTF-8/])
  await rejects(db.keys({ limit: 0 }), ['bad_command', /limit/])
  await db.close()
})

test('pages descend, and keep both bounds, over HTTP and in the iterators of the client', async () => {
  const db = await connect(replicas.urls)
  await Promise.all(
    ['range.', 'range0', ...[...'abcdefg'].map((name) => `range/${name}`)].map((key) => db.put(key, '')),
  )
  const cases = [
    [{ reverse: true }, 'gf ed cb a'],
    [{ before: 'range/e' }, 'ab cd'],
    [{ after: 'range/a', before: 'range/g', reverse: true }, 'fe dc b'],
    [{ after: 'range/a', before: 'range/g' }, 'bc de f'],
    [{ after: 'range/e', before: 'range/b', reverse: true }, ''],
    [{ before: '' }, ''],
  ] as const
  const shown = (pages: (readonly string[])[]) => pages.map((keys) => keys.join('').replaceAll('range/', '')).join(' ')
  for (const [range, expected] of cases) {
    const options = { prefix: 'range/', limit: 2, ...range }
    assert.is(shown(await Array.fromAsync(db.keyPages(options), ({ keys }) => keys)), expected)
    const entries = await Array.fromAsync(db.entryPages(options), (one) => one.entries)
    assert.is(shown(entries.map((some) => some.map(({ key }) => String(Buffer.from(key))))), expected)
    const pages: string[][] = []
    let query: string | null = `?${Object.entries(options)
      .map((field) => field.join('='))
      .join('&')}`
    while (query !== null) {
      const { keys, next }: Page = await page(query, pages.length % 3)
      pages.push(keys.map(({ key }) => key as string))
      query = next
    }
    assert.is(shown(pages), expected)
  }
  for (const query of ['reverse=1', 'before=a&before64=YQ', 'before64=*'])
    assert.is(codeOf(await ask(url(), 'GET', `/keys?${query}`)), 'malformed', query)
  await rejects(db.keyPages({ prefix: undefined as never }).next(), ['bad_command', /prefix/])
  await db.close()
})

test.run()

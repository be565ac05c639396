import { createServer, get, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ContentType } from '../../../src/server/http/reply.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { runOnKey } from '../../support/store/sample-collections.ts'
import { HANG_MS, until } from '../../support/until.ts'
import { ask, codeOf } from './ask.ts'
import { replyOf } from './reply.ts'

const test = suite('watching over HTTP')
let replicas: Replicas
const url = (id = 0) => replicas.url(id)

test.before(async () => {
  replicas = await Replicas.open()
})
test.after(() => replicas.close())

/** What a browser's `EventSource` does with the bytes. */
class Events {
  readonly seen: unknown[] = []
  lastId = ''
  ended = false
  #response: IncomingMessage | null = null
  #text = ''

  static async open(id: number, query: string, lastId = ''): Promise<Events> {
    const events = new Events()
    await new Promise<void>((resolve, reject) => {
      const headers = lastId === '' ? {} : { 'Last-Event-ID': lastId }
      const request = get(`${url(id)}/watch${query}`, { headers, agent: false }, (response) => {
        const { 'content-type': type, 'x-accel-buffering': buffering, 'cache-control': caching } = response.headers
        assert.equal([response.statusCode, type], [200, 'text/event-stream'])
        assert.is(caching, 'no-store, no-transform', 'a proxy that compresses would keep the events back')
        assert.is(buffering, 'no', 'nginx would keep the events back')
        events.#response = response
        response.on('error', () => {})
        response.on('close', () => (events.ended = true))
        response.on('data', (chunk: Buffer) => events.#take(chunk.toString()))
        resolve()
      })
      request.on('error', reject)
    })
    await until(() => events.lastId !== '', 'the first id')
    return events
  }

  close(): void {
    this.#response?.destroy()
  }

  #take(text: string): void {
    this.#text += text
    for (let end = this.#text.indexOf('\n\n'); end >= 0; end = this.#text.indexOf('\n\n')) {
      for (const line of this.#text.slice(0, end).split('\n')) {
        if (line.startsWith('data: ')) this.seen.push(JSON.parse(line.slice(6)))
        else if (line.startsWith('id: ')) this.lastId = line.slice(4)
        else assert.unreachable(line)
      }
      this.#text = this.#text.slice(end + 2)
    }
  }
}

test('changes arrive in order, and a watch resumes on another replica after the last one', async () => {
  const events = await Events.open(0, '?prefix=w/')
  for (const [id, value] of ['1', '2', '3'].entries()) await ask(url(id), 'PUT', '/kv/w/a', value)
  await ask(url(1), 'PUT', '/kv/other', 'x')
  await ask(url(1), 'DELETE', '/kv/w/a')
  await ask(url(2), 'PUT', '/kv/w/%FF', Uint8Array.of(0xfe))
  await until(() => events.seen.length === 5, 'five changes')
  assert.equal(events.seen, [
    ...['1', '2', '3'].map((value) => ({ put: 'w/a', value })),
    { delete: 'w/a' },
    { put64: 'dy//', value64: '/g==' },
  ])
  events.close()
  await ask(url(2), 'PUT', '/kv/w/a', '4')
  const later = await Events.open(0, '?prefix=w/', events.lastId)
  await until(() => later.seen.length === 1, 'what came in between')
  assert.equal(later.seen, [{ put: 'w/a', value: '4' }])
  later.close()
  // All replicas retain changes from the first watch on.
  await ask(url(2), 'PUT', '/kv/w/a', '5')
  const elsewhere = await Events.open(1, `?prefix=w/&token=${later.lastId}`)
  await until(() => elsewhere.seen.length === 1, 'what came in between')
  assert.equal(elsewhere.seen, [{ put: 'w/a', value: '5' }])
  elsewhere.close()
})

test('an id among the longest keys fits into a header, and into the query', async () => {
  const keys = ['a', 'b'].map((name) => `long/${name}`.padEnd(8192, '~'))
  // With this value, the first batch ends after one key.
  for (const key of keys) await replicas.replica(0).put(key, key === keys[0] ? 'v'.repeat(256 << 10) : '')
  const { value } = await replicas.replica(0).watch('long/', { present: true }).batches().next()
  const token = value?.token as string
  for (const [query, lastId] of [
    ['', token],
    [`&token=${token}`, ''],
  ] as const) {
    const events = await Events.open(0, `?prefix=long/${query}`, lastId)
    await until(() => events.seen.length >= 2, 'the end of the keys')
    assert.equal(events.seen, [{ put: keys[1], value: '' }, { current: true }])
    events.close()
  }
})

test('the existing keys are sent first, if requested', async () => {
  for (const name of ['b', 'a']) await ask(url(), 'PUT', `/kv/present/${name}`, name)
  const events = await Events.open(1, '?prefix=present/&present=true')
  await until(() => events.seen.length >= 3, 'both keys')
  const keys = ['a', 'b'].map((name) => ({ put: `present/${name}`, value: name }))
  assert.equal(events.seen.slice(-3), [...keys, { current: true }])
  events.close()
})

test('a token with ranges resumes a watch, however it is encoded', async () => {
  const events = await Events.open(0, '?prefix=ranges')
  events.close()
  await ask(url(), 'PUT', '/kv/ranges', '1')
  // A replica issues such ranges when it has executed instances out of order.
  const token = events.lastId.replace('--', '-1:900+2,2:900+1-')
  assert.match(token, '+')
  for (const query of [
    `${new URLSearchParams({ prefix: 'ranges', token })}`,
    `prefix=ranges&token=${token}`,
    `prefix=ranges&token=${encodeURIComponent(token).replaceAll('-', '%2d')}`,
    `%70refix=%72anges&present=f%61lse&token=${token.replaceAll(':', '%3A')}`,
  ]) {
    const resumed = await Events.open(0, `?${query}`)
    assert.equal(resumed.seen, [{ put: 'ranges', value: '1' }], query)
    resumed.close()
  }
})

test('the parameters of all other paths are decoded too, and only once', async () => {
  const statusOf = async (method: string, path: string) => (await ask(url(), method, path)).status
  assert.is(await statusOf('PUT', '/kv/%2541?%74tl=100%2E5'), 204)
  for (const path of [
    '/kv/%2541?consistency=%73tale',
    '/keys?limit=%31&values=%74rue&consistency=%73tale&after64=%59Q',
    '/browse/%2541?cursor=%30',
    '/list/none?consistency=%73tale',
    '/readyz?for=%77rites',
  ])
    assert.is(await statusOf('GET', path), 200, path)
  assert.equal(JSON.parse((await ask(url(), 'GET', '/keys?prefix=%2541')).text).keys, [{ key: '%41' }])
  for (const path of ['/keys?limit=%2531', '/keys?prefixx', '/watch?token=%', '/readyz?for=reads', '/livez?for=writes'])
    assert.is(await statusOf('GET', path), 400, path)
  assert.is(await statusOf('PUT', '/kv/a?ttl=1&consistency=stale'), 400)
})

test('an event without its value says so, and has the type of the key', async () => {
  const events = await Events.open(0, '?prefix=types/')
  await runOnKey(replicas.replica(0), 'setbit', 'types/a', '50000', '1')
  await runOnKey(replicas.replica(0), 'hset', 'types/b', 'field', 'value')
  await ask(url(), 'PUT', '/kv/types/c', '')
  const expected = [
    { put: 'types/a', type: 'string', omitted: true },
    { put: 'types/b', type: 'hash', omitted: true },
    { put: 'types/c', value: '' },
  ]
  await until(() => events.seen.length === 3, 'three changes')
  const listed = await Events.open(0, '?prefix=types/&present=true')
  await until(() => listed.seen.length >= 4, 'the end of the keys')
  for (const one of [events, listed]) one.close()
  assert.equal([events.seen, listed.seen], [expected, [...expected, { current: true }]])
})

test('an invalid watch request gets an HTTP error', async () => {
  for (const query of ['?token=x', '?present=yes', '?prefix=a&prefix=b', '?consistency=min']) {
    const response = await ask(url(), 'GET', `/watch${query}`)
    assert.equal([response.status, codeOf(response)], [400, 'malformed'], query)
  }
  assert.is((await ask(url(), 'HEAD', '/watch')).status, 405)
})

test('without a quorum, a browser receives a reconnection delay', async () => {
  const lone = await Replicas.open({ open: [1] })
  const texts = new Set<string>()
  for (const query of ['', '?present=true', '?prefix=x']) {
    const { status, text } = await ask(lone.url(1), 'GET', `/watch${query}`)
    assert.is(status, 200, 'after any other status browsers never come again')
    assert.match(text, /^retry: [3-6]\d{3}\n\n$/)
    texts.add(text)
  }
  assert.ok(texts.size > 1, 'not all come at one moment')
  assert.is((await ask(lone.url(1), 'GET', '/watch?token=x&present=yes')).status, 400)
  await lone.close()
})

test('a browser with a token from before a restore gets all keys', async () => {
  const events = await Events.open(0, '')
  const restored = await Replicas.open({ count: 1 })
  await ask(restored.url(0), 'PUT', '/kv/a', '1')
  const before = replicas
  replicas = restored
  const later = await Events.open(0, '', events.lastId)
  replicas = before
  await until(() => later.seen.length >= 3, 'the end of the keys')
  assert.equal(later.seen, [{ compacted: true }, { put: 'a', value: '1' }, { current: true }])
  events.close()
  later.close()
  await restored.close()
})

test('a response also ends if an event arrives just after the client has disconnected', async () => {
  let ended: Promise<void> | null = null
  const server = createServer((request, response) => {
    const reply = replyOf(request, response)
    let goOn = () => {}
    const gone = new Promise<void>((resolve) => (goOn = resolve))
    const pieces = ['first', gone.then(() => 'too late')]
    ended = reply.pieces(ContentType.events, async () => pieces.shift() ?? null, goOn)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo
  get(`http://127.0.0.1:${port}`, { agent: false }, (response) => response.destroy())
  await until(() => ended !== null, 'the request')
  const outcome = await Promise.race([
    (ended as unknown as Promise<void>).then(() => 'ended'),
    pause(HANG_MS, 'open', { ref: false }),
  ])
  assert.is(outcome, 'ended')
  await new Promise((resolve) => server.close(resolve))
})

test('closing the port ends its streams', async () => {
  const others = await Replicas.open({ count: 1 })
  const before = replicas
  replicas = others
  const events = await Events.open(0, '')
  replicas = before
  await others.close()
  await until(() => events.ended, 'the end')
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Connection, connect } from '../../src/client/index.ts'
import { KeyValueStore, Replica, restoreBackup, setCommand } from '../../src/index.ts'
import { serveClients } from '../../src/server/http/server.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { rejects, throws } from '../support/throws.ts'

const test = suite('options from untyped callers')
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ count: 1 })
})
test.after(() => replicas.close())

// biome-ignore lint/suspicious/noExplicitAny: these callers have no type checks
type Untyped = any

test('a string or bytes instead of options is the key prefix', async () => {
  const db = await connect(replicas.urls)
  for (const key of ['tmp/1', 'tmp/2', 'user/7']) await db.put(key, 'x')
  assert.equal((await db.keys('tmp/')).keys, ['tmp/1', 'tmp/2'])
  assert.equal((await db.keys(new TextEncoder().encode('tmp/'))).keys, ['tmp/1', 'tmp/2'])
  assert.equal((await db.entries('tmp/')).entries.length, 2)
  assert.equal((await db.keys({ prefix: 'tmp/', after: 'tmp/1' })).keys, ['tmp/2'])
  assert.equal((await db.keys()).keys.length, 3)
  await db.close()
})

test('several URLs in one string are refused as that', async () => {
  const url = replicas.url(0)
  const lists = [`${url},${url}`, `${url}/,${url}/`, `${url}/ ${url}/`, `${url}/;${url}`, `${url}/,`, `${url},b:7001`]
  for (const list of lists)
    await rejects(connect(list), ['configuration', /must be one URL; pass several as an array/], list)
  await (await connect(`${url}\n`)).close()
  for (const path of ['/eu,west', '/my cluster', '/to/http://replica:7001'])
    await rejects(connect(`${url}${path}`), ['unreachable', /except one that a proxy removes/], path)
})

test('a login in a URL is refused, and not shown', async () => {
  const refusal = /^invalid replica URL: must have no login; pass user and password as options$/
  for (const login of ['ann:hidden', 'ann', ':hidden', 'ann:a,b']) {
    const url = replicas.url(0).replace('//', `//${login}@`)
    await rejects(connect(url), ['configuration', refusal], login)
    await rejects(connect([replicas.url(0), url]), ['configuration', refusal], login)
    await rejects(Connection.open(url), ['configuration', refusal], login)
  }
})

test('a query in a URL is refused, and not shown', async () => {
  const url = replicas.url(0)
  const refusal = /^invalid replica URL: must have no query; pass options such as secret to connect$/
  for (const query of ['?secret=hidden', '/?zones=a,b&from=http://app', '/client?x']) {
    await rejects(connect(url + query), ['configuration', refusal], query)
    await rejects(connect([url, url + query]), ['configuration', refusal], query)
    await rejects(Connection.open(url + query), ['configuration', refusal], query)
  }
})

test('a number of another type is refused with the name of its option, and that type', async () => {
  await using db: Untyped = await connect(replicas.urls)
  const [replica, url] = [replicas.replica(0) as Untyped, replicas.url(0)]
  const embedded = { id: 0, peers: ['127.0.0.1:1'], durability: 'memory', machine: new KeyValueStore() } as const
  const calls: [names: string[], call: (options: Untyped) => unknown][] = [
    [['ttlMs'], (options) => db.put('a', 'b', options)],
    [['ttlMs'], (options) => replica.put('a', 'b', options)],
    [['ttlMs'], (options) => db.compareAndSet('a', null, 'b', options)],
    [['ttlMs'], (options) => db.transaction({ then: [{ put: 'a', value: 'b', ...options }] })],
    [['ttlMs'], ({ ttlMs }) => db.expire('a', ttlMs)],
    [['ttlMs'], (options) => db.ephemeral('a', 'b', options)],
    [['inMs', 'atMs'], (ttl) => setCommand('a', 'b', { ttl })],
    [['ttlMs', 'waitMs', 'minHoldMs'], (options) => db.lock('a', options)],
    [['limit', 'windowMs'], (options) => db.rateLimit('a', { limit: 1, windowMs: 1000, ...options })],
    [['limit', 'maxAgeMs'], (options) => db.keys(options)],
    [['limit'], ({ limit }) => db.feed('a').last(limit)],
    [['maxAgeMs'], (options) => db.mirror('a', options)],
    [['maxAgeMs'], ({ maxAgeMs }) => db.settle(maxAgeMs)],
    [['requestTimeoutMs', 'openTimeoutMs', 'silenceMs', 'firstRequest'], (options) => connect(url, options)],
    [
      ['requestTimeoutMs', 'sessionTtlMs', 'maxCommandWorkMs', 'memoryLimitBytes'],
      (options) => Replica.open({ ...embedded, ...options }),
    ],
  ]
  const duration = (globalThis as Untyped).Temporal.Duration.from({ seconds: 5 })
  for (const [type, value] of Object.entries({
    string: '5000',
    'Temporal.Duration': duration,
    object: new Date(),
    boolean: true,
  }))
    for (const [names, call] of calls)
      for (const name of names) {
        const expected = new RegExp(`^invalid ${name}: must be a number( of milliseconds)?, got ${type}$`)
        await rejects((async () => call({ [name]: value }))(), expected, `${call}`)
      }
  assert.is(await db.get('a'), null)
})

test('each method with a fixed number of arguments takes a signal, and refuses other options', async () => {
  await using db: Untyped = await connect(replicas.urls)
  const [list, hash, set, sorted, stream, feed] = ['list', 'hash', 'set', 'sortedSet', 'stream', 'feed'].map((kind) =>
    db[kind]('s'),
  )
  const write = { then: [{ put: 's', value: '1' }] }
  const calls: [target: Untyped, ...calls: [method: string, ...args: unknown[]][]][] = [
    [db, ['expire', 's', 1], ['compareAndSet', 's', null, '1'], ['ephemeral', 's', '1'], ['increment', 's', 1n]],
    [db, ['retryTimer', 's'], ['deleteTimer', 's'], ['timers'], ['rateLimit', 's']],
    ...[db, replicas.replica(0)].map((store): (typeof calls)[number] => [
      store,
      ['delete', 's'],
      ['increment', 's', 1],
      ['settle', 1],
      ['transaction', write],
      ['transaction', { then: [{ get: 's' }] }],
    ]),
    [list, ['pop'], ['shift'], ['length'], ['range', 0, 1]],
    [hash, ['set', 'f', 'v'], ['set', { f: 'v' }], ['get', 'f'], ['entries'], ['increment', 'f', 1], ['size']],
    [set, ['has', 'm'], ['values'], ['size']],
    [
      sorted,
      ['set', 'm', 1],
      ['score', 'm'],
      ['increment', 'm', 1],
      ['rank', 'm'],
      ['range', 0, 1],
      ['shift'],
      ['size'],
    ],
    [stream, ['add', { f: 'v' }, undefined], ['entries', '0-0', 1], ['length']],
    [feed, ['last', 1], ['start'], ['end'], ['trim', '1-0']],
  ]
  const signal = AbortSignal.abort()
  for (const [target, ...methods] of calls)
    for (const [method, ...args] of methods) {
      const call = async (options: object) => {
        const isLimit = method === 'rateLimit' && options !== signal
        const result = target[method](...args, isLimit ? { limit: 1, windowMs: 1, ...options } : options)
        await (result.next?.() ?? result)
      }
      const name = `${target.constructor.name}.${method}`
      await rejects(call({ signal }), 'aborted', name)
      await rejects(call({ unknown: 1 }), ['bad_command', /unknown/], name)
      await rejects(call(signal), ['bad_command', /AbortSignal/], name)
    }
  for (const adding of [
    db.list('s', { signal }).push('a'),
    db.set('s', { signal }).add('a'),
    db.feed('s', { signal }).end(),
  ])
    await rejects(adding, 'aborted')
  for (const ended of [feed.follow({ signal }), replicas.replica(0).watch('', { signal })])
    assert.equal(await Array.fromAsync(ended), [])
  await rejects(db.get('s', { consistency: 'stale', token: db.token }), ['bad_command', /use consistency min/])
  assert.equal((await db.keys('s')).keys, [])
})

test('compareAndSet sets its TTL only if it succeeds', async () => {
  await using db = await connect(replicas.urls)
  const hours = async () => Math.ceil(((await db.ttl('cas')) as number) / 3_600_000)
  assert.equal([await db.compareAndSet('cas', null, '1', { ttlMs: 3_000_000 }), await hours()], [true, 1])
  for (const expected of [null, '2'])
    assert.equal([await db.compareAndSet('cas', expected, '3', { ttlMs: 7_000_000 }), await hours()], [false, 1])
  assert.equal([await db.compareAndSet('cas', '1', '2', { ttlMs: 7_000_000 }), await hours()], [true, 2])
  assert.is(await db.get('cas'), '2')
  await db.hash('cas/hash').set('f', 'v')
  for (const expected of [null, 'v']) {
    const outcomeOf = (options = {}) => db.compareAndSet('cas/hash', expected, '', options).catch(({ code }) => code)
    assert.is(await outcomeOf({ ttlMs: 1000 }), await outcomeOf())
  }
})

test('a prefix that is undefined does not stand for all keys', async () => {
  const db = await connect(replicas.urls)
  const missing: Untyped = undefined
  for (const call of [db.keys(missing), db.keys({ prefix: missing }), db.entries(missing)]) {
    await rejects(call, ['bad_command', /prefix|undefined/])
  }
  throws(() => db.watch({ prefix: 'a' } as Untyped), ['bad_command', /prefix/])
  await db.close()
})

test('options after a prefix are not ignored', async () => {
  await using db: Untyped = await connect(replicas.urls)
  const given = ['tmp/', { after: 'tmp/1' }]
  for (const name of ['keys', 'entries']) await rejects(db[name](...given), ['bad_command', /one argument/])
  for (const name of ['keyPages', 'entryPages']) await rejects(db[name](...given).next(), 'bad_command')
  assert.equal(await db.keys('tmp/', undefined), await db.keys('tmp/'))
})

test('each call refuses options that it does not know, and does nothing', async () => {
  const db: Untyped = await connect(replicas.urls)
  const [replica, file] = [replicas.replica(0) as Untyped, { file: 'none', data: 'none', id: 0, replicas: 1 }]
  const [url, host] = [replicas.url(0), '127.0.0.1']
  const calls: Record<string, (options: Untyped) => unknown> = {
    put: (options) => db.put('a', 'b', options),
    get: (options) => db.get('a', options),
    getBytes: (options) => db.getBytes('a', options),
    read: (options) => db.read('a', options),
    ttl: (options) => db.ttl('a', options),
    keys: (options) => db.keys(options),
    entries: (options) => db.entries(options),
    execute: (options) => db.execute(Uint8Array.of(1), options),
    transaction: (options) => db.transaction(options),
    lock: (options) => db.lock('a', options),
    elect: (options) => db.elect('a', options),
    leaders: (options) => db.leaders('a', options),
    rateLimit: (options) => db.rateLimit('a', { limit: 1, windowMs: 1000, ...options }),
    watch: (options) => db.watch('a', options),
    connect: (options) => connect(url, options),
    'connect, tls': (tls) => connect(url.replace('http', 'https'), { tls }),
    'Connection.open': (options) => Connection.open(url, options),
    setCommand: (options) => setCommand('a', 'b', options),
    'Replica.open': (options) => Replica.open(options),
    'Replica.open, tls': (tls) => {
      const machine = new KeyValueStore()
      const files = { cert: 'a', key: 'a', ca: 'a', ...tls }
      return Replica.open({ id: 0, peers: ['127.0.0.1:1'], durability: 'memory', machine, tls: files })
    },
    'replica.put': (options) => replica.put('a', 'b', options),
    'replica.transaction': (options) => replica.transaction(options),
    'replica.watch': (options) => replica.watch('a', options),
    serveClients: (options) => serveClients(replica, { host, port: 0, ...options }),
    restoreBackup: (options) => restoreBackup({ ...file, machine: new KeyValueStore(), ...options }),
  }
  for (const [name, call] of Object.entries(calls)) {
    await rejects(
      (async () => await call({ unknown: 1 }))(),
      [/Replica|connect|serve|restore|Connection/.test(name) ? 'configuration' : 'bad_command', /unknown/],
      name,
    )
  }
  for (const where of [{ host: '127.0.0.1' }, { port: 0 }, { host: '127.0.0.1', port: Number.NaN }]) {
    await rejects(serveClients(replica, where as Untyped), ['configuration', /must be a host and a port/])
  }
  assert.is(await db.get('a'), null)
  await db.close()
})

test('contradictory options are refused', async () => {
  const db: Untyped = await connect(replicas.urls)
  for (const asked of [
    { then: [{ get: 'a', delete: 'a' }] },
    { then: [{ ttl: 'a', ttlMs: 5 }] },
    { if: [{ key: 'a', absent: true, equals: 'b' }], then: [{ put: 'a', value: 'b' }] },
    { then: { put: 'a', value: 'b' } },
    { then: ['a'] },
    { if: [null] },
  ]) {
    await rejects(db.transaction(asked), 'bad_command', JSON.stringify(asked))
  }
  throws(() => setCommand('a', 'b', { onlyIf: 'NX' } as Untyped), 'bad_command')
  await rejects(db.get('a', { consistency: 'fresh' }), 'bad_command')
  await rejects(db.lock(undefined), 'bad_command')
  await rejects(db.put('a', 'b', null), 'bad_command')
  assert.is(await db.get('a'), null)
  await db.close()
})

test.run()

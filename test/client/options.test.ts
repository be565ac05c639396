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
  await (await connect(`${url.replace('//', '//ann:a,b@')}\n`)).close()
  await (await connect(`${url}/?zones=a,b&from=http://app`)).close()
  for (const path of ['/eu,west', '/my cluster', '/to/http://replica:7001'])
    await rejects(connect(`${url}${path}`), ['unreachable', /except one that a proxy removes/], path)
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

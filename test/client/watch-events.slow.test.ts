import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Change, type Client, connect, type Watch } from '../../src/client/index.ts'
import { encodeHello, encodeRequest } from '../../src/consensus/codec/client.ts'
import { onlyResult } from '../../src/consensus/execution/results.ts'
import { ChangeType, encodeWatch, FROM_PRESENT, readChanges } from '../../src/consensus/execution/watch.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { RawClient } from '../server/http/raw-client.ts'
import { text, utf8 } from '../store/support.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { runOnKey } from '../support/store/sample-collections.ts'

const test = suite('the events of a watch')
let replicas: Replicas
let db: Client

test.before(async () => {
  replicas = await Replicas.open()
  db = await connect(replicas.urls)
})
test.after(async () => {
  await db.close()
  await replicas.close()
})

/** Starts to iterate. Resolves, once the watch has started, with a function that takes changes up to the last one. */
async function reading(watch: Watch): Promise<(isLast: (change: Change) => boolean) => Promise<Change[]>> {
  const batches = watch.batches()
  const changes = [...((await batches.next()).value?.changes ?? [])]
  return async (isLast) => {
    while (!changes.some(isLast)) changes.push(...((await batches.next()).value?.changes ?? []))
    watch.close()
    return changes
  }
}

const counting = (count: number) => Array.from({ length: count }, (_, i) => String(i + 1))

test('a watch of a counter gets every change, beside large values that exceed the limit of a batch', async () => {
  const large = 'x'.repeat(500_000)
  const loads: Record<string, (key: string, i: number) => Promise<unknown>> = {
    appends: (key) => db.execute(dataCommand('append', [key], ['x'])),
    renewals: (key, i) => db.expire(key, 1e6 + i),
    ranges: (key, i) => db.execute(dataCommand('setrange', [key], [String(i), 'y'])),
  }
  for (const [name, load] of Object.entries(loads)) {
    const [counter, document] = [`${name}/counter`, `${name}/document`]
    await db.put(document, large)
    const [counts, documents] = await Promise.all([reading(db.watch(counter)), reading(db.watch(document))])
    await Promise.all(counting(20).flatMap((_, i) => [db.increment(counter), load(document, i)]))
    const values = (await counts(({ value }) => value === '20')).map(({ value }) => value)
    assert.equal(values, counting(20), name)
    // The watch that needs the large values is told, and gets the last ones.
    await db.put(`${document}/end`, '')
    const changes = await documents(({ key }) => key.endsWith('/end'))
    assert.equal([changes[0]?.type, changes[1]?.key], ['compacted', document], name)
    assert.ok(changes[1]?.value === (await db.get(document)), name)
  }
})

const described = ({ type, key, keyType, omitted, value, valueBytes }: Change) =>
  [type, key, keyType, omitted, value, valueBytes?.length ?? null] as const

test('an event has the type of its key, and no value if that is omitted, in a listing too', async () => {
  const watches = [db.watch('types/'), replicas.replica(1).watch('types/')]
  const readers = await Promise.all(watches.map(reading))
  const replica = replicas.replica(0)
  await runOnKey(replica, 'setbit', 'types/bits', '50000', '1')
  await db.put('types/empty', '')
  await db.hash('types/hash').set({ a: '1' })
  await db.list('types/list').push(...counting(1000))
  await db.set('types/set').add('a')
  await runOnKey(replica, 'xadd', 'types/stream', '*', 'a', '1')
  await runOnKey(replica, 'zadd', 'types/zset', '1', 'a')
  const omitted = (name: string, type = name) => ['put', `types/${name}`, type, true, null, null]
  const puts = [
    omitted('bits', 'string'),
    ['put', 'types/empty', 'string', false, '', 0],
    ...['hash', 'list', 'set', 'stream', 'zset'].map((type) => omitted(type)),
  ]
  const listed = await (await reading(db.watch('types/', { present: true })))(({ type }) => type === 'current')
  assert.equal(listed.map(described), [...puts, ['current', '', null, false, '', 0]])

  // A large collection changes in place, a TTL changes no element, and a key may change its type.
  await db.list('types/list').push('more')
  await db.expire('types/hash', 1e6)
  await db.put('types/bits', 'plain')
  await db.delete('types/zset')
  const later = [omitted('list'), omitted('hash'), ['put', 'types/bits', 'string', false, 'plain', 5]]
  for (const read of readers) {
    const changes = (await read(({ key, type }) => type === 'delete' && key === 'types/zset')).map(described)
    const expected = [...puts, ...later, ['delete', 'types/zset', null, false, '', 0]]
    assert.equal(changes.slice(0, expected.length).sort(), expected.sort())
  }
})

test('a client of protocol version 8 gets an omitted value as an empty one, which it can decode', async () => {
  await db.hash('old/a').set({ a: '1' })
  await db.put('old/b', '\x06\x07')
  await db.set('old/c').add('a')
  const client = await RawClient.open(replicas.url(0))
  client.socket.send(encodeHello({ version: 8, proof: new Uint8Array(0) }))
  await client.hears(2, 'a welcome')
  client.socket.send(encodeRequest(1, encodeWatch(utf8('old/'), FROM_PRESENT), { consistency: 'stale' }))
  await client.hears(3, 'the keys')
  const { changes } = readChanges(onlyResult(client.responses[0]?.results as Uint8Array))
  assert.equal(
    changes.map(({ type, key, value }) => [type, text(key), text(value)]),
    [
      [ChangeType.put, 'old/a', ''],
      [ChangeType.put, 'old/b', '\x06\x07'],
      [ChangeType.put, 'old/c', ''],
      [ChangeType.current, '', ''],
    ],
  )
  await client.leave()
})

test.run()

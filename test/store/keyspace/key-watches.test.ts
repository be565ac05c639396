import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { KeyWatch, KeyWatches } from '../../../src/store/keyspace/key-watches.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { utf8 } from '../support.ts'

const test = suite('watched keys')

const CLIENTS = 50
const CHANGES = 200

function watchOf(store: KeyValueStore, key: string): KeyWatch {
  return store.watch(utf8(key))
}

/** Returns how often the watches of {@link CLIENTS} clients on the key `k` are accessed while `change` runs. */
function visitsDuring(client: LocalClient, change: () => void): { visits: number; marked: number } {
  let visits = 0
  const marked = new Set<KeyWatch>()
  for (let i = 0; i < CLIENTS; i++) {
    const watch = watchOf(client.store as KeyValueStore, 'k')
    const visit = () => void visits++
    Object.defineProperty(watch, 'hasChanged', { set: () => visit() ?? marked.add(watch) })
    Object.defineProperty(watch, 'onChange', { get: () => visit() ?? null })
  }
  change()
  return { visits, marked: marked.size }
}

function repeat(client: LocalClient, call: string): void {
  const script = `for i = 1, ${CHANGES} do redis.call(${call}) end`
  assert.is(String(client.ask(['eval', script, '1', 'k'])), '$-1\r\n')
}

const WRITES: Record<string, (client: LocalClient) => void> = {
  'a script that increments its key': (client) => repeat(client, "'incr', KEYS[1]"),
  'a script that fills a large list': (client) => repeat(client, "'rpush', KEYS[1], string.rep('x', 500)"),
  'a transaction': (client) => client.say(`multi; ${'set k v; del k; '.repeat(CHANGES)}exec`),
  'a pipeline': (client) => client.say(`${'incr k; '.repeat(CHANGES)}ping`),
}

for (const [name, write] of Object.entries(WRITES)) {
  test(`${name} visits each WATCH once`, () => {
    const client = new LocalClient()
    assert.equal(
      visitsDuring(client, () => write(client)),
      { visits: CLIENTS, marked: CLIENTS },
    )
  })
}

test('changes of consumer groups visit no WATCH, which a later write still marks', () => {
  const client = new LocalClient()
  client.say('xgroup create k g $ mkstream')
  const watch = watchOf(client.store as KeyValueStore, 'k')
  const seen = visitsDuring(client, () => repeat(client, "'xgroup', 'createconsumer', KEYS[1], 'g', i"))
  assert.equal([seen.visits, watch.hasChanged], [0, false])
  client.say('xadd k * f v')
  assert.is(watch.hasChanged, true)
})

test('repeated flushes do not look up every watched key each, and mark exactly the keys that existed', () => {
  const store = new KeyValueStore()
  const client = new LocalClient(store)
  client.say('set k7 v; rpush k9 v')
  const watches = Array.from({ length: CLIENTS }, (_, i) => watchOf(store, `k${i}`))
  const { find } = Keyspace.prototype
  let lookups = 0
  Keyspace.prototype.find = function (...args) {
    lookups++
    return find.apply(this, args)
  }
  try {
    assert.match(client.say(`multi; ${'set x v; flushall; '.repeat(10)}exec`), /^\*20 /)
  } finally {
    Keyspace.prototype.find = find
  }
  assert.ok(lookups <= 2 * CLIENTS, `${lookups} lookups`)
  assert.equal(
    watches.flatMap(({ hasChanged, key }) => (hasChanged ? [key] : [])),
    ['k7', 'k9'],
  )
})

test('a callback hears every change, a new watch of a changed key starts unmarked, and nothing is left behind', () => {
  const watches = new KeyWatches()
  let calls = 0
  const key = utf8('a')
  const [first, second, blocked] = [new KeyWatch(key), new KeyWatch(key), new KeyWatch(key, () => calls++)]
  watches.add(first)
  watches.add(blocked)
  watches.changed('a')
  watches.add(second)
  watches.remove(first)
  watches.changed('a', true)
  assert.equal([first.hasChanged, second.hasChanged, calls], [true, false, 2])
  watches.changed('a')
  assert.equal([second.hasChanged, calls], [true, 3])
  watches.remove(second)
  watches.remove(blocked)
  assert.is(watches.size, 0)
})

test.run()

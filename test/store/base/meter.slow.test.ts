import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ALWAYS_FAIL, callsOf } from '../../../bench/meter/cases.ts'
import { Fixture, typesFor } from '../../../bench/meter/fixture.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'
import { EntryBuffer } from '../../../src/store/commands/handler/entry-buffer.ts'
import { deleteCommand, getCommand, putCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { ALL_ROLES } from '../../../src/store/encoding/roles.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { ITERATIONS } from '../../../src/store/users/credentials.ts'
import { deleteUserCommand, putUserCommand } from '../../../src/store/users/users.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { apply } from '../../support/machines/apply.ts'
import { applyMetered, DEFAULT_ALLOWANCE, MeteredStore } from '../../support/machines/metered.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { text, utf8 } from '../support.ts'

const test = suite('the meter of the store')

const NOTHING = { work: 0, memory: 0, reply: 0, growth: 0 }

test('a put that exceeds any resource changes nothing, and names the resource', () => {
  const store = new KeyValueMachine()
  const empty = store.stateHash()
  for (const resource of ['work', 'memory', 'reply', 'growth'] as const) {
    assert.is(applyMetered(store, putCommand('k', 'v'), { [resource]: 0 }).excess?.resource, resource)
    assert.equal([store.stateHash(), store.liveBytes], [empty, 0])
  }
})

test('growth is net: overwrites and moves pass without any, and the excess is what the command needs', () => {
  const store = new KeyValueMachine()
  const needed = applyMetered(store, putCommand('a', 'value'), { growth: 0 }).excess?.needed as number
  assert.is(applyMetered(store, putCommand('a', 'value'), { growth: needed }).excess, null)
  assert.is(store.liveBytes, needed)
  const move = sequenceCommand([putCommand('b', 'other'), deleteCommand('a')])
  for (const command of [putCommand('a', 'equal'), move])
    assert.is(applyMetered(store, command, { growth: 0 }).excess, null)
  assert.is(store.liveBytes, needed)
})

test('a deletion needs no allowance, and reports its work; in a sequence it needs one', () => {
  const client = new LocalClient()
  client.say('set s v; set t v; rpush l a b c; zadd z 1 a 2 b; xadd x 1-1 f v')
  const deletions = [
    deleteCommand('s'),
    dataCommand('ltrim', ['l'], ['1', '0']),
    dataCommand('zremrangebyscore', ['z'], ['-inf', '+inf']),
    dataCommand('xtrim', ['x'], ['MAXLEN', '0']),
    dataCommand('flushall', []),
  ]
  for (const command of deletions) {
    const before = client.store.liveBytes
    assert.is(applyMetered(client.store, sequenceCommand([command]), { work: 0 }).excess?.resource, 'work')
    const { excess, work } = applyMetered(client.store, command, NOTHING)
    assert.ok(excess === null && work > 0 && client.store.liveBytes < before)
  }
  assert.is(client.store.liveBytes, 0)
})

test('a trim that consults the groups of a stream needs an allowance', () => {
  const client = new LocalClient()
  client.say('xadd x 1-1 f v')
  for (const mode of ['ACKED', 'delref']) {
    const trim = dataCommand('xtrim', ['x'], ['MAXLEN', '0', mode])
    assert.is(applyMetered(client.store, trim, { work: 0 }).excess?.resource, 'work')
  }
})

test('a sequence that is rolled back notifies no watch and no listener, even if it cleared the store', () => {
  const store = new KeyValueMachine()
  apply(store, putCommand('k', 'old'))
  const watch = store.watch(utf8('k'))
  let changes = 0
  store.watches.changed = () => void changes++
  const command = sequenceCommand([dataCommand('flushall', []), putCommand('new', 'x'.repeat(1000))])
  assert.is(applyMetered(store, command, { growth: 0 }).excess?.resource, 'growth')
  assert.equal([watch.hasChanged, changes, text(apply(store, getCommand('k')))], [false, 0, '\0old'])
  apply(store, command)
  assert.equal([watch.hasChanged, changes], [true, 2])
})

test('renewing the TTL of a string does not copy its value, and is rolled back with its transaction', () => {
  const store = new MeteredStore()
  const client = new LocalClient(store)
  client.ask(['set', 'k', 'x'.repeat(100_000), 'ex', '10'])
  const state = () => [store.stateHash(), store.liveBytes, store.expiries.nextMs, client.say('pttl k')]
  const before = state()
  let changes = 0
  store.watches.changed = () => void changes++
  store.allowance = { ...DEFAULT_ALLOWANCE, memory: 10_000, growth: 0 }
  client.nowMs += 1000
  throws(() => client.say('multi; expire k 20; expire k 30; set other 1; exec'), /exceeded growth/)
  client.nowMs -= 1000
  assert.equal([...state(), changes], [...before, 0])
  const snapshot = store.capture()
  assert.is(client.say('expire k 20; pttl k'), ':20000')
  assert.is(changes, 1)
  const copy = new KeyValueStore()
  copy.restore([...snapshot.chunks])
  assert.is(copy.stateHash(), before[0])
  copy.restore(store.snapshot())
  assert.is(copy.stateHash(), store.stateHash())
})

test('SORT STORE and ZUNIONSTORE need little memory besides their results', () => {
  const store = new MeteredStore()
  const client = new LocalClient(store)
  const numbers = Array.from({ length: 2000 }, (_, at) => String(at))
  client.ask(['rpush', 'l', ...numbers])
  client.ask(['zadd', 'z', ...numbers.flatMap((number) => [number, number])])
  store.allowance = { ...DEFAULT_ALLOWANCE, memory: 50_000 }
  assert.is(client.say('sort l by none store d'), ':2000')
  store.allowance = { ...DEFAULT_ALLOWANCE, memory: 350_000 }
  assert.is(client.say('zunionstore d 4 z z z z; zscore d 1999'), '$4 7996')
})

test('a long entry costs more in the middle of a large tree, where it moves its leaf, than at an end', () => {
  const surcharge = (length: number) => {
    const store = new KeyValueMachine()
    const add = (score: number) =>
      applyMetered(store, dataCommand('zadd', ['z'], [String(score), String(score).padStart(length)])).work
    for (let score = 0; score < 8000; score += 2) add(score)
    return add(4001) - add(8001)
  }
  assert.is(surcharge(36), 0)
  assert.ok(surcharge(300) > 2000)
})

test('a search pays for a long common prefix, and the same however the tree is divided into leaves', () => {
  const works = (member: (at: number) => string, stride: number) => {
    const store = new KeyValueMachine()
    for (let at = 0; at < 200; at++) apply(store, dataCommand('zadd', ['z'], ['0', member((at * stride) % 200)]))
    return Array.from({ length: 200 }, (_, at) => applyMetered(store, dataCommand('zrank', ['z'], [member(at)])).work)
  }
  const similar = (at: number) => String(at).padStart(300)
  assert.ok(Math.min(...works(similar, 1)) > Math.max(...works((at) => String(at).padEnd(300), 1)) + 3000)
  assert.equal(works(similar, 1), works(similar, 77))
  for (const length of [24, 36, 64]) {
    const padded = (at: number) => String(at).padStart(length)
    const unrelated = works((at) => String(at).padEnd(length), 1)
    assert.is(Math.min(...works(padded, 1)) > Math.max(...unrelated), length > 32, `${length} bytes`)
    assert.equal(works(padded, 1), works(padded, 77))
  }
})

test('what a listener reads is not charged to the command', () => {
  const [plain, observed] = [new KeyValueMachine(), new KeyValueMachine()]
  observed.watches.changed = () => void observed.has(utf8('k'))
  for (const command of [putCommand('k', 'v'), dataCommand('rpush', ['l'], ['a']), deleteCommand('k')]) {
    assert.is(applyMetered(observed, command).work, applyMetered(plain, command).work)
  }
})

test('a script that is rolled back does not leave its text in the cache', () => {
  const store = new MeteredStore()
  const client = new LocalClient(store)
  const empty = store.stateHash()
  const name = String(client.ask(['script', 'load', `return 'a long reply' --${'x'.repeat(5000)}`])).split('\r\n')[1]
  store.restore(new KeyValueStore().snapshot())
  store.allowance = { ...DEFAULT_ALLOWANCE, reply: 4 }
  throws(() => client.ask(['evalsha', name as string, '0']), /exceeded reply/)
  assert.equal([store.stateHash(), store.texts.size, store.liveBytes], [empty, 0, 0])
})

test('users count as live bytes, and a user that does not fit is not added', () => {
  const store = new KeyValueMachine()
  const [salt, key] = [new Uint8Array(16), new Uint8Array(32)]
  const add = putUserCommand('ann', { salt, iterations: ITERATIONS, storedKey: key, serverKey: key }, ALL_ROLES)
  assert.is(applyMetered(store, add, { growth: 0 }).excess?.resource, 'growth')
  assert.equal([store.users.size, store.users.changes], [0, 0])
  apply(store, add)
  assert.ok(store.liveBytes > 0)
  apply(store, deleteUserCommand('ann'))
  assert.is(store.liveBytes, 0)
})

test('an entry buffer sorts by key and then by value, like a comparison of bytes', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const bytes = () => Buffer.from(Array.from({ length: random.below(10) }, () => random.pick([0, 0, 0, 255])))
  for (const count of [0, 1, 2, 3, 100, 1001]) {
    const entries = Array.from({ length: count }, () => [bytes(), bytes()] as const)
    const buffer = new EntryBuffer(count)
    for (const [key, value] of entries) buffer.append(key).endKey().append(value).endEntry()
    const sorted = Array.from(buffer.order(), (at) =>
      [buffer.at(at).key, buffer.at(at).value].map((one) => Buffer.from(one)),
    )
    assert.equal(
      sorted,
      entries.sort((a, b) => a[0].compare(b[0]) || a[1].compare(b[1])),
      `seed ${seed}`,
    )
  }
})

test('the benchmark of the meter has a call that succeeds for every command in the command table', () => {
  const shape = { count: 8, lengths: [1] }
  const fixtures = new Map<string, Fixture>()
  const succeeds = (definition: (typeof DEFINITIONS)[number], type: string) => {
    const fixture = fixtures.get(type) ?? new Fixture(type, shape)
    fixtures.set(type, fixture)
    return callsOf(definition, shape).some((args) => {
      const command = fixture.encode(definition, args)
      if (command === null) return false
      fixture.apply(command)
      if (definition.isWrite) fixture.reset()
      return fixture.hasSucceeded
    })
  }
  const without = DEFINITIONS.filter((definition) => !typesFor(definition).some((type) => succeeds(definition, type)))
  assert.equal(
    without.map(({ name }) => name),
    ALWAYS_FAIL,
  )
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UNLIMITED } from '../../../src/consensus/execution/batch-execution.ts'
import { LearnerExecutor } from '../../../src/consensus/execution/executor.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { beginMachineRestore, captureMachine } from '../../../src/consensus/execution/machine-snapshot.ts'
import { ChunkReader } from '../../../src/core/base/chunks.ts'
import { ExecutedSet } from '../../../src/core/protocol/executed.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { deleteCommand, putCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { RecentWrites, type View, WantedKeys } from '../../../src/store/keyspace/recent-writes.ts'
import { NO_HASH_KEY } from '../../../src/store/keyspace/records/hash-index.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { utf8 } from '../support.ts'

const test = suite('recent writes')

const wanted = (...keys: string[]) => new WantedKeys(keys.map(utf8), NO_HASH_KEY)

function clientOf(store: KeyValueMachine): LocalClient {
  const client = new LocalClient(store)
  client.hasInstances = true
  return client
}

const LARGE = `rpush k ${'element-of-a-large-list '.repeat(500)}last`
const QUIET = 'xgroup createconsumer k g'
const PAST = 'PXAT 1'

/** Each kind of change takes another path through the keyspace. The last element says whether it counts as a write. */
const CHANGES: readonly (readonly [setUp: string, change: string, isWrite: boolean])[] = [
  ['set k v', 'set k v', true],
  ['set k v', 'del k', true],
  ['set k v', 'mset k v other v', true],
  ['set k v', 'getdel k', true],
  ['set k v PXAT 4000000000000', 'pexpireat k 4000000000000', true],
  ['rpush k a', 'lset k 0 a', true],
  ['rpush k a b', 'ltrim k 0 0', true],
  [LARGE, 'lset k 0 element-of-a-large-list', true],
  ['xgroup create k g $ mkstream', `multi; ${QUIET} a; xadd k 1-0 f v; ${QUIET} b; ${QUIET} c; exec`, true],
  ['ping', 'multi; set k v; flushall; exec', true],
  ['ping', `msetex 1 k v ${PAST}`, true],
  ['ping', `hsetex k ${PAST} FIELDS 1 f v`, true],
  ['ping', `set k v ${PAST}`, false],
  ['ping', 'del k', false],
  ['set k v', 'setnx k w', false],
  ['set k v', 'set other v', false],
  ['xgroup create k g $ mkstream', `${QUIET} c`, false],
]

for (const [setUp, change, isWrite] of CHANGES) {
  test(`${isWrite ? 'have' : 'lack'} ${change.slice(0, 50)} after ${setUp.slice(0, 30)}`, () => {
    const keyspaces: Keyspace[] = []
    const store = new KeyValueMachine(() => keyspaces[keyspaces.push(new Keyspace()) - 1] as Keyspace)
    const [{ recent }, writer, watcher] = [keyspaces[0] as Keyspace, clientOf(store), clientOf(store)]
    assert.not.match(writer.say(setUp), /^-/)
    watcher.say('watch k; multi')
    const exec = watcher.send(['exec'])
    const view = recent.view(wanted('k'), 0, store.bookkeeping.progress?.executed as ExecutedSet)
    assert.not.match(writer.say(change), /^-/)
    assert.is(recent.isCurrent(wanted('k'), view), !isWrite)
    assert.is(exec(), isWrite ? '*-1\r\n' : '*0\r\n')
  })
}

test('an EXEC in flight aborts after a flush of its key, and after its expiry', () => {
  const store = new KeyValueStore()
  const [writer, watcher] = [clientOf(store), clientOf(store)]
  for (const change of ['flushall', 'flushdb', 'flushall; set k v PXAT 4000000000000', 'expiry']) {
    for (const command of ['set k v PXAT 4000000000000', 'select 1', 'set other v', 'select 0']) writer.say(command)
    watcher.say('watch k; multi')
    const exec = watcher.send(['exec'])
    if (change === 'expiry') writer.nowMs = 4e12 + 1
    writer.say(change === 'expiry' ? 'get k' : change)
    assert.is(exec(), '*-1\r\n', change)
  }
})

test('a write between the read of WATCH and its reply aborts EXEC', () => {
  const store = new KeyValueStore()
  const [writer, watcher] = [clientOf(store), clientOf(store)]
  const { apply } = store
  store.apply = (...args) => {
    store.apply = apply
    store.apply(...args)
    writer.say('set k v; del k')
  }
  assert.is(watcher.say('watch k; multi; exec'), '*-1')
})

test('a write between the check of the local watches and the stamp aborts EXEC', () => {
  const store = new KeyValueStore()
  const [writer, watcher] = [clientOf(store), clientOf(store)]
  watcher.say('watch k; multi')
  const { stamp } = store
  store.stamp = (...args) => {
    store.stamp = stamp
    writer.say('set k v; del k')
    store.stamp(...args)
  }
  assert.is(watcher.say('exec'), '*-1')
})

test('are not part of the size, the hash or the snapshot of the state', () => {
  const [used, fresh] = [new KeyValueStore(), new KeyValueStore()]
  clientOf(used).say('set k v; del k')
  const stateOf = (store: KeyValueStore) => [store.liveBytes, store.stateHash(), Buffer.concat([...store.snapshot()])]
  assert.ok(used.recent.bytes > 0)
  assert.equal(stateOf(used), stateOf(fresh))
})

test('reach a replica through a checkpoint, and through the log of a learner', () => {
  const [member, learner] = [new KeyValueStore(), new KeyValueStore()]
  const executor = new LearnerExecutor({ machine: learner, replicas: 1 })
  const [writer, watcher] = [clientOf(member), clientOf(member)]
  const [inCheckpoint, inLog, untouched] = ['a', 'b', 'c'].map((key) => {
    watcher.say(`watch ${key}`)
    const [id] = member.clientWatches.keys()
    const command = sequenceCommand([putCommand(`done ${key}`, '')], [{ key, absent: true }], id)
    member.stamp(command, 0, command.length, () => null)
    watcher.say('unwatch')
    return command
  }) as [Uint8Array, Uint8Array, Uint8Array]
  writer.say('set a v; del a')
  const sections = new Map(captureMachine(member).sections.map(({ name, chunks }) => [name, [...chunks]]))
  const { steps, finish } = beginMachineRestore(learner, (name) => sections.get(name) ?? [])
  for (const _ of steps);
  finish()
  for (const [at, command] of [putCommand('b', ''), deleteCommand('b'), inCheckpoint, inLog, untouched].entries()) {
    executor.begin(0, encodeGroup([command]), 0, 10 + at)
    assert.ok(executor.resume(UNLIMITED))
  }
  assert.equal(
    ['a', 'b', 'c'].map((key) => learner.has(utf8(`done ${key}`))),
    [false, false, true],
  )
})

function write(recent: RecentWrites, row: number, slot: number, keys: readonly string[]): void {
  recent.begin(0, row, slot)
  for (const key of keys) recent.note(utf8(key), 0, key.length)
}

test('count the writers beyond a view, whatever the order, the sizes, the trims and the restores', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const keyOf = () => `key ${random.below(400)}`.padEnd(random.chance(0.1) ? 8000 : 0, '.')
  const keysOf = (...counts: number[]) => Array.from({ length: random.pick(counts) }, keyOf)
  const [store, executed] = [new RecentWrites(), new ExecutedSet(2)]
  const open: { keys: string[]; view: View; isWritten: boolean }[] = []
  let horizon = executed.vector
  for (let step = 0; step < 200; step++) {
    const watched = keysOf(1, 2, 20)
    open.push({ keys: watched, view: store.view(wanted(...watched), 0, executed), isWritten: false })
    const row = random.below(2)
    let slot = executed.prefix(row) + 1 + random.below(3)
    while (executed.has(row, slot)) slot++
    const keys = keysOf(0, 1, 3, 150)
    write(store, row, slot, keys)
    executed.add(row, slot)
    if (random.chance(0.1)) {
      horizon = (random.pick(open).view.prefix as number[]).map((last, at) => Math.max(last, horizon[at] as number))
      store.forget(horizon)
    }
    if (random.chance(0.05)) {
      const restored = new RecentWrites()
      for (const _ of restored.read(new ChunkReader(store.snapshot())));
      store.replaceWith(restored)
    }
    for (const one of open) {
      one.isWritten ||= one.keys.some((key) => keys.includes(key))
      const isKnown = horizon.every((last, at) => last <= (one.view.prefix[at] as number))
      assert.is(store.isCurrent(wanted(...one.keys), one.view), isKnown ? !one.isWritten : null, `seed ${seed}`)
    }
    if (open.length > 8) open.shift()
  }
})

test('an instance that is partly executed when a view is taken counts as a later writer', () => {
  const recent = new RecentWrites()
  write(recent, 0, 1, ['k'])
  assert.is(recent.isCurrent(wanted('k'), recent.view(wanted('k'), 0, new ExecutedSet(1))), false)
})

test('a search reads the keys of a large instance once, however many transactions pass it', () => {
  const recent = new RecentWrites()
  const view = recent.view(wanted('k'), 0, new ExecutedSet(1))
  write(
    recent,
    0,
    1,
    Array.from({ length: 5000 }, (_, i) => `${i}`),
  )
  write(recent, 0, 2, [])
  let comparisons = 0
  const key = new Proxy(utf8('k'), {
    get: (bytes, name) => {
      comparisons++
      return Reflect.get(bytes, name)
    },
  })
  for (let left = 10; left > 0; left--) assert.is(recent.isCurrent(new WantedKeys([key], NO_HASH_KEY), view), true)
  assert.ok(comparisons < 200, `${comparisons} accesses`)
})

test('an instance below the horizon that executes late is not remembered', () => {
  const recent = new RecentWrites()
  write(recent, 0, 1, [])
  recent.forget([1, 5])
  write(recent, 1, 5, ['k'])
  assert.is(recent.bytes, 0)
})

test('a transaction that keeps changing large collections adds their long names once', () => {
  const store = new KeyValueMachine()
  const client = clientOf(store)
  const keys = ['a'.repeat(8000), 'b'.repeat(8000)]
  for (const key of keys) client.say(LARGE.replace(' k ', ` ${key} `))
  const before = store.recent.bytes
  const changes = keys.map((key) => `lset ${key} 0 v; `).join('')
  assert.not.match(client.say(`multi; ${changes.repeat(20)}exec`), /^-/m)
  const added = store.recent.bytes - before
  assert.ok(added > 16_000 && added < 17_000, `${added} bytes`)
})

test('a long key that is written again counts for each instance, and after each mark', () => {
  const [recent, key] = [new RecentWrites(), 'k'.repeat(1000)]
  write(recent, 0, 1, [key])
  const position = recent.mark()
  assert.equal(recent.keysSince(position), [])
  recent.note(utf8(key), 0, key.length)
  assert.equal(recent.keysSince(position), [utf8(key)])
  write(recent, 0, 2, [key, key])
  assert.is(recent.isCurrent(wanted(key), { epoch: 0, prefix: [0], writers: 2 }), true)
})

test.run()

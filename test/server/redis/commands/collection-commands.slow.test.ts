import { createHash } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type EpaxosError, ErrorCode } from '../../../../src/core/base/errors.ts'
import { FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { DEFINITIONS } from '../../../../src/store/commands/command-table.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { scriptCommand, TextForm } from '../../../../src/store/encoding/script-command.ts'
import { apply } from '../../../support/machines/apply.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { throws } from '../../../support/throws.ts'
import { reduced, rounds } from '../../../support/volumes.ts'
import { LocalClient } from '../local-client.ts'

const test = suite('commands on collections, at the store')

const NOW = 1_700_000_000_000

/** Validates, stamps and applies a command, as the receiving replica does. */
function send(store: KeyValueStore, command: Uint8Array): string {
  store.footprint(command, 0, command.length, new FootprintBuilder())
  store.stamp(command, 0, command.length, () => NOW)
  return Buffer.from(apply(store, command)).toString('latin1', 1).replaceAll('\r\n', ' ').trim()
}

const KEYS = ['h', 'l', 's', 'z', 'x', 'text', 'none']
const WORDS = [
  ...[
    '',
    '0',
    '1',
    '-1',
    '9007199254740993',
    '1e308',
    'nan',
    '-inf',
    '(1',
    '[a',
    '*',
    '-',
    '+',
    '>',
    '=',
    '~',
    'f',
    'g',
  ],
  ...['1-1', '5-*', 'u8', 'i64', '#1', 'GET', 'SET', 'COUNT', 'LIMIT', 'BY', 'AND', 'NOT', 'LEFT', 'BEFORE', 'GROUP'],
  ...['STREAMS', 'FIELDS', 'IDS', 'MAXLEN', 'MINID', 'WEIGHTS', 'AGGREGATE', 'SUM', 'WITHSCORES', 'MKSTREAM', 'PX'],
]

test('any command from a custom client is refused or has a result: nothing throws on all replicas', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let [store, done] = [new KeyValueStore(), 0]
  const count = rounds(reduced(15_000, 1500))
  for (let i = 0; i < count; i++) {
    if (i % 50 === 0) {
      store = new KeyValueStore()
      send(store, dataCommand('hset', ['h'], ['f', '1', 'g', 'x']))
      send(store, dataCommand('rpush', ['l'], ['1', '2', 'f']))
      send(store, dataCommand('sadd', ['s'], ['1', '2']))
      send(store, dataCommand('zadd', ['z'], ['1', 'f', '2', 'g']))
      send(store, dataCommand('xadd', ['x'], ['1-1', 'f', 'g']))
      send(store, dataCommand('set', ['text'], ['1']))
      send(store, dataCommand('xgroup|create', ['x'], ['g', '0']))
    }
    const some = (max: number, all: readonly string[]) =>
      Array.from({ length: random.below(max + 1) }, () => random.pick(all))
    const { name, arity, keys: spec } = random.pick(DEFINITIONS)
    // Half of the commands have as many keys and arguments as their definitions need.
    const isShaped = random.chance(0.5)
    const draw = (count: number, all: readonly string[]) => Array.from({ length: count }, () => random.pick(all))
    const keys = isShaped ? draw(spec.min, KEYS) : some(3, KEYS)
    const args = isShaped
      ? draw(Math.abs(arity) - 1 - spec.min + (arity < 0 ? random.below(4) : 0), WORDS)
      : some(6, WORDS)
    try {
      send(store, dataCommand(name, keys, args))
      done++
    } catch (error) {
      const { code } = error as EpaxosError
      assert.is(code, ErrorCode.badCommand, `seed ${seed}: ${name} ${keys} ${args}: ${(error as Error).stack}`)
    }
  }
  assert.ok(done > count / 3, `${done} were done`)
})

test('entries of a stream keep the order of their ids, however many bytes their numbers take', () => {
  const local = new LocalClient()
  const numbers = [0n, ...[1n, 8n, 16n, 32n, 56n].flatMap((bits) => [2n ** bits - 1n, 2n ** bits]), 2n ** 64n - 1n]
  const ids = numbers.flatMap((first) => numbers.map((second) => `${first}-${second}`)).slice(1)
  for (const id of ids) local.ask(['xadd', 's', id, 'field', 'a value that makes it several pages'])
  for (const [at, id] of ids.entries()) {
    assert.equal(String(local.ask(['xrange', 's', id, '+'])).match(/\d+-\d+/g), ids.slice(at), id)
  }
})

test('a group reads a stream that is named twice as one, and each entry once', () => {
  const local = new LocalClient()
  for (let i = 1; i <= 200; i++) local.ask(['xadd', 's', `${i}-0`, 'f', 'v'])
  local.ask(['xgroup', 'create', 's', 'g', '0'])
  const read = (...words: string[]) => String(local.ask(['xreadgroup', 'group', 'g', 'c', ...words])).match(/\d+-0/g)
  assert.is(new Set(read('count', '50', 'streams', 's', 's', '>', '>')).size, 100)
  assert.is(read('streams', 's', 's', '0', '>')?.length, 200)
  assert.is(String(local.ask(['xack', 's', 'g', ...Array.from({ length: 200 }, (_, i) => `${i + 1}-0`)])), ':200\r\n')
})

test('a field with the earliest possible expiry time expires', () => {
  const local = new LocalClient()
  local.ask(['hset', 'h', 'f', 'v'])
  local.ask(['hgetex', 'h', 'pxat', '0', 'fields', '1', 'f'])
  assert.is(String(local.ask(['exists', 'h'])), ':0\r\n')
})

test('a key that is too long is refused wherever it stands', () => {
  const command = dataCommand('lmove', ['a', 'b'.repeat(1000)], ['LEFT', 'LEFT'])
  const at = Buffer.from(command).indexOf('b'.repeat(1000))
  const longer = Buffer.concat([command.subarray(0, at - 2), Uint8Array.of(9000 & 255, 9000 >> 8)])
  const whole = Buffer.concat([longer, Buffer.alloc(9000, 'b'), command.subarray(at + 1000)])
  throws(() => send(new KeyValueStore(), Uint8Array.from(whole)), ErrorCode.badCommand)
})

test('a snapshot includes its scripts: a replica restored from it behaves like the others', () => {
  const text = Buffer.from("return redis.call('rpop', KEYS[1])")
  const how = { args: [], database: 0, seed: 1, version: 2, isReadOnly: false, keys: [Buffer.from('jobs')] } as const
  const store = new KeyValueStore()
  send(store, dataCommand('lpush', ['jobs'], ['1', '2', '3']))
  send(store, scriptCommand({ ...how, text: Buffer.from('return 1'), form: TextForm.kept }))
  const snapshot = store.capture()
  const later = [
    scriptCommand({ ...how, text: createHash('sha1').update(text).digest(), form: TextForm.name }),
    scriptCommand({ ...how, text, form: TextForm.kept }),
  ]
  const replies = later.map((command) => send(store, command))
  const other = new KeyValueStore()
  other.restore([...snapshot.chunks].map((chunk) => chunk.slice()))
  snapshot.release()
  assert.equal(
    later.map((command) => send(other, command)),
    replies,
  )
  assert.is(other.stateHash(), store.stateHash())
})

test('the trees of a deleted collection are freed at once, including those that a script has made', () => {
  const store = new KeyValueStore()
  const text = "for i = 1, 300 do redis.call('rpush', KEYS[1], ('x'):rep(100)) end redis.call('del', KEYS[1])"
  const how = { args: [], database: 0, seed: 1, version: 2, isReadOnly: false, keys: [Buffer.from('list')] } as const
  for (let i = 0; i < 100; i++) send(store, scriptCommand({ ...how, text: Buffer.from(text) }))
  assert.is(store.largeCollections, 0)
})

/** Returns a client with its own store; each reply is joined into one line. */
function client(): (line: string) => string {
  const local = new LocalClient()
  return (line) => local.ask(line.split(' ')).toString().replaceAll('\r\n', ' ').trim()
}

test('a stream is trimmed by no more entries than LIMIT allows', () => {
  for (const way of ['', ' DELREF']) {
    const ask = client()
    for (let id = 1; id <= 20; id++) ask(`xadd s ${id} f v`)
    assert.is(ask(`xtrim s MAXLEN ~ 5 LIMIT 3${way}`), ':3')
    assert.is(ask(`xtrim s MINID ~ 15 LIMIT 4${way}`), ':4')
    ask(`xadd s MAXLEN ~ 0 LIMIT 2${way} 21 f v`)
    assert.is(ask('xlen s'), ':12')
    assert.is(ask(`xtrim s MAXLEN ~ 5 LIMIT 0${way}`), ':7', '0 is no limit')
  }
})

test('a count that a stream cannot keep is refused, and not cut off', () => {
  const ask = client()
  for (const line of ['xadd s 1 f v', 'xgroup create s g 0', 'xreadgroup group g c streams s >']) ask(line)
  const counts = [
    ['xclaim s g c 0 1 RETRYCOUNT', 2 ** 32 - 1, 'xpending s g - + 1'],
    ['xsetid s 1 ENTRIESADDED', 2 ** 52, 'xinfo stream s'],
  ] as const
  for (const [line, max, question] of counts) {
    assert.is(ask(`${line} ${max + 1}`), `-ERR value is out of range, must be at most ${max}`)
    ask(`${line} ${max}`)
    assert.match(ask(question), `:${max}`)
  }
  // As in Redis, a group has read at most what was added.
  ask(`xgroup setid s g 1 ENTRIESREAD ${2 ** 53}`)
  assert.match(ask('xinfo groups s'), `:${2 ** 52}`)
})

test('a value that looks like an option is not parsed as one', () => {
  const ask = client()
  ask('rpush k 1')
  assert.is(ask('sort k get store get #'), '*2 $-1 $1 1')
  ask('xgroup create s block 0 mkstream')
  assert.is(ask('xreadgroup group block streams streams s >'), '*-1')
})

test('an integer score is written with all its digits up to 2⁶², as in Redis 8', () => {
  assert.is(client()(`zincrby z ${2n ** 62n} m`), `$19 ${2n ** 62n}`)
})

test('no expiry is reported for a key that the same command overwrites', () => {
  const local = new LocalClient()
  const ask = (line: string) => local.ask(line.split(' '))
  for (const line of ['sadd s 1', 'set v 1', 'rpush l 1', 'set target 1']) ask(line)
  const received: string[] = []
  local.store.watches.changed = (bytes, start, end, value) => {
    if (String(Buffer.from(bytes.subarray(start, end))) === 'target') received.push(value === null ? 'gone' : 'put')
  }
  const lines = ['sunionstore target s', 'zunionstore target 1 s', 'sort l store target', 'bitop not target v']
  for (const line of [...lines, 'copy s target replace', 'rename l target', 'sunionstore target none']) ask(line)
  assert.is(received.join(), 'put,put,put,put,put,put,gone')
})

test('SORT with patterns changes nothing, unless it stores: it works where nothing may be written', () => {
  const changes = (name: string, keys: readonly string[]) => {
    const [command, footprint] = [dataCommand(name, keys, ['BY', 'w*'], 2, true), new FootprintBuilder()]
    new KeyValueStore().footprint(command, 0, command.length, footprint)
    return footprint.writes - footprint.unchanging
  }
  assert.equal([changes('sort', ['k']), changes('sort', ['target', 'k'])], [0, 1])
})

test('an error names a key as the client wrote it, in any database', () => {
  for (const [database, key] of [
    [0, 'clé'],
    [0, ''],
    [3, 's'],
  ]) {
    const client = new LocalClient()
    client.say(`SELECT ${database}; XADD ${key} 1-1 f v`)
    for (const command of [
      'XREADGROUP GROUP g c STREAMS % >',
      'XPENDING % g',
      'XCLAIM % g c 0 1-1',
      'XAUTOCLAIM % g c 0 0',
      'XGROUP SETID % g 0',
      'XINFO CONSUMERS % g',
      "EVAL return(redis.pcall('XPENDING',KEYS[1],'g')) 1 %",
    ])
      assert.match(client.say(command.replace('%', `${key}`)), new RegExp(`^-NOGROUP .* key (name )?'${key}'`))
  }
})

test.run()

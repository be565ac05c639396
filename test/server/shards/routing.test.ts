import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { ShardMap } from '../../../src/server/shards.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { suite } from '../../support/suite.ts'
import { throws } from '../../support/throws.ts'
import { LocalClient } from '../redis/local-client.ts'

const test = suite('the Redis commands of a shard')

// The keys b (slot 3300) and c (7365) belong to this shard, and a (15495) to the other.
const NAME = 'shop.slots-0-8191'
const MAP = ['8192-16383=[::1]:2', '0-8191=low:1']
const MOVED = '-MOVED 15495 ::1:2'

const shard = () => new LocalClient(new KeyValueStore(), ShardMap.parse(NAME, MAP))

function evaluate(client: LocalClient, text: string, ...keys: string[]): string {
  return String(client.ask(['eval', text, String(keys.length), ...keys])).trim()
}

test('a map assigns each slot once, and has the slots in the name of the cluster', () => {
  assert.is(ShardMap.parse('shop'), null)
  for (const [name, map, message] of [
    [NAME, '', /must have an entry for 0-8191/],
    [NAME, '0-8000=a:1,8001-16383=b:1', /must have an entry for 0-8191/],
    [NAME, '0-16383=a:1', /must have an entry for 0-8191/],
    ['shop', '0-8191=a:1,8192-16383=b:1', /must have an entry for 0-16383/],
    [NAME, '0-8191=a:1', /once/],
    [NAME, '0-8191=a:1,8191-16383=b:1', /once/],
    [NAME, '0-8191=a:1,8193-16383=b:1', /once/],
    ['shop.slots-1-16383', '1-16383=a:1', /once/],
    [NAME, '0-8191=a:1,8192-16383=a:1', /its own address/],
    [NAME, '0-8191=a:1,8192-16384=b:1', /invalid hash slots/],
    ['shop.slots-9-1', '', /invalid hash slots/],
    ['shop', '0-16383=a:0', /FIRST-LAST=HOST:PORT/],
    ['shop', '0-16383=a b:1', /invalid address/],
  ] as const) {
    throws(() => ShardMap.parse(name, map === '' ? [] : map.split(',')), ['configuration', message], map)
  }
})

test('keys and shard channels of another shard are redirected, and those of several slots refused', () => {
  const client = shard()
  const foreign = 'set a 1; get x{a}; watch a; blpop a 1; xread streams a 0; object encoding a; eval x 1 a; move a 1'
  for (const command of `${foreign}; spublish a m; ssubscribe a`.split('; ')) assert.is(client.say(command), MOVED)
  for (const command of ['mset b 1 c 2', 'del b a', 'zunionstore b 1 c', 'sort b store c', 'copy b c db 1'])
    assert.match(client.say(command), /^-CROSSSLOT/, command)
  assert.is(client.store.size, 0)
  assert.is(client.say('select 3; set a 1'), MOVED)
  assert.is(client.say('mset b 1 {b}x 2; mget b {b}x'), '*2 $1 1 $1 2')
  assert.is(client.say('zunion 5 a'), new LocalClient().say('zunion 5 a'))
})

test('a transaction that leaves its slot applies nothing', () => {
  const client = shard()
  assert.match(client.say('multi; set b 1; set c 1; exec'), /^-CROSSSLOT/)
  assert.match(client.say('multi; set b 1; set a 1; exec'), /^-EXECABORT/)
  assert.match(client.say('multi; set b 1; publish b m; exec'), /^-EXECABORT/)
  assert.is(client.say('multi; incr b; echo a; incr {b}x; exec'), '*3 :1 $1 a :1')
})

test('SORT follows only patterns that stay in its slot', () => {
  const client = shard()
  client.say('rpush b 1 2; mset {b}1 9 {b}2 8')
  assert.is(client.say('sort b by {b}* get # get {b}*'), '*4 $1 2 $1 8 $1 1 $1 9')
  assert.is(client.say('sort b by nosort'), '*2 $1 1 $1 2')
  for (const options of ['by b*', 'by {c}*', 'get *{b}', 'get {b*}', 'get {}{b}*', 'by {b}* get w*->f']) {
    for (const name of ['sort', 'sort_ro']) assert.match(client.say(`${name} b ${options}`), /needs the hash tag/)
  }
})

test('a script that leaves its slot is rolled back, also under pcall and after a retry with a wider scope', () => {
  const client = shard()
  for (const [call, message] of [
    ["'get', 'a'", /another hash slot \(15495\)/],
    ["'set', 'c', 1", /another hash slot \(7365\)/],
    ["'spublish', 'a', 'm'", /another hash slot/],
    ["'mget', 'b', 'c'", /^-CROSSSLOT/],
    ["'publish', 'b', 'm'", /use SPUBLISH/],
    ["'sort', '{b}list', 'by', 'w*'", /needs the hash tag/],
  ] as const) {
    for (const before of ['', "redis.call('dbsize')"]) {
      const text = `redis.call('set', KEYS[1], 1) ${before} pcall(redis.pcall, ${call}) return 1`
      assert.match(evaluate(client, text, 'b'), message)
      assert.is(client.store.size, 0, text)
    }
  }
  assert.is(evaluate(client, "return redis.call('incr', '{b}x')", 'b'), ':1')
})

test('a script without keys may use those of its shard', () => {
  const client = shard()
  assert.match(evaluate(client, "redis.call('incr', 'b') redis.call('incr', 'a')"), /rolled back/)
  assert.is(evaluate(client, "return redis.call('incr', 'b') + redis.call('incr', 'c')"), ':2')
})

test('a script is charged for the search for keys among its arguments', () => {
  const workOf = (client: LocalClient) => {
    meter.work = 0
    evaluate(client, `redis.pcall('xread'${", 'option'".repeat(200)})`, 'b')
    return meter.work
  }
  assert.ok(workOf(shard()) - workOf(new LocalClient()) >= 200 * 100)
})

test('a single entry refuses nothing, and without a map there is no cluster', () => {
  const client = new LocalClient(new KeyValueStore(), ShardMap.parse('shop', ['0-16383=one:1']))
  assert.is(client.say('multi; mset a 1 b 2; sort c by w*; exec'), '*2 +OK *0')
  assert.is(evaluate(client, "return redis.call('incr', 'a')", 'b', 'c'), ':2')
  assert.match(client.say('cluster nodes'), / one:1@0 myself,master .* 0-16383$/)
  assert.is(new LocalClient().say('cluster slots'), '-ERR This instance has cluster support disabled')
})

test('a restore keeps each key in one shard, and refuses a backup that lacks slots', () => {
  const fill = (...keys: string[]) => {
    const client = new LocalClient(new KeyValueStore({}, () => 0))
    const members = Array.from({ length: 2000 }, (_, at) => at).join(' ')
    for (const key of keys) {
      client.say(`select 0; set ${key} 1 ex 100; rpush {${key}}large ${members}; set locks/{${key}} 1`)
      client.say(`select 5; hsetex ${key} ex 100 fields 1 f v`)
    }
    return client.store
  }
  for (const [name, key] of [
    [NAME, 'b'],
    ['shop.slots-8192-16383', 'a'],
  ] as const) {
    const [store, restored, expected] = [fill('a', 'b'), new KeyValueStore(), fill(key)]
    store.adoptBackup(name, 'shop')
    restored.restore(Array.from(store.snapshot(), (chunk) => chunk.slice()))
    assert.equal([restored.size, restored.largeCollections, restored.stateHash()], [4, 1, expected.stateHash()])
  }
  for (const name of ['shop', 'shop.slots-0-8192', 'shop.slots-8192-16383'])
    throws(() => fill().adoptBackup(name, NAME), ['configuration', /has only the hash slots 0-8191/])
})

test.run()

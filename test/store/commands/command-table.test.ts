import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EVERYTHING, FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'
import { parseInteger } from '../../../src/store/commands/handler/arguments.ts'
import { mayDo } from '../../../src/store/commands/permission.ts'
import { ResultOutcome } from '../../../src/store/encoding/command-results.ts'
import { Code, MAX_KEY_BYTES } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { DATABASES } from '../../../src/store/encoding/databases.ts'
import { parseGrant, Roles } from '../../../src/store/encoding/roles.ts'
import { scriptCommand, wideScript } from '../../../src/store/encoding/script-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { apply, footprint } from '../../support/machines/apply.ts'
import { MeteredStore } from '../../support/machines/metered.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { reduced, rounds } from '../../support/volumes.ts'

const test = suite('the command table')

/** Runs a script, and returns its reply on one line. */
function evaluate(client: LocalClient, text: string, ...keys: string[]): string {
  return String(client.ask(['eval', text, String(keys.length), ...keys]))
    .replaceAll('\r\n', ' ')
    .trim()
}

test('each name has one definition, and a command may change keys exactly if it has the flag write', () => {
  assert.is(new Set(DEFINITIONS.map(({ name }) => name)).size, DEFINITIONS.length)
  for (const { name, flags, keys, isWrite } of DEFINITIONS) {
    const changes = [1, 2].some((count) => keys.max >= count && [0, count - 1].some((at) => keys.isWritten(at, count)))
    assert.is(changes || keys.all === 'writes', isWrite, name)
    assert.is(flags.includes('readonly'), !isWrite, name)
  }
})

test('every command that writes declares its keyspace event', () => {
  for (const { name, event, isWrite } of DEFINITIONS) assert.is(event !== undefined, isWrite, name)
})

test('integers are parsed as in Redis, and only long ones become a bigint', () => {
  const parsed = (text: string) => parseInteger(Buffer.from(text))
  assert.equal(['0', '-7', '999999999999999'].map(parsed), [0, -7, 999_999_999_999_999])
  assert.equal(['9007199254740993', '-9223372036854775808'].map(parsed), [2n ** 53n + 1n, -(2n ** 63n)])
  for (const text of ['', '-', '-0', '01', '+1', ' 1', '1 ', '1.0', '1e3', '9223372036854775808']) {
    assert.is(parsed(text), null, text)
  }
})

test('the Redis port sends plain GET, SET and DEL as compact opcodes', () => {
  const store = new MeteredStore()
  const codes: (number | undefined)[] = []
  store.onCommand = ([code]) => void codes.push(code)
  new LocalClient(store).say('set k v; get k; del k; set k v nx; del k l')
  assert.equal(codes, [Code.put, Code.get, Code.delete, Code.data, Code.data])
})

test('a command with fewer keys or arguments than its definition needs is refused', () => {
  const commands = [
    dataCommand('lmove', ['a'], ['LEFT', 'LEFT']),
    dataCommand('get', [], ['a']),
    dataCommand('set', ['a']),
    dataCommand('flushall', ['a']),
    dataCommand('no such command', ['a']),
  ]
  for (const command of commands) throws(() => footprint(new KeyValueMachine(), command), 'bad_command')
})

test('an encoded MSETEX with fewer values than keys changes nothing', () => {
  const store = new KeyValueMachine()
  const result = apply(store, dataCommand('msetex', ['a', 'b'], ['1', 'v']))
  assert.match(String(Buffer.from(result)), '-ERR wrong number of key-value pairs')
  assert.is(store.size, 0)
})

test('a data command with an overlong or a reserved key changes nothing if a faulty replica proposed it', () => {
  const valid = dataCommand('set', ['k'], ['v'])
  const overlong = Buffer.concat([valid.subarray(0, 4), Buffer.alloc(MAX_KEY_BYTES, 'k'), valid.subarray(4)])
  overlong.writeUInt16LE(MAX_KEY_BYTES + 1, 2)
  const store = new KeyValueMachine()
  for (const command of [overlong, dataCommand('mset', ['k', 'locks/a'], ['v', 'v'])]) {
    assert.equal([...apply(store, command), store.size], [ResultOutcome.invalid, 0])
  }
})

test('a script that starts in a database that does not exist is refused', () => {
  const text = Buffer.from("return redis.call('dbsize')")
  const command = scriptCommand({
    text,
    keys: [],
    args: [],
    database: DATABASES,
    seed: 0,
    version: 2,
    isReadOnly: true,
  })
  const store = new MeteredStore()
  assert.equal([...apply(store, wideScript(command))], [ResultOutcome.invalid])
  throws(() => footprint(store, command), 'bad_command')
})

test('a command on all keys interferes with everything and needs a role on all keys, whatever its flags say', () => {
  for (const [name, role, lower] of [
    ['flushdb', 'write', 'read'],
    ['dbsize', 'read', 'admin:a'],
    ['randomkey', 'read', 'admin:a'],
  ] as const) {
    const command = dataCommand(name, [], [], 3, false)
    const keys = new FootprintBuilder()
    footprint(new KeyValueMachine(), command, keys)
    assert.is(keys.take()[0], EVERYTHING, name)
    const may = (grant: string) => mayDo(new Roles([parseGrant(grant)]), command, 0, command.length, null)
    assert.equal([may(role), may(lower)], [true, false], name)
  }
})

const SETUP = 'set s 10; hset h f 1; rpush l 1 2 3; sadd t 1 2; zadd z 1 a 2 b; xadd x 1-1 f v; xgroup create x g 0'
const WORDS = 's h l t z x none 0 1 2 -1 f g a 1-1 - + LEFT MIN NX EX GET FIELDS BY STORE REPLACE DB COUNT'.split(' ')
/** The replies of these commands depend on a random seed, or the port implements them by other means. */
const UNCOMPARED = /rand|^spop$|^scan$|^keys$/

test('a script and a client get the same errors and leave the same state, for any arguments', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const definitions = DEFINITIONS.filter(({ name, flags }) => !flags.includes('internal') && !UNCOMPARED.test(name))
  const [client, script] = [new LocalClient(), new LocalClient()]
  const call = "local reply = redis.pcall(unpack(ARGV)) return type(reply) == 'table' and reply.err and reply or 0"
  for (let i = 0; i < rounds(reduced(500, 120)); i++) {
    if (i % 30 === 0) for (const one of [client, script]) one.say(`flushall; ${SETUP}`)
    const { name, arity } = random.pick(definitions)
    const count = Math.abs(arity) - 1 + (arity < 0 ? random.below(3) : 0)
    const args = [...name.split('|'), ...Array.from({ length: count }, () => random.pick(WORDS))]
    // Nothing blocks in a transaction.
    for (const queued of [['multi'], args]) client.ask(queued)
    const reply = String(client.ask(['exec'])).slice('*1\r\n'.length)
    const why = `seed ${seed}: ${args.join(' ')}`
    assert.is(String(script.ask(['eval', call, '0', ...args])), reply.startsWith('-') ? reply : ':0\r\n', why)
    client.ask(['eval', call, '0', 'ping'])
    assert.is(script.store.stateHash(), client.store.stateHash(), why)
  }
})

test('an entry of KEYS that is too long to be a key is passed to the script as data', () => {
  const client = new LocalClient()
  const long = 'x'.repeat(70_000)
  assert.is(evaluate(client, "redis.call('set', KEYS[2], KEYS[1]) return #KEYS[1]", long, 'k'), ':70000')
  assert.is(client.say('strlen k'), ':70000')
  assert.is(
    evaluate(client, "return redis.pcall('set', KEYS[1], 1)", long),
    `-ERR a key has at most ${MAX_KEY_BYTES} bytes`,
  )
})

test('MEMORY USAGE works in scripts, and grows with the data', () => {
  const client = new LocalClient()
  const usage = () => evaluate(client, "return redis.call('memory', 'usage', KEYS[1], 'samples', 0)", 'l')
  assert.is(usage(), '$-1')
  client.say('rpush l a')
  const small = Number(usage().slice(1))
  client.say(`rpush l ${'x'.repeat(1000)}`)
  assert.is(usage(), client.say('memory usage l'))
  assert.ok(Number(usage().slice(1)) >= small + 1000, usage())
})

test('the size of a hash includes the objects of its tree from its 129th field on', () => {
  const client = new LocalClient()
  const usage = () => Number(client.say('memory usage h').slice(1))
  const growthBy = (command: string) => {
    const before = usage()
    client.say(command)
    return usage() - before
  }
  client.say(`hset h ${Array.from({ length: 127 }, (_, i) => `f${i} v`).join(' ')}`)
  const field = growthBy('hset h a v')
  assert.equal([growthBy('hset h b v'), growthBy('hset h c v')], [field + 512, field])
  assert.is(growthBy('hdel h b c'), -2 * field - 512)
})

test('scripts can flush, compare strings and draw a key; a flush is rolled back with its script', () => {
  const store = new MeteredStore()
  const client = new LocalClient(store)
  client.say('select 1; set other 1; select 0; mset a ohmytext b mynewtext')
  assert.is(evaluate(client, "return redis.call('lcs', KEYS[1], KEYS[2])", 'a', 'b'), '$6 mytext')
  assert.match(evaluate(client, "return redis.call('randomkey')"), /^\$1 [ab]$/)
  store.allowance = { ...store.allowance, work: 5e6 }
  for (const flush of ['flushdb', 'flushall']) {
    throws(() => evaluate(client, `redis.call('${flush}') while true do end`), /exceeded work/)
    assert.is(store.size, 3)
  }
  assert.is(
    evaluate(client, "redis.call('flushdb') return {redis.call('dbsize'), redis.call('randomkey')}"),
    '*2 :0 $-1',
  )
  assert.is(store.size, 1)
  evaluate(client, "redis.call('flushall')")
  assert.is(store.size, 0)
})

test('MSETNX and the scans work in a transaction', () => {
  assert.is(new LocalClient().say('multi; msetnx a 1; msetnx a 2 b 2; keys *; dbsize; exec'), '*4 :1 :0 *1 $1 a :1')
})

test('EXEC replies with an array even if its only command finds the wrong type', () => {
  assert.match(new LocalClient().say('rpush l a; multi; get l; exec'), /^\*1 -WRONGTYPE/)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { NO_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { RedisScripts } from '../../../../src/server/redis/script-runner.ts'
import { LATEST_FORMAT } from '../../../../src/store/base/format.ts'
import { ResultOutcome } from '../../../../src/store/encoding/command-results.ts'
import { deleteCommand, ITEM_HEADER_BYTES, putCommand } from '../../../../src/store/encoding/commands.ts'
import { Role, Roles } from '../../../../src/store/encoding/roles.ts'
import {
  readScript,
  type Script,
  type SentScript,
  scriptCommand,
  wideScript,
} from '../../../../src/store/encoding/script-command.ts'
import { apply } from '../../../support/machines/apply.ts'
import { throws } from '../../../support/throws.ts'
import { assertWithin } from '../../../support/time-limits.ts'

const test = suite('scripts of Redis at the store')

const NOW = 1_700_000_000_123
/** The allowance of each script, in ns. */
const WORK = 100_000_000

interface Given extends Partial<Omit<Script, 'keys'>> {
  readonly keys?: string
  readonly isWide?: boolean
  readonly nowMs?: number | null
}

/** Runs a script; returns its reply without ends of lines, `undeclared`, `no time` or `exceeded work`. */
function run(store: KeyValueStore, text: string, given: Given = {}): string {
  const { keys = 'k', isWide = false, nowMs = NOW, ...others } = given
  const names = keys === '' ? [] : keys.split(' ').map((key) => Buffer.from(key, 'latin1'))
  const command = scriptCommand({
    args: [],
    database: 0,
    seed: 1,
    version: 2,
    isReadOnly: false,
    ...others,
    text: Buffer.from(text, 'latin1'),
    keys: names,
  })
  const sent = isWide ? wideScript(command) : command
  store.stamp(sent, 0, sent.length, () => nowMs)
  const buffer = new ResultBuffer()
  buffer.begin()
  buffer.allowance = { ...NO_LIMITS, work: WORK }
  store.apply(sent, 0, sent.length, buffer)
  if (buffer.excess !== null) return `exceeded ${buffer.excess.resource}`
  const result = Buffer.from(buffer.copy())
  if (result[0] === ResultOutcome.undeclared) return 'undeclared'
  if (result[0] === ResultOutcome.noTime) return 'no time'
  const reply = result.toString('latin1', 1).replaceAll('\r\n', ' ').trim()
  return reply.replace(/ script: .*\.$/, '')
}

test('commands of strings and keys run in scripts', () => {
  const store = new KeyValueStore()
  assert.is(run(store, "return redis.call('SET', KEYS[1], 5)"), '+OK')
  assert.is(run(store, "return {redis.call('incrby', KEYS[1], 2), redis.call('decr', KEYS[1])}"), '*2 :7 :6')
  assert.is(run(store, "return redis.call('msetnx', KEYS[1], 1, KEYS[2], 1)", { keys: 'k l' }), ':0')
  assert.is(run(store, "return {redis.call('getrange', KEYS[1], 0, 0), redis.call('exists', KEYS[1])}"), '*2 $1 6 :1')
  assert.is(run(store, "return redis.call('del', KEYS[1])"), ':1')
})

test('the time is that of the script', () => {
  const store = new KeyValueStore()
  // The result starts with the time, for the port (script-time.ts).
  assert.match(run(store, "return redis.call('time')"), /^T.{1,8}\*2 \$10 1700000000 \$6 123000$/s)
  run(store, "redis.call('set', KEYS[1], 1, 'PX', 5000)")
  assert.is(run(store, "return redis.call('pttl', KEYS[1])", { nowMs: NOW + 1000 }), ':4000')
  assert.is(run(store, "return redis.call('pttl', KEYS[1])", { nowMs: NOW + 9000 }), ':0', 'until it is decided')
  const longest = "return redis.call('pexpire', KEYS[1], '9223370336854775684')"
  assert.is(run(store, longest), ':1')
  assert.match(run(store, longest, { nowMs: NOW + 1 }), 'invalid expire time')
})

test('a script without the agreed time has its own outcome, which tells clients to retry', () => {
  const store = new KeyValueStore()
  const early = "return redis.call('set', KEYS[1], 1, 'EX', 5)"
  assert.is(run(store, early, { nowMs: null }), 'no time')
  assert.is(run(store, early.replace('call', 'pcall'), { nowMs: null }), 'no time')
  assert.is(run(store, "return redis.call('time')", { nowMs: null }), 'no time')
})

test('a script without the agreed time is rolled back: no counter is left without its TTL', () => {
  const store = new KeyValueStore()
  const calls = ["'pexpire', KEYS[1], 1000", "'xadd', KEYS[2], '*', 'event', 'added'", "'time'"]
  for (const call of calls.flatMap((args) => [`call(${args})`, `pcall(${args})`])) {
    const text = `redis.call('incr', KEYS[1]) redis.${call} return 1`
    assert.is(run(store, text, { keys: 'k events', nowMs: null }), 'no time', call)
    assert.is(store.size, 0, call)
  }
  assert.is(run(store, "return redis.call('incr', KEYS[1])", { nowMs: null }), ':1', 'others need none')
})

test('keys with the same part in braces have one order, so naming one of them is enough', () => {
  const store = new KeyValueStore()
  const text = "redis.call('set', KEYS[1], 1) redis.call('hset', ARGV[1], 'f', 1) return 1"
  const tries = { '{cart}:b': ':1', 'x{cart}{b}': ':1', '{cart': 'undeclared', '{cart2}:b': 'undeclared' }
  for (const [other, reply] of Object.entries(tries)) {
    assert.is(run(store, text, { keys: '{cart}:a', args: [Buffer.from(other)] }), reply, other)
  }
  for (const key of ['{}a', '{a', 'a}{']) {
    const [one, two] = [new FootprintBuilder(), new FootprintBuilder()]
    one.write(Buffer.from(`${key}1`))
    two.read(Buffer.from(`${key}2`))
    assert.not.equal(one.take().slice(1), two.take().slice(1), key)
  }
})

test('a script may touch the keys that it names, in its database', () => {
  const store = new KeyValueStore()
  assert.is(run(store, "redis.call('set', KEYS[1], 1) redis.call('set', 'l', 1)"), 'undeclared')
  assert.is(run(store, "pcall(redis.call, 'set', 'l', 1) return 1"), 'undeclared', 'no pcall catches it')
  assert.is(run(store, "redis.call('rename', KEYS[1], 'l')"), 'undeclared')
  assert.is(store.size, 0)
  const inOne = { keys: '\xff\x01k', database: 1 }
  assert.is(run(store, "redis.call('set', 'k', 1) return KEYS[1]", inOne), '$1 k')
  assert.is(run(store, "return redis.call('get', 'k')"), '$-1')
  assert.is(run(store, "redis.call('select', 1) return redis.call('get', 'k')", { isWide: true }), '$1 1')
})

test('the writes of a script stay if it raises an error, and are rolled back if it is aborted', () => {
  const store = new KeyValueStore()
  assert.match(run(store, "redis.call('set', KEYS[1], 1) error('x')"), '-ERR user_script:1: x')
  assert.is(run(store, "redis.call('set', KEYS[1], 2) while true do end"), 'exceeded work')
  assert.is(run(store, "return redis.call('get', KEYS[1])"), '$1 1')
})

const LARGE = Buffer.alloc(1 << 20, 'x')

/** Each is called again and again, on values of 1 MiB. */
const WORST = [
  "'setbit', 'a', 0, 1) redis.call('setbit', 'a', 0, 0",
  ...["'setrange', 'a', 0, 'x'", "'append', 'a', ''", "'expire', 'a', 9", "'getdel', 'a'"],
  ...["'copy', 'a', 'b', 'replace'", "'rename', 'a', 'a2') redis.call('rename', 'a2', 'a'", "'get', 'a'"],
  ...["'getrange', 'a', 0, 0", "'getbit', 'a', 0", "'bitcount', 'a'", "'bitpos', 'a', 0", "'object', 'encoding', 'a'"],
  ...["'mget', 'a', 'a', 'a', 'a', 'a'", "'incr', 'n'", "'incrbyfloat', 'f', '0.1'", "'no command'", "'get'"],
  ...["'exists', unpack(keys)", "'keys', '*'", "'keys', '*?b?*?c?*'", "'scan', 0, 'count', 1000", "'dbsize'"],
  "'publish', 'a', 'b'",
  // These change nothing, so no write counts as their work.
  "'setbit', 'a', 0, 0",
  "'bitfield', 'a', 'incrby', 'u8', 0, 0",
]

test('whatever the commands of a script cost, it takes at most ten times its allowance', () => {
  const store = new KeyValueStore()
  for (const key of ['a', 'b']) apply(store, putCommand(key, LARGE))
  for (let i = 0; i < 100_000; i++) apply(store, putCommand(`key${i}`.repeat(20), LARGE.subarray(0, 1)))
  const before = store.stateHash()
  // The first tight loop makes V8 compile the path of a call. That costs up to 0.5 s, but only once per process.
  run(store, "while true do redis.pcall('expire', 'b', 9) end", { isWide: true })
  for (const worst of WORST) {
    const text = `local keys = {} for i = 1, 1000 do keys[i] = 'k' .. i end while true do redis.pcall(${worst}) end`
    const start = process.cpuUsage()
    assert.is(run(store, text, { isWide: true }), 'exceeded work', worst)
    const { user, system } = process.cpuUsage(start)
    assertWithin((user + system) / 1000, (10 * WORK) / 1e6, `CPU time of ${worst}`)
    assert.is(store.stateHash(), before)
  }
})

test('a script moves a thousand delayed jobs, as BullMQ does it: otherwise its queue would stand still', () => {
  const store = new KeyValueStore()
  const add =
    "for i = 1, 1000 do redis.call('zadd', 'delayed', i, 'job ' .. i) end return redis.call('zcard', 'delayed')"
  assert.is(run(store, add, { isWide: true }), ':1000')
  const move = `for _, job in ipairs(redis.call('zrangebyscore', 'delayed', 0, 1000)) do
    redis.call('zrem', 'delayed', job)
    redis.call('hget', job, 'priority')
    redis.call('lpush', 'wait', job)
    redis.call('xadd', 'events', 'MAXLEN', '~', 10000, '*', 'event', 'waiting', 'jobId', job, 'prev', 'delayed')
    redis.call('hset', job, 'delay', 0)
  end
  return redis.call('llen', 'wait')`
  assert.is(run(store, move, { isWide: true }), ':1000')
})

/** All keys, as a script finds them in small steps. */
const SCAN = `local cursor, found = '0', {}
  repeat
    local reply = redis.call('scan', cursor, 'match', 'k*', 'count', 7)
    for _, key in ipairs(reply[2]) do found[#found + 1] = key end
    cursor = reply[1]
  until cursor == '0'
  return table.concat(found, ' ')`

test('KEYS, SCAN and DBSIZE find the same keys in the same order, whatever each replica has held before', () => {
  const [first, second] = [new KeyValueStore(), new KeyValueStore()]
  for (let i = 0; i < 5000; i++) apply(second, putCommand(`gone${i}`, LARGE.subarray(0, 1)))
  for (let i = 0; i < 5000; i++) apply(second, deleteCommand(`gone${i}`))
  const names = Array.from({ length: 300 }, (_, i) => `k${i}`)
  for (const name of names) apply(first, putCommand(name, LARGE.subarray(0, 1)))
  for (const name of names.toReversed()) apply(second, putCommand(name, LARGE.subarray(0, 1)))
  for (const store of [first, second]) apply(store, putCommand('\xff\x01k', LARGE.subarray(0, 1)))
  for (const text of [SCAN, "return table.concat(redis.call('keys', 'k*'), ' ')"]) {
    assert.is(run(first, text), 'undeclared')
    const found = run(first, text, { isWide: true })
    assert.equal(found.split(' ').slice(1).sort(), names.toSorted())
    assert.is(run(second, text, { isWide: true }), found)
  }
  const limited = { isWide: true, roles: new Roles([{ role: Role.read, prefix: Buffer.from('k29') }]) }
  assert.is(run(first, "return #redis.call('keys', '*')", limited), ':11')
  assert.match(run(first, "return redis.call('dbsize')", limited), "can't access")
  assert.is(run(first, "return {redis.call('dbsize'), redis.call('keys', 'none')}", { isWide: true }), '*2 :301 *0')
})

test('redis.acl_check_cmd says what the user may run', () => {
  const store = new KeyValueStore()
  const may = (command: string) => {
    const roles = new Roles([{ role: Role.read, prefix: Buffer.from('a') }])
    return run(store, `return redis.acl_check_cmd(${command})`, { roles })
  }
  assert.is(may("'get', 'a1'"), ':1')
  for (const not of ["'get', 'b'", "'set', 'a', 1", "'publish', 'a', 'b'", "'client', 'list'"])
    assert.is(may(not), '$-1')
  assert.is(may("'no'"), '-ERR Invalid command passed to redis.acl_check_cmd()')
  assert.is(may(''), '-ERR Please specify at least one argument for this redis lib call')
  assert.is(run(store, "return redis.acl_check_cmd('set', 'a', 1)"), ':1')
})

test('other commands are refused as Redis does', () => {
  const store = new KeyValueStore()
  assert.is(run(store, "return redis.call('geoadd', KEYS[1], 1)"), '-ERR Unknown Redis command called from script')
  assert.is(run(store, "return redis.call('get')"), '-ERR Wrong number of args calling Redis command from script')
  for (const command of ["'multi'", "'eval', 'return 1', 0", "'info'", "'client', 'id'"]) {
    assert.is(run(store, `return redis.call(${command})`), '-ERR This Redis command is not allowed from script')
  }
  const readOnly = '-ERR Write commands are not allowed from read-only scripts.'
  assert.is(run(store, "return redis.call('set', KEYS[1], 1)", { isReadOnly: true }), readOnly)
  assert.is(run(store, "return redis.call('get', KEYS[1])", { isReadOnly: true }), '$-1')
})

test('an empty key, and one that begins like another database, are keys like others', () => {
  const store = new KeyValueStore()
  for (const [stored, shown] of [
    ['\xff\0', ''],
    ['\xff\0\xffx', '\xffx'],
  ] as const) {
    const reply = run(store, "redis.call('set', KEYS[1], 1) return KEYS[1]", { keys: stored })
    assert.is(reply, `$${shown.length} ${shown}`.trim())
  }
  assert.is(store.size, 2)
})

test('running out of memory stops the replica, and is not a script error', () => {
  const command = scriptCommand({
    args: [],
    database: 0,
    seed: 1,
    version: 2,
    isReadOnly: false,
    keys: [Buffer.from('k')],
    text: Buffer.from("redis.pcall('set', KEYS[1], 1) return 1"),
  })
  const script = readScript(command, ITEM_HEADER_BYTES, command.length) as SentScript
  const source = { text: script.text, name: script.text }
  const failing = () => {
    throw new RangeError('Array buffer allocation failed')
  }
  throws(
    () => new RedisScripts().run(script, { run: failing, format: LATEST_FORMAT } as never, source),
    /allocation failed/,
  )
})

test('a script receives an error that quotes a long argument', () => {
  const store = new KeyValueStore()
  const args = [new Uint8Array(400_000).fill(0xff)]
  const text = "redis.call('set', KEYS[1], 1) return #redis.pcall('expire', KEYS[1], 1, ARGV[1]).err"
  assert.match(run(store, text, { args }), /^:\d+$/)
})

test('two scripts that a client gives the same seed do not share pages', () => {
  const store = new KeyValueStore()
  const fill = "for i = 1, 500 do redis.call('rpush', KEYS[1], 'element' .. i) end"
  run(store, `${fill} redis.call('rename', KEYS[1], KEYS[2])`, { keys: 'a b' })
  run(store, fill, { keys: 'a' })
  run(store, "redis.call('del', KEYS[1])", { keys: 'a' })
  assert.is(run(store, "return #redis.call('lrange', KEYS[1], 0, -1)", { keys: 'b' }), ':500')
})

test('a script reads infinite scores in version 3', () => {
  const store = new KeyValueStore()
  const score = "redis.call('zadd', KEYS[1], '-inf', 'm') redis.setresp(3) local s = redis.call('zscore', KEYS[1], 'm')"
  assert.is(run(store, `${score} return s.double == -math.huge`), ':1')
})

test.run()

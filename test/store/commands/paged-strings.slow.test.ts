import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Allowance, COMMAND_LIMITS, NO_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { ResultOutcome, readResult, readStat } from '../../../src/store/encoding/command-results.ts'
import {
  compareAndSetCommand,
  getCommand,
  incrementCommand,
  statCommand,
} from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { pageCommand, readPage } from '../../../src/store/encoding/queries.ts'
import { jsonCall } from '../../../src/store/json/call.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { throws } from '../../support/throws.ts'
import { script } from '../../system/upgrade/limit-cases.ts'

const test = suite('paged strings')

const MIB = 1 << 20
const LAST_BIT = 2 ** 32 - 1

const DEFAULTS: Allowance = {
  ...NO_LIMITS,
  work: 1e6 * COMMAND_LIMITS.maxCommandWorkMs,
  memory: COMMAND_LIMITS.maxCommandMemoryBytes,
  reply: COMMAND_LIMITS.maxReplyBytes,
}

function apply({ store }: LocalClient, command: Uint8Array, allowance = DEFAULTS): ResultBuffer {
  const result = new ResultBuffer()
  result.begin()
  result.allow(allowance)
  store.footprint(command, 0, command.length, new FootprintBuilder())
  store.apply(command, 0, command.length, result)
  return result
}

/** A store in which `k` holds this text in pages. It must be longer than 4 KiB, and start with an ASCII character. */
function withPages(text: string, store = new KeyValueStore()): LocalClient {
  const client = new LocalClient(store)
  client.ask(['set', 'k', text])
  client.say('setbit k 0 1; setbit k 0 0')
  assert.is(store.typeOf(Buffer.from('k')), 'string')
  return client
}

test('a Bloom filter for ten million elements takes a batch of 50 additions within the default limits', () => {
  const client = new LocalClient()
  const add = "for _, bit in ipairs(ARGV) do redis.call('setbit', KEYS[1], bit, 1) end return #ARGV"
  const bits = Array.from({ length: 50 * 7 }, (_, at) => String((at * 2_654_435_761) % 96_000_000))
  assert.is(String(client.ask(['eval', add, '1', 'filter', ...bits])), ':350\r\n')
  assert.ok(meter.work < DEFAULTS.work / 50, `${meter.work} ns`)
  assert.is(client.say('bitcount filter'), ':350')
})

test('the work of SETBIT depends neither on the length of the string nor on the offset', () => {
  const client = withPages('x'.repeat(1_000_000))
  for (const offset of [80, 7_999_992, 1e9, LAST_BIT]) {
    const { work } = apply(client, dataCommand('setbit', ['k'], [String(offset), '1']))
    assert.ok(work < 20_000, `${work} ns at ${offset}`)
  }
  assert.is(client.say('strlen k'), `:${512 * MIB}`)
  assert.is(client.say(`append k x`), '-ERR string exceeds maximum allowed size (536870912 bytes)')
})

test('a string moves into pages above 4 KiB by a write of bits, and above 1 MiB by a write of bytes', () => {
  const isPaged = (commands: string) => {
    const client = new LocalClient()
    client.say(commands)
    return client.store.typeOf(Buffer.from('k')) === 'string'
  }
  const [bit, byte] = [8 * 4096, MIB]
  const below = [`setbit k ${bit - 1} 1`, `bitfield k set u8 ${bit - 8} 1`, `setrange k ${byte - 2} x; append k x`]
  const above = [`setbit k ${bit} 0`, `bitfield k set u8 ${bit - 7} 1`, `setrange k ${byte - 1} x; append k x`]
  assert.equal([below.map(isPaged), above.map(isPaged)], [below.map(() => false), above.map(() => true)])
  assert.not(isPaged(`setbit k ${bit} 1; set k short`))
})

test('only the pages that are not all zeros count as data', () => {
  const client = new LocalClient()
  client.say(`setbit k ${LAST_BIT} 0`)
  const empty = client.store.liveBytes
  assert.ok(empty < 200)
  for (let page = 0; page < 100; page++) client.say(`setbit k ${page * 1e6} 1`)
  assert.ok(client.store.liveBytes > 100_000 && client.store.liveBytes < 105_000)
  assert.is(
    apply(client, dataCommand('setbit', ['k'], ['500000', '1']), { ...DEFAULTS, growth: 0 }).excess?.resource,
    'growth',
  )
  for (let page = 0; page < 100; page++) client.say(`setbit k ${page * 1e6} 0`)
  assert.equal([client.store.liveBytes, client.say('strlen k')], [empty, `:${512 * MIB}`])
})

test('commands on a huge sparse string skip its absent pages, or are refused within their limits', () => {
  const client = new LocalClient()
  client.say(`setbit k ${LAST_BIT} 1; setbit k 7 1; set short abc`)
  const run = (name: string, keys: string[], ...args: string[]) => apply(client, dataCommand(name, keys, args))
  const cheap = [
    [run('bitcount', ['k']), ':2'],
    [run('bitpos', ['k'], '1', '1'), `:${LAST_BIT}`],
    [run('bitpos', ['k'], '0', '5000'), ':40000'],
    [run('getrange', ['k'], '-1', '-1'), '$1\r\n\x01'],
    [run('set', ['k'], 'new', 'IFEQ', 'old'), '_'],
    [run('incrbyfloat', ['k'], '1'), '-ERR value is not a valid float'],
    [run('copy', ['k', 'copy']), ':1'],
    [run('bitop', ['both', 'k', 'short', 'copy'], 'OR'), `:${512 * MIB}`],
  ] as const
  for (const [result, reply] of cheap) {
    assert.is(Buffer.from(result.copy()).toString('latin1', 1), `${reply}\r\n`)
    assert.ok(result.work < 100_000, `${result.work} ns for ${reply}`)
  }
  const hash = client.store.stateHash()
  assert.is(apply(client, getCommand('k')).excess?.resource, 'reply')
  assert.is(meter.peakMemory, 0)
  assert.is(apply(client, statCommand('k', { value: true })).excess?.resource, 'reply')
  const small = { ...DEFAULTS, work: 1e7 }
  for (const command of [
    dataCommand('bitop', ['inverse', 'k'], ['NOT']),
    dataCommand('pfadd', ['k'], ['element']),
    dataCommand('lcs', ['k', 'short']),
  ]) {
    assert.ok(apply(client, command, small).excess !== null, client.store.describe(command, 0, command.length).name)
  }
  assert.is(client.store.stateHash(), hash)
})

test('a command whose reply would be too large names that limit, and builds no copy of the string', () => {
  const client = new LocalClient()
  client.say(`setbit k ${LAST_BIT} 1; set short abc`)
  for (const command of [
    dataCommand('getdel', ['k']),
    dataCommand('mget', ['short', 'k']),
    dataCommand('getrange', ['k'], ['0', '-1']),
    dataCommand('getrange', ['k'], ['0', String(40 * MIB)]),
  ]) {
    assert.is(apply(client, command).excess?.resource, 'reply')
    assert.ok(meter.peakMemory < 10_000, `${meter.peakMemory} bytes`)
  }
  // The reply to a call of a script is not the reply of the command.
  const inner = script("return #redis.call('getrange', KEYS[1], 0, 999)", ['k'], [])
  assert.is(apply(client, inner, { ...DEFAULTS, reply: 100 }).excess, null)
})

test('SORT refuses a string above 1 MiB, which it would otherwise store as an element of a list', () => {
  const client = withPages('1'.repeat(MIB))
  assert.is(client.say('rpush list k; sort list by nosort get * store copy'), ':1')
  client.say('append k 1; del copy')
  for (const options of ['by nosort get * store copy', 'by nosort get *', 'by *', 'by * alpha']) {
    assert.is(client.say(`sort list ${options}`), `-ERR value too large for SORT: must be at most ${MIB} bytes`)
  }
  assert.equal([client.say('exists copy'), client.say('sort list by nosort get *->field')], [':0', '*1 $-1'])
})

test('BITOP holds one page of its sources at a time, and the tail of a string is not taken for all of it', () => {
  const client = withPages('x'.repeat(1_000_000))
  apply(client, dataCommand('bitop', ['result', 'k', 'k', 'k'], ['OR']))
  assert.ok(meter.peakMemory < 1_200_000, `${meter.peakMemory} bytes`)
  client.say('setrange k 30000000 x')
  const tail = dataCommand('getrange', ['k'], ['29999990', '-1'])
  assert.ok(client.store.resultBytes(tail, 0, tail.length) < 100)
})

test('it is a string for the opcodes', () => {
  const text = 'x'.repeat(5000)
  const client = withPages(text)
  const resultOf = (command: Uint8Array) => readResult(apply(client, command).copy())
  assert.is(Buffer.from(resultOf(getCommand('k')).value).toString(), text)
  const stat = readStat(resultOf(statCommand('k', { value: true, time: false })))
  assert.equal([stat?.isCollection, stat?.length, stat?.value.length], [false, 5000, 5000])
  assert.ok(client.store.resultBytes(getCommand('k'), 0, 5) > 5000)
  assert.is(resultOf(incrementCommand('k')).outcome, ResultOutcome.notCounter)
  for (const other of [`${text}x`, `${text.slice(1)}y`]) {
    assert.is(resultOf(compareAndSetCommand('k', other, 'new')).outcome, ResultOutcome.unmet)
  }
  assert.is(resultOf(compareAndSetCommand('k', text, 'new')).outcome, ResultOutcome.done)
})

test('it is a string for JSON commands, which refuse one above 1 MiB', () => {
  const commands = { length: { keys: () => ['k'], read: ([value]: unknown[]) => (value as string).length } }
  const client = withPages(`"${'x'.repeat(5000)}"`, new KeyValueStore({ commands }) as never)
  const { command, parse } = jsonCall('length', [])
  assert.is(parse(apply(client, command).copy()), 5000)
  client.say(`setrange k ${MIB} x`)
  throws(() => parse(apply(client, command).copy()), 'too_large')
})

test('a listing has its value up to 1 MiB, and only its type above that', () => {
  const client = withPages('x'.repeat(MIB))
  const { queries } = client.store
  const list = (values: true | 'preview' = true) => {
    const [query, result] = [pageCommand({}, values, true), new ResultBuffer()]
    for (const _ of queries.prepare(query, 0, query.length) ?? []);
    result.begin()
    queries.evaluate(query, 0, query.length, result)
    return readPage(result.copy()).entries.map(({ value, type }) => [value.length, type])
  }
  assert.equal(list(), [[MIB, undefined]])
  meter.begin(NO_LIMITS)
  assert.equal(list('preview'), [[1025, undefined]])
  assert.ok(meter.peakMemory < 5000, 'a preview copies only the start')
  client.say('append k x')
  assert.equal(list(), [[0, 'string']])
  assert.is(client.say('scan 0 type string'), '*2 $1 0 *1 $1 k')
})

test('a watch gets it without its value, in its changes and among the current keys', () => {
  const client = withPages('x'.repeat(5000))
  const { queries } = client.store
  const lengths: number[] = []
  queries.changed = (_key, _start, _end, _value, start = 0, end = 0) => void lengths.push(end - start)
  client.say('setbit k 0 1')
  for (const _ of queries.order() ?? []);
  const all = new Uint8Array(0)
  queries.each(all, all, (_key, _start, _end, _value, start, end) => lengths.push(end - start) > 0)
  assert.equal(lengths, [0, 0])
})

test.run()

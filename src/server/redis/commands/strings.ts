import { type CommandResult, oldValue, ResultOutcome, readStat } from '../../../store/command-results.ts'
import { getCommand, incrementCommand, MAX_VALUE_BYTES, putCommand, statCommand } from '../../../store/commands.ts'
import {
  appendCommand,
  getAndDeleteCommand,
  getAndExpireCommand,
  incrementFloatCommand,
  type SetOptions,
  setCommand,
  setRangeCommand,
  type Ttl,
} from '../../../store/string-commands.ts'
import type { CommandGroup, RedisCall } from '../call.ts'
import { failed } from '../errors.ts'
import { type Plan, RedisError, reading, SYNTAX, writing } from '../plan.ts'
import type { RespWriter } from '../reply.ts'
import { row } from '../table.ts'
import { lcs } from './lcs.ts'
import { writeNumber } from './numbers.ts'
import { isTtlOption, parseTtl } from './ttl.ts'

const SET_OPTIONS = '[NX | XX] [GET] [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL]'
const GETEX_OPTIONS = '[EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST]'

export const STRINGS: CommandGroup = {
  name: 'string',
  commands: [
    row(
      ['get', 2, 'readonly fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Returns the value of a key.'],
      get,
    ),
    row(
      ['set', -3, 'write denyoom', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      [`key value ${SET_OPTIONS}`, 'Sets a value.'],
      set,
    ),
    row(
      ['setnx', 3, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key value', 'Sets a value if the key does not exist.'],
      setNx,
    ),
    row(
      ['setex', 4, 'write denyoom', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key seconds value', 'Sets a value with a TTL in seconds.'],
      (call) => setEx(call, 1000n),
    ),
    row(
      ['psetex', 4, 'write denyoom', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key milliseconds value', 'Sets a value with a TTL in ms.'],
      (call) => setEx(call, 1n),
    ),
    row(
      ['getset', 3, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key value', 'Sets a value, and returns the old one.'],
      getSet,
    ),
    row(
      ['getdel', 2, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Deletes a key, and returns its value.'],
      getDel,
    ),
    row(
      ['getex', -2, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      [`key ${GETEX_OPTIONS}`, 'Returns a value and optionally changes its TTL.'],
      getEx,
    ),
    row(
      ['mget', -2, 'readonly fast', { range: [1, -1, 1], min: 1, max: 1, find: () => [1] }],
      ['key [key …]', 'Atomically returns the values of several keys.'],
      mGet,
    ),
    row(
      ['mset', -3, 'write denyoom', { range: [1, -1, 2], min: 1, max: 1, find: () => [1] }],
      ['key value [key value …]', 'Atomically sets several values.'],
      mSet,
    ),
    row(
      ['msetnx', -3, 'write denyoom no_multi', { range: [1, -1, 2], min: 1, max: 1, find: () => [1] }],
      ['key value [key value …]', 'Sets several values if none of the keys exists.'],
      mSetNx,
    ),
    row(
      ['append', 3, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key value', 'Appends to a value.'],
      append,
    ),
    row(
      ['strlen', 2, 'readonly fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Returns the length of a value.'],
      strLen,
    ),
    row(
      ['getrange', 4, 'readonly', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key start end', 'Returns a substring of a value.'],
      getRange,
    ),
    row(
      ['substr', 4, 'readonly', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key start end', 'Legacy name of GETRANGE.'],
      getRange,
    ),
    row(
      ['setrange', 4, 'write denyoom', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key offset value', 'Overwrites a part of a value.'],
      setRange,
    ),
    row(
      ['incr', 2, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Increments an integer by 1.'],
      (call) => add(call, 1n),
    ),
    row(
      ['decr', 2, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Decrements an integer by 1.'],
      (call) => add(call, -1n),
    ),
    row(
      ['incrby', 3, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key increment', 'Increments an integer.'],
      (call) => add(call, BigInt(call.integer(2))),
    ),
    row(
      ['decrby', 3, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key decrement', 'Decrements an integer.'],
      decrBy,
    ),
    row(
      ['incrbyfloat', 3, 'write denyoom fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key increment', 'Increments a number by a float.'],
      incrByFloat,
    ),
    row(
      ['lcs', -3, 'readonly', { range: [1, 2, 1], min: 1, max: 1, find: () => [1] }],
      [
        'key key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]',
        'Finds the longest common subsequence of two values.',
      ],
      lcs,
    ),
  ],
}

function get(call: RedisCall): Plan {
  return reading([getCommand(call.key(1))], MAX_VALUE_BYTES, valueOrNothing)
}

const valueOrNothing: Plan['reply'] = (out, [result]) => writeValue(out, result)

function writeValue(out: RespWriter, result: CommandResult | undefined): void {
  if (result?.outcome === ResultOutcome.done) out.bytes(result.value)
  else out.nothing()
}

function set(call: RedisCall): Plan {
  if (call.count === 3) return writing([putCommand(call.key(1), call.bytes(2))], okOrNothing)
  let [onlyIf, ttl, returnOld]: [SetOptions['onlyIf'], SetOptions['ttl'], boolean] = [undefined, undefined, false]
  for (let at = 3; at < call.count; at++) {
    const option = call.word(at)
    if ((option === 'NX' || option === 'XX') && onlyIf === undefined) onlyIf = option === 'NX' ? 'absent' : 'present'
    else if (option === 'GET') returnOld = true
    else if (option === 'KEEPTTL' && ttl === undefined) ttl = 'keep'
    else if (isTtlOption(option) && ttl === undefined && at + 1 < call.count) ttl = parseTtl(call, option, ++at)
    else throw new RedisError(SYNTAX)
  }
  const options = { ...(onlyIf && { onlyIf }), ...(ttl && { ttl }), returnOld }
  const operations = [setCommand(call.key(1), call.bytes(2), options)]
  return returnOld ? writing(operations, old, MAX_VALUE_BYTES) : writing(operations, okOrNothing)
}

const okOrNothing: Plan['reply'] = (out, [result]) => {
  if (result?.outcome === ResultOutcome.done) out.ok()
  else out.nothing()
}

const old: Plan['reply'] = (out, [result]) => {
  const value = result === undefined ? null : oldValue(result)
  if (value === null) out.nothing()
  else out.bytes(value)
}

function setNx(call: RedisCall): Plan {
  const operations = [setCommand(call.key(1), call.bytes(2), { onlyIf: 'absent' })]
  return writing(operations, (out, [result]) => out.integer(result?.outcome === ResultOutcome.done ? 1 : 0))
}

function setEx(call: RedisCall, unit: bigint): Plan {
  const ttl = parseTtl(call, unit === 1n ? 'PX' : 'EX', 2)
  return writing([setCommand(call.key(1), call.bytes(3), { ttl })], okOrNothing)
}

function getSet(call: RedisCall): Plan {
  return writing([setCommand(call.key(1), call.bytes(2), { returnOld: true })], old, MAX_VALUE_BYTES)
}

function getDel(call: RedisCall): Plan {
  return writing([getAndDeleteCommand(call.key(1))], valueOrNothing, MAX_VALUE_BYTES)
}

function getEx(call: RedisCall): Plan {
  if (call.count === 2) return get(call)
  const option = call.word(2)
  let ttl: Ttl | 'persist' = 'persist'
  if (isTtlOption(option) && call.count === 4) ttl = parseTtl(call, option, 3)
  else if (option !== 'PERSIST' || call.count !== 3) throw new RedisError(SYNTAX)
  return writing([getAndExpireCommand(call.key(1), ttl)], valueOrNothing, MAX_VALUE_BYTES)
}

function mGet(call: RedisCall): Plan {
  const keys = call.args.slice(1).map((_, at) => getCommand(call.key(at + 1)))
  const reply: Plan['reply'] = (out, results) => {
    out.array(keys.length)
    for (const result of results) writeValue(out, result)
  }
  return { ...reading(keys, keys.length * MAX_VALUE_BYTES, reply), ofAnyType: true }
}

function mSet(call: RedisCall): Plan {
  return writing(putsOf(call), (out) => out.ok())
}

function mSetNx(call: RedisCall): Plan {
  const operations = putsOf(call)
  return {
    ...writing(operations, (out) => out.integer(1)),
    conditions: operations.map((_, at) => ({ key: call.key(2 * at + 1), absent: true })),
    unmet: (out) => out.integer(0),
  }
}

function putsOf(call: RedisCall): Uint8Array[] {
  const name = call.word(0).toLowerCase()
  if (call.count % 2 === 0) throw new RedisError(`ERR wrong number of arguments for '${name}' command`)
  const puts: Uint8Array[] = []
  for (let at = 1; at < call.count; at += 2) puts.push(setCommand(call.key(at), call.bytes(at + 1)))
  return puts
}

function append(call: RedisCall): Plan {
  return writing([appendCommand(call.key(1), call.bytes(2))], writeNumber)
}

function strLen(call: RedisCall): Plan {
  return reading([statCommand(call.key(1), { time: false })], 0, (out, [result]) => {
    const stat = result && readStat(result)
    if (stat?.isCollection) out.error(failed(ResultOutcome.wrongType))
    else out.integer(stat?.length ?? 0)
  })
}

function getRange(call: RedisCall): Plan {
  const [start, end] = [Number(call.integer(2)), Number(call.integer(3))]
  return reading([getCommand(call.key(1))], MAX_VALUE_BYTES, (out: RespWriter, [result]) => {
    const { value, outcome } = result ?? { value: new Uint8Array(0), outcome: ResultOutcome.absent }
    const { length } = value
    const first = start < 0 ? Math.max(0, length + start) : start
    const last = Math.min(end < 0 ? Math.max(0, length + end) : end, length - 1)
    const isEmpty = outcome !== ResultOutcome.done || first > last || (start < 0 && end < 0 && start > end)
    out.bytes(isEmpty ? value.subarray(0, 0) : value.subarray(first, last + 1))
  })
}

function setRange(call: RedisCall): Plan {
  const offset = call.number(2, -Infinity, Infinity)
  if (offset < 0) throw new RedisError('ERR offset is out of range')
  const part = call.bytes(3)
  if (part.length > 0 && offset + part.length > MAX_VALUE_BYTES) {
    throw new RedisError(`ERR string exceeds maximum allowed size (${MAX_VALUE_BYTES} bytes)`)
  }
  return writing([setRangeCommand(call.key(1), part.length === 0 ? 0 : offset, part)], writeNumber)
}

function add(call: RedisCall, step: bigint): Plan {
  return writing([incrementCommand(call.key(1), step)], writeNumber)
}

function decrBy(call: RedisCall): Plan {
  const step = BigInt(call.integer(2))
  if (step === -(2n ** 63n)) throw new RedisError('ERR decrement would overflow')
  return add(call, -step)
}

function incrByFloat(call: RedisCall): Plan {
  const step = call.text(2)
  if (/^[+-]?inf(inity)?$/i.test(step)) throw new RedisError(NO_FINITE)
  if (!/^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(step)) throw new RedisError(NO_FLOAT)
  return writing([incrementFloatCommand(call.key(1), step)], (out, [result]) => {
    if (result?.outcome === ResultOutcome.done) out.bytes(result.value)
    else if (result?.outcome === ResultOutcome.notCounter) out.error(NO_FLOAT)
    else out.error(NO_FINITE)
  })
}

const NO_FLOAT = 'ERR value is not a valid float'
const NO_FINITE = 'ERR increment would produce NaN or Infinity'

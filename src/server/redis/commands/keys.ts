import { type CommandResult, ResultOutcome, readStat } from '../../../store/command-results.ts'
import { deleteCommand, statCommand } from '../../../store/commands.ts'
import { DATABASES, storedKey } from '../../../store/databases.ts'
import { copyCommand, existsCommand, expireCommand, renameCommand } from '../../../store/string-commands.ts'
import type { CommandGroup, RedisCall } from '../call.ts'
import { NO_TIME } from '../errors.ts'
import { type Plan, RedisError, reading, SYNTAX, writing } from '../plan.ts'
import { row } from '../table.ts'
import { flushAll, flushDb } from './flush.ts'
import { checkedTtl } from './ttl.ts'

const ONLY_IF = '[NX | XX | GT | LT]'

export const KEYS: CommandGroup = {
  name: 'generic',
  commands: [
    row(
      ['del', -2, 'write', { range: [1, -1, 1], min: 1, max: 1, find: () => [1] }],
      ['key [key …]', 'Deletes keys.'],
      del,
    ),
    row(
      ['unlink', -2, 'write fast', { range: [1, -1, 1], min: 1, max: 1, find: () => [1] }],
      ['key [key …]', 'Deletes keys.'],
      del,
    ),
    row(
      ['exists', -2, 'readonly fast', { range: [1, -1, 1], min: 1, max: 1, find: () => [1] }],
      ['key [key …]', 'Counts the keys that exist.'],
      exists,
    ),
    row(
      ['touch', -2, 'readonly fast', { range: [1, -1, 1], min: 1, max: 1, find: () => [1] }],
      ['key [key …]', 'Counts the keys that exist.'],
      exists,
    ),
    row(
      ['expire', -3, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      [`key seconds ${ONLY_IF}`, 'Sets a TTL in seconds.'],
      (call) => expire(call, 1000n),
    ),
    row(
      ['pexpire', -3, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      [`key milliseconds ${ONLY_IF}`, 'Sets a TTL in ms.'],
      (call) => expire(call, 1n),
    ),
    row(
      ['expireat', -3, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      [`key seconds ${ONLY_IF}`, 'Sets an expiry time in Unix seconds.'],
      (call) => expire(call, 1000n, true),
    ),
    row(
      ['pexpireat', -3, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      [`key milliseconds ${ONLY_IF}`, 'Sets an expiry time in Unix ms.'],
      (call) => expire(call, 1n, true),
    ),
    row(
      ['ttl', 2, 'readonly fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Returns the TTL in seconds.'],
      (call) => remaining(call, 1000),
    ),
    row(
      ['pttl', 2, 'readonly fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Returns the TTL in ms.'],
      (call) => remaining(call, 1),
    ),
    row(
      ['expiretime', 2, 'readonly fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Returns the expiry time in Unix seconds.'],
      (call) => expiryTime(call, 1000),
    ),
    row(
      ['pexpiretime', 2, 'readonly fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Returns the expiry time in Unix ms.'],
      (call) => expiryTime(call, 1),
    ),
    row(
      ['persist', 2, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key', 'Removes the TTL of a key.'],
      persist,
    ),
    row(
      ['rename', 3, 'write', { range: [1, 2, 1], min: 1, max: 1, find: () => [1] }],
      ['key new-key', 'Renames a key.'],
      rename,
    ),
    row(
      ['renamenx', 3, 'write fast', { range: [1, 2, 1], min: 1, max: 1, find: () => [1] }],
      ['key new-key', 'Renames a key if the new key does not exist.'],
      renameNx,
    ),
    row(
      ['copy', -3, 'write denyoom', { range: [1, 2, 1], min: 1, max: 1, find: () => [1] }],
      ['key new-key [DB index] [REPLACE]', 'Copies a value.'],
      copy,
    ),
    row(
      ['move', 3, 'write fast', { range: [1, 1, 1], min: 1, max: 1, find: () => [1] }],
      ['key index', 'Moves a key to another database.'],
      move,
    ),
    row(['flushdb', -1, 'write'], ['[ASYNC | SYNC]', 'Deletes all keys of the database.'], flushDb),
    row(['flushall', -1, 'write'], ['[ASYNC | SYNC]', 'Deletes all keys of all databases.'], flushAll),
  ],
}

const isDone = (result: CommandResult | undefined) => result?.outcome === ResultOutcome.done

/** Replies with the number of operations that succeeded. */
const doneCount: Plan['reply'] = (out, results) => out.integer(results.filter(isDone).length)

function keysOf(call: RedisCall): Uint8Array[] {
  return call.args.slice(1).map((_, at) => call.key(at + 1))
}

/** Outside a transaction, more keys than this are processed in several steps. */
const STEP_KEYS = 2048

/** Applies an operation to each key, and replies with the number that succeeded. */
function countEach(call: RedisCall, operation: (key: Uint8Array) => Uint8Array, reads: boolean): Plan {
  const operations = keysOf(call).map((key) => operation(key))
  const all: Plan = { operations, reads, budget: 0, reply: doneCount }
  if (call.isQueued || operations.length <= STEP_KEYS) return all
  let count = 0
  const step = (from: number): Plan => ({
    ...all,
    operations: operations.slice(from, from + STEP_KEYS),
    isAlone: true,
    isBegun: !reads && from > 0,
    more(_, results) {
      count += results.filter(isDone).length
      return from + STEP_KEYS < operations.length ? step(from + STEP_KEYS) : null
    },
    reply: (out) => out.integer(count),
  })
  return step(0)
}

function del(call: RedisCall): Plan {
  return countEach(call, deleteCommand, false)
}

function exists(call: RedisCall): Plan {
  return countEach(call, existsCommand, true)
}

const CONFLICTS = [
  [/NX.*(XX|GT|LT)|(XX|GT|LT).*NX/, 'ERR NX and XX, GT or LT options at the same time are not compatible'],
  [/GT.*LT|LT.*GT/, 'ERR GT and LT options at the same time are not compatible'],
] as const

/** @param isTime the argument is a Unix time, not a duration */
function expire(call: RedisCall, unit: bigint, isTime = false): Plan {
  const options = new Set(call.args.slice(3).map((_, at) => call.word(at + 3)))
  for (const [at, option] of [...options].entries()) {
    if (!['NX', 'XX', 'GT', 'LT'].includes(option)) throw new RedisError(`ERR Unsupported option ${call.text(at + 3)}`)
  }
  for (const [conflict, message] of CONFLICTS) if (conflict.test([...options].join())) throw new RedisError(message)
  const ttl = checkedTtl(call, BigInt(call.integer(2)) * unit, isTime)
  return writing([expireCommand(call.key(1), ttl, conditionOf(options))], doneCount)
}

function conditionOf(options: ReadonlySet<string>): Parameters<typeof expireCommand>[2] {
  if (options.has('NX')) return 'none'
  if (options.has('GT')) return 'later'
  if (options.has('LT')) return options.has('XX') ? 'someEarlier' : 'earlier'
  return options.has('XX') ? 'some' : 'always'
}

const NO_KEY = -2
const NO_EXPIRY = -1

function remaining(call: RedisCall, unit: number): Plan {
  return reading([statCommand(call.key(1))], 0, (out, [result]) => {
    const stat = result && readStat(result)
    if (!stat) out.integer(NO_KEY)
    else if (stat.expiresAt === null) out.integer(NO_EXPIRY)
    else if (stat.remainingMs === null) out.error(NO_TIME)
    else out.integer(Math.floor((stat.remainingMs + unit / 2) / unit))
  })
}

function expiryTime(call: RedisCall, unit: number): Plan {
  return reading([statCommand(call.key(1), { time: false })], 0, (out, [result]) => {
    const stat = result && readStat(result)
    if (!stat) out.integer(NO_KEY)
    else if (stat.expiresAt === null) out.integer(NO_EXPIRY)
    else out.integer(Math.floor((stat.expiresAt + unit / 2) / unit))
  })
}

function persist(call: RedisCall): Plan {
  return writing([expireCommand(call.key(1), 'persist')], doneCount)
}

function rename(call: RedisCall): Plan {
  return writing([renameCommand(call.key(1), call.key(2))], (out, [result]) => {
    if (isDone(result)) out.ok()
    else out.error('ERR no such key')
  })
}

function renameNx(call: RedisCall): Plan {
  return writing([renameCommand(call.key(1), call.key(2), true)], (out, [result]) => {
    if (result?.outcome === ResultOutcome.absent) out.error('ERR no such key')
    else out.integer(isDone(result) ? 1 : 0)
  })
}

const SAME = 'ERR source and destination objects are the same'

function databaseOf(call: RedisCall, at: number): number {
  return call.number(at, 0, DATABASES - 1, /^-?\d+$/.test(call.text(at)) ? 'ERR DB index is out of range' : undefined)
}

function copy(call: RedisCall): Plan {
  let [database, replaces] = [call.session.database, false]
  for (let at = 3; at < call.count; at++) {
    const option = call.word(at)
    if (option === 'REPLACE') replaces = true
    else if (option === 'DB' && at + 1 < call.count) database = databaseOf(call, ++at)
    else throw new RedisError(SYNTAX)
  }
  if (database === call.session.database && call.bytes(1).equals(call.bytes(2))) throw new RedisError(SAME)
  return writing([copyCommand(call.key(1), storedKey(database, call.bytes(2)), replaces)], doneCount)
}

function move(call: RedisCall): Plan {
  const database = databaseOf(call, 2)
  if (database === call.session.database) throw new RedisError(SAME)
  return writing([renameCommand(call.key(1), storedKey(database, call.bytes(1)), true)], doneCount)
}

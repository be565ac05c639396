import { collectionCommand } from '../../../store/collection-command.ts'
import { MAX_TAKEN_BYTES, takesSeveral } from '../../../store/collections/apply.ts'
import { type CommandResult, ResultOutcome } from '../../../store/command-results.ts'
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../../store/commands.ts'
import type { CommandGroup, RedisCall, RedisCommand } from '../call.ts'
import { failed } from '../errors.ts'
import type { Args } from '../parser.ts'
import { type Plan, RedisError, SYNTAX } from '../plan.ts'
import { isPop } from '../pops.ts'
import type { RespWriter } from '../reply.ts'
import { container, row } from '../table.ts'

/** The reply budget for one popped element, with its key and score: see `Plan.budget`. */
export const ELEMENT_BUDGET: number = MAX_VALUE_BYTES + 2 * MAX_KEY_BYTES

const WITHSCORES = '[WITHSCORES]'
const LIMIT = '[LIMIT offset count]'
const WAY = '[KEEPREF | DELREF | ACKED]'
const TRIM = `MAXLEN|MINID threshold [LIMIT count] ${WAY}`
const COMBINED = '[WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]'
const SORT_OPTIONS = '[BY pattern] [LIMIT offset count] [GET pattern …] [ASC | DESC] [ALPHA]'
const ONLY_IF = '[NX | XX | GT | LT]'
const TTL_OPTIONS = 'EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds'
const FIELDS = 'FIELDS numfields field [field …]'

/**
 * Builds the entry of a collection command from its help line. The store implements the command (store/collections);
 * the port only locates its keys.
 */
function typed(line: string, summary: string, flags: string): RedisCommand {
  const command = row(line, summary, flags, (call) => planOf(command, call))
  return { ...command, keysAt: (call) => keysAt(command, call) }
}

/** Like {@link typed}, for a subcommand. */
function typedIn(name: string, line: string, summary: string, flags: string): RedisCommand {
  const command = row(line, summary, flags, (call) => planOf(command, call, { name: `${name}|${command.name}` }))
  return command
}

/** Like {@link typed}, for a write that returns one or more elements. */
function taking(line: string, summary: string, flags: string): RedisCommand {
  const command = row(line, summary, flags, (call) => planOf(command, call, { budget: ELEMENT_BUDGET }))
  return command
}

/** The bits of strings, and `SORT`. */
export const OTHERS: readonly CommandGroup[] = [
  {
    name: 'bitmap',
    commands: [
      typed(
        'bitop AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE new-key key [key …]',
        'Stores the result of a bitwise operation on strings.',
        'write denyoom',
      ),
      typed(
        'bitfield key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW how …]',
        'Reads and writes integer bit fields in a string.',
        'write denyoom',
      ),
      typed('bitfield_ro key [GET type offset …]', 'Read-only variant of BITFIELD.', 'readonly fast'),
    ],
  },
  {
    name: 'generic',
    commands: [
      {
        ...row(
          `sort key ${SORT_OPTIONS} [STORE new-key]`,
          'Sorts the elements of a collection.',
          'write denyoom',
          sort,
        ),
        keysAt: (call) => (storeAt(call) > 0 ? [1, storeAt(call) + 1] : [1]),
      },
      row(`sort_ro key ${SORT_OPTIONS}`, 'Read-only variant of SORT.', 'readonly', sort),
    ],
  },
]

export const HASHES: CommandGroup = {
  name: 'hash',
  commands: [
    typed('hset key field value [field value …]', 'Sets fields of a hash.', 'write denyoom fast'),
    typed('hsetnx key field value', 'Sets a field if it does not exist.', 'write denyoom fast'),
    typed('hmset key field value [field value …]', 'Legacy form of HSET.', 'write denyoom fast'),
    typed('hget key field', 'Returns the value of a field.', 'readonly fast'),
    typed('hmget key field [field …]', 'Returns the values of several fields.', 'readonly fast'),
    typed('hgetall key', 'Returns all fields and values.', 'readonly'),
    typed('hkeys key', 'Returns all field names.', 'readonly'),
    typed('hvals key', 'Returns all field values.', 'readonly'),
    typed('hdel key field [field …]', 'Deletes fields.', 'write fast'),
    typed('hexists key field', 'Checks whether a field exists.', 'readonly fast'),
    typed('hlen key', 'Counts the fields of a hash.', 'readonly fast'),
    typed('hstrlen key field', 'Returns the length of a field value.', 'readonly fast'),
    typed('hincrby key field increment', 'Increments a field by an integer.', 'write denyoom fast'),
    typed('hincrbyfloat key field increment', 'Increments a field by a float.', 'write denyoom fast'),
    typed('hrandfield key [count [WITHVALUES]]', 'Returns random fields.', 'readonly'),
    typed('hscan key cursor [MATCH pattern] [COUNT count] [NOVALUES]', 'Iterates over the fields.', 'readonly'),
    typed(`hexpire key seconds ${ONLY_IF} ${FIELDS}`, 'Sets field TTLs in seconds.', 'write fast'),
    typed(`hpexpire key milliseconds ${ONLY_IF} ${FIELDS}`, 'Sets field TTLs in ms.', 'write fast'),
    typed(`hexpireat key seconds ${ONLY_IF} ${FIELDS}`, 'Sets field expiry times in Unix seconds.', 'write fast'),
    typed(`hpexpireat key milliseconds ${ONLY_IF} ${FIELDS}`, 'Sets field expiry times in Unix ms.', 'write fast'),
    typed(`httl key ${FIELDS}`, 'Returns field TTLs in seconds.', 'readonly fast'),
    typed(`hpttl key ${FIELDS}`, 'Returns field TTLs in ms.', 'readonly fast'),
    typed(`hexpiretime key ${FIELDS}`, 'Returns field expiry times in Unix seconds.', 'readonly fast'),
    typed(`hpexpiretime key ${FIELDS}`, 'Returns field expiry times in Unix ms.', 'readonly fast'),
    typed(`hpersist key ${FIELDS}`, 'Removes field TTLs.', 'write fast'),
    taking(
      `hgetex key [${TTL_OPTIONS} | PERSIST] ${FIELDS}`,
      'Returns field values and optionally changes their TTLs.',
      'write fast',
    ),
    typed(
      `hsetex key [FNX | FXX] [${TTL_OPTIONS} | KEEPTTL] FIELDS numfields field value [field value …]`,
      'Sets fields, optionally with a TTL.',
      'write denyoom fast',
    ),
    taking(`hgetdel key ${FIELDS}`, 'Deletes fields, and returns their values.', 'write fast'),
  ],
}

export const LISTS: CommandGroup = {
  name: 'list',
  commands: [
    typed('lpush key element [element …]', 'Prepends elements to a list.', 'write denyoom fast'),
    typed('rpush key element [element …]', 'Appends elements to a list.', 'write denyoom fast'),
    typed('lpushx key element [element …]', 'Prepends elements if the list exists.', 'write denyoom fast'),
    typed('rpushx key element [element …]', 'Appends elements if the list exists.', 'write denyoom fast'),
    taking('lpop key [count]', 'Removes and returns the first elements.', 'write fast'),
    taking('rpop key [count]', 'Removes and returns the last elements.', 'write fast'),
    typed('llen key', 'Returns the length of a list.', 'readonly fast'),
    typed('lindex key index', 'Returns the element at an index.', 'readonly'),
    typed('lset key index element', 'Replaces the element at an index.', 'write denyoom'),
    typed('linsert key BEFORE|AFTER pivot element', 'Inserts an element next to a pivot.', 'write denyoom'),
    typed('lrange key start stop', 'Returns the elements in a range.', 'readonly'),
    typed('ltrim key start stop', 'Trims a list to a range.', 'write'),
    typed('lrem key count element', 'Removes occurrences of an element.', 'write'),
    typed(
      'lpos key element [RANK rank] [COUNT num-matches] [MAXLEN len]',
      'Finds the index of an element.',
      'readonly',
    ),
    taking('lmove key new-key LEFT|RIGHT LEFT|RIGHT', 'Moves an element to a list.', 'write denyoom'),
    taking('rpoplpush key new-key', 'Legacy form of LMOVE.', 'write denyoom'),
    taking(
      'lmpop numkeys key [key …] LEFT|RIGHT [COUNT count]',
      'Pops elements from the first non-empty list.',
      'write',
    ),
  ],
}

export const SETS: CommandGroup = {
  name: 'set',
  commands: [
    typed('sadd key member [member …]', 'Adds members.', 'write denyoom fast'),
    typed('srem key member [member …]', 'Removes members.', 'write fast'),
    typed('scard key', 'Counts the members of a set.', 'readonly fast'),
    typed('sismember key member', 'Tests one value for membership.', 'readonly fast'),
    typed('smismember key member [member …]', 'Tests several values for membership.', 'readonly fast'),
    typed('smembers key', 'Returns all members.', 'readonly'),
    typed('smove key new-key member', 'Moves a member to another set.', 'write fast'),
    taking('spop key [count]', 'Removes and returns random members.', 'write fast'),
    typed('srandmember key [count]', 'Returns random members.', 'readonly'),
    typed('sscan key cursor [MATCH pattern] [COUNT count]', 'Iterates over the members.', 'readonly'),
    typed('sinter key [key …]', 'Returns the intersection of sets.', 'readonly'),
    typed('sunion key [key …]', 'Returns the union of sets.', 'readonly'),
    typed('sdiff key [key …]', 'Returns the difference of sets.', 'readonly'),
    typed('sinterstore new-key key [key …]', 'Stores the result of SINTER.', 'write denyoom'),
    typed('sunionstore new-key key [key …]', 'Stores the result of SUNION.', 'write denyoom'),
    typed('sdiffstore new-key key [key …]', 'Stores the result of SDIFF.', 'write denyoom'),
    typed('sintercard numkeys key [key …] [LIMIT limit]', 'Counts the members of an intersection.', 'readonly'),
  ],
}

export const SORTED_SETS: CommandGroup = {
  name: 'sorted-set',
  commands: [
    typed(
      'zadd key [NX | XX] [GT | LT] [CH] [INCR] score member [score member …]',
      'Adds members, or changes their scores.',
      'write denyoom fast',
    ),
    typed('zincrby key increment member', 'Increments the score of a member.', 'write denyoom fast'),
    typed('zrem key member [member …]', 'Removes members.', 'write fast'),
    typed('zcard key', 'Counts the members of a sorted set.', 'readonly fast'),
    typed('zscore key member', 'Returns the score of a member.', 'readonly fast'),
    typed('zmscore key member [member …]', 'Returns the scores of several members.', 'readonly fast'),
    typed('zrank key member [WITHSCORE]', 'Returns the rank of a member.', 'readonly fast'),
    typed('zrevrank key member [WITHSCORE]', 'Returns the rank of a member in descending order.', 'readonly fast'),
    typed('zcount key min max', 'Counts the members in a score range.', 'readonly fast'),
    typed('zlexcount key min max', 'Counts the members in a lexicographic range.', 'readonly fast'),
    typed(
      `zrange key start stop [BYSCORE | BYLEX] [REV] ${LIMIT} ${WITHSCORES}`,
      'Returns the members in a range.',
      'readonly',
    ),
    typed(
      `zrangestore new-key key min max [BYSCORE | BYLEX] [REV] ${LIMIT}`,
      'Stores the result of ZRANGE.',
      'write denyoom',
    ),
    typed(`zrevrange key start stop ${WITHSCORES}`, 'Legacy form of ZRANGE REV.', 'readonly'),
    typed(`zrangebyscore key min max ${WITHSCORES} ${LIMIT}`, 'Legacy form of ZRANGE BYSCORE.', 'readonly'),
    typed(`zrevrangebyscore key max min ${WITHSCORES} ${LIMIT}`, 'Legacy form of ZRANGE BYSCORE REV.', 'readonly'),
    typed(`zrangebylex key min max ${LIMIT}`, 'Legacy form of ZRANGE BYLEX.', 'readonly'),
    typed(`zrevrangebylex key max min ${LIMIT}`, 'Legacy form of ZRANGE BYLEX REV.', 'readonly'),
    typed('zremrangebyrank key start stop', 'Removes the members in a rank range.', 'write'),
    typed('zremrangebyscore key min max', 'Removes the members in a score range.', 'write'),
    typed('zremrangebylex key min max', 'Removes the members in a lexicographic range.', 'write'),
    taking('zpopmin key [count]', 'Pops the members with the lowest scores.', 'write fast'),
    taking('zpopmax key [count]', 'Pops the members with the highest scores.', 'write fast'),
    taking('zmpop numkeys key [key …] MIN|MAX [COUNT count]', 'Pops from the first non-empty sorted set.', 'write'),
    typed('zrandmember key [count [WITHSCORES]]', 'Returns random members.', 'readonly'),
    typed('zscan key cursor [MATCH pattern] [COUNT count]', 'Iterates over the members.', 'readonly'),
    typed(`zunion numkeys key [key …] ${COMBINED} ${WITHSCORES}`, 'Returns the union.', 'readonly'),
    typed(`zinter numkeys key [key …] ${COMBINED} ${WITHSCORES}`, 'Returns the intersection.', 'readonly'),
    typed(`zdiff numkeys key [key …] ${WITHSCORES}`, 'Returns the difference.', 'readonly'),
    typed(`zunionstore new-key numkeys key [key …] ${COMBINED}`, 'Stores the result of ZUNION.', 'write denyoom'),
    typed(`zinterstore new-key numkeys key [key …] ${COMBINED}`, 'Stores the result of ZINTER.', 'write denyoom'),
    typed('zdiffstore new-key numkeys key [key …]', 'Stores the result of ZDIFF.', 'write denyoom'),
    typed('zintercard numkeys key [key …] [LIMIT limit]', 'Counts the members of an intersection.', 'readonly'),
  ],
}

export const STREAMS: CommandGroup = {
  name: 'stream',
  commands: [
    typed(`xadd key [NOMKSTREAM] [${TRIM}] *|id field value [field value …]`, 'Adds an entry.', 'write denyoom fast'),
    typed('xlen key', 'Counts the entries of a stream.', 'readonly fast'),
    typed('xrange key start end [COUNT count]', 'Returns the entries in a range.', 'readonly'),
    typed('xrevrange key end start [COUNT count]', 'Returns the entries in a range, newest first.', 'readonly'),
    typed('xdel key id [id …]', 'Deletes entries.', 'write fast'),
    typed(`xdelex key ${WAY} IDS numids id [id …]`, 'Deletes entries; can also clear group references.', 'write fast'),
    typed(`xackdel key group ${WAY} IDS numids id [id …]`, 'Acknowledges and deletes entries.', 'write fast'),
    typed(`xtrim key ${TRIM}`, 'Deletes the oldest entries; = or ~ may precede the threshold.', 'write'),
    typed('xsetid key last-id [ENTRIESADDED count] [MAXDELETEDID id]', 'Sets the last id of a stream.', 'write fast'),
    typed('xack key group id [id …]', 'Acknowledges entries.', 'write fast'),
    typed(
      'xpending key group [[IDLE min-idle-time] start end count [consumer]]',
      'Returns the pending entries of a group.',
      'readonly',
    ),
    typed(
      'xclaim key group consumer min-idle-time id [id …] [IDLE ms] [TIME ms] [RETRYCOUNT count] [FORCE] [JUSTID]',
      'Transfers pending entries to a consumer.',
      'write fast',
    ),
    typed(
      'xautoclaim key group consumer min-idle-time start [COUNT count] [JUSTID]',
      'Scans for idle pending entries and transfers them to a consumer.',
      'write fast',
    ),
    container('xgroup', 'Manages consumer groups.', [
      typedIn(
        'xgroup',
        'create key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]',
        'Creates a consumer group.',
        'write denyoom',
      ),
      typedIn('xgroup', 'setid key group id|$ [ENTRIESREAD entries-read]', 'Sets the last delivered ID.', 'write'),
      typedIn('xgroup', 'destroy key group', 'Deletes a group.', 'write'),
      typedIn('xgroup', 'createconsumer key group consumer', 'Creates a consumer.', 'write denyoom'),
      typedIn('xgroup', 'delconsumer key group consumer', 'Deletes a consumer.', 'write'),
    ]),
    container('xinfo', 'Inspects streams.', [
      typedIn('xinfo', 'stream key [FULL [COUNT count]]', 'Describes a stream.', 'readonly'),
      typedIn('xinfo', 'groups key', 'Lists the consumer groups of a stream.', 'readonly'),
      typedIn('xinfo', 'consumers key group', 'Lists the consumers of a group.', 'readonly'),
    ]),
  ],
}

/** How many values follow the options of `SORT`, `XREAD` and `XREADGROUP`. */
const VALUES: ReadonlyMap<string, number> = new Map(
  Object.entries({ BY: 1, GET: 1, STORE: 1, LIMIT: 2, COUNT: 1, BLOCK: 1, GROUP: 2, STREAMS: Infinity }),
)

/** The last position of an option from `first` on, or -1. Option values that look like the option are skipped. */
export function optionAt(call: RedisCall, name: string, first = 1): number {
  let found = -1
  for (let at = first; at < call.count; at += 1 + (VALUES.get(call.word(at)) ?? 0)) {
    if (call.word(at) === name) found = at
  }
  return found
}

/** The position of `STORE key`, or -1. */
function storeAt(call: RedisCall): number {
  const at = optionAt(call, 'STORE', 2)
  return at + 1 < call.count ? at : -1
}

/** With a BY or GET pattern, `SORT` can read any key, and therefore conflicts with all commands. */
function sort(call: RedisCall): Plan {
  const store = call.word(0) === 'SORT' ? storeAt(call) : -1
  const isStored = store > 0
  const args = call.args.filter((_, at) => at > 1 && (!isStored || (at !== store && at !== store + 1)))
  const isWide = args.some((arg, at) => {
    const option = args[at - 1]?.toString('latin1').toUpperCase()
    return (option === 'BY' || option === 'GET') && arg.includes('*')
  })
  const keys = isStored ? [call.key(store + 1), call.key(1)] : [call.key(1)]
  const command = collectionCommand(isStored ? 'sortstore' : 'sort', keys, args, call.session.version, isWide)
  return { operations: [command], reads: !isStored && !isWide, budget: 0, isUnbounded: !isStored, reply: writeEncoded }
}

/** The positions of the keys in a call. */
export function keysAt({ name, keys: [first, last, step], syntax }: RedisCommand, call: RedisCall): readonly number[] {
  if (first > 0) {
    const end = last < 0 ? call.count + last : last
    const positions: number[] = []
    for (let at = first; at <= end; at += step) positions.push(at)
    return positions
  }
  const words = syntax.split(' ')
  if (words.includes('STREAMS')) return streamsAt(name, call)
  const numberAt = words.indexOf('numkeys') + 1
  const isCombined = name.startsWith('z') && !name.endsWith('pop')
  const problem = isCombined
    ? `ERR at least 1 input key is needed for '${name}' command`
    : 'ERR numkeys should be greater than 0'
  const count = call.number(numberAt, -Infinity, Infinity, isCombined ? undefined : problem)
  if (count < 1) throw new RedisError(problem)
  if (count > call.count - numberAt - 1) {
    throw new RedisError(name === 'sintercard' ? "ERR Number of keys can't be greater than number of args" : SYNTAX)
  }
  const keys = Array.from({ length: count }, (_, i) => numberAt + 1 + i)
  // A key before `numkeys` is the destination.
  return numberAt > 1 && words[0] === 'new-key' ? [1, ...keys] : keys
}

/** `STREAMS` is followed by the keys, and then by one id per key. */
function streamsAt(name: string, call: RedisCall): readonly number[] {
  const at = optionAt(call, 'STREAMS')
  if (at < 0) throw new RedisError(SYNTAX)
  const count = (call.count - at - 1) / 2
  if (count < 1 || !Number.isInteger(count)) {
    // Errors in earlier arguments are reported first.
    const limit = optionAt(call, 'COUNT')
    if (limit > 0) call.number(limit + 1, -Infinity, Infinity)
    const ids = name === 'xread' ? "an ID, '+', or '$'" : "an ID or '>'"
    throw new RedisError(`ERR Unbalanced '${name}' list of streams: for each stream key ${ids} must be specified.`)
  }
  return Array.from({ length: count }, (_, i) => at + 1 + i)
}

interface PlanOptions {
  /** The name by which the store knows the command. */
  readonly name?: string
  /** The arguments including the name, if they differ from those of the call. */
  readonly given?: Args
  /** The reply budget, unless the command pops several elements. */
  readonly budget?: number
}

export function planOf(command: RedisCommand, call: RedisCall, options: PlanOptions = {}): Plan {
  const { name = command.name, given = call.args, budget = 0 } = options
  const positions = keysAt(command, call)
  const keys = positions.map((at) => call.key(at))
  const isOne = positions.length === 1 && positions[0] === 1
  const args = isOne ? given.slice(2) : without(given, new Set([0, ...positions]))
  const reads = command.flags.includes('readonly')
  return {
    operations: [collectionCommand(name, keys, args, call.session.version)],
    reads,
    budget: takesSeveral(name, args.length) ? MAX_TAKEN_BYTES : budget,
    isUnbounded: reads,
    isPop: isPop(name),
    reply: writeEncoded,
  }
}

function without(args: Args, positions: ReadonlySet<number>): Args {
  return args.filter((_, at) => !positions.has(at))
}

/** Writes a result that the store has already encoded as RESP. */
export function writeEncoded(out: RespWriter, [result]: readonly CommandResult[]): void {
  if (result?.outcome === ResultOutcome.done) out.written(result.value)
  else out.error(failed(result?.outcome ?? ResultOutcome.invalid))
}

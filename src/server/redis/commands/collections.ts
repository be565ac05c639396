import { collectionCommand } from '../../../store/collection-command.ts'
import { MAX_TAKEN_BYTES, takesSeveral } from '../../../store/collections/apply.ts'
import { type CommandResult, Outcome } from '../../../store/command-results.ts'
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../../store/commands.ts'
import type { Call, Command, CommandGroup } from '../call.ts'
import type { Args } from '../parser.ts'
import { type Plan, Refusal, SYNTAX } from '../plan.ts'
import { isPop } from '../pops.ts'
import { failed } from '../refusals.ts'
import type { Reply } from '../reply.ts'
import { container, row } from '../table.ts'

/** An element that is taken, with its key and its score: see `Plan.room`. */
export const ELEMENT_ROOM: number = MAX_VALUE_BYTES + 2 * MAX_KEY_BYTES

const WITHSCORES = '[WITHSCORES]'
const LIMIT = '[LIMIT offset count]'
const WAY = '[KEEPREF | DELREF | ACKED]'
const TRIM = `MAXLEN|MINID threshold [LIMIT count] ${WAY}`
const COMBINED = '[WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]'
const SORT_OPTIONS = '[BY pattern] [LIMIT offset count] [GET pattern …] [ASC | DESC] [ALPHA]'
const ONLY_IF = '[NX | XX | GT | LT]'
const LIFETIME = 'EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds'
const FIELDS = 'FIELDS numfields field [field …]'

/**
 * A command on collections, from the line that its help shows. The store knows what it does (machine/collections): here
 * only its keys are found.
 */
function typed(line: string, summary: string, flags: string): Command {
  const command = row(line, summary, flags, (call) => planOf(command, call))
  return { ...command, keysAt: (call) => keysAt(command, call) }
}

/** The same for a subcommand. */
function typedIn(name: string, line: string, summary: string, flags: string): Command {
  const command = row(line, summary, flags, (call) => planOf(command, call, { name: `${name}|${command.name}` }))
  return command
}

/** The same for one that takes an element away, or several, and answers with that. */
function taking(line: string, summary: string, flags: string): Command {
  const command = row(line, summary, flags, (call) => planOf(command, call, { room: ELEMENT_ROOM }))
  return command
}

/** The bits of strings, and `SORT`. */
export const OTHERS: readonly CommandGroup[] = [
  {
    name: 'bitmap',
    commands: [
      typed(
        'bitop AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE new-key key [key …]',
        'Combines the bits of values.',
        'write denyoom',
      ),
      typed(
        'bitfield key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW how …]',
        'Reads and writes numbers of any width in a value.',
        'write denyoom',
      ),
      typed('bitfield_ro key [GET type offset …]', 'BITFIELD that only reads.', 'readonly fast'),
    ],
  },
  {
    name: 'generic',
    commands: [
      {
        ...row(
          `sort key ${SORT_OPTIONS} [STORE new-key]`,
          'The elements of a collection in order.',
          'write denyoom',
          sort,
        ),
        keysAt: (call) => (storeAt(call) > 0 ? [1, storeAt(call) + 1] : [1]),
      },
      row(`sort_ro key ${SORT_OPTIONS}`, 'The same, without STORE.', 'readonly', sort),
    ],
  },
]

export const HASHES: CommandGroup = {
  name: 'hash',
  commands: [
    typed('hset key field value [field value …]', 'Sets fields of a hash.', 'write denyoom fast'),
    typed('hsetnx key field value', 'Sets a field if there is none.', 'write denyoom fast'),
    typed('hmset key field value [field value …]', 'An old form of HSET.', 'write denyoom fast'),
    typed('hget key field', 'The value of a field.', 'readonly fast'),
    typed('hmget key field [field …]', 'The values of several fields.', 'readonly fast'),
    typed('hgetall key', 'All fields with their values.', 'readonly'),
    typed('hkeys key', 'All fields.', 'readonly'),
    typed('hvals key', 'The values of all fields.', 'readonly'),
    typed('hdel key field [field …]', 'Deletes fields.', 'write fast'),
    typed('hexists key field', 'Whether there is such a field.', 'readonly fast'),
    typed('hlen key', 'How many fields a hash has.', 'readonly fast'),
    typed('hstrlen key field', 'The length of the value of a field.', 'readonly fast'),
    typed('hincrby key field increment', 'Adds to the number in a field.', 'write denyoom fast'),
    typed('hincrbyfloat key field increment', 'The same for a decimal number.', 'write denyoom fast'),
    typed('hrandfield key [count [WITHVALUES]]', 'Random fields.', 'readonly'),
    typed('hscan key cursor [MATCH pattern] [COUNT count] [NOVALUES]', 'Some fields, and where to go on.', 'readonly'),
    typed(`hexpire key seconds ${ONLY_IF} ${FIELDS}`, 'Deletes fields in some seconds.', 'write fast'),
    typed(`hpexpire key milliseconds ${ONLY_IF} ${FIELDS}`, 'Deletes fields in some ms.', 'write fast'),
    typed(`hexpireat key seconds ${ONLY_IF} ${FIELDS}`, 'Deletes fields at a time.', 'write fast'),
    typed(`hpexpireat key milliseconds ${ONLY_IF} ${FIELDS}`, 'The same in ms.', 'write fast'),
    typed(`httl key ${FIELDS}`, 'The seconds until fields are deleted.', 'readonly fast'),
    typed(`hpttl key ${FIELDS}`, 'The ms until fields are deleted.', 'readonly fast'),
    typed(`hexpiretime key ${FIELDS}`, 'The time at which fields are deleted.', 'readonly fast'),
    typed(`hpexpiretime key ${FIELDS}`, 'The same in ms.', 'readonly fast'),
    typed(`hpersist key ${FIELDS}`, 'Fields are not deleted by themselves any more.', 'write fast'),
    taking(
      `hgetex key [${LIFETIME} | PERSIST] ${FIELDS}`,
      'The values of fields, which then end or not.',
      'write fast',
    ),
    typed(
      `hsetex key [FNX | FXX] [${LIFETIME} | KEEPTTL] FIELDS numfields field value [field value …]`,
      'Sets fields that end.',
      'write denyoom fast',
    ),
    taking(`hgetdel key ${FIELDS}`, 'Deletes fields, and returns their values.', 'write fast'),
  ],
}

export const LISTS: CommandGroup = {
  name: 'list',
  commands: [
    typed('lpush key element [element …]', 'Adds elements before the first one.', 'write denyoom fast'),
    typed('rpush key element [element …]', 'Adds elements behind the last one.', 'write denyoom fast'),
    typed('lpushx key element [element …]', 'LPUSH, if there is such a list.', 'write denyoom fast'),
    typed('rpushx key element [element …]', 'RPUSH, if there is such a list.', 'write denyoom fast'),
    taking('lpop key [count]', 'Takes the first elements.', 'write fast'),
    taking('rpop key [count]', 'Takes the last elements.', 'write fast'),
    typed('llen key', 'The length of a list.', 'readonly fast'),
    typed('lindex key index', 'The element at a place.', 'readonly'),
    typed('lset key index element', 'Replaces the element at a place.', 'write denyoom'),
    typed('linsert key BEFORE|AFTER pivot element', 'Adds an element beside another one.', 'write denyoom'),
    typed('lrange key start stop', 'The elements of a range.', 'readonly'),
    typed('ltrim key start stop', 'Leaves the elements of a range.', 'write'),
    typed('lrem key count element', 'Removes equal elements.', 'write'),
    typed('lpos key element [RANK rank] [COUNT num-matches] [MAXLEN len]', 'Where an element is.', 'readonly'),
    taking('lmove key new-key LEFT|RIGHT LEFT|RIGHT', 'Moves an element to a list.', 'write denyoom'),
    taking('rpoplpush key new-key', 'An old form of LMOVE.', 'write denyoom'),
    taking(
      'lmpop numkeys key [key …] LEFT|RIGHT [COUNT count]',
      'Takes elements of the first list that has any.',
      'write',
    ),
  ],
}

export const SETS: CommandGroup = {
  name: 'set',
  commands: [
    typed('sadd key member [member …]', 'Adds members.', 'write denyoom fast'),
    typed('srem key member [member …]', 'Removes members.', 'write fast'),
    typed('scard key', 'How many members a set has.', 'readonly fast'),
    typed('sismember key member', 'Whether something is a member.', 'readonly fast'),
    typed('smismember key member [member …]', 'The same for several.', 'readonly fast'),
    typed('smembers key', 'All members.', 'readonly'),
    typed('smove key new-key member', 'Moves a member to another set.', 'write fast'),
    taking('spop key [count]', 'Takes random members.', 'write fast'),
    typed('srandmember key [count]', 'Random members.', 'readonly'),
    typed('sscan key cursor [MATCH pattern] [COUNT count]', 'Some members, and where to go on.', 'readonly'),
    typed('sinter key [key …]', 'What is in all sets.', 'readonly'),
    typed('sunion key [key …]', 'What is in any of the sets.', 'readonly'),
    typed('sdiff key [key …]', 'What is in the first set and in no other one.', 'readonly'),
    typed('sinterstore new-key key [key …]', 'Keeps what SINTER returns.', 'write denyoom'),
    typed('sunionstore new-key key [key …]', 'Keeps what SUNION returns.', 'write denyoom'),
    typed('sdiffstore new-key key [key …]', 'Keeps what SDIFF returns.', 'write denyoom'),
    typed('sintercard numkeys key [key …] [LIMIT limit]', 'How many members are in all sets.', 'readonly'),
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
    typed('zincrby key increment member', 'Adds to the score of a member.', 'write denyoom fast'),
    typed('zrem key member [member …]', 'Removes members.', 'write fast'),
    typed('zcard key', 'How many members a sorted set has.', 'readonly fast'),
    typed('zscore key member', 'The score of a member.', 'readonly fast'),
    typed('zmscore key member [member …]', 'The scores of several members.', 'readonly fast'),
    typed('zrank key member [WITHSCORE]', 'The place of a member.', 'readonly fast'),
    typed('zrevrank key member [WITHSCORE]', 'The same, counted from the highest score.', 'readonly fast'),
    typed('zcount key min max', 'How many members have scores in a range.', 'readonly fast'),
    typed('zlexcount key min max', 'How many members are in a range.', 'readonly fast'),
    typed(
      `zrange key start stop [BYSCORE | BYLEX] [REV] ${LIMIT} ${WITHSCORES}`,
      'The members of a range.',
      'readonly',
    ),
    typed(
      `zrangestore new-key key min max [BYSCORE | BYLEX] [REV] ${LIMIT}`,
      'Keeps what ZRANGE returns.',
      'write denyoom',
    ),
    typed(`zrevrange key start stop ${WITHSCORES}`, 'An old form of ZRANGE with REV.', 'readonly'),
    typed(`zrangebyscore key min max ${WITHSCORES} ${LIMIT}`, 'An old form of ZRANGE with BYSCORE.', 'readonly'),
    typed(`zrevrangebyscore key max min ${WITHSCORES} ${LIMIT}`, 'An old form of ZRANGE with BYSCORE REV.', 'readonly'),
    typed(`zrangebylex key min max ${LIMIT}`, 'An old form of ZRANGE with BYLEX.', 'readonly'),
    typed(`zrevrangebylex key max min ${LIMIT}`, 'An old form of ZRANGE with BYLEX REV.', 'readonly'),
    typed('zremrangebyrank key start stop', 'Removes the members at some places.', 'write'),
    typed('zremrangebyscore key min max', 'Removes the members with scores in a range.', 'write'),
    typed('zremrangebylex key min max', 'Removes the members of a range.', 'write'),
    taking('zpopmin key [count]', 'Takes the members with the lowest scores.', 'write fast'),
    taking('zpopmax key [count]', 'Takes the members with the highest scores.', 'write fast'),
    taking('zmpop numkeys key [key …] MIN|MAX [COUNT count]', 'Takes members of the first set that has any.', 'write'),
    typed('zrandmember key [count [WITHSCORES]]', 'Random members.', 'readonly'),
    typed('zscan key cursor [MATCH pattern] [COUNT count]', 'Some members, and where to go on.', 'readonly'),
    typed(`zunion numkeys key [key …] ${COMBINED} ${WITHSCORES}`, 'What is in any of the sets.', 'readonly'),
    typed(`zinter numkeys key [key …] ${COMBINED} ${WITHSCORES}`, 'What is in all sets.', 'readonly'),
    typed(`zdiff numkeys key [key …] ${WITHSCORES}`, 'What is in the first set and in no other one.', 'readonly'),
    typed(`zunionstore new-key numkeys key [key …] ${COMBINED}`, 'Keeps what ZUNION returns.', 'write denyoom'),
    typed(`zinterstore new-key numkeys key [key …] ${COMBINED}`, 'Keeps what ZINTER returns.', 'write denyoom'),
    typed('zdiffstore new-key numkeys key [key …]', 'Keeps what ZDIFF returns.', 'write denyoom'),
    typed('zintercard numkeys key [key …] [LIMIT limit]', 'How many members are in all sets.', 'readonly'),
  ],
}

export const STREAMS: CommandGroup = {
  name: 'stream',
  commands: [
    typed(`xadd key [NOMKSTREAM] [${TRIM}] *|id field value [field value …]`, 'Adds an entry.', 'write denyoom fast'),
    typed('xlen key', 'How many entries a stream has.', 'readonly fast'),
    typed('xrange key start end [COUNT count]', 'The entries of a range.', 'readonly'),
    typed('xrevrange key end start [COUNT count]', 'The same, the last one first.', 'readonly'),
    typed('xdel key id [id …]', 'Deletes entries.', 'write fast'),
    typed(`xdelex key ${WAY} IDS numids id [id …]`, 'Deletes entries, and what groups know of them.', 'write fast'),
    typed(
      `xackdel key group ${WAY} IDS numids id [id …]`,
      'A consumer is done with entries, which are deleted.',
      'write fast',
    ),
    typed(`xtrim key ${TRIM}`, 'Deletes the oldest entries; = or ~ may stand before the threshold.', 'write'),
    typed('xsetid key last-id [ENTRIESADDED count] [MAXDELETEDID id]', 'Sets the last id of a stream.', 'write fast'),
    typed('xack key group id [id …]', 'A consumer is done with entries.', 'write fast'),
    typed(
      'xpending key group [[IDLE min-idle-time] start end count [consumer]]',
      'What consumers work on.',
      'readonly',
    ),
    typed(
      'xclaim key group consumer min-idle-time id [id …] [IDLE ms] [TIME ms] [RETRYCOUNT count] [FORCE] [JUSTID]',
      'Gives entries to another consumer.',
      'write fast',
    ),
    typed(
      'xautoclaim key group consumer min-idle-time start [COUNT count] [JUSTID]',
      'Gives entries to another consumer that nobody has worked on for long.',
      'write fast',
    ),
    container('xgroup', 'Groups of consumers.', [
      typedIn(
        'xgroup',
        'create key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]',
        'Makes a group.',
        'write denyoom',
      ),
      typedIn('xgroup', 'setid key group id|$ [ENTRIESREAD entries-read]', 'Sets where a group goes on.', 'write'),
      typedIn('xgroup', 'destroy key group', 'Deletes a group.', 'write'),
      typedIn('xgroup', 'createconsumer key group consumer', 'Makes a consumer.', 'write denyoom'),
      typedIn('xgroup', 'delconsumer key group consumer', 'Deletes a consumer.', 'write'),
    ]),
    container('xinfo', 'Tells about streams.', [
      typedIn('xinfo', 'stream key [FULL [COUNT count]]', 'A stream.', 'readonly'),
      typedIn('xinfo', 'groups key', 'Its groups.', 'readonly'),
      typedIn('xinfo', 'consumers key group', 'The consumers of a group.', 'readonly'),
    ]),
  ],
}

/** How many values follow the options of `SORT`, `XREAD` and `XREADGROUP`. */
const VALUES: ReadonlyMap<string, number> = new Map(
  Object.entries({ BY: 1, GET: 1, STORE: 1, LIMIT: 2, COUNT: 1, BLOCK: 1, GROUP: 2, STREAMS: Infinity }),
)

/** Where an option stands last, from an argument on; -1 if it does not. A value that reads like it is none. */
export function optionAt(call: Call, name: string, first = 1): number {
  let found = -1
  for (let at = first; at < call.count; at += 1 + (VALUES.get(call.word(at)) ?? 0)) {
    if (call.word(at) === name) found = at
  }
  return found
}

/** Where `STORE key` stands; -1 if it does not. */
function storeAt(call: Call): number {
  const at = optionAt(call, 'STORE', 2)
  return at + 1 < call.count ? at : -1
}

/** What its patterns lead to may be any key: then everything waits for it. */
function sort(call: Call): Plan {
  const store = call.word(0) === 'SORT' ? storeAt(call) : -1
  const isStored = store > 0
  const args = call.args.filter((_, at) => at > 1 && (!isStored || (at !== store && at !== store + 1)))
  const isWide = args.some((arg, at) => {
    const option = args[at - 1]?.toString('latin1').toUpperCase()
    return (option === 'BY' || option === 'GET') && arg.includes('*')
  })
  const keys = isStored ? [call.key(store + 1), call.key(1)] : [call.key(1)]
  const command = collectionCommand(isStored ? 'sortstore' : 'sort', keys, args, call.session.version, isWide)
  return { operations: [command], reads: !isStored && !isWide, room: 0, isUnbounded: !isStored, reply: writeAnswer }
}

/** Where the keys of a call stand. */
export function keysAt({ name, keys: [first, last, step], syntax }: Command, call: Call): readonly number[] {
  if (first > 0) {
    const end = last < 0 ? call.count + last : last
    const places: number[] = []
    for (let at = first; at <= end; at += step) places.push(at)
    return places
  }
  const words = syntax.split(' ')
  if (words.includes('STREAMS')) return streamsAt(name, call)
  const numberAt = words.indexOf('numkeys') + 1
  const isCombined = name.startsWith('z') && !name.endsWith('pop')
  const problem = isCombined
    ? `ERR at least 1 input key is needed for '${name}' command`
    : 'ERR numkeys should be greater than 0'
  const count = call.number(numberAt, -Infinity, Infinity, isCombined ? undefined : problem)
  if (count < 1) throw new Refusal(problem)
  if (count > call.count - numberAt - 1) {
    throw new Refusal(name === 'sintercard' ? "ERR Number of keys can't be greater than number of args" : SYNTAX)
  }
  const keys = Array.from({ length: count }, (_, i) => numberAt + 1 + i)
  // A key in front is the one where the result is kept.
  return numberAt > 1 && words[0] === 'new-key' ? [1, ...keys] : keys
}

/** Behind the word `STREAMS` stand the keys, and as many ids. */
function streamsAt(name: string, call: Call): readonly number[] {
  const at = optionAt(call, 'STREAMS')
  if (at < 0) throw new Refusal(SYNTAX)
  const count = (call.count - at - 1) / 2
  if (count < 1 || !Number.isInteger(count)) {
    // What is wrong in front is said first.
    const limit = optionAt(call, 'COUNT')
    if (limit > 0) call.number(limit + 1, -Infinity, Infinity)
    const ids = name === 'xread' ? "an ID, '+', or '$'" : "an ID or '>'"
    throw new Refusal(`ERR Unbalanced '${name}' list of streams: for each stream key ${ids} must be specified.`)
  }
  return Array.from({ length: count }, (_, i) => at + 1 + i)
}

interface PlanOptions {
  /** By which the store knows the command. */
  readonly name?: string
  /** The arguments with the name, if they are others than those of the call. */
  readonly given?: Args
  /** Unless it takes several elements. */
  readonly room?: number
}

export function planOf(command: Command, call: Call, options: PlanOptions = {}): Plan {
  const { name = command.name, given = call.args, room = 0 } = options
  const places = keysAt(command, call)
  const keys = places.map((at) => call.key(at))
  const isOne = places.length === 1 && places[0] === 1
  const args = isOne ? given.slice(2) : without(given, new Set([0, ...places]))
  const reads = command.flags.includes('readonly')
  return {
    operations: [collectionCommand(name, keys, args, call.session.version)],
    reads,
    room: takesSeveral(name, args.length) ? MAX_TAKEN_BYTES : room,
    isUnbounded: reads,
    isPop: isPop(name),
    reply: writeAnswer,
  }
}

function without(args: Args, places: ReadonlySet<number>): Args {
  return args.filter((_, at) => !places.has(at))
}

/** The store has answered as Redis would. */
export function writeAnswer(out: Reply, [result]: readonly CommandResult[]): void {
  if (result?.outcome === Outcome.done) out.written(result.value)
  else out.error(failed(result?.outcome ?? Outcome.invalid))
}

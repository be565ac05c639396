import { latin1 } from '../../../core/base/bytes.ts'
import { allocateRanks } from '../../base/scratch.ts'
import type { Collection } from '../../keyspace/collection.ts'
import { expiredUntil, TIME_BYTES } from '../../keyspace/collection-root.ts'
import { noteExpiry } from '../../keyspace/due-keys.ts'
import { expireFields, fieldExpiry, removeField, setFieldExpiry, stampOf } from '../../keyspace/field-times.ts'
import type { Entry } from '../../tree/entries.ts'
import { type CommandContext, ReplyError } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads, writes } from '../handler/key-specs.ts'
import { memberKey } from '../handler/members.ts'

/** What the commands reply for each field. */
const Code = { noField: -2, noTtl: -1, unmet: 0, done: 1, deleted: 2 } as const

/** Stands for an expiry time that has passed when it is set: the field is deleted at once. */
export const PASSED = -1

/** A TTL that would end this long before fields that have expired shows that the clocks were set back. */
const MAX_LENGTHENING_MS = 1000

/** The TTL that a command gives to fields. */
export interface FieldTtl {
  /** The time since 1970 if `isTime`, and otherwise a duration. */
  readonly ms: number
  readonly isTime: boolean
}

/** `HEXPIRE` and its family: the commands on the TTLs of hash fields. */
export const FIELD_TTLS: Declarations = {
  hexpire: {
    spec: [-6, writes(1), 'write fast'],
    help: ['key seconds [NX | XX | GT | LT] FIELDS numfields field [field …]', 'Sets field TTLs in seconds.'],
    event: 'hexpire',
    run: (context) => expire(context, 1000, false),
  },
  hpexpire: {
    spec: [-6, writes(1), 'write fast'],
    help: ['key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field …]', 'Sets field TTLs in ms.'],
    event: 'hexpire',
    run: (context) => expire(context, 1, false),
  },
  hexpireat: {
    spec: [-6, writes(1), 'write fast'],
    help: [
      'key seconds [NX | XX | GT | LT] FIELDS numfields field [field …]',
      'Sets field expiry times in Unix seconds.',
    ],
    event: 'hexpire',
    run: (context) => expire(context, 1000, true),
  },
  hpexpireat: {
    spec: [-6, writes(1), 'write fast'],
    help: [
      'key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field …]',
      'Sets field expiry times in Unix ms.',
    ],
    event: 'hexpire',
    run: (context) => expire(context, 1, true),
  },
  httl: {
    spec: [-5, reads(1), 'readonly fast'],
    help: ['key FIELDS numfields field [field …]', 'Returns field TTLs in seconds.'],
    run: (context) =>
      writeCodes(context, (expiresAt, stamp) => Math.ceil(remainingMs(context, expiresAt, stamp) / 1000)),
  },
  hpttl: {
    spec: [-5, reads(1), 'readonly fast'],
    help: ['key FIELDS numfields field [field …]', 'Returns field TTLs in ms.'],
    run: (context) => writeCodes(context, (expiresAt, stamp) => remainingMs(context, expiresAt, stamp)),
  },
  hexpiretime: {
    spec: [-5, reads(1), 'readonly fast'],
    help: ['key FIELDS numfields field [field …]', 'Returns field expiry times in Unix seconds.'],
    run: (context) => writeCodes(context, (expiresAt) => Math.ceil(expiresAt / 1000)),
  },
  hpexpiretime: {
    spec: [-5, reads(1), 'readonly fast'],
    help: ['key FIELDS numfields field [field …]', 'Returns field expiry times in Unix ms.'],
    run: (context) => writeCodes(context, (expiresAt) => expiresAt),
  },
  hpersist: {
    spec: [-5, writes(1), 'write fast'],
    help: ['key FIELDS numfields field [field …]', 'Removes field TTLs.'],
    event: 'hpersist',
    run: (context) => {
      // A wrong type is reported before an error in the arguments.
      context.find(context.keys[0], 'hash')
      each(context, fieldsOf(context, 0), (hash, key) => {
        if (fieldExpiry(hash, key) === 0) return Code.noTtl
        setFieldExpiry(hash, key, 0)
        return Code.done
      })
    },
  },
  hlapse: {
    spec: [-3, writes(1), 'write internal deletes'],
    help: ['key time [PURGE]', 'Expires the fields that are due.'],
    event: 'hexpired',
    run: deleteExpired,
  },
}

/**
 * `hlapse key time [PURGE]` expires all fields that are due at a time. If they are too many to remove at once, it only
 * records that they have expired, which hides them from all commands. With `PURGE` it also removes some of them.
 *
 * Those that have expired are due at any time, even 0, in a format that purges without a time. A time that covered them
 * would be ahead of clocks that were set back, and would expire the live fields of a hash that has replaced this one.
 */
function deleteExpired(context: CommandContext): void {
  const hash = context.find(context.keys[0], 'hash')
  const atMs = Math.min(Math.max(0, context.number(0)), Number.MAX_SAFE_INTEGER - 1)
  const purges = context.word(1) === 'PURGE'
  const expiredMs = hash !== null && purges && context.keyspace.format.purgesWithoutTime ? expiredUntil(hash) : 0
  const due = hash?.fieldsDueAt(Math.max(atMs, expiredMs)) ?? 0
  context.out.integer(due)
  if (hash !== null && due > 0) noteExpiry(context.keyspace, expireFields(hash, due, purges))
}

/** Whether a field has expired, but is still stored. */
export function isExpired(hash: Collection, key: Uint8Array): boolean {
  const untilMs = expiredUntil(hash)
  if (untilMs === 0) return false
  const expiresAt = fieldExpiry(hash, key)
  return expiresAt > 0 && expiresAt <= untilMs
}

/** The value of a field, by its key in the first tree: a view, until the hash changes. Null if absent or expired. */
export function liveValue(hash: Collection | null, key: Uint8Array): Uint8Array | null {
  return hash === null || isExpired(hash, key) ? null : hash.elements.get(key)
}

/** Whether the field of an entry of the first tree has not expired. */
export function isLive(hash: Collection, entry: Entry): boolean {
  return expiredUntil(hash) === 0 || !isExpired(hash, entry.key)
}

/** A search for one live field takes about as long as checking so many fields in a walk. */
const SEARCH_COST = 32

/**
 * Maps numbers below `hash.count` to the ranks of fields in the first tree that have not expired. Different numbers
 * get different ranks, in no particular order. The work is small for few numbers, however many fields have expired.
 */
export function liveRanks(hash: Collection, numbers: Uint32Array): Uint32Array {
  if (expiredUntil(hash) === 0) return numbers
  if (numbers.length * SEARCH_COST < hash.elements.count) return numbers.map((n) => searchLive(hash, n))
  const live = allocateRanks(hash.count)
  let [rank, count] = [0, 0]
  for (const entry of hash.elements.entries()) {
    if (isLive(hash, entry)) live[count++] = rank
    rank++
  }
  return numbers.map((n) => live[n] as number)
}

/** The rank of the nth live field. Those without a TTL count first, then the others from the latest expiry down. */
function searchLive(hash: Collection, n: number): number {
  const [byField, byTime] = [hash.tree(1), hash.tree(2)]
  const rankOf = (key: Uint8Array) => hash.elements.find(key)
  const withoutTtl = hash.elements.count - byField.count
  if (n >= withoutTtl) return rankOf(byTime.at(byTime.count - 1 - (n - withoutTtl)).key.subarray(TIME_BYTES))
  // The first two trees have the same order, so a binary search finds how many fields with a TTL precede this one.
  let [low, high] = [0, byField.count]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (rankOf(byField.at(middle).key) - middle > n) high = middle
    else low = middle + 1
  }
  return n + low
}

/**
 * The expiry time that a TTL gives to a field, or {@link PASSED}. As for keys (../keys/ttl-operations.ts), a duration
 * counts from the latest command that gave the field a TTL, so a delayed command does not undo a later renewal.
 */
export function expiryOf(context: CommandContext, hash: Collection, key: Uint8Array, { ms, isTime }: FieldTtl): number {
  const nowMs = isTime ? context.nowMs : Math.max(context.nowMs, hash.stamps.timeOf(stampOf(hash, key)))
  const expiresAt = isTime ? ms : nowMs + ms
  if (expiresAt <= nowMs) return PASSED
  // The field must not count as one of those that have expired already. Their purge ends that constraint.
  const minMs = expiredUntil(hash) + 1
  if (minMs - expiresAt > MAX_LENGTHENING_MS && context.keyspace.format.purgesWithoutTime) throw context.unknownTime()
  return Math.max(expiresAt, minMs)
}

function remainingMs(context: CommandContext, expiresAt: number, stamp: number): number {
  return Math.max(0, expiresAt - Math.max(context.nowMs, context.keyspace.stamps.timeOf(stamp)))
}

/** Parses `FIELDS numfields field…`, which starts at an argument and ends the command. */
export function fieldsOf(context: CommandContext, at: number): readonly Uint8Array[] {
  const { args } = context
  if (context.word(at) !== 'FIELDS') {
    throw new ReplyError('ERR Mandatory argument FIELDS is missing or not at the right position')
  }
  const count = context.count(at + 1, 1, 'ERR Parameter `numFields` should be greater than 0')
  if (count !== args.length - at - 2) {
    throw new ReplyError('ERR The `numfields` parameter must match the number of arguments')
  }
  return args.slice(at + 2)
}

interface FieldOptions {
  /** The fields, each followed by its value if the command sets them. */
  readonly fields: readonly Uint8Array[]
  /** The condition, such as `FNX`; empty if there is none. */
  readonly condition: string
  /** Null if the command sets none. */
  readonly ttl: FieldTtl | null
  /** The command has `PERSIST` or `KEEPTTL`. */
  readonly stays: boolean
}

/** The options of `HGETEX` and `HSETEX`, in any order, with `FIELDS` among them. */
export function fieldOptions(
  context: CommandContext,
  conditions: readonly string[],
  stay: 'PERSIST' | 'KEEPTTL',
): FieldOptions {
  let ttl: FieldTtl | null = null
  let stays = false
  const parseTtl = (word: string, at: number): number => {
    if (word !== stay && !/^(EX|PX)(AT)?$/.test(word)) return 0
    if (ttl !== null || stays) {
      throw new ReplyError(`ERR Only one of EX, PX, EXAT, PXAT or ${stay} arguments can be specified`)
    }
    if (word === stay) {
      stays = true
      return 1
    }
    if (at + 1 >= context.args.length) throw new ReplyError('ERR missing expire time')
    ttl = ttlAt(context, at + 1, word.startsWith('EX') ? 1000 : 1, word.endsWith('AT'))
    return 2
  }
  const found = optionsOf(context, 0, {
    parts: stay === 'KEEPTTL' ? 2 : 1,
    conditions,
    several: () => 'ERR Only one of FXX or FNX arguments can be specified',
    noFields: 'ERR wrong number of arguments',
    badCount: 'ERR invalid number of fields',
    other: parseTtl,
  })
  return { ...found, ttl, stays }
}

interface Grammar {
  /** The number of arguments per field. */
  readonly parts: number
  readonly conditions: readonly string[]
  /** The error for a second condition; null if it is allowed. */
  several(first: string, second: string): string | null
  readonly noFields: string
  readonly badCount: string
  /** Reads another option; returns how many arguments it has, or 0 if it is unknown. */
  other(word: string, at: number): number
}

function optionsOf(
  context: CommandContext,
  from: number,
  grammar: Grammar,
): Pick<FieldOptions, 'fields' | 'condition'> {
  const { args } = context
  let fields: readonly Uint8Array[] | null = null
  let condition = ''
  for (let at = from; at < args.length;) {
    const word = context.word(at)
    if (word === 'FIELDS') {
      if (fields !== null) throw new ReplyError('ERR FIELDS keyword specified multiple times')
      if (at + 2 >= args.length) throw new ReplyError(grammar.noFields)
      const end = at + 2 + grammar.parts * context.count(at + 1, 1, grammar.badCount)
      if (end > args.length) throw new ReplyError('ERR wrong number of arguments')
      fields = args.slice(at + 2, end)
      at = end
    } else if (grammar.conditions.includes(word)) {
      const problem = condition === '' ? null : grammar.several(condition, word)
      if (problem !== null) throw new ReplyError(problem)
      condition = word
      at++
    } else {
      const count = grammar.other(word, at)
      if (count === 0) throw new ReplyError(`ERR unknown argument: ${latin1(args[at] as Uint8Array)}`)
      at += count
    }
  }
  if (fields === null) throw new ReplyError('ERR missing FIELDS argument')
  return { fields, condition }
}

/** Replies with a code for each field; the hash is saved if one of them may have changed it. */
function each(
  context: CommandContext,
  fields: readonly Uint8Array[],
  act: (hash: Collection, key: Uint8Array) => number,
): void {
  const hash = context.find(context.keys[0], 'hash')
  context.out.array(fields.length)
  let highest = 0
  for (const field of fields) {
    const key = memberKey(field)
    const code = hash === null || liveValue(hash, key) === null ? Code.noField : act(hash, key)
    highest = Math.max(highest, code)
    context.out.integer(code)
  }
  if (highest > 0) hash?.save(highest === Code.deleted ? 'hdel' : undefined)
}

function writeCodes(context: CommandContext, shown: (expiresAt: number, stamp: number) => number): void {
  const hash = context.find(context.keys[0], 'hash')
  const fields = fieldsOf(context, 0)
  context.out.array(fields.length)
  for (const field of fields) {
    const key = memberKey(field)
    const expiresAt = hash === null ? 0 : fieldExpiry(hash, key)
    if (hash === null || liveValue(hash, key) === null) context.out.integer(Code.noField)
    else context.out.integer(expiresAt === 0 ? Code.noTtl : shown(expiresAt, stampOf(hash, key)))
  }
}

/** Reads the TTL in an argument. */
function ttlAt(context: CommandContext, at: number, unitMs: number, isTime: boolean): FieldTtl {
  const given = context.number(at)
  if (given < 0) throw new ReplyError('ERR invalid expire time, must be >= 0')
  if (given * unitMs > 2 ** 46) throw new ReplyError(`ERR invalid expire time in '${context.name}' command`)
  return { ms: given * unitMs, isTime }
}

function expire(context: CommandContext, unitMs: number, isTime: boolean): void {
  // A wrong type is reported before an error in the arguments.
  context.find(context.keys[0], 'hash')
  const ttl = ttlAt(context, 0, unitMs, isTime)
  const { fields, condition } = optionsOf(context, 1, {
    parts: 1,
    conditions: ['NX', 'XX', 'GT', 'LT'],
    several: (first, second) => (first === second ? null : 'ERR Multiple condition flags specified'),
    noFields: 'ERR FIELDS requires at least numfields and one field argument',
    badCount: 'ERR Parameter `numFields` should be greater than 0',
    other: () => 0,
  })
  each(context, fields, (hash, key) => {
    const [presentMs, expiresAt] = [fieldExpiry(hash, key), expiryOf(context, hash, key, ttl)]
    const isMet =
      condition === '' ||
      (condition === 'NX' && presentMs === 0) ||
      (condition === 'XX' && presentMs > 0) ||
      // A field without a TTL counts as expiring infinitely late.
      (condition === 'GT' && presentMs > 0 && expiresAt > presentMs) ||
      (condition === 'LT' && (presentMs === 0 || expiresAt < presentMs))
    if (!isMet) return Code.unmet
    if (expiresAt === PASSED) removeField(hash, key)
    else setFieldExpiry(hash, key, expiresAt, context.nowMs)
    return expiresAt === PASSED ? Code.deleted : Code.done
  })
}

import { fromLatin1, latin1 } from '../../../core/base/bytes.ts'
import { allocateRanks, compareMetered, sortRanks } from '../../base/scratch.ts'
import type { Span } from '../../base/spans.ts'
import type { Collection } from '../../keyspace/collection.ts'
import { expiredUntil, fewFields } from '../../keyspace/collection-root.ts'
import { fieldExpiry, removeField, setFieldExpiry } from '../../keyspace/field-times.ts'
import { Entry, entryOf } from '../../tree/entries.ts'
import { parseInteger } from '../handler/arguments.ts'
import { type CommandContext, NO_FLOAT, ReplyError, SYNTAX } from '../handler/command-context.ts'
import { addDecimals, addIntegers, INFINITE, MAX_NUMBER_LENGTH } from '../handler/counters.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads, writes } from '../handler/key-specs.ts'
import { entriesAt, HASH_BYTES, memberKey, randomRanks, scan, writeMember } from '../handler/members.ts'
import { expiryOf, fieldOptions, fieldsOf, isExpired, isLive, liveRanks, liveValue, PASSED } from './field-ttls.ts'

/** A hash with at most this many fields is searched linearly. */
const FEW_FIELDS = 16

const ZERO = fromLatin1('0')

/** The commands on hashes. The first tree of a hash maps the member key of each field to its value. */
export const HASHES: Declarations = {
  hset: {
    spec: [-4, writes(1), 'write denyoom fast'],
    help: ['key field value [field value …]', 'Sets fields of a hash.'],
    event: 'hset',
    run: (context) => context.out.integer(setAll(context, 'hset')),
  },
  hmset: {
    spec: [-4, writes(1), 'write denyoom fast'],
    help: ['key field value [field value …]', 'Legacy form of HSET.'],
    event: 'hset',
    run: (context) => {
      setAll(context, 'hmset')
      context.out.ok()
    },
  },
  hsetnx: {
    spec: [4, writes(1), 'write denyoom fast'],
    help: ['key field value', 'Sets a field if it does not exist.'],
    event: 'hset',
    run: (context) => {
      const hash = context.open(context.keys[0], 'hash')
      const [field, value] = context.args as [Uint8Array, Uint8Array]
      const isNew = fieldOf(hash, field) === null
      if (isNew) {
        put(hash, field, value)
        hash.save()
      }
      context.out.integer(isNew ? 1 : 0)
    },
  },
  hget: {
    spec: [3, reads(1), 'readonly fast'],
    help: ['key field', 'Returns the value of a field.'],
    run: writeValues,
  },
  hmget: {
    spec: [-3, reads(1), 'readonly fast'],
    help: ['key field [field …]', 'Returns the values of several fields.'],
    run: (context) => {
      context.out.array(context.args.length)
      writeValues(context)
    },
  },
  hdel: {
    spec: [-3, writes(1), 'write fast'],
    help: ['key field [field …]', 'Deletes fields.'],
    event: 'hdel',
    run: (context) => {
      const hash = context.find(context.keys[0], 'hash')
      let count = 0
      for (const field of context.args) if (remove(hash, field)) count++
      if (count > 0) hash?.save()
      context.out.integer(count)
    },
  },
  hexists: {
    spec: [3, reads(1), 'readonly fast'],
    help: ['key field', 'Checks whether a field exists.'],
    run: (context) =>
      context.out.integer(fieldOf(context.find(context.keys[0], 'hash'), context.args[0]) === null ? 0 : 1),
  },
  hlen: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Counts the fields of a hash.'],
    run: (context) => context.out.integer(context.find(context.keys[0], 'hash')?.count ?? 0),
  },
  hstrlen: {
    spec: [3, reads(1), 'readonly fast'],
    help: ['key field', 'Returns the length of a field value.'],
    run: (context) => {
      context.out.integer(fieldOf(context.find(context.keys[0], 'hash'), context.args[0])?.length ?? 0)
    },
  },
  hgetall: {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Returns all fields and values.'],
    run: (context) => {
      const hash = context.find(context.keys[0], 'hash')
      context.out.map(hash?.count ?? 0)
      for (const entry of liveEntries(hash)) {
        writeMember(context, entry)
        context.out.bytes(entry.bytes, entry.valueStart, entry.end)
      }
    },
  },
  hkeys: {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Returns all field names.'],
    run: (context) => {
      const hash = context.find(context.keys[0], 'hash')
      context.out.array(hash?.count ?? 0)
      for (const entry of liveEntries(hash)) writeMember(context, entry)
    },
  },
  hvals: {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Returns all field values.'],
    run: (context) => {
      const hash = context.find(context.keys[0], 'hash')
      context.out.array(hash?.count ?? 0)
      for (const entry of liveEntries(hash)) context.out.bytes(entry.bytes, entry.valueStart, entry.end)
    },
  },
  hincrby: {
    spec: [4, writes(1), 'write denyoom fast'],
    help: ['key field increment', 'Increments a field by an integer.'],
    event: 'hincrby',
    run: (context) => {
      const step = context.exact(1)
      change(context, (value) => {
        const present = parseInteger(value)
        if (present === null) throw new ReplyError('ERR hash value is not an integer')
        const sum = addIntegers(present, step)
        if (sum === null) throw new ReplyError('ERR increment or decrement would overflow')
        context.out.integer(sum)
        return String(sum)
      })
    },
  },
  hincrbyfloat: {
    spec: [4, writes(1), 'write denyoom fast'],
    help: ['key field increment', 'Increments a field by a float.'],
    event: 'hincrbyfloat',
    run: (context) => {
      const step = context.text(1)
      if (/inf/i.test(step)) throw new ReplyError('ERR value is NaN or Infinity')
      if (addDecimals(step, '0') === null) throw new ReplyError(NO_FLOAT)
      change(context, (value) => {
        const sum = addDecimals(latin1(value, 0, Math.min(value.length, MAX_NUMBER_LENGTH + 1)), step)
        if (sum === null) throw new ReplyError('ERR hash value is not a float')
        if (sum === INFINITE) throw new ReplyError('ERR increment would produce NaN or Infinity')
        context.out.text(sum)
        return sum
      })
    },
  },
  hrandfield: {
    spec: [-2, reads(1), 'readonly'],
    help: ['key [count [WITHVALUES]]', 'Returns random fields.'],
    run: random,
  },
  hscan: {
    spec: [-3, reads(1), 'readonly'],
    help: ['key cursor [MATCH pattern] [COUNT count] [NOVALUES]', 'Iterates over the fields.'],
    run: (context) => {
      const hash = context.find(context.keys[0], 'hash')
      scan(
        context,
        hash?.elements,
        2,
        (entry) => context.out.bytes(entry.bytes, entry.valueStart, entry.end),
        (entry) => isLive(hash as Collection, entry),
      )
    },
  },
  hgetex: {
    spec: [-5, writes(1), 'write fast'],
    help: [
      'key [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST] FIELDS numfields ' +
        'field [field …]',
      'Returns field values and optionally changes their TTLs.',
    ],
    event: null,
    run: getEx,
  },
  hsetex: {
    spec: [-6, writes(1), 'write denyoom fast'],
    help: [
      'key [FNX | FXX] [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL] FIELDS ' +
        'numfields field value [field value …]',
      'Sets fields, optionally with a TTL.',
    ],
    event: 'hset',
    run: setEx,
  },
  hgetdel: {
    spec: [-5, writes(1), 'write fast'],
    help: ['key FIELDS numfields field [field …]', 'Deletes fields, and returns their values.'],
    event: 'hdel',
    run: (context) => {
      const hash = context.find(context.keys[0], 'hash')
      const fields = fieldsOf(context, 0)
      context.out.array(fields.length)
      let hasChanged = false
      for (const field of fields) {
        writeValue(context, hash, field)
        hasChanged = remove(hash, field) || hasChanged
      }
      if (hasChanged) hash?.save()
    },
  },
}

/** `HGETEX`: reads fields, and changes their TTLs. */
function getEx(context: CommandContext): void {
  const hash = context.find(context.keys[0], 'hash')
  const { fields, ttl, stays: persists } = fieldOptions(context, [], 'PERSIST')
  context.out.array(fields.length)
  let event: string | null = null
  for (const field of fields) {
    writeValue(context, hash, field)
    const key = memberKey(field)
    if (hash === null || liveValue(hash, key) === null) continue
    if (ttl === null && (!persists || fieldExpiry(hash, key) === 0)) continue
    const expiresAt = ttl === null ? 0 : expiryOf(context, hash, key, ttl)
    event = expiresAt === PASSED ? 'hdel' : ttl === null ? 'hpersist' : 'hexpire'
    if (expiresAt === PASSED) removeField(hash, key)
    else setFieldExpiry(hash, key, expiresAt, ttl === null ? 0 : context.nowMs)
  }
  if (event !== null) hash?.save(event)
}

/** `HSETEX`: sets fields together with their TTLs. */
function setEx(context: CommandContext): void {
  const { fields: given, condition, ttl, stays: keeps } = fieldOptions(context, ['FNX', 'FXX'], 'KEEPTTL')
  const hash = context.open(context.keys[0], 'hash')
  const fields = given.filter((_, i) => i % 2 === 0)
  const isMet = (field: Uint8Array) => (fieldOf(hash, field) !== null) === (condition === 'FXX')
  if (condition !== '' && !fields.every(isMet)) return context.out.integer(0)
  context.keyspace.events?.report(context.keys[0] as Uint8Array)
  let expiresAt = 0
  for (const [i, field] of fields.entries()) {
    const key = memberKey(field)
    if (ttl !== null) expiresAt = expiryOf(context, hash, key, ttl)
    if (expiresAt === PASSED) removeField(hash, key)
    else {
      put(hash, field, given[2 * i + 1] as Uint8Array, keeps || ttl !== null)
      if (ttl !== null) setFieldExpiry(hash, key, expiresAt, context.nowMs)
    }
  }
  if (hash.count === 0) context.keyspace.touch(context.keys[0] as Uint8Array)
  hash.save(expiresAt === PASSED ? 'hdel' : ttl === null ? null : 'hexpire')
  context.out.integer(1)
}

/** The value of a field as a view, valid until the hash changes; null if there is no such field. */
function fieldOf(hash: Collection | null, field: Uint8Array | undefined): Uint8Array | null {
  return liveValue(hash, memberKey(field as Uint8Array))
}

/** The entries of the fields that have not expired, in the order of the first tree. */
function liveEntries(hash: Collection | null): Iterable<Entry> {
  if (hash === null) return []
  if (expiredUntil(hash) === 0) return hash.elements.entries()
  const numbers = allocateRanks(hash.count).map((_, n) => n)
  return entriesAt(hash.elements, sortRanks(liveRanks(hash, numbers)))
}

/** Writes the values of the fields in the arguments. Searching a few fields in place avoids building a tree. */
function writeValues(context: CommandContext): void {
  const { keyspace, args } = context
  const { records } = keyspace
  const key = context.keys[0] as Uint8Array
  const record = keyspace.find(key, 0, key.length)
  const isCollection = record >= 0 && records.isCollection(record)
  const fields = isCollection ? fewFields(records.bytes(record), records.valueStart(record), FEW_FIELDS) : null
  if (fields === null) {
    const hash = context.find(key, 'hash', record)
    for (const field of args) writeValue(context, hash, field)
  } else for (const field of args) writePackedValue(context, fields, field)
}

function writePackedValue({ out }: CommandContext, { bytes, start, end }: Span, field: Uint8Array): void {
  const entry = new Entry()
  for (let at = start; at < end; at = entry.end) {
    entry.read(bytes, at, true)
    if (compareMetered(bytes, entry.keyStart + HASH_BYTES, entry.keyEnd, field, 0, field.length) === 0) {
      return out.bytes(bytes, entry.valueStart, entry.end)
    }
  }
  out.nothing()
}

function writeValue({ out }: CommandContext, hash: Collection | null, field: Uint8Array | undefined): void {
  const value = fieldOf(hash, field)
  if (value === null) out.nothing()
  else out.bytes(value)
}

/** Sets a field, and returns whether it is new. Its TTL is removed unless `keepsTtl` is true. */
function put(hash: Collection, field: Uint8Array, value: Uint8Array, keepsTtl = false): boolean {
  const key = memberKey(field)
  if (isExpired(hash, key)) removeField(hash, key)
  else if (hash.extra.length > 0 && !keepsTtl) setFieldExpiry(hash, key, 0)
  return hash.elements.put(key, entryOf(key, value))
}

/** Returns whether there was such a field. */
function remove(hash: Collection | null, field: Uint8Array): boolean {
  const key = memberKey(field)
  return hash !== null && !isExpired(hash, key) && removeField(hash, key)
}

/** Returns how many fields are new. */
function setAll(context: CommandContext, name: string): number {
  const { args } = context
  if (args.length % 2 === 1) throw new ReplyError(`ERR wrong number of arguments for '${name}' command`)
  const hash = context.open(context.keys[0], 'hash')
  let count = 0
  for (let at = 0; at < args.length; at += 2) {
    if (put(hash, args[at] as Uint8Array, args[at + 1] as Uint8Array)) count++
  }
  hash.save()
  return count
}

/** Replaces the value of the field in the first argument. A missing field counts as 0. */
function change(context: CommandContext, next: (value: Uint8Array) => string): void {
  const hash = context.open(context.keys[0], 'hash')
  const field = context.args[0] as Uint8Array
  put(hash, field, fromLatin1(next(fieldOf(hash, field) ?? ZERO)), true)
  hash.save()
}

const NO_RANGE = 'ERR value is out of range'

function random(context: CommandContext): void {
  const { out, args } = context
  const count = args.length > 0 ? context.number(0) : null
  const hasValues = args.length > 1
  if (args.length > 2 || (hasValues && context.word(1) !== 'WITHVALUES')) throw new ReplyError(SYNTAX)
  if (count !== null && Math.abs(count) > 2 ** 31) throw new ReplyError(NO_RANGE)
  const hash = context.find(context.keys[0], 'hash')
  if (hash === null) return count === null ? out.nothing() : out.array(0)
  const drawn = randomRanks(context, count ?? -1, hash.count)
  const ranks = liveRanks(hash, drawn)
  if (count === null) return writeMember(context, hash.elements.at(ranks[0] as number))
  if (hasValues) out.pairs(ranks.length)
  else out.array(ranks.length)
  for (const rank of ranks) {
    const entry = hash.elements.at(rank)
    if (hasValues) out.pair()
    writeMember(context, entry)
    if (hasValues) out.bytes(entry.value)
  }
}

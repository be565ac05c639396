import { fromLatin1, latin1 } from '../../consensus/execution/bytes.ts'
import { addDecimals, INFINITE, MAX_NUMBER_LENGTH } from '../strings.ts'
import type { Collection } from './collection.ts'
import { type Entry, entryOf } from './entries.ts'
import {
  expiryOf,
  fieldExpiry,
  fieldOptions,
  fieldsOf,
  isExpired,
  isLive,
  livePlaces,
  liveValue,
  PASSED,
  removeField,
  setFieldExpiry,
} from './field-ttls.ts'
import { memberKey, randomPlaces, scan, writeMember } from './members.ts'
import { expiredUntil } from './root.ts'
import { NO_FLOAT, type Operations, Refused, reads, SYNTAX, type Work, writes } from './work.ts'

const INTEGER = /^(0|-?[1-9]\d{0,18})$/

/** Hashes: fields with values. The key of an entry is that of its field as a member. */
export const HASHES: Operations = {
  hset: writes((work) => work.out.integer(setAll(work, 'hset'))),
  hmset: writes((work) => {
    setAll(work, 'hmset')
    work.out.ok()
  }),
  hsetnx: writes((work) => {
    const hash = work.open(work.keys[0], 'hash')
    const [field, value] = work.args as [Uint8Array, Uint8Array]
    const isNew = fieldOf(hash, field) === null
    if (isNew) {
      put(hash, field, value)
      hash.save()
    }
    work.out.integer(isNew ? 1 : 0)
  }),
  hget: reads((work) => writeValue(work, work.find(work.keys[0], 'hash'), work.args[0])),
  hmget: reads((work) => {
    const hash = work.find(work.keys[0], 'hash')
    work.out.array(work.args.length)
    for (const field of work.args) writeValue(work, hash, field)
  }),
  hdel: writes((work) => {
    const hash = work.find(work.keys[0], 'hash')
    let count = 0
    for (const field of work.args) if (remove(hash, field)) count++
    if (count > 0) hash?.save()
    work.out.integer(count)
  }),
  hexists: reads((work) => work.out.integer(fieldOf(work.find(work.keys[0], 'hash'), work.args[0]) === null ? 0 : 1)),
  hlen: reads((work) => work.out.integer(work.find(work.keys[0], 'hash')?.count ?? 0)),
  hstrlen: reads((work) => {
    work.out.integer(fieldOf(work.find(work.keys[0], 'hash'), work.args[0])?.length ?? 0)
  }),
  hgetall: reads((work) => {
    const hash = work.find(work.keys[0], 'hash')
    work.out.map(hash?.count ?? 0)
    for (const entry of liveEntries(work, hash)) {
      writeMember(work, entry)
      work.out.bytes(entry.value)
    }
  }),
  hkeys: reads((work) => {
    const hash = work.find(work.keys[0], 'hash')
    work.out.array(hash?.count ?? 0)
    for (const entry of liveEntries(work, hash)) writeMember(work, entry)
  }),
  hvals: reads((work) => {
    const hash = work.find(work.keys[0], 'hash')
    work.out.array(hash?.count ?? 0)
    for (const entry of liveEntries(work, hash)) work.out.bytes(entry.value)
  }),
  hincrby: writes((work) => {
    const step = work.integer(1)
    change(work, (text) => {
      if (!INTEGER.test(text)) throw new Refused('ERR hash value is not an integer')
      const sum = BigInt(text) + step
      if (sum !== BigInt.asIntN(64, sum)) throw new Refused('ERR increment or decrement would overflow')
      work.out.integer(sum)
      return String(sum)
    })
  }),
  hincrbyfloat: writes((work) => {
    const step = work.text(1)
    if (/inf/i.test(step)) throw new Refused('ERR value is NaN or Infinity')
    if (addDecimals(step, '0') === null) throw new Refused(NO_FLOAT)
    change(work, (text) => {
      const sum = addDecimals(text, step)
      if (sum === null) throw new Refused('ERR hash value is not a float')
      if (sum === INFINITE) throw new Refused('ERR increment would produce NaN or Infinity')
      work.out.text(sum)
      return sum
    })
  }),
  hrandfield: reads(random),
  hscan: reads((work) => {
    const hash = work.find(work.keys[0], 'hash')
    scan(
      work,
      hash?.elements,
      2,
      (entry) => work.out.bytes(entry.value),
      (entry) => isLive(work, hash as Collection, entry),
    )
  }),
  hgetex: writes(getEx),
  hsetex: writes(setEx),
  hgetdel: writes((work) => {
    const hash = work.find(work.keys[0], 'hash')
    const fields = fieldsOf(work, 0)
    work.out.array(fields.length)
    let hasChanged = false
    for (const field of fields) {
      writeValue(work, hash, field)
      hasChanged = remove(hash, field) || hasChanged
    }
    if (hasChanged) hash?.save()
  }),
}

/** Reads fields, and changes when they end. */
function getEx(work: Work): void {
  const hash = work.find(work.keys[0], 'hash')
  const { fields, ttl, stays: persists } = fieldOptions(work, [], 'PERSIST')
  work.out.array(fields.length)
  let hasChanged = false
  for (const field of fields) {
    writeValue(work, hash, field)
    const key = memberKey(field)
    if (hash === null || liveValue(hash, key) === null) continue
    if (ttl === null && (!persists || fieldExpiry(hash, key) === 0)) continue
    hasChanged = true
    const expiresAt = ttl === null ? 0 : expiryOf(work, hash, key, ttl)
    if (expiresAt === PASSED) removeField(hash, key)
    else setFieldExpiry(hash, key, expiresAt, ttl === null ? 0 : work.nowMs)
  }
  if (hasChanged) hash?.save()
}

/** Sets fields together with when they end. */
function setEx(work: Work): void {
  const { fields: given, condition, ttl, stays: keeps } = fieldOptions(work, ['FNX', 'FXX'], 'KEEPTTL')
  const hash = work.open(work.keys[0], 'hash')
  const fields = given.filter((_, i) => i % 2 === 0)
  const isMet = (field: Uint8Array) => (fieldOf(hash, field) !== null) === (condition === 'FXX')
  if (condition !== '' && !fields.every(isMet)) return work.out.integer(0)
  for (const [i, field] of fields.entries()) {
    const key = memberKey(field)
    const expiresAt = ttl === null ? 0 : expiryOf(work, hash, key, ttl)
    if (expiresAt === PASSED) removeField(hash, key)
    else {
      put(hash, field, given[2 * i + 1] as Uint8Array, keeps || ttl !== null)
      if (ttl !== null) setFieldExpiry(hash, key, expiresAt, work.nowMs)
    }
  }
  hash.save()
  work.out.integer(1)
}

/** A view, valid until the hash changes; null if there is no such field. */
function fieldOf(hash: Collection | null, field: Uint8Array | undefined): Uint8Array | null {
  return liveValue(hash, memberKey(field as Uint8Array))
}

/** The entries of the fields that have not expired, in the order of the first tree. */
function liveEntries(work: Work, hash: Collection | null): Iterable<Entry> {
  if (hash === null) return []
  return expiredUntil(hash) === 0 ? hash.elements.entries() : withoutExpired(work, hash)
}

function* withoutExpired(work: Work, hash: Collection): Iterable<Entry> {
  const all = Array.from({ length: hash.count }, (_, n) => n)
  for (const place of livePlaces(work, hash, all).sort((a, b) => a - b)) yield hash.elements.at(place)
}

function writeValue({ out }: Work, hash: Collection | null, field: Uint8Array | undefined): void {
  const value = fieldOf(hash, field)
  if (value === null) out.nothing()
  else out.bytes(value)
}

/** Returns whether the field is new. Its lifetime ends, unless it is kept. */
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
function setAll(work: Work, name: string): number {
  const { args } = work
  if (args.length % 2 === 1) throw new Refused(`ERR wrong number of arguments for '${name}' command`)
  const hash = work.open(work.keys[0], 'hash')
  let count = 0
  for (let at = 0; at < args.length; at += 2) {
    if (put(hash, args[at] as Uint8Array, args[at + 1] as Uint8Array)) count++
  }
  hash.save()
  return count
}

/** Replaces the value of the field that is the first argument; without one it is 0. */
function change(work: Work, next: (text: string) => string): void {
  const hash = work.open(work.keys[0], 'hash')
  const field = work.args[0] as Uint8Array
  const value = fieldOf(hash, field)
  const text = value === null ? '0' : latin1(value.subarray(0, MAX_NUMBER_LENGTH + 1))
  put(hash, field, fromLatin1(next(text)), true)
  hash.save()
}

const NO_RANGE = 'ERR value is out of range'

function random(work: Work): void {
  const { out, args } = work
  const count = args.length > 0 ? work.number(0) : null
  const hasValues = args.length > 1
  if (args.length > 2 || (hasValues && work.word(1) !== 'WITHVALUES')) throw new Refused(SYNTAX)
  if (count !== null && Math.abs(count) > 2 ** 31) throw new Refused(NO_RANGE)
  const hash = work.find(work.keys[0], 'hash')
  if (hash === null) return count === null ? out.nothing() : out.array(0)
  const drawn = count === null ? [work.random(hash.count)] : randomPlaces(work, count, hash.count)
  const places = livePlaces(work, hash, drawn)
  if (count === null) return writeMember(work, hash.elements.at(places[0] as number))
  if (hasValues) out.pairs(places.length)
  else out.array(places.length)
  for (const place of places) {
    const entry = hash.elements.at(place)
    if (hasValues) out.pair()
    writeMember(work, entry)
    if (hasValues) out.bytes(entry.value)
  }
}

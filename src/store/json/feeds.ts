// A feed is a Redis stream. The ID of an entry is `SEQ-MARK`: the number of its event, and a hash of that event, its
// time and the previous mark. Its fields are `json`, the event, and `after`, the previous mark (0 for the first event).
//
// So an ID identifies the whole history up to its event, and a consumer notices if a deletion or a restore has reused
// its number. A stream keeps its last ID when it is trimmed, so the chain continues.

import { fromLatin1, writeU32, writeU64 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { meter } from '../base/meter.ts'
import { scratch } from '../base/spans.ts'
import { murmurHash64A } from '../commands/hyperloglogs/murmur.ts'
import { Stream } from '../commands/streams/stream.ts'
import { addEntry } from '../commands/streams/stream-entries.ts'
import { ID_BYTES } from '../commands/streams/stream-ids.ts'
import { declareKey } from '../encoding/namespaces.ts'
import { Collection } from '../keyspace/collection.ts'
import { timeAt, timeBytes } from '../keyspace/collection-root.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { unknownTime } from './context.ts'
import { quoted } from './text.ts'

/** The cost of an append beyond that of its bytes and its tree, in ns. */
const APPEND_WORK = 2000

/** A mark has 53 bits, so that it is a safe integer. */
const DROPPED_BITS = 11

const JSON_FIELD = fromLatin1('json')
const AFTER_FIELD = fromLatin1('after')

/**
 * Appends an event, which is JSON text, and returns its number. Throws an `EpaxosError` with code `wrong_type` or
 * `clock` before it changes anything.
 *
 * @param stampMs the stamp of the call, in ms since 1970; 0 if its replica did not know the agreed time
 */
export function appendEvent(keyspace: Keyspace, key: Uint8Array, event: Uint8Array, stampMs: number): number {
  meter.spend(APPEND_WORK)
  scratch.clear()
  const stream = openFeed(keyspace, key)
  if (stampMs === 0) throw unknownTime()
  const [seq, after] = [stream.added + 1, timeAt(stream.last, ID_BYTES / 2)]
  const stampUs = 1000 * stampMs
  // A feed that is deleted and begun again within one ms must get other marks too.
  const timeUs =
    seq > 1 ? stampUs : keyspace.times.draw({ stampUs, stepUs: 1, declare: (keys) => declareKey(keys, true, key) })
  const id = timeBytes(seq, ID_BYTES)
  id.set(timeBytes(markOf(after, timeUs, event)), ID_BYTES / 2)
  keyspace.events?.declare('xadd')
  addEntry(stream, id, [JSON_FIELD, event, AFTER_FIELD, fromLatin1(`${after}`)])
  stream.save()
  meter.releaseScratch()
  return seq
}

function openFeed(keyspace: Keyspace, key: Uint8Array): Stream {
  const record = keyspace.find(key, 0, key.length)
  if (record < 0) return new Stream(Collection.make(keyspace, key, 'stream'))
  if (keyspace.records.isCollection(record)) {
    keyspace.preserve(record)
    const collection = Collection.of(keyspace, key, record)
    const stream = collection.type === 'stream' ? new Stream(collection) : null
    if (stream !== null && timeAt(stream.last) === stream.added) return stream
  }
  throw new EpaxosError(ErrorCode.wrongType, `the key ${quoted(key)} holds no feed, or XADD or XSETID has changed it`)
}

const hashed = new Uint8Array(24)

function markOf(after: number, timeUs: number, event: Uint8Array): number {
  const ofEvent = murmurHash64A(event, 0)
  writeU32(hashed, 0, ofEvent.low)
  writeU32(hashed, 4, ofEvent.high)
  writeU64(hashed, 8, after)
  writeU64(hashed, 16, timeUs)
  const { high, low } = murmurHash64A(hashed, 0)
  return (high >>> DROPPED_BITS) * 2 ** 32 + (low >>> 0)
}

import { readU16 } from '../../core/base/bytes.ts'
import { Code, ITEM_HEADER_BYTES } from '../encoding/commands.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { isString, stringLength } from '../keyspace/paged-string.ts'

/** The commands whose work depends only on their size, and on the value that they replace. */
const STRING_WRITES: ReadonlySet<number | undefined> = new Set([
  Code.put,
  Code.set,
  Code.delete,
  Code.increment,
  Code.add,
  Code.compareAndSet,
])

const MAX_SHORT_BYTES = 16 << 10

/** See `KeyspaceSupport.isShort`. A write that replaces a collection, even a flushed one, must free its elements. */
export function isShortWrite(keys: Keyspace, bytes: Uint8Array, start: number, end: number): boolean {
  if (!STRING_WRITES.has(bytes[start]) || end - start > MAX_SHORT_BYTES) return false
  const keyStart = start + ITEM_HEADER_BYTES
  const keyEnd = keyStart + readU16(bytes, start + 2)
  const keyspace = keys.keyspaceFor(bytes, keyStart, keyEnd)
  const entry = keyspace.find(bytes, keyStart, keyEnd)
  if (entry < 0) return keyspace.flushed === null
  return isString(keyspace.records, entry) && stringLength(keyspace.records, entry) <= MAX_SHORT_BYTES
}

import { readU16, readU32, readU64 } from '../../consensus/execution/bytes.ts'
import { DATABASE_SHIFT, FLAGS_AT, NAME_AT, VERSION_MASK, WIDE } from '../collection-command.ts'
import { ITEM_HEADER_BYTES, MAX_KEY_BYTES, MAX_VALUE_BYTES, TIME_BYTES } from '../commands.ts'
import { DATABASES } from '../databases.ts'
import type { DataCommand, Row } from './row.ts'
import { ROWS_BY_NAME } from './table.ts'

// Decodes the items that ../collection-command.ts builds. It is separate so that clients do not import the handlers.

/** The row that the item at `start` names; undefined if there is none. The rest of the item is not validated. */
export function rowAt(bytes: Uint8Array, start: number): Row | undefined {
  return rowInPayload(bytes, start + ITEM_HEADER_BYTES + readU16(bytes, start + 2))
}

function rowInPayload(bytes: Uint8Array, payload: number): Row | undefined {
  const nameStart = payload + NAME_AT
  return ROWS_BY_NAME.find(bytes, nameStart, nameStart + (bytes[nameStart - 1] ?? 0))
}

/**
 * Parses an item with the key `bytes[keyStart, keyEnd)` and the payload `bytes[keyEnd, end)` into views. Returns null
 * if it is malformed, or its row does not accept so many keys and arguments.
 */
export function readDataCommand(bytes: Uint8Array, keyStart: number, keyEnd: number, end: number): DataCommand | null {
  const row = rowInPayload(bytes, keyEnd)
  if (row === undefined) return null
  const flags = bytes[keyEnd + FLAGS_AT] as number
  const version = flags & VERSION_MASK
  const database = (flags & ~WIDE) >>> DATABASE_SHIFT
  let at = keyEnd + NAME_AT + row.name.length + 4
  if (at > end || (version !== 2 && version !== 3) || database >= DATABASES) return null
  const keys = keyStart === keyEnd ? [] : [bytes.subarray(keyStart, keyEnd)]
  for (let left = readU32(bytes, at - 4); left > 0; left--) {
    const from = at + 2
    at = from + readU16(bytes, at)
    if (at > end || at === from || at - from > MAX_KEY_BYTES) return null
    keys.push(bytes.subarray(from, at))
  }
  const args = new Array<Uint8Array>(countArguments(bytes, at, end))
  for (let i = 0; i < args.length; i++) {
    const from = at + 4
    at = from + readU32(bytes, at)
    if (at - from > MAX_VALUE_BYTES) return null
    args[i] = bytes.subarray(from, at)
  }
  if (at !== end || !row.accepts(keys.length, args.length)) return null
  return {
    row,
    keys,
    args,
    isWide: (flags & WIDE) !== 0 || row.keys.all !== null,
    database,
    version,
    roles: null,
    nowMs: readU64(bytes, keyEnd),
    seed: [readU32(bytes, keyEnd + TIME_BYTES), readU32(bytes, keyEnd + TIME_BYTES + 4)],
  }
}

/** Counting first lets the array of arguments be allocated once. */
function countArguments(bytes: Uint8Array, start: number, end: number): number {
  let count = 0
  for (let at = start; at + 4 <= end; at += 4 + readU32(bytes, at)) count++
  return count
}

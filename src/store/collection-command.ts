import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { latin1, readU16, readU32, readU64, writeU16, writeU32 } from '../consensus/execution/bytes.ts'
import {
  type Bytes,
  Code,
  ITEM_HEADER_BYTES,
  keyBytesOf,
  MAX_KEY_BYTES,
  MAX_VALUE_BYTES,
  SEED_BYTES,
  TIME_BYTES,
  valueBytes,
} from './commands.ts'

/**
 * The payload of a collection command, little-endian:
 * - the time and a random seed, both filled in by the replica that receives the command
 * - `u8 version`: the RESP version of the reply, with the flag {@link EVERYTHING}
 * - `u8 length, name`: the name of the Redis command
 * - `u16 count` of the remaining keys, and `u16 length, key` for each
 * - `u32 length, argument` for each remaining argument
 */
const VERSION_AT = TIME_BYTES + SEED_BYTES
const NAME_AT = VERSION_AT + 2

/** Flag: the command may read any key. */
const EVERYTHING = 0x80

export interface CollectionCommand {
  /** The name in lower case; `container|name` for a subcommand. */
  readonly name: string
  readonly version: 2 | 3
  readonly isWide: boolean
  /** All keys except the first, which is the key of the item. */
  readonly others: readonly Uint8Array[]
  readonly args: readonly Uint8Array[]
  /** The time in ms since 1970; 0 if the receiving replica did not know the agreed time. */
  readonly nowMs: number
  readonly seed: readonly [number, number]
}

/**
 * Builds a Redis command on hashes, lists, sets, sorted sets or streams. Its result is the RESP reply that Redis would
 * send.
 *
 * @param name the Redis name, for example `hset`; `container|name` for a subcommand
 * @param keys at least one
 * @param args all other arguments, in order
 * @param isWide the command may also read other keys, so it interferes with all commands
 * @throws EpaxosError `bad_command` or `too_large`, as the other builders do
 */
export function collectionCommand(
  name: string,
  keys: readonly Bytes[],
  args: readonly Bytes[] = [],
  version: 2 | 3 = 3,
  isWide = false,
): Uint8Array {
  const [first = '', ...others] = keys
  const otherBytes = others.map(keyBytesOf)
  const argBytes = args.map(valueBytes)
  if (others.length > 0xffff)
    throw new EpaxosError(ErrorCode.tooLarge, 'too many keys in a command: the limit is 65536')
  const key = keyBytesOf(first)
  const start = ITEM_HEADER_BYTES + key.length
  let size = start + NAME_AT + name.length + 2
  for (const { length } of otherBytes) size += 2 + length
  for (const { length } of argBytes) size += 4 + length
  const bytes = allocate(size)
  bytes[0] = Code.collection
  writeU16(bytes, 2, key.length)
  bytes.set(key, ITEM_HEADER_BYTES)
  bytes[start + VERSION_AT] = version | (isWide ? EVERYTHING : 0)
  bytes[start + VERSION_AT + 1] = name.length
  let at = start + NAME_AT
  for (let i = 0; i < name.length; i++) bytes[at++] = name.charCodeAt(i)
  writeU16(bytes, at, others.length)
  at += 2
  for (const other of otherBytes) {
    writeU16(bytes, at, other.length)
    bytes.set(other, at + 2)
    at += 2 + other.length
  }
  for (const arg of argBytes) {
    writeU32(bytes, at, arg.length)
    bytes.set(arg, at + 4)
    at += 4 + arg.length
  }
  return bytes
}

const POOL_BYTES = 8192
let pool = new ArrayBuffer(0)
let pooledBytes = 0

/** Returns zeroed bytes. Short commands share a pool, because an allocation takes longer than most commands do. */
function allocate(size: number): Uint8Array {
  if (size > POOL_BYTES / 2) return new Uint8Array(size)
  if (pooledBytes + size > pool.byteLength) {
    pool = new ArrayBuffer(POOL_BYTES)
    pooledBytes = 0
  }
  pooledBytes += size
  return new Uint8Array(pool, pooledBytes - size, size)
}

/** Parses the payload `bytes[start, end)` into views; null if it is malformed. The name is not validated. */
export function readCollectionCommand(bytes: Uint8Array, start: number, end: number): CollectionCommand | null {
  const nameStart = start + NAME_AT
  const nameEnd = nameStart + (bytes[nameStart - 1] as number)
  const flags = bytes[start + VERSION_AT] as number
  const version = flags & ~EVERYTHING
  if (nameEnd + 2 > end || (version !== 2 && version !== 3)) return null
  const others: Uint8Array[] = []
  const args: Uint8Array[] = []
  let at = nameEnd + 2
  for (let left = readU16(bytes, nameEnd); left > 0 && at + 2 <= end; left--) {
    const from = at + 2
    at = from + readU16(bytes, at)
    if (at === from || at - from > MAX_KEY_BYTES) return null
    others.push(bytes.subarray(from, at))
  }
  while (at + 4 <= end) {
    const from = at + 4
    at = from + readU32(bytes, at)
    if (at - from > MAX_VALUE_BYTES) return null
    args.push(bytes.subarray(from, at))
  }
  if (at !== end) return null
  return {
    name: latin1(bytes, nameStart, nameEnd),
    version,
    isWide: (flags & EVERYTHING) !== 0,
    others,
    args,
    nowMs: readU64(bytes, start),
    seed: [readU32(bytes, start + 8), readU32(bytes, start + 12)],
  }
}

/** Whether the payload at `start` belongs to the command with this name. */
export function hasName(bytes: Uint8Array, start: number, name: string): boolean {
  const nameStart = start + NAME_AT
  return bytes[nameStart - 1] === name.length && latin1(bytes, nameStart, nameStart + name.length) === name
}

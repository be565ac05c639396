import { writeU16, writeU32 } from '../../core/base/bytes.ts'
import {
  type Bytes,
  Code,
  EMPTY,
  ITEM_HEADER_BYTES,
  keyBytesOf,
  SEED_BYTES,
  TIME_BYTES,
  valueBytes,
} from './commands.ts'

/**
 * The payload of a data command, little-endian. The key of the item is its first key, and empty if it has none.
 * - the time and a random seed, both filled in by the replica that receives the command
 * - `u8 flags`: the RESP version of the reply, the database, and {@link WIDE}
 * - `u8 length, name`: the name of the Redis command
 * - `u32 count` of the remaining keys, and `u16 length, key` for each
 * - `u32 length, argument` for each remaining argument
 */
export const FLAGS_AT: number = TIME_BYTES + SEED_BYTES
export const NAME_AT: number = FLAGS_AT + 2

export const VERSION_MASK = 3
export const DATABASE_SHIFT = 2
/** The command may read any key. */
export const WIDE = 0x80

/**
 * Builds a Redis data command (commands/command-table.ts). Its result is the RESP reply that Redis would send.
 *
 * @param name the Redis name, for example `hset`; `container|name` for a subcommand
 * @param keys keys of the store, in the order in which the handler expects them
 * @param args all other arguments, in order
 * @param isWide the command may also read other keys, so it interferes with all commands
 * @param database matters only to commands on a whole database
 * @throws EpaxosError `bad_command` or `too_large`, as the other builders do
 */
export function dataCommand(
  name: string,
  keys: readonly Bytes[],
  args: readonly Bytes[] = [],
  version: 2 | 3 = 3,
  isWide = false,
  database = 0,
): Uint8Array {
  const keyBytes = keys.map(keyBytesOf)
  const argBytes = args.map(valueBytes)
  const key = keyBytes.shift() ?? EMPTY
  const start = ITEM_HEADER_BYTES + key.length
  let size = start + NAME_AT + name.length + 4
  for (const { length } of keyBytes) size += 2 + length
  for (const { length } of argBytes) size += 4 + length
  const bytes = allocate(size)
  bytes[0] = Code.data
  writeU16(bytes, 2, key.length)
  bytes.set(key, ITEM_HEADER_BYTES)
  bytes[start + FLAGS_AT] = version | (database << DATABASE_SHIFT) | (isWide ? WIDE : 0)
  bytes[start + NAME_AT - 1] = name.length
  let at = start + NAME_AT
  for (let i = 0; i < name.length; i++) bytes[at++] = name.charCodeAt(i)
  writeU32(bytes, at, keyBytes.length)
  at += 4
  for (const other of keyBytes) {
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
export function allocate(size: number): Uint8Array {
  if (size > POOL_BYTES / 2) return new Uint8Array(size)
  if (pooledBytes + size > pool.byteLength) {
    pool = new ArrayBuffer(POOL_BYTES)
    pooledBytes = 0
  }
  pooledBytes += size
  return new Uint8Array(pool, pooledBytes - size, size)
}

import { isReserved } from './reserved-keys.ts'

/** Keys of the databases 1 to 15 start with this byte and the database number. */
export const DATABASE_MARK = 0xff

export const DATABASES = 16

/**
 * Maps a key of a Redis database to a key of the store. Keys of database 0 are stored unchanged, except for three
 * ambiguous kinds, which are prefixed with {@link DATABASE_MARK} and 0: the empty key, keys that start with that mark,
 * and keys with a reserved prefix. So no Redis command can name the key of a lock.
 */
export function storedKey(database: number, key: Uint8Array): Uint8Array {
  if (database === 0 && key.length > 0 && key[0] !== DATABASE_MARK && !isReserved(key)) return key
  const stored = new Uint8Array(2 + key.length)
  stored[0] = DATABASE_MARK
  stored[1] = database
  stored.set(key, 2)
  return stored
}

/** Where the name of the stored key `bytes[start, end)` starts: after the mark, if that escapes a reserved prefix. */
export function nameStart(bytes: Uint8Array, start: number, end: number): number {
  return bytes[start] === DATABASE_MARK && bytes[start + 1] === 0 && isReserved(bytes, start + 2, end)
    ? start + 2
    : start
}

/** Whether {@link storedKey} maps some Redis key to `bytes[start, end)`. HTTP and the library can write any key. */
export function hasRedisName(bytes: Uint8Array, start: number, end: number): boolean {
  if (bytes[start] !== DATABASE_MARK) return true
  const [database, name] = [bytes[start + 1] as number, start + 2]
  if (name > end || database >= DATABASES) return false
  return database > 0 || name === end || bytes[name] === DATABASE_MARK || isReserved(bytes, name, end)
}

/** The prefix of the marked keys of a database, or of all marked keys if `database` is null. */
export function databasePrefix(database: number | null): Uint8Array {
  return database === null ? Uint8Array.of(DATABASE_MARK) : Uint8Array.of(DATABASE_MARK, database)
}

/** The database of the stored key `bytes[start, end)`. HTTP clients can write keys whose number is no database's. */
export function databaseAt(bytes: Uint8Array, start: number, end: number): number {
  return bytes[start] === DATABASE_MARK && end - start > 1 ? (bytes[start + 1] as number) : 0
}

/** Whether a stored key with this prefix can belong to the database. */
export function mayBeIn(database: number, prefix: Uint8Array): boolean {
  if (prefix.length === 0 || (prefix.length === 1 && prefix[0] === DATABASE_MARK)) return true
  return databaseAt(prefix, 0, prefix.length) === database && !isReserved(prefix)
}

/** Splits a key of the store into its database and its key in that database. */
export function databaseOf(stored: Uint8Array): [database: number, key: Uint8Array] {
  return stored[0] === DATABASE_MARK ? [stored[1] ?? 0, stored.subarray(2)] : [0, stored]
}

/** Maps a key of the store to its key in `database`; null if it belongs to another database. */
export function shownKey(database: number, stored: Uint8Array): Uint8Array | null {
  if (stored[0] !== DATABASE_MARK) return database === 0 ? stored : null
  return stored[1] === database ? stored.subarray(2) : null
}

/**
 * The number of keys in each database.
 * @param marked the counts of `Keyspace.marked`
 */
export function databaseSizes(all: number, marked: ArrayLike<number>): number[] {
  const sizes = [all]
  // Database 0 has the keys without a mark, and those with the mark 0.
  for (let mark = 1; mark < marked.length; mark++) {
    sizes[0] = (sizes[0] as number) - (marked[mark] as number)
    if (mark < DATABASES) sizes.push(marked[mark] as number)
  }
  return sizes
}

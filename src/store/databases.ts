import { isReserved } from './reserved-keys.ts'

/** Keys of the databases 1 to 15 begin with this byte and the number of the database. */
const MARK = 0xff

export const DATABASES = 16

/**
 * The key of the store that stands for a key of a database. Database 0 has the keys as they are. Three kinds of its
 * keys would be taken for something else: the empty one, those that begin with {@link MARK}, and those with a reserved
 * prefix; MARK and 0 stand before them. So no Redis command can name the key of a lock.
 */
export function storedKey(database: number, key: Uint8Array): Uint8Array {
  if (database === 0 && key.length > 0 && key[0] !== MARK && !isReserved(key)) return key
  const stored = new Uint8Array(2 + key.length)
  stored[0] = MARK
  stored[1] = database
  stored.set(key, 2)
  return stored
}

/** Where the name of the stored key `bytes[start, end)` begins: after the mark, if that escapes a reserved prefix. */
export function nameStart(bytes: Uint8Array, start: number, end: number): number {
  return bytes[start] === MARK && bytes[start + 1] === 0 && isReserved(bytes, start + 2, end) ? start + 2 : start
}

/** How the marked keys of a database begin; null for all marked keys. */
export function databasePrefix(database: number | null): Uint8Array {
  return database === null ? Uint8Array.of(MARK) : Uint8Array.of(MARK, database)
}

/** The database of a key of the store, and the key in it. */
export function databaseOf(stored: Uint8Array): [database: number, key: Uint8Array] {
  return stored[0] === MARK ? [stored[1] ?? 0, stored.subarray(2)] : [0, stored]
}

/** The key of a database that a key of the store stands for; null if it belongs to another database. */
export function shownKey(database: number, stored: Uint8Array): Uint8Array | null {
  if (stored[0] !== MARK) return database === 0 ? stored : null
  return stored[1] === database ? stored.subarray(2) : null
}

import { equalBytes, fromLatin1 } from '../../core/base/bytes.ts'

/**
 * The prefixes of the reserved keyspace, which holds locks, elections and their fencing tokens. The store keeps these
 * keys in a keyspace of their own (`Keyspace.reserved`), so an operation on "all keys" cannot reach them.
 *
 * The key that equals a prefix holds the token floor: an increment of any key with that prefix starts at or above it.
 */
export const RESERVED_PREFIXES = ['locks/', 'leaders/'] as const

const PREFIXES: readonly Uint8Array[] = RESERVED_PREFIXES.map((prefix) => fromLatin1(prefix))

/** Every prefix starts with this letter, so one comparison rules out most keys without a call. */
export const RESERVED_FIRST_BYTE = 'l'.charCodeAt(0)

/** The reserved prefix with which `bytes[start, end)` starts; null for an ordinary key. */
export function reservedPrefixOf(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array | null {
  if (bytes[start] !== RESERVED_FIRST_BYTE) return null
  for (const prefix of PREFIXES) {
    const { length } = prefix
    if (end - start >= length && equalBytes(bytes, start, start + length, prefix, 0, length)) return prefix
  }
  return null
}

/** Whether the key or prefix `bytes[start, end)` is in the reserved keyspace. */
export function isReserved(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  return reservedPrefixOf(bytes, start, end) !== null
}

import { keyText } from '../../../consensus/trace/key-text.ts'
import { databaseOf, hasRedisName } from '../../../store/encoding/databases.ts'

const MAX_KEY_CHARACTERS = 512

/** Decodes a key or value of a JSON response, which is either text or base64. */
export function bytesOf(text: string | undefined, base64 = ''): Uint8Array {
  if (text !== undefined) return new TextEncoder().encode(text)
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0))
}

/** The path of a key under a route. Throws an `Error` for keys that a browser would normalize as path segments. */
export function pathOf(route: 'kv' | 'browse', key: Uint8Array): string {
  const codes = percentEncoded(key)
  if (/^(%2e){1,2}$/.test(codes)) throw new Error('A browser cannot open the keys “.” and “..”: use epaxos get.')
  return `/${route}/${codes}`
}

export function percentEncoded(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => `%${byte.toString(16).padStart(2, '0')}`).join('')
}

/** Splits a stored key into its Redis database and its name there. A key of database 0 stays as it is stored. */
export function locate(key: Uint8Array): [database: number, name: Uint8Array] {
  const [database, name] = databaseOf(key)
  return database > 0 && hasRedisName(key, 0, key.length) ? [database, name] : [0, key]
}

/** Formats a stored key: `cart`, or `cart (database 3)`. */
export function keyLabel(key: Uint8Array): string {
  const [database, name] = locate(key)
  return `${keyText(name, MAX_KEY_CHARACTERS)}${database === 0 ? '' : ` (database ${database})`}`
}

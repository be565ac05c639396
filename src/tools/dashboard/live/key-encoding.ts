/** Decodes a key or value of a JSON response, which is either text or base64. */
export function bytesOf(text: string | undefined, base64 = ''): Uint8Array {
  if (text !== undefined) return new TextEncoder().encode(text)
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0))
}

/** The path of a key under a route. Throws an `Error` for keys that a browser would normalize as path segments. */
export function pathOf(route: 'kv' | 'browse', key: Uint8Array): string {
  const codes = Array.from(key, (byte) => `%${byte.toString(16).padStart(2, '0')}`).join('')
  if (/^(%2e){1,2}$/.test(codes)) throw new Error('A browser cannot open the keys “.” and “..”: use epaxos get.')
  return `/${route}/${codes}`
}

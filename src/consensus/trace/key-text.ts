const MAX_KEY_CHARACTERS = 24

const decoder = new TextDecoder()

/** Formats a key as one short line. Invalid UTF-8 and invisible characters are percent-encoded: `%0A`. */
export function keyText(bytes: Uint8Array, maxCharacters = MAX_KEY_CHARACTERS): string {
  const first = bytes.subarray(0, 4 * maxCharacters)
  const characters = [...decoder.decode(first)]
  const isText = !characters.slice(0, maxCharacters).includes('�')
  const shown = [...(isText ? characters.map(characterText) : Array.from(first, byteText)).join('')]
  if (shown.length <= maxCharacters) return shown.join('')
  // Do not cut an escape sequence in two.
  return `${shown
    .slice(0, maxCharacters - 1)
    .join('')
    .replace(/%[\dA-F]?$/, '')}…`
}

function characterText(character: string): string {
  return /[\p{C}\p{Z}]/u.test(character) && character !== ' ' ? encodeURIComponent(character) : character
}

function byteText(byte: number): string {
  const isPrintable = byte > 0x20 && byte < 0x7f
  return isPrintable ? String.fromCharCode(byte) : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`
}

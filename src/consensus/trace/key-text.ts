const MAX_KEY_CHARACTERS = 24

const decoder = new TextDecoder()

/** A key for people: one short line. What is no text, or would not show, stands there as in a URL: `%0A`. */
export function keyText(bytes: Uint8Array, most = MAX_KEY_CHARACTERS): string {
  const first = bytes.subarray(0, 4 * most)
  const characters = [...decoder.decode(first)]
  const isText = !characters.slice(0, most).includes('�')
  const shown = [...(isText ? characters.map(characterText) : Array.from(first, byteText)).join('')]
  if (shown.length <= most) return shown.join('')
  // No `%0A` is cut in two.
  return `${shown
    .slice(0, most - 1)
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

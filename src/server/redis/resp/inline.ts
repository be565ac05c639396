const QUOTE = 0x22
const APOSTROPHE = 0x27
const BACKSLASH = 0x5c

const ESCAPES: Readonly<Record<string, number>> = { n: 0x0a, r: 0x0d, t: 0x09, b: 0x08, a: 0x07 }

/**
 * Splits an inline command into words: `"…"` supports escapes such as `\n` and `\x1f`, and `'…'` supports `\'`. Returns
 * null if a quote is not closed, or is not followed by white space.
 */
export function splitLine(line: Buffer): Buffer[] | null {
  const words: Buffer[] = []
  let at = 0
  for (;;) {
    while (isSpace(line[at])) at++
    if (at >= line.length) return words
    const word: number[] = []
    const quote = line[at]
    if (quote !== QUOTE && quote !== APOSTROPHE) {
      const first = at
      while (at < line.length && !isSpace(line[at]) && line[at] !== QUOTE && line[at] !== APOSTROPHE) at++
      // A quote within a word begins a quoted part of it.
      if (at >= line.length || isSpace(line[at])) {
        words.push(line.subarray(first, at))
        continue
      }
      word.push(...line.subarray(first, at))
    }
    const end = readQuoted(line, at, word)
    if (end < 0) return null
    words.push(Buffer.from(word))
    at = end
  }
}

/** Appends the quoted text at `at` to `word`; returns the offset after it, or -1 if it is not properly closed. */
function readQuoted(line: Buffer, at: number, word: number[]): number {
  const quote = line[at]
  for (let i = at + 1; i < line.length; i++) {
    const byte = line[i] as number
    if (byte === quote) return i + 1 === line.length || isSpace(line[i + 1]) ? i + 1 : -1
    if (byte !== BACKSLASH || i + 1 === line.length) word.push(byte)
    else if (quote === APOSTROPHE) {
      if (line[i + 1] === APOSTROPHE) i++
      word.push(line[i] as number)
    } else {
      const hex = /^x([\da-f]{2})/i.exec(line.toString('latin1', i + 1, i + 4))?.[1]
      if (hex === undefined) word.push(ESCAPES[String.fromCharCode(line[++i] as number)] ?? (line[i] as number))
      else {
        word.push(Number.parseInt(hex, 16))
        i += 3
      }
    }
  }
  return -1
}

function isSpace(byte: number | undefined): boolean {
  return byte === 0x20 || (byte !== undefined && byte >= 0x09 && byte <= 0x0d) || byte === 0
}

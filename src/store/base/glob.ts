import { meter } from './meter.ts'

/** The cost of comparing one byte of a pattern with one byte of a text, in ns. */
const STEP_WORK = 10

const STAR = 0x2a
const QUESTION = 0x3f
const OPEN = 0x5b
const CLOSE = 0x5d
const CARET = 0x5e
const MINUS = 0x2d
const BACKSLASH = 0x5c

const lower = (byte: number) => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte)
const same = (byte: number) => byte

/**
 * Whether the whole text matches a Redis glob pattern: `*`, `?`, `[a-z]`, `[^a]`, and `\` as the escape character. The
 * running time is proportional to the text length times {@link effortOf} the pattern, plus both lengths. Within a
 * command, it is charged to the meter.
 */
export function matches(pattern: Uint8Array, text: Uint8Array, ignoresCase = false): boolean {
  meter.spend(STEP_WORK * pattern.length)
  const fold = ignoresCase ? lower : same
  let [p, t] = [0, 0]
  /** The pattern position after the latest star, and the end of the text that this star matches so far. */
  let [star, end] = [-1, 0]
  while (t < text.length) {
    if (pattern[p] === STAR) {
      star = ++p
      end = t
      const rest = elementsBehind(pattern, p)
      if (rest === null) continue
      // This is the last star, so the rest of the pattern must match the end of the text.
      if (text.length - rest < t) return false
      t = text.length - rest
      star = -1
      continue
    }
    const next = p < pattern.length ? matchOne(pattern, p, text[t] as number, fold) : -1
    meter.spend(STEP_WORK * Math.max(1, Math.abs(next) - p))
    if (next > 0) {
      p = next
      t++
    } else if (star >= 0) {
      // Only the latest star has to backtrack: the pattern before it has matched as early as it can.
      p = star
      t = ++end
    } else return false
  }
  while (pattern[p] === STAR) p++
  return p === pattern.length
}

/** The number of pattern bytes between the first and the last star: each may be compared with every byte of a text. */
export function effortOf(pattern: Uint8Array): number {
  let [first, last] = [-1, -1]
  for (let p = 0; p < pattern.length; p = behind(pattern, p)) {
    if (pattern[p] !== STAR) continue
    if (first < 0) first = p
    last = p
  }
  return last - first
}

/** How many bytes the pattern matches from `p` on; null if there is a star. */
function elementsBehind(pattern: Uint8Array, p: number): number | null {
  let count = 0
  for (let at = p; at < pattern.length; at = behind(pattern, at)) {
    if (pattern[at] === STAR) return null
    count++
  }
  return count
}

/** Where the element at `p` ends. */
function behind(pattern: Uint8Array, p: number): number {
  return Math.abs(matchOne(pattern, p, 0, same))
}

/** Returns the end of the pattern element at `p`, negated if the element does not match the byte. */
function matchOne(pattern: Uint8Array, p: number, byte: number, fold: (byte: number) => number): number {
  const element = pattern[p] as number
  if (element === QUESTION) return p + 1
  if (element === OPEN) return matchClass(pattern, p + 1, byte, fold)
  const at = element === BACKSLASH && p + 1 < pattern.length ? p + 1 : p
  return fold(pattern[at] as number) === fold(byte) ? at + 1 : -at - 1
}

function matchClass(pattern: Uint8Array, start: number, byte: number, fold: (byte: number) => number): number {
  const isNot = pattern[start] === CARET
  let at = isNot ? start + 1 : start
  let isIn = false
  for (; at < pattern.length && pattern[at] !== CLOSE; at++) {
    if (pattern[at] === BACKSLASH && at + 1 < pattern.length) at++
    const first = fold(pattern[at] as number)
    let last = first
    if (pattern[at + 1] === MINUS && at + 2 < pattern.length) {
      at += 2
      last = fold(pattern[at] as number)
    }
    isIn ||= fold(byte) >= Math.min(first, last) && fold(byte) <= Math.max(first, last)
  }
  // A class that is not closed ends with the pattern.
  const end = Math.min(at + 1, pattern.length)
  return isIn === isNot ? -end : end
}

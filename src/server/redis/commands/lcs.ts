import { getCommand, MAX_VALUE_BYTES } from '../../../store/commands.ts'
import type { RedisCall } from '../call.ts'
import { type Plan, RedisError, reading, SYNTAX } from '../plan.ts'
import type { RespWriter } from '../reply.ts'

/** The limit on the product of both lengths, so that no turn takes long. */
const MAX_CELLS = 1 << 18

/** A run of bytes common to both values: its first and last index in each. */
type Match = readonly [readonly [number, number], readonly [number, number]]

/** The longest common subsequence of two values. */
export function lcs(call: RedisCall): Plan {
  let [wantsLength, wantsIndexes, withLengths, min] = [false, false, false, 0]
  for (let at = 3; at < call.count; at++) {
    const option = call.word(at)
    if (option === 'LEN') wantsLength = true
    else if (option === 'IDX') wantsIndexes = true
    else if (option === 'WITHMATCHLEN') withLengths = true
    else if (option === 'MINMATCHLEN' && at + 1 < call.count) min = Number(call.integer(++at))
    else throw new RedisError(SYNTAX)
  }
  if (wantsLength && wantsIndexes) {
    throw new RedisError('ERR If you want both the length and indexes, please just use IDX.')
  }
  const operations = [getCommand(call.key(1)), getCommand(call.key(2))]
  const plan = reading(operations, 2 * MAX_VALUE_BYTES, (out, results) => {
    const [a, b] = results.map(({ value }) => value) as [Uint8Array, Uint8Array]
    const { bytes, matches } = common(a, b)
    if (wantsLength) return out.integer(bytes.length)
    if (!wantsIndexes) return out.bytes(bytes)
    out.map(2)
    out.text('matches')
    const long = matches.filter(([[first, last]]) => last - first + 1 >= min)
    out.array(long.length)
    for (const match of long) writeMatch(match, withLengths, out)
    out.text('len')
    out.integer(bytes.length)
  })
  return { ...plan, isLong: true }
}

function writeMatch([inA, inB]: Match, withLength: boolean, out: RespWriter): void {
  out.array(withLength ? 3 : 2)
  for (const [first, last] of [inA, inB]) {
    out.array(2)
    out.integer(first)
    out.integer(last)
  }
  if (withLength) out.integer(inA[1] - inA[0] + 1)
}

/** The matches come from the end to the beginning. */
function common(a: Uint8Array, b: Uint8Array): { readonly bytes: Uint8Array; readonly matches: readonly Match[] } {
  const width = b.length + 1
  if ((a.length + 1) * width > MAX_CELLS) throw new RedisError('ERR values too long for LCS')
  /** The LCS length for each pair of prefix lengths. */
  const lengths = new Uint32Array((a.length + 1) * width)
  const at = (i: number, j: number) => lengths[i * width + j] as number
  for (let i = 1; i <= a.length; i++) {
    for (let j = 1; j <= b.length; j++) {
      lengths[i * width + j] = a[i - 1] === b[j - 1] ? at(i - 1, j - 1) + 1 : Math.max(at(i - 1, j), at(i, j - 1))
    }
  }
  const bytes = new Uint8Array(at(a.length, b.length))
  const matches: Match[] = []
  let [i, j, end] = [a.length, b.length, bytes.length]
  while (i > 0 && j > 0) {
    if (a[i - 1] !== b[j - 1]) {
      if (at(i - 1, j) > at(i, j - 1)) i--
      else j--
      continue
    }
    const [lastA, lastB] = [i - 1, j - 1]
    while (i > 0 && j > 0 && a[i - 1] === b[j - 1]) {
      bytes[--end] = a[--i] as number
      j--
    }
    matches.push([
      [i, lastA],
      [j, lastB],
    ])
  }
  return { bytes, matches }
}

import { allocateBytes, allocateRanks } from '../../base/scratch.ts'
import type { RespWriter } from '../../encoding/resp-writer.ts'
import { isString } from '../../keyspace/paged-string.ts'
import { ReplyError, SYNTAX } from '../handler/arguments.ts'
import type { CommandContext } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads } from '../handler/key-specs.ts'
import { findKey, valueAt } from '../handler/values.ts'

export const LCS: Declarations = {
  lcs: {
    spec: [-3, reads(1, 2), 'readonly'],
    help: [
      'key key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]',
      'Finds the longest common subsequence of two values.',
    ],
    run: lcs,
  },
}

/** The limit on the product of both lengths, whatever the allowance. As in Redis, the matrix has at most 512 MiB. */
const MAX_CELLS = 1 << 27

/** A run of bytes common to both values: its first and last index in each. */
type Match = readonly [readonly [number, number], readonly [number, number]]

function lcs(context: CommandContext): void {
  const { args, out, keyspace } = context
  const keys = [findKey(context, 0), findKey(context, 1)]
  if (keys.some(({ entry }) => entry >= 0 && !isString(keyspace.records, entry))) {
    throw new ReplyError('ERR The specified keys must contain string values')
  }
  let [wantsLength, wantsIndexes, withLengths, min] = [false, false, false, 0]
  for (let at = 0; at < args.length; at++) {
    const option = context.word(at)
    if (option === 'LEN') wantsLength = true
    else if (option === 'IDX') wantsIndexes = true
    else if (option === 'WITHMATCHLEN') withLengths = true
    else if (option === 'MINMATCHLEN' && at + 1 < args.length) min = context.number(++at)
    else throw new ReplyError(SYNTAX)
  }
  if (wantsLength && wantsIndexes)
    throw new ReplyError('ERR If you want both the length and indexes, please just use IDX.')
  const [a, b] = keys.map((key) => valueAt(context, key).subarray()) as [Uint8Array, Uint8Array]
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

/** Finds the longest common subsequence. Its matches are ordered from last to first. */
function common(a: Uint8Array, b: Uint8Array): { readonly bytes: Uint8Array; readonly matches: readonly Match[] } {
  const width = b.length + 1
  if ((a.length + 1) * width > MAX_CELLS) throw new ReplyError('ERR values too long for LCS')
  /** The LCS length for each pair of prefix lengths. */
  const lengths = allocateRanks((a.length + 1) * width)
  const at = (i: number, j: number) => lengths[i * width + j] as number
  for (let i = 1; i <= a.length; i++) {
    for (let j = 1; j <= b.length; j++) {
      lengths[i * width + j] = a[i - 1] === b[j - 1] ? at(i - 1, j - 1) + 1 : Math.max(at(i - 1, j), at(i, j - 1))
    }
  }
  const bytes = allocateBytes(at(a.length, b.length))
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

import { meter } from '../../base/meter.ts'
import { traversed } from '../../base/scratch.ts'
import { forEachRank, REGISTER_WORK, REGISTERS, raise } from './registers.ts'

// The sparse encoding of Redis lists the registers of a HyperLogLog as runs, which must cover them exactly:
//
//     00nnnnnn             n + 1 registers are 0
//     01nnnnnn nnnnnnnn    n + 1 registers are 0
//     1rrrrrnn             n + 1 registers hold the rank r + 1

const LONG_GAP = 0x40
const RANK_RUN = 0x80
const MAX_SHORT_GAP = 64
const MAX_RUN = 4
const MAX_RANK = 32

/** Raises dense registers to the ranks in `runs`. Returns false if the runs are corrupt. */
export function mergeSparse(registers: Uint8Array, runs: Uint8Array): boolean {
  traversed(runs)
  let index = 0
  let at = 0
  while (at < runs.length && index < REGISTERS) {
    const byte = runs[at++] as number
    if (byte < LONG_GAP) index += byte + 1
    else if (byte < RANK_RUN) index += ((byte - LONG_GAP) << 8) + (runs[at++] ?? 0) + 1
    else {
      const end = index + (byte & 3) + 1
      if (end > REGISTERS) return false
      meter.spend(REGISTER_WORK * (end - index))
      while (index < end) raise(registers, index++, ((byte - RANK_RUN) >>> 2) + 1)
    }
  }
  return index === REGISTERS && at === runs.length
}

/** Encodes dense registers into `runs`. Returns the number of bytes; null if they do not fit, or a rank is too high. */
export function writeSparse(registers: Uint8Array, runs: Uint8Array): number | null {
  let length = 0
  let covered = 0
  let maxRank = 0
  let runRank = 0
  let runLength = 0
  const write = (at: number, byte: number) => {
    if (at < runs.length) runs[at] = byte
  }
  const skipTo = (index: number) => {
    const gap = index - covered
    if (gap > MAX_SHORT_GAP) write(length++, LONG_GAP | ((gap - 1) >>> 8))
    if (gap > 0) write(length++, (gap - 1) & 0xff)
  }
  forEachRank(registers, (index, rank) => {
    if (index > covered || rank !== runRank || runLength === MAX_RUN) {
      skipTo(index)
      length++
      runRank = rank
      runLength = 0
    }
    write(length - 1, RANK_RUN | ((rank - 1) << 2) | runLength++)
    covered = index + 1
    maxRank = Math.max(maxRank, rank)
  })
  skipTo(REGISTERS)
  return length <= runs.length && maxRank <= MAX_RANK ? length : null
}

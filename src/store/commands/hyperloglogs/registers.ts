import { meter } from '../../base/meter.ts'
import { traversed } from '../../base/scratch.ts'

// The registers of a HyperLogLog in the dense encoding of Redis: each holds a rank of 6 bits, and they are packed from
// the least significant bit on. So a group of three bytes holds four registers.

export const INDEX_BITS = 14
export const REGISTERS: number = 1 << INDEX_BITS

const RANK_BITS = 6
const RANK_MASK = (1 << RANK_BITS) - 1
const GROUP_BYTES = 3
const GROUP_REGISTERS = 4

export const DENSE_BYTES: number = (REGISTERS / GROUP_REGISTERS) * GROUP_BYTES

/** The cost of handling one register that is not 0, in ns. */
export const REGISTER_WORK = 8

function groupAt(registers: Uint8Array, at: number): number {
  return (registers[at] as number) | ((registers[at + 1] as number) << 8) | ((registers[at + 2] as number) << 16)
}

/** Sets a register to `rank` if that is higher than its own. Returns whether it was. */
export function raise(registers: Uint8Array, index: number, rank: number): boolean {
  const at = GROUP_BYTES * (index >>> 2)
  const shift = RANK_BITS * (index & 3)
  const group = groupAt(registers, at)
  if (((group >>> shift) & RANK_MASK) >= rank) return false
  const raised = (group & ~(RANK_MASK << shift)) | (rank << shift)
  registers[at] = raised
  registers[at + 1] = raised >>> 8
  registers[at + 2] = raised >>> 16
  return true
}

/** Visits the registers that are not 0, in ascending order, and charges the meter. */
export function forEachRank(registers: Uint8Array, visit: (index: number, rank: number) => void): void {
  traversed(registers)
  let visits = 0
  for (let at = 0, first = 0; at < DENSE_BYTES; at += GROUP_BYTES, first += GROUP_REGISTERS) {
    for (let rest = groupAt(registers, at), index = first; rest !== 0; rest >>>= RANK_BITS, index++) {
      if ((rest & RANK_MASK) === 0) continue
      visit(index, rest & RANK_MASK)
      visits++
    }
  }
  meter.spend(REGISTER_WORK * visits)
}

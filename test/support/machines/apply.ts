import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'

/** Padding before and after a command, as in a batch, to catch a state machine that reads out of bounds. */
const AROUND = 5
const NOISE = 0xa5

/** The result of a command. */
export function apply(machine: StateMachine, command: Uint8Array): Uint8Array {
  return applyWithin(machine, command, Number.POSITIVE_INFINITY) as Uint8Array
}

/** Returns null if the result exceeds `budget` bytes. */
export function applyWithin(machine: StateMachine, command: Uint8Array, budget: number): Uint8Array | null {
  return applyPart(machine, surrounded(command), AROUND, AROUND + command.length, budget)
}

/** Like {@link applyWithin}, for the command `bytes[start, end)`. */
export function applyPart(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
  budget = Number.POSITIVE_INFINITY,
): Uint8Array | null {
  const result = new ResultBuffer()
  result.begin(budget)
  machine.apply(bytes, start, end, result)
  return result.fits ? result.copy() : null
}

/** Adds the footprint of a command to `keys`. */
export function footprint(machine: StateMachine, command: Uint8Array, keys = new FootprintBuilder()): void {
  machine.footprint(surrounded(command), AROUND, AROUND + command.length, keys)
}

function surrounded(command: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(command.length + 2 * AROUND).fill(NOISE)
  bytes.set(command, AROUND)
  return bytes
}

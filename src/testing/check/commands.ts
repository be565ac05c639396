/** Turns the commands that a test lists into what a replica would propose: bytes with a footprint and a time. */

import type { DueTimer, StateMachine } from '../../consensus/execution/machine.ts'
import { isBytes } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { EVERYTHING, type Footprint, FootprintBuilder } from '../../core/engine/footprint.ts'
import { jsonCall } from '../../store/json/call.ts'
import type { JsonArguments, JsonName } from '../../store/json/types.ts'
import { blaming, MachineCheckError, shown } from './violation.ts'

/** The bytes of a command, as from `putCommand`; or a JSON call, `[name, ...arguments]`. */
export type TestCommand<Machine = StateMachine> =
  Uint8Array | { [Name in JsonName<Machine>]: readonly [Name, ...JsonArguments<Machine, Name>] }[JsonName<Machine>]

export interface Command {
  readonly index: number
  /** Names the command in messages. */
  readonly label: string
  /** The bytes as the client sent them. */
  readonly sent: Uint8Array
  /** The bytes with the time. */
  readonly bytes: Uint8Array
  readonly footprint: Footprint
  readonly isRead: boolean
}

/** The agreed time of the first command, 2030-01-01; each later command is a second later. */
const FIRST_TIME_MS = 1_893_456_000_000

/**
 * Returns the command that fires the earliest timer of a machine, as the next of these commands; null if there is none.
 * A timer that has failed stays pending here, so it is left out.
 */
export function nextTimer(machine: StateMachine, earlier: readonly Command[]): Command | null {
  const isNew = ({ fire }: DueTimer) => !earlier.some(({ sent }) => Buffer.compare(sent, fire) === 0)
  const [timer] = [
    ...(machine.keyspace?.timers?.due(
      () => Number.POSITIVE_INFINITY,
      '',
      () => true,
    ) ?? []),
  ]
    .filter((one): one is DueTimer => one?.refusal === null && isNew(one))
    .sort((a, b) => a.atMs - b.atMs)
  if (timer === undefined) return null
  const [index, sent, label] = [earlier.length, timer.fire, `the timer ${JSON.stringify(timer.name)}`]
  const bytes = stamped(machine, sent, index, label, timer.atMs)
  return { index, label, sent, bytes, footprint: footprintOf(machine, alone(sent)), isRead: false }
}

/** Throws an `EpaxosError` with code `bad_command` if the command is malformed, or the machine rejects it. */
export function prepare(machine: StateMachine, given: unknown, index: number): Command {
  const { sent, text } = encode(given, index)
  let footprint: Footprint
  try {
    footprint = footprintOf(machine, alone(sent))
  } catch (cause) {
    const why = `invalid commands[${index}]: must be accepted by footprint, got ${text}, for which it threw ${cause}`
    throw new EpaxosError(ErrorCode.badCommand, why, { cause })
  }
  const name = isBytes(given) ? machine.keyspace?.describe(...alone(sent)).name : undefined
  const label = `commands[${index}] ${name === undefined ? '' : `${name} `}${text}`
  return { index, label, sent, bytes: stamped(machine, sent, index, label), footprint, isRead: footprint[0] === 0 }
}

function encode(given: unknown, index: number): { sent: Uint8Array; text: string } {
  if (isBytes(given)) return { sent: new Uint8Array(given), text: shown(given) }
  if (Array.isArray(given) && typeof given[0] === 'string') {
    const [name, ...args] = given
    const sent = jsonCall(name, args).command
    return { sent, text: `${name}(${JSON.stringify(args).slice(1, -1).slice(0, 200)})` }
  }
  const why = `invalid commands[${index}]: must be a Uint8Array or [name, ...arguments], got ${typeof given}`
  throw new EpaxosError(ErrorCode.badCommand, why)
}

function stamped({ timestamps }: StateMachine, sent: Uint8Array, index: number, label: string, minMs = 0): Uint8Array {
  const [bytes, start, end] = embedded(sent)
  const now = () => Math.max(FIRST_TIME_MS + 1000 * index, minMs)
  blaming('range', [index], `stamp of ${label}`, () => timestamps?.stamp(bytes, start, end, now))
  const command = bytes.slice(start, end)
  if (new Uint8Array(bytes.fill(PADDING, start, end).buffer).every((byte) => byte === PADDING)) return command
  throw new MachineCheckError('range', [index], `stamp wrote outside of ${label}`)
}

/** A command as a machine receives it. */
export type Range = readonly [bytes: Uint8Array, start: number, end: number]

/** Copies a command into an array of its own. */
export function alone(command: Uint8Array): Range {
  return [command.slice(), 0, command.length]
}

/** Stands for the bytes of other commands. */
export const PADDING = 0xa5

/** Copies a command into the middle of an array that starts in the middle of its buffer. */
export function embedded(command: Uint8Array): Range {
  const [byteOffset, start] = [5, 14]
  const bytes = new Uint8Array(command.length + 32).fill(PADDING).subarray(byteOffset)
  bytes.set(command, start)
  return [bytes, start, start + command.length]
}

export function footprintOf(machine: StateMachine, command: Range): Footprint {
  const keys = new FootprintBuilder()
  machine.footprint(...command, keys)
  return keys.take()
}

/** Whether two footprints interfere, by the definition and not by an index. */
export function interferes(a: Footprint, b: Footprint): boolean {
  if ((a[0] as number) >= EVERYTHING || (b[0] as number) >= EVERYTHING) return true
  const [x, y] = [keysOf(a), keysOf(b)]
  return [...x].some(([key, writes]) => y.has(key) && (writes || y.get(key) === true))
}

/** Maps each key to whether it is written. */
export function keysOf(footprint: Footprint): Map<string, boolean> {
  const writes = (footprint[0] as number) % EVERYTHING
  const found = new Map<string, boolean>()
  for (let k = 0; k < (footprint.length - 1) / 2; k++) {
    const key = `${footprint[1 + 2 * k]}:${footprint[2 + 2 * k]}`
    found.set(key, k < writes || found.get(key) === true)
  }
  return found
}

import { encodeGroup } from '../../consensus/execution/groups.ts'
import { prepareGroup } from '../../consensus/execution/prepare-group.ts'
import { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { onlyResult } from '../../consensus/execution/results.ts'
import { FootprintBuilder } from '../../core/engine/footprint.ts'
import type { Batch } from '../../core/protocol/messages.ts'
import { ResultOutcome, readResult } from '../../store/encoding/command-results.ts'
import { getCommand, incrementCommand, putCommand } from '../../store/encoding/commands.ts'
import type { KeyValueMachine } from '../../store/key-value/machine.ts'

/** A command that the user can propose. */
export type PlaygroundCommand =
  | { readonly kind: 'put'; readonly key: string; readonly value: string }
  | { readonly kind: 'get' | 'increment'; readonly key: string }

/** The maximum length of a key or value, so that it fits into the diagram. */
export const MAX_TEXT = 12

export function textOf(command: PlaygroundCommand): string {
  return command.kind === 'put' ? `put ${command.key} ${command.value}` : `${command.kind} ${command.key}`
}

/** Whether the commands conflict: they have the same key, and at least one writes it. */
export function conflict(a: PlaygroundCommand, b: PlaygroundCommand): boolean {
  return a.key === b.key && (a.kind !== 'get' || b.kind !== 'get')
}

/** Returns a message for the user if the command is invalid, and null otherwise. */
export function whyImpossible(command: PlaygroundCommand): string | null {
  if (command.key === '') return 'A key must have at least one character.'
  const texts = command.kind === 'put' ? [command.key, command.value] : [command.key]
  if (texts.some((text) => [...text].length > MAX_TEXT)) return `Keys and values have at most ${MAX_TEXT} characters.`
  return texts.some((text) => /\p{Surrogate}/u.test(text)) ? 'This text is not valid Unicode.' : null
}

const keys = new FootprintBuilder()

/** The batch that a replica makes of the command when a client sends it. */
export function batchOf(command: PlaygroundCommand, machine: KeyValueMachine): Batch {
  const group = encodeGroup([bytesOf(command)])
  prepareGroup(group, machine, keys)
  return { footprint: keys.take(), commands: group }
}

function bytesOf(command: PlaygroundCommand): Uint8Array {
  if (command.kind === 'put') return putCommand(command.key, command.value)
  return command.kind === 'get' ? getCommand(command.key) : incrementCommand(command.key)
}

/** Formats the result of a batch as the client sees it. */
export function resultOf(results: Uint8Array): string {
  const { outcome, value } = readResult(onlyResult(results))
  if (outcome === ResultOutcome.absent) return 'no such key'
  if (outcome === ResultOutcome.notCounter) return 'not a number'
  return value.length === 0 ? 'done' : new TextDecoder().decode(value)
}

/** The value of a key in the state of one replica; null if there is none. */
export function valueIn(machine: KeyValueMachine, key: string): string | null {
  const command = getCommand(key)
  const result = new ResultBuffer()
  result.begin()
  machine.apply(command, 0, command.length, result)
  const { outcome, value } = readResult(result.copy())
  return outcome === ResultOutcome.done ? new TextDecoder().decode(value) : null
}

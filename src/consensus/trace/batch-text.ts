import { FootprintBuilder } from '../engine/footprint.ts'
import { EpaxosError } from '../errors.ts'
import { GroupReader } from '../execution/groups.ts'
import type { StateMachine } from '../execution/machine.ts'
import { addFootprint } from '../execution/machine.ts'
import { keyText } from './key-text.ts'

/** The maximum number of keys shown. */
const MAX_KEYS = 3

/** The maximum number of commands examined per group, because a transaction may have many. */
const MAX_COMMANDS = 8

export type BatchText = ReturnType<typeof batchText>

/** A footprint builder that records the first keys as text, for any state machine. */
class KeyTexts extends FootprintBuilder {
  readonly texts = new Set<string>()

  override write(key: Uint8Array, start = 0, end = key.length): void {
    this.#add(key, start, end)
  }

  override read(key: Uint8Array, start = 0, end = key.length): void {
    this.#add(key, start, end)
  }

  override everything(): void {
    if (this.texts.size < MAX_KEYS) this.texts.add('(every key)')
  }

  #add(key: Uint8Array, start: number, end: number): void {
    if (this.texts.size < MAX_KEYS) this.texts.add(keyText(key.subarray(start, end)))
  }
}

/** How many commands a batch has, and the first keys that they touch. */
export function batchText(machine: StateMachine, batch: Uint8Array) {
  const keys = new KeyTexts()
  const reader = new GroupReader()
  let commands = 0
  try {
    for (let at = 0; at < batch.length; at = reader.end) {
      reader.open(batch, at)
      for (let i = 0; i < MAX_COMMANDS && keys.texts.size < MAX_KEYS && reader.next(); i++) {
        addFootprint(machine, batch, reader.commandStart, reader.commandEnd, keys)
      }
      commands += reader.count
    }
  } catch (error) {
    // The batch came from a faulty replica. Every replica skips such a batch.
    if (!(error instanceof EpaxosError)) throw error
  }
  return { commands, keys: [...keys.texts] }
}

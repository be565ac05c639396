import { EpaxosError } from '../../core/base/errors.ts'
import { bytesOfKey, FootprintBuilder, KEYLESS, type Key, type KeyHash } from '../../core/engine/footprint.ts'
import { GroupReader } from '../execution/group-reader.ts'
import { GROUP_KIND_AT, GroupKind } from '../execution/groups.ts'
import type { StateMachine } from '../execution/machine.ts'
import { addFootprint } from '../execution/user-code.ts'
import { keyText } from './key-text.ts'

/** The maximum number of keys shown. */
const MAX_KEYS = 3

/** The maximum number of commands examined per group, because a transaction may have many. */
const MAX_COMMANDS = 8

/** The maximum length of a name or a key in the description of a single command. */
const MAX_CHARACTERS = 100

/** The number of bytes shown of a command without a name. They tell its kind, and reveal little of its values. */
const FIRST_BYTES = 4

export type BatchText = ReturnType<typeof batchText>

/** A footprint builder that records the first keys as text, for any state machine. */
class KeyTexts extends FootprintBuilder {
  readonly texts = new Set<string>()
  readonly #maxCharacters: number | undefined

  constructor(maxCharacters?: number) {
    super()
    this.#maxCharacters = maxCharacters
  }

  override write(key: Key, start?: number, end?: number): void {
    this.#add(key, start, end)
  }

  override read(key: Key, start?: number, end?: number): void {
    this.#add(key, start, end)
  }

  override writeNamespace({ hi }: KeyHash): void {
    if (hi !== KEYLESS && this.texts.size < MAX_KEYS) this.texts.add('(undeclared keys)')
  }

  override everything(): void {
    if (this.texts.size < MAX_KEYS) this.texts.add('(every key)')
  }

  #add(key: Key, start?: number, end?: number): void {
    if (this.texts.size < MAX_KEYS) this.texts.add(keyText(bytesOfKey(key, start, end), this.#maxCharacters))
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
  const isForwarded = batch[GROUP_KIND_AT] === GroupKind.forwarded
  return { commands, keys: [...keys.texts], ...(isForwarded && { isForwarded }) }
}

/** Describes the command `bytes[start, end)` by its name and its first keys, without applying it. Never throws. */
export function commandText(machine: StateMachine, bytes: Uint8Array, start: number, end: number): string {
  const keys = new KeyTexts(MAX_CHARACTERS)
  const first = Array.from(bytes.subarray(start, end).subarray(0, FIRST_BYTES), (byte) => byte.toString(16))
  let text = `${end - start} bytes starting with 0x${first.map((digits) => digits.padStart(2, '0')).join('')}`
  try {
    const { name, keys: named } = machine.keyspace?.describe(bytes, start, end) ?? {}
    if (named === undefined) machine.footprint(bytes, start, end, keys)
    else for (const key of named) keys.read(key)
    if (name !== undefined) text = keyText(new TextEncoder().encode(name), MAX_CHARACTERS)
  } catch {
    // A command that the machine rejects is described by its bytes.
  }
  const { size } = keys.texts
  return size === 0 ? text : `${text}, ${size === 1 ? 'key' : 'keys'} ${[...keys.texts].join(', ')}`
}

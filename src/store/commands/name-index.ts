import { fromLatin1 } from '../../core/base/bytes.ts'

/** No command has a longer name. */
const MAX_NAME_BYTES = 32

const lower = (byte: number) => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte)

/** Finds commands by the bytes of their names, ignoring case, without building a string. */
export class NameIndex<Command> {
  /** A hash table with linear probing, at most a quarter full. Its length is a power of two. */
  readonly #slots: ({ readonly name: Uint8Array; readonly command: Command } | null)[]

  /** @param entries the commands with their lower-case ASCII names */
  constructor(entries: Iterable<readonly [name: string, command: Command]>) {
    const all = [...entries]
    this.#slots = Array.from({ length: 4 << (32 - Math.clz32(all.length)) }, () => null)
    for (const [text, command] of all) {
      const name = fromLatin1(text)
      this.#slots[this.#slotOf(name, 0, name.length)] = { name, command }
    }
  }

  /** The command that is named `bytes[start, end)`; undefined if there is none. */
  find(bytes: Uint8Array, start = 0, end: number = bytes.length): Command | undefined {
    return end - start > MAX_NAME_BYTES ? undefined : this.#slots[this.#slotOf(bytes, start, end)]?.command
  }

  /** The slot that has this name, or else the free one where it belongs. */
  #slotOf(bytes: Uint8Array, start: number, end: number): number {
    const mask = this.#slots.length - 1
    for (let slot = hashOf(bytes, start, end) & mask; ; slot = (slot + 1) & mask) {
      const entry = this.#slots[slot]
      if (!entry || isNamed(entry.name, bytes, start, end)) return slot
    }
  }
}

function hashOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0
  for (let at = start; at < end; at++) hash = (hash * 31 + lower(bytes[at] as number)) & 0xff_ffff
  return hash
}

function isNamed(name: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  if (name.length !== end - start) return false
  for (let i = 0; i < name.length; i++) if (name[i] !== lower(bytes[start + i] as number)) return false
  return true
}

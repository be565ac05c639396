/** No command has a longer name. */
const MAX_NAME_BYTES = 32

const lower = (byte: number) => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte)

/** Finds commands by the bytes of their names, ignoring case, without building a string. */
export class NameIndex<Command> {
  readonly #byHash = new Map<number, (readonly [name: string, command: Command])[]>()
  /** The previous result. A command is usually looked up several times in a row. */
  #last: readonly [name: string, command: Command] | null = null

  /** @param entries the commands with their lower-case ASCII names */
  constructor(entries: Iterable<readonly [name: string, command: Command]>) {
    for (const entry of entries) {
      const bytes = new TextEncoder().encode(entry[0])
      const hash = hashOf(bytes, 0, bytes.length)
      this.#byHash.set(hash, [...(this.#byHash.get(hash) ?? []), entry])
    }
  }

  /** The command that is named `bytes[start, end)`; undefined if there is none. */
  find(bytes: Uint8Array, start = 0, end: number = bytes.length): Command | undefined {
    if (this.#last !== null && isNamed(this.#last[0], bytes, start, end)) return this.#last[1]
    const candidates = end - start > MAX_NAME_BYTES ? undefined : this.#byHash.get(hashOf(bytes, start, end))
    if (candidates === undefined) return undefined
    for (const entry of candidates) {
      if (!isNamed(entry[0], bytes, start, end)) continue
      this.#last = entry
      return entry[1]
    }
    return undefined
  }
}

function hashOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0
  for (let at = start; at < end; at++) hash = (hash * 31 + lower(bytes[at] as number)) & 0xff_ffff
  return hash
}

function isNamed(name: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (name.length !== end - start) return false
  for (let i = 0; i < name.length; i++) if (name.charCodeAt(i) !== lower(bytes[start + i] as number)) return false
  return true
}

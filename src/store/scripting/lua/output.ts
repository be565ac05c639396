import { copyBytes } from '../../../core/base/bytes.ts'
import type { LuaMemory } from './memory.ts'

/** The size of the buffer at the start of each run. A larger one is charged as memory. */
const FREE_BYTES = 64 << 10

/** A growing buffer, in which the host builds strings for Lua and the reply of a script. It charges for each byte. */
export class Output {
  readonly #memory: LuaMemory
  readonly #first = Buffer.alloc(FREE_BYTES)
  /** The contents are `bytes[0, length)`. Any write may replace the buffer. */
  bytes: Buffer = this.#first
  length = 0

  constructor(memory: LuaMemory) {
    this.#memory = memory
  }

  /** Drops a grown buffer, so that the charges of a run do not depend on earlier runs. */
  reset(): void {
    this.bytes = this.#first
    this.length = 0
  }

  /** Appends so many unspecified bytes, and returns their offset. The caller must write all of them. */
  extend(count: number): number {
    const start = this.length
    this.#memory.spend(count)
    if (start + count > this.bytes.length) {
      const size = Math.ceil(Math.max(start + count, 1.5 * this.bytes.length))
      this.#memory.reserve(size - this.bytes.length)
      const larger = Buffer.allocUnsafeSlow(size)
      this.bytes.copy(larger, 0, 0, start)
      this.bytes = larger
    }
    this.length += count
    return start
  }

  byte(byte: number): void {
    const at = this.extend(1)
    this.bytes[at] = byte
  }

  /** Appends a short string of one-byte characters. */
  text(text: string): void {
    const start = this.extend(text.length)
    for (let at = 0; at < text.length; at++) this.bytes[start + at] = text.charCodeAt(at)
  }

  /** Appends a RESP line that holds a type and a length, without joining them in a string. */
  header(mark: '$' | '*', length: number): void {
    this.text(mark)
    this.text(String(length))
    this.text('\r\n')
  }

  /** Appends bytes of the Lua memory. */
  copy(start: number, length: number): void {
    const at = this.extend(length)
    copyBytes(this.#memory.bytes, start, start + length, this.bytes, at)
  }
}

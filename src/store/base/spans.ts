import { copyBytes } from '../../core/base/bytes.ts'

/** A range of a larger array. Creating one costs a tenth of what `subarray` does. */
export interface Span {
  readonly bytes: Uint8Array
  readonly start: number
  readonly end: number
}

const BLOCK_BYTES = 64 << 10

/** Allocates short-lived bytes from a block that is reused after {@link clear}. Its users charge the meter. */
export class Arena {
  bytes: Uint8Array = new Uint8Array(0)
  /** The buffer of {@link bytes}. Reading the property costs half as much as creating a view. */
  #buffer = this.bytes.buffer
  #end = 0

  /** Declares that nothing allocated so far is needed any more. */
  clear(): void {
    this.#end = 0
    if (this.bytes.length > BLOCK_BYTES) this.#renew(0)
  }

  /** Allocates `size` bytes with undefined contents, and returns where they start in {@link bytes}. */
  reserve(size: number): number {
    // Earlier allocations stay valid in the previous block, which the garbage collector frees.
    if (this.#end + size > this.bytes.length) this.#renew(Math.max(BLOCK_BYTES, size))
    this.#end += size
    return this.#end - size
  }

  /** Like {@link reserve}, but returns a view. */
  view(size: number): Uint8Array {
    const start = this.reserve(size)
    return new Uint8Array(this.#buffer, start, size)
  }

  copy(source: Uint8Array, start: number, end: number): Span {
    const at = this.reserve(end - start)
    copyBytes(source, start, end, this.bytes, at)
    return { bytes: this.bytes, start: at, end: at + end - start }
  }

  #renew(size: number): void {
    this.bytes = new Uint8Array(size)
    this.#buffer = this.bytes.buffer
    this.#end = 0
  }
}

/** The memory in which a data command builds what it is about to write. The next data command reuses it. */
export const scratch: Arena = new Arena()

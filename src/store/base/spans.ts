import { copyBytes } from '../../core/base/bytes.ts'

/** A range of a larger array. Creating one costs a tenth of what `subarray` does. */
export interface Span {
  readonly bytes: Uint8Array
  readonly start: number
  readonly end: number
}

/** The bits of the index under which a view is kept. */
const VIEW_BITS = 9

/**
 * Returns views of one buffer, and reuses them. A view takes about 100 bytes of the heap, and a buffer that each
 * command fills from its start is asked for the same ranges again and again.
 */
export class Views {
  readonly #buffer: ArrayBufferLike
  readonly #views: (Uint8Array | undefined)[] = new Array(1 << VIEW_BITS)
  readonly #starts: number[] = new Array(1 << VIEW_BITS)

  constructor(buffer: ArrayBufferLike) {
    this.#buffer = buffer
  }

  of(start: number, length: number): Uint8Array {
    const slot = Math.imul(start ^ (length << 20), 0x9e3779b1) >>> (32 - VIEW_BITS)
    const known = this.#views[slot]
    if (known !== undefined && known.length === length && this.#starts[slot] === start) return known
    const view = new Uint8Array(this.#buffer, start, length)
    this.#views[slot] = view
    this.#starts[slot] = start
    return view
  }
}

const BLOCK_BYTES = 64 << 10

/** Allocates short-lived bytes from a block that is reused after {@link clear}. Its users charge the meter. */
export class Arena {
  bytes: Uint8Array = new Uint8Array(0)
  #views: Views | null = null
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
    this.#views ??= new Views(this.bytes.buffer)
    return this.#views.of(start, size)
  }

  copy(source: Uint8Array, start: number, end: number): Span {
    const at = this.reserve(end - start)
    copyBytes(source, start, end, this.bytes, at)
    return { bytes: this.bytes, start: at, end: at + end - start }
  }

  #renew(size: number): void {
    this.bytes = new Uint8Array(size)
    this.#views = null
    this.#end = 0
  }
}

/** The memory in which a data command builds what it is about to write. The next data command reuses it. */
export const scratch: Arena = new Arena()

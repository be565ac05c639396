import { copyBytes } from '../../consensus/execution/bytes.ts'

/** A part of a larger array: making one costs a tenth of what a view does. */
export interface Span {
  readonly bytes: Uint8Array
  readonly start: number
  readonly end: number
}

const FIRST_BYTES = 64 << 10
const NOTHING = new Uint8Array(0)

export const EMPTY: Span = { bytes: NOTHING, start: 0, end: 0 }

/**
 * The memory in which one command makes the bytes that it is about to write. It is used again by the next command:
 * whatever stays is copied into the table.
 */
class Scratch {
  bytes: Uint8Array = new Uint8Array(FIRST_BYTES)
  #end = 0

  /** A command begins: nothing of the last one is needed any more. */
  clear(): void {
    this.#end = 0
    if (this.bytes.length > FIRST_BYTES) this.bytes = new Uint8Array(FIRST_BYTES)
  }

  /** Room for `size` bytes in {@link bytes}, from the returned place on. */
  reserve(size: number): number {
    // What was made before stays in the array where it is, as long as anybody needs it.
    if (this.#end + size > this.bytes.length) {
      this.bytes = new Uint8Array(Math.max(FIRST_BYTES, size))
      this.#end = 0
    }
    this.#end += size
    return this.#end - size
  }
}

export const scratch: Scratch = new Scratch()

export function lengthOf({ start, end }: Span): number {
  return end - start
}

/** A view. */
export function viewOf({ bytes, start, end }: Span): Uint8Array {
  return bytes.subarray(start, end)
}

export function copyOf({ bytes, start, end }: Span): Span {
  const at = scratch.reserve(end - start)
  copyBytes(bytes, start, end, scratch.bytes, at)
  return { bytes: scratch.bytes, start: at, end: at + end - start }
}

/** All of them in one piece. */
export function joined(spans: readonly Span[]): Span {
  if (spans.length === 1) return spans[0] as Span
  let size = 0
  for (const { start, end } of spans) size += end - start
  const first = scratch.reserve(size)
  const all = scratch.bytes
  let at = first
  for (const { bytes, start, end } of spans) {
    copyBytes(bytes, start, end, all, at)
    at += end - start
  }
  return { bytes: all, start: first, end: at }
}

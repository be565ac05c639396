const CHUNK_BYTES = 64 << 10

/** A larger array gets its own allocation, because it would waste much of a chunk. */
const MAX_SHARED_BYTES = CHUNK_BYTES / 8

/**
 * Allocates small arrays as views of shared chunks. An array of its own costs a malloc, and work for the garbage
 * collector, if it exceeds 64 bytes or has a view.
 *
 * Memory is never reused, and one live array retains its whole chunk. So a slab is only for arrays that die in about
 * the order of their allocation, and that no application may keep.
 */
export class Slab {
  #chunk = new ArrayBuffer(0)
  #end = CHUNK_BYTES

  /** Returns zeroed bytes at an offset that is a multiple of 4. */
  allocate(length: number): Uint8Array {
    if (length > MAX_SHARED_BYTES) return new Uint8Array(length)
    if (this.#end + length >= CHUNK_BYTES) {
      this.#chunk = new ArrayBuffer(CHUNK_BYTES)
      this.#end = 0
    }
    const bytes = new Uint8Array(this.#chunk, this.#end, length)
    this.#end += (length + 3) & ~3
    return bytes
  }

  copy(bytes: Uint8Array): Uint8Array {
    // Unlike an allocation, this does not zero the memory first.
    if (bytes.length > MAX_SHARED_BYTES) return new Uint8Array(bytes)
    const copy = this.allocate(bytes.length)
    copy.set(bytes)
    return copy
  }
}

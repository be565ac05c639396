/** Frees the memory of arrays at once. The garbage collector would do so only after their replacement was allocated. */

/** An array that is the only user of its buffer, and covers it. */
export type OwnedArray = Uint8Array | Int32Array | Float64Array

/** V8 keeps an array of up to this size on its heap, where it has no buffer to free. */
const ON_HEAP_BYTES = 64

/** A step ends at either limit, and takes about a millisecond. */
const ARRAYS_PER_STEP = 256
const BYTES_PER_STEP = 8 << 20

/** Frees the arrays in small steps. Afterwards they have length 0. An array may occur more than once. */
export function* freeArrays(arrays: Iterable<OwnedArray>): Iterable<void> {
  let count = 0
  let bytes = 0
  for (const array of arrays) {
    if (array.byteLength <= ON_HEAP_BYTES) continue
    bytes += array.byteLength
    const buffer = array.buffer as ArrayBuffer
    buffer.transfer(0)
    if (++count < ARRAYS_PER_STEP && bytes < BYTES_PER_STEP) continue
    count = 0
    bytes = 0
    yield
  }
}

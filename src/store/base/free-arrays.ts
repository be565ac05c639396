/** Frees the memory of arrays at once. The garbage collector would do so only after their replacement was allocated. */

/** An array that is the only user of its buffer, and covers it. */
export type OwnedArray = Uint8Array | Int32Array | Float64Array

/** V8 keeps an array of up to this size on its heap, where it has no buffer to free. */
const ON_HEAP_BYTES = 64

/** A step ends at either limit, and takes about a millisecond. */
const ARRAYS_PER_STEP = 256
const BYTES_PER_STEP = 8 << 20

/**
 * Frees the arrays in small steps. Afterwards they have length 0. An array may occur more than once.
 *
 * A buffer that is transferred to a closed port is detached, and its memory is freed before the call returns.
 * `ArrayBuffer.prototype.transfer` would do the same, but Node.js 20 lacks it.
 */
export function* freeArrays(arrays: Iterable<OwnedArray>): Iterable<void> {
  const { port1: closed } = new MessageChannel()
  closed.close()
  const buffers = new Set<ArrayBuffer>()
  let bytes = 0
  for (const array of arrays) {
    if (array.byteLength <= ON_HEAP_BYTES) continue
    buffers.add(array.buffer as ArrayBuffer)
    bytes += array.byteLength
    if (buffers.size < ARRAYS_PER_STEP && bytes < BYTES_PER_STEP) continue
    closed.postMessage(null, [...buffers])
    buffers.clear()
    bytes = 0
    yield
  }
  closed.postMessage(null, [...buffers])
}

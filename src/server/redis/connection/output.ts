import type { Writable } from 'node:stream'
import { unpooled } from '../../../core/base/bytes.ts'

/** The socket gets this much at a time, because what it holds of a shared message counts for each subscriber. */
const SLICE_BYTES = 256 << 10

/** A buffer of this size is sent as it is. Smaller ones are joined, so that a turn needs few system calls. */
const LARGE_BYTES = 32 << 10

/** A queued buffer below this size is joined with the next ones, because each allocation takes hundreds of bytes. */
const TINY_BYTES = 1 << 10

/** The memory of a buffer, without its bytes. */
const BUFFER_BYTES = 128

/** The outputs that have a large buffer in their queue. Subscribers share a message, and only the first counts it. */
const SHARERS = new WeakMap<Uint8Array, Set<Output>>()

/** The bytes that a connection has not sent yet. */
export class Output {
  /** The size of what was added since the last {@link flush}. */
  addedBytes = 0
  readonly #socket: Writable
  readonly #onCharged: () => void
  #added: Uint8Array[] = []
  /** The flushed buffers that the socket has no room for, and how much of the first one it has. */
  readonly #queue: Uint8Array[] = []
  #offset = 0
  #queuedBytes = 0
  /** The memory of the buffers above, without the shared ones that another output counts. */
  #heldBytes = 0

  /** @param onCharged called when {@link heldBytes} has grown, because another output no longer counts a buffer */
  constructor(socket: Writable, onCharged: () => void) {
    this.#socket = socket
    this.#onCharged = onCharged
  }

  /** The flushed bytes that the client has not read, apart from those in the buffers of the system. */
  get unreadBytes(): number {
    return this.#queuedBytes + this.#socket.writableLength
  }

  get heldBytes(): number {
    return this.#heldBytes + this.#socket.writableLength
  }

  /** The bytes must not change afterwards. Several outputs may get the same ones, each once. */
  add(bytes: Uint8Array): void {
    this.#added.push(bytes)
    this.addedBytes += bytes.length
    this.#hold(bytes)
  }

  /** Sends what was added, as far as the socket has room. */
  flush(): void {
    const added = this.#added
    this.#added = []
    this.#queuedBytes += this.addedBytes
    this.addedBytes = 0
    const waits = this.#socket.writableLength > 0
    if (waits && (this.#queue.at(-1)?.length ?? TINY_BYTES) < TINY_BYTES) added.unshift(this.#queue.pop() as Uint8Array)
    for (let at = 0, end = 1; at < added.length; at = end++) {
      const first = added[at] as Uint8Array
      let { length } = first
      if (length < LARGE_BYTES) {
        for (; length < SLICE_BYTES && (added[end]?.length ?? LARGE_BYTES) < LARGE_BYTES; end++) {
          length += (added[end] as Uint8Array).length
        }
      }
      const bytes = end === at + 1 ? first : this.#join(added.slice(at, end), length)
      this.#queue.push(waits && length < LARGE_BYTES ? unpooled(bytes) : bytes)
    }
    if (!waits || !this.#socket.writableNeedDrain) this.resume()
  }

  #join(buffers: readonly Uint8Array[], length: number): Uint8Array {
    const joined = Buffer.concat(buffers, length)
    this.#heldBytes -= length + BUFFER_BYTES * buffers.length
    this.#hold(joined)
    return joined
  }

  /** Gives the socket more of the flushed bytes, until it holds `maxBytes`. Call it when the socket has drained. */
  resume(maxBytes = SLICE_BYTES): void {
    const [socket, queue] = [this.#socket, this.#queue]
    while (queue.length > 0 && socket.writable && socket.writableLength < maxBytes) {
      const first = queue[0] as Uint8Array
      const isLast = first.length - this.#offset <= SLICE_BYTES
      let slice = first.length <= SLICE_BYTES ? first : first.subarray(this.#offset, this.#offset + SLICE_BYTES)
      // A view of the last slice would retain the whole buffer, which no longer counts.
      if (isLast && slice !== first) slice = Buffer.from(slice)
      this.#offset = isLast ? 0 : this.#offset + SLICE_BYTES
      this.#queuedBytes -= slice.length
      if (isLast) queue.shift()
      socket.write(slice)
      if (isLast) this.#release(first)
    }
  }

  /** Discards all that the socket does not have. */
  clear(): void {
    const buffers = [...this.#queue.splice(0), ...this.#added.splice(0)]
    this.addedBytes = this.#queuedBytes = this.#offset = 0
    for (const bytes of buffers) this.#release(bytes)
  }

  #hold(bytes: Uint8Array): void {
    this.#heldBytes += BUFFER_BYTES
    if (bytes.length >= LARGE_BYTES) {
      const sharers = SHARERS.get(bytes) ?? new Set()
      SHARERS.set(bytes, sharers.add(this))
      if (sharers.size > 1) return
    }
    this.#heldBytes += bytes.length
  }

  #release(bytes: Uint8Array): void {
    this.#heldBytes -= BUFFER_BYTES + bytes.length
    if (bytes.length < LARGE_BYTES) return
    const sharers = SHARERS.get(bytes) as Set<Output>
    const [first, next] = sharers
    sharers.delete(this)
    if (first !== this) this.#heldBytes += bytes.length
    if (first !== this || next === undefined) return
    next.#heldBytes += bytes.length
    next.#onCharged()
  }
}

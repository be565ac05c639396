import { readU32 } from '../../core/base/bytes.ts'

/** The memory of a message, in addition to its size. */
const OVERHEAD_BYTES = 128

/** The messages of a WebSocket that wait for a quantum. Each is a frame of requests, which are taken one at a time. */
export class PendingRequests {
  /** The size of the requests, and the memory of their messages. */
  bytes = 0
  heldBytes = 0
  #messages: Uint8Array[] = []
  /** The offset of the next request in the first message. */
  #at = 0
  #isBorrowed = false

  /** The size of the whole message with the next request. */
  get firstBytes(): number {
    return this.#messages[0]?.length ?? 0
  }

  /** Adds a message without copying it. Call {@link retain} before its buffer is returned. */
  add(message: Uint8Array): void {
    if (message.length === 0) return
    this.#messages.push(message)
    this.bytes += message.length
    this.heldBytes += message.length + OVERHEAD_BYTES
    this.#isBorrowed = true
  }

  /** Copies the message that was added last, if it still has requests. */
  retain(): void {
    const last = this.#isBorrowed ? this.#messages.pop() : undefined
    if (last !== undefined) this.#messages.push(last.slice())
    this.#isBorrowed = false
  }

  /** Removes the next request, and returns it as a frame of its own. It is not validated. */
  take(): Uint8Array {
    const [message, at] = [this.#messages[0] as Uint8Array, this.#at]
    const request = message.subarray(at, at + 4 + readU32(message, at))
    this.bytes -= request.length
    this.#at += request.length
    if (this.#at === message.length) {
      this.#messages.shift()
      this.heldBytes -= message.length + OVERHEAD_BYTES
      this.#at = 0
    }
    return request
  }

  clear(): void {
    this.#messages = []
    this.bytes = this.heldBytes = this.#at = 0
  }
}

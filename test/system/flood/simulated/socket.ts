import { EventEmitter } from 'node:events'
import type { EventLoop } from './event-loop.ts'

/** Node reads this much at a time, and the kernel buffers this much in each direction. */
const CHUNK_BYTES = 64 << 10
const KERNEL_BYTES = 512 << 10

const DELAY_MS = 0.2

/** The cost of a system call, and of each of its bytes, in ms. */
const CALL_MS = 0.03
const BYTE_MS = 4e-6

/**
 * The server's end of a TCP connection, with the part of `net.Socket` that the ports use. The client calls {@link send}
 * and {@link reset}, and reads everything at once, unless {@link onReceive} is null.
 */
export class Socket extends EventEmitter {
  readonly localAddress = '127.0.0.1'
  readonly remoteAddress = '127.0.0.1'
  readonly remotePort = 1
  readonly readableLength = 0
  readonly writableHighWaterMark = CHUNK_BYTES
  writableLength = 0
  writableEnded = false
  destroyed = false
  onReceive: ((bytes: Uint8Array) => void) | null = null
  /** Called within the server's call that closes the connection. */
  onDropped = () => {}
  readonly #loop: EventLoop
  readonly #input: Buffer[] = []
  readonly #output: Uint8Array[] = []
  #kernelBytes = 0
  #isPaused = true
  #isDue = false
  #isReset = false

  constructor(loop: EventLoop, accept: (socket: Socket) => void) {
    super()
    this.#loop = loop
    loop.connect(() => {
      accept(this)
      this.resume()
    })
  }

  /** Whether the server has yet to read some of the input. */
  get isSending(): boolean {
    return this.#input.length > 0
  }

  send(bytes: Buffer): void {
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) this.#input.push(bytes.subarray(at, at + CHUNK_BYTES))
    this.#wake()
  }

  /** The server notices that only when it reads or writes. */
  reset(): void {
    this.#isReset = true
    this.onReceive = null
    this.onDropped = () => {}
    this.#wake()
  }

  get writable(): boolean {
    return !this.destroyed && !this.writableEnded
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#wake()
  }

  write(bytes: Uint8Array | string): void {
    if (bytes.length === 0 && !this.#isReset) return
    this.#output.push(typeof bytes === 'string' ? Buffer.from(bytes) : bytes)
    this.writableLength += bytes.length
    if (this.#output.length === 1) this.#transmit()
  }

  end(): void {
    if (this.writable) this.onDropped()
    this.writableEnded = true
  }

  destroy(): void {
    if (this.destroyed) return
    this.end()
    this.destroyed = true
    this.#loop.soon(() => this.emit('close'))
  }

  #wake(): void {
    if (this.#isDue || this.destroyed) return
    this.#isDue = true
    this.#loop.after(0, () => this.#poll())
  }

  #poll(): void {
    this.#isDue = false
    if (this.#isReset && (!this.#isPaused || this.#output.length > 0)) this.destroy()
    if (this.writableLength > 0 && !this.destroyed) {
      this.#transmit()
      if (this.writableLength === 0) this.emit('drain')
    }
    for (let bytes = 0; this.isSending && !this.#isPaused && !this.destroyed; bytes += CHUNK_BYTES) {
      if (bytes >= KERNEL_BYTES) return this.#wake()
      const chunk = this.#input.shift() as Buffer
      this.#loop.works(CALL_MS + BYTE_MS * chunk.length)
      this.emit('data', chunk)
    }
  }

  #transmit(): void {
    if (this.#isReset) return this.#wake()
    while (this.#output.length > 0 && this.#kernelBytes < KERNEL_BYTES) {
      const bytes = this.#output.shift() as Uint8Array
      this.writableLength -= bytes.length
      this.#kernelBytes += bytes.length
      this.#loop.works(CALL_MS + BYTE_MS * bytes.length)
      this.#loop.elsewhere(DELAY_MS, () => {
        if (this.onReceive === null || this.destroyed) return
        this.#kernelBytes -= bytes.length
        if (this.writableLength > 0) this.#wake()
        this.onReceive(bytes)
      })
    }
  }
}

import type { LoopClock } from '../base/clock.ts'
import { less } from './miscounts.ts'

/** An upload is a large request. One is admitted this often even without room, so small writes cannot starve them. */
const MAX_GAP_MS = 500

/** The iterations of the event loop that a prompt upload may need, because a new socket buffers only part of it. */
const READ_ITERATIONS = 16

/**
 * The bytes that the queue of writes can take without refusing any; and the time from proposal to execution, after
 * which the queue can take as many bytes again.
 */
export interface WriteRoom {
  readonly bytes: number
  readonly flightMs: number
}

/** A client, which may wait for memory after its admission. */
interface Uploader {
  readonly isWaiting: boolean
}

/**
 * Admits large requests, in order of arrival, before their bodies are read. Reading one costs nearly as much as
 * executing it, so a replica that refused them afterwards would spend its time on refusals.
 *
 * An admitted request can still be refused, if many slow ones complete together or small writes fill the queue.
 */
export class Uploads {
  /** The size of the admitted bodies that are about to reach the queue of writes. */
  bytes = 0
  readonly waiting: Map<Uploader, () => void> = new Map()
  readonly #admitted = new Map<Uploader, { bytes: number }>()
  readonly #clock: LoopClock
  readonly #room: () => WriteRoom
  #admittedMs = 0

  constructor(clock: LoopClock, room: () => WriteRoom) {
    this.#clock = clock
    this.#room = room
  }

  /** Returns whether the client may read a body of this size. If not, it should ask again when `retry` is called. */
  admit(client: Uploader, bytes: number, retry: () => void): boolean {
    if (this.#admitted.has(client)) return true
    const [first = client] = this.waiting.keys()
    const [room, nowMs] = [this.#room(), this.#clock.now()]
    if (first !== client || (this.bytes >= room.bytes && nowMs < this.#admittedMs + MAX_GAP_MS)) {
      this.waiting.set(client, retry)
      return false
    }
    const upload = { bytes }
    this.waiting.delete(client)
    this.#admitted.set(client, upload)
    this.#admittedMs = nowMs
    this.bytes += bytes
    // A slow upload counts against the room only for `flightMs`. Even so, uploads start no faster than the queue takes
    // them. `flightMs` passes in steps, each in its own iteration of the event loop, so that a busy replica does not
    // take prompt uploads for slow ones.
    const stepMs = Math.min(room.flightMs + 10, MAX_GAP_MS) / READ_ITERATIONS
    const wait = (steps: number): void => {
      if (steps === 0 || upload.bytes === 0) this.#release(upload)
      else this.#clock.after(stepMs, () => wait(client.isWaiting ? READ_ITERATIONS : steps - 1))
    }
    wait(READ_ITERATIONS)
    return true
  }

  /** Lets the clients that wait now retry, until one finds no room. */
  advance(): void {
    let left = this.waiting.size
    for (const [client, retry] of this.waiting) {
      retry()
      if (--left === 0 || this.waiting.get(client) !== undefined) return
    }
  }

  /** Ends the client's upload, if it has one. Even a refused upload counts until the event loop's next iteration. */
  end(client: Uploader): void {
    const upload = this.#admitted.get(client)
    if (upload !== undefined) this.#clock.soon(() => this.#release(upload))
    this.#admitted.delete(client)
  }

  #release(upload: { bytes: number }): void {
    this.bytes = less(this.bytes, upload.bytes, 'bytes of uploads')
    upload.bytes = 0
    this.advance()
  }
}

import type { LoopClock } from '../base/clock.ts'
import { less } from './miscounts.ts'

/** Even while the queue of writes is full, one request is admitted this often, so small writes cannot starve it. */
const MAX_GAP_MS = 500

/** The event loop may need this many iterations to read a body that is sent at once: a new socket buffers little. */
const READ_ITERATIONS = 16

/**
 * `bytes` is what the replica's queue of writes can take without refusing a write. `flightMs` is the time from the
 * proposal of a write to its execution, after which the queue can take as many bytes again.
 */
export interface WriteRoom {
  readonly bytes: number
  readonly flightMs: number
}

/** A client. `isWaiting` is true while the replica keeps it waiting, as for the memory to read its body. */
interface Uploader {
  readonly isWaiting: boolean
}

/**
 * Admits uploads, which are large requests, in order of arrival and before their bodies are read. Reading a body costs
 * nearly as much as executing it, so a replica that refused them afterwards would spend its time on refusals.
 *
 * An admitted request can still be refused, if many slow uploads complete together or small writes fill the queue.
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
    // A slow client must not block the others, so its body counts in `bytes` only for about `flightMs`, at most
    // `MAX_GAP_MS`. That time passes in steps, one per iteration of the event loop, so that a busy replica does not
    // take a prompt client for a slow one. The steps start again while the replica keeps the client waiting.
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

  /** Ends the client's upload, if any. Its size counts in {@link bytes} until the event loop's next iteration. */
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

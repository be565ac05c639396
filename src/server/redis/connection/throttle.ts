import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import type { Uploads } from '../../../consensus/node/flow/uploads.ts'
import { type PlanGroup, SHORT_WORK } from '../planning/group.ts'
import type { Plan } from '../planning/plan.ts'
import { bytesOf } from './backlog.ts'

/** After this long, one command runs even without room. Only its reply reveals that the client has left. */
const MAX_WAIT_MS = 1000

/** No group has more work than this. */
const MAX_TURN_WORK = 8 << 20

/** A refused group is retried at this interval, until the connection has made no progress for this long. */
const RETRY_MS = 100
const MAX_RETRY_MS = 5000

/** A refused group of this much work may be the start of a long pipeline, of which only a few packets have arrived. */
const START_WORK = 4 << 10

/**
 * Slows down the long pipeline of one connection, so that its writes are not refused. Each long group waits for its
 * turn at the queue of writes. That queue knows nothing of contended keys or throttled writes, so a group may still be
 * refused, and is then retried in smaller parts.
 */
export class Throttle {
  /** Whether no group may be submitted until `resume` is called. */
  isClosed = false
  /** Whether there was a long group, and whether one had to wait, since the last {@link reset}. */
  isActive = false
  hasWaited = false
  /** The client has ended its input, and may have left. So no wait is repeated. */
  hasEnded = false
  /** Since when all responses have been refusals, in ms. The pipeline clears it. */
  refusedMs: number | null = null
  readonly #window: Uploads
  readonly #runtime: Runtime
  readonly #resume: () => void
  /** A turn that is not used expires like a slow upload, whatever the connection waits for. */
  readonly #client = { isWaiting: false }
  #timer: Timer | null = null
  /** The work of the turn that is granted and not used yet, or 0, and the limit on the next one. */
  #work = 0
  #maxWork = MAX_TURN_WORK

  constructor(window: Uploads, runtime: Runtime, resume: () => void) {
    this.#window = window
    this.#runtime = runtime
    this.#resume = resume
  }

  /** The `maxWork` with which the next group starts. */
  get initialWork(): number {
    return Math.min(this.#work || SHORT_WORK, SHORT_WORK)
  }

  /** Raises the `maxWork` of a long group to the size of its turn. Returns false if the group must wait. */
  admit(group: PlanGroup): boolean {
    this.isActive = true
    if (this.#work === 0 && !this.#ask(group.work) && !group.hasUpload) {
      const isDivisible = bytesOf(group.plans.at(-1) as Plan) <= 2 * SHORT_WORK
      this.#wait(MAX_WAIT_MS, isDivisible || this.hasEnded ? 1 : 0)
      return false
    }
    group.maxWork = this.#work
    this.#maxWork += SHORT_WORK
    this.cancel()
    return true
  }

  /** Notes a refusal for overload, and returns whether the group is to be retried. */
  retries({ work }: PlanGroup): boolean {
    this.isActive ||= work >= START_WORK
    if (!this.isActive || this.hasEnded) return false
    this.refusedMs ??= this.#runtime.now()
    if (this.#runtime.now() - this.refusedMs >= MAX_RETRY_MS) return false
    this.#maxWork = SHORT_WORK
    this.cancel()
    this.#wait(RETRY_MS, 0)
    return true
  }

  /** Call this when all commands of the connection have their replies. */
  reset(): void {
    this.isActive = this.hasWaited = false
    this.refusedMs = null
  }

  /** Gives up the place in the queue, or the turn. */
  cancel(): void {
    this.#timer?.cancel()
    this.#window.waiting.delete(this.#client)
    this.#window.end(this.#client)
    this.#work = 0
  }

  /** Asks for an equal share of the room. If it is granted later, the connection resumes. */
  #ask(minWork: number): boolean {
    const window = this.#window
    const share = Math.floor(window.room().bytes / Math.max(window.waiting.size, 1))
    const work = Math.max(Math.min(share, this.#maxWork), minWork)
    if (window.admit(this.#client, work, () => this.#ask(minWork) && this.#open())) this.#work = work
    return this.#work > 0
  }

  /** @param work the turn that the connection gets after the wait, or 0 if it must ask again */
  #wait(ms: number, work: number): void {
    this.isClosed = this.hasWaited = true
    const end = () => {
      if (work > 0) this.cancel()
      this.#work = work
      this.#open()
    }
    this.#timer = this.#runtime.after(ms, end).unref()
  }

  #open(): void {
    this.#timer?.cancel()
    this.isClosed = false
    this.#resume()
  }
}

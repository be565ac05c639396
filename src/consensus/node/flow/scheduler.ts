import type { Clock } from '../../base/clock.ts'

/** The time that bulk work gets in one iteration of the event loop. */
const SLICE_MS = 10

/** The event loop is saturated if it was idle for less than half of a window of at least this length. */
const WINDOW_MS = 100

/** While time is scarce, there is one slice in this time. */
const SCARCE_MS = 1000

/** A task from {@link Scheduler.addFirst} has its effect within this many iterations of the event loop. */
const EFFECT_ITERATIONS = 4

/** What flow control needs of the replica's `Clock`. */
export type LoopClock = Omit<Clock, 'wall' | 'every'>

/**
 * Lets the bulk work of the clients of all ports take turns: long pipelines and large replies. A crowd
 * would otherwise make one iteration of the event loop last for seconds, in which no peer is heard.
 *
 * Replication has priority. Peers do not wait for a member outside their quorum, and one that lags gives up all its
 * clients. So while it is behind, bulk work gets only the time that the event loop has to spare.
 */
export class Scheduler {
  /** Whether a client may do bulk work now. It must then {@link spend} the time. */
  isOpen = true
  readonly #clock: LoopClock
  /** The tasks for the start of the next slice, and those that take turns. */
  readonly #first = new Set<() => void>()
  readonly #waiting = new Set<() => void>()
  /** The time that clients have taken without waiting, since the last slice. */
  #spentMs = 0
  #isScheduled = false
  #isResting = false
  #accepted: number | undefined
  /** Until this time, in ms, no slice runs in an iteration that has accepted a connection. */
  #acceptUntilMs = 0
  /** When the last slice began, in ms. */
  #sliceMs = 0
  /** The start of the current window, and the idle time until then; null unless the replica is behind. */
  #window: { readonly startMs: number; readonly idleMs: number } | null = null
  #scarceUntilMs = 0

  constructor(clock: LoopClock) {
    this.#clock = clock
  }

  /** Whether the replica is behind, and its event loop is saturated. */
  get isScarce(): boolean {
    return this.#scarceUntilMs > 0 && this.#clock.now() < this.#scarceUntilMs
  }

  /** Call this at short intervals while the replica is behind, and once afterwards. */
  update(isBehind: boolean): void {
    const [clock, last] = [this.#clock, this.#window]
    if (isBehind && last !== null && clock.now() < last.startMs + WINDOW_MS) return
    const next = isBehind && clock.idle !== undefined ? { startMs: clock.now(), idleMs: clock.idle() } : null
    const isScarce = last !== null && next !== null && 2 * (next.idleMs - last.idleMs) < next.startMs - last.startMs
    this.#window = next
    // A member that is suspended or has ended makes no new measurement.
    this.#scarceUntilMs = isScarce ? next.startMs + 2 * SCARCE_MS : 0
  }

  spend(ms: number): void {
    this.#spentMs += ms
    if (this.#spentMs >= SLICE_MS) this.#schedule()
  }

  /** Runs a client's task in a later slice, after those that were added before it. */
  add(task: () => void): void {
    this.#waiting.add(task)
    this.#schedule()
  }

  /** Runs a task at the start of the next slice, because it stands for a whole queue of clients. */
  addFirst(task: () => void): void {
    this.#first.add(task)
    if (!this.#isResting) this.#schedule()
  }

  /** A write needs a dozen iterations. So after such a task has made one long, the next waits for twice that time. */
  #rest(iterations: number, startMs = this.#clock.now()): void {
    this.#isResting = iterations > 0
    if (!this.#isResting) return this.#schedule()
    this.#clock.soon(() => {
      const tookMs = this.#clock.now() - startMs
      if (tookMs < 5 * SLICE_MS) this.#rest(iterations - 1)
      else this.#clock.after(Math.min(2 * tookMs, SCARCE_MS), () => this.#rest(0))
    })
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.isOpen = false
    this.#accepted = this.#clock.accepted?.()
    this.#clock.soon(this.#runSlice)
  }

  readonly #runSlice = (): void => {
    const clock = this.#clock
    const [nowMs, accepted] = [clock.now(), this.#accepted]
    this.#accepted = clock.accepted?.()
    if (this.isScarce && nowMs < this.#sliceMs + SCARCE_MS) return clock.after(SLICE_MS, this.#runSlice)
    // A port accepts one connection per iteration, so iterations must be short while connections wait.
    const isAccepting = this.#accepted !== accepted
    if (isAccepting && nowMs < this.#acceptUntilMs) return clock.soon(this.#runSlice)
    const endMs = isAccepting ? 0 : nowMs + SLICE_MS
    this.#sliceMs = nowMs
    this.isOpen = true
    const first = this.#isResting ? [] : [...this.#first]
    if (first.length > 0) this.#rest(EFFECT_ITERATIONS)
    for (const task of first) if (this.#first.delete(task)) task()
    for (const task of this.#waiting) {
      this.#waiting.delete(task)
      task()
      const doneMs = clock.now()
      if (doneMs < endMs) continue
      // A task cannot be interrupted, so waiting connections get the time by which it has overrun a whole slice.
      this.#acceptUntilMs = doneMs + Math.min(doneMs - nowMs - SLICE_MS, SCARCE_MS)
      break
    }
    this.#isScheduled = false
    this.#spentMs = 0
    if (this.#waiting.size > 0 || (this.#first.size > 0 && !this.#isResting)) this.#schedule()
  }
}

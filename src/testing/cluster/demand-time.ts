/** Virtual time that passes by itself while a test waits for it, so that plain `await` works. */
import { VirtualTime } from '../memory/virtual-time.ts'

/** Time stops this long after the last call of the test. A wait that never ends then lets the process exit. */
const TIMEOUT_MS = 120_000

/** The function is captured at load time: a test that installs fake timers would otherwise stall the time. */
const { setImmediate } = globalThis

/**
 * Runs one event per turn of the event loop, as long as anything holds the time. Otherwise it has no real timer: it
 * keeps no process alive, and nothing happens while a test waits for real I/O.
 *
 * A pending promise of the cluster, of a replica or of a watch holds the time, and so does a client's timer that is not
 * `unref`ed. The timers of the replicas hold nothing.
 */
export class DemandTime {
  readonly #time = new VirtualTime()
  /** When each pending {@link sleep} ends. */
  readonly #wakes = new Set<{ readonly atMs: number }>()
  #holds = 0
  #limitMs = TIMEOUT_MS
  #isRunning = false
  /** True during an event and the promise continuations that follow from it. */
  #isInEvent = false

  /** In ms, from 0. */
  get now(): number {
    return this.#time.now
  }

  /** Schedules an action, but does not make time pass. */
  after(ms: number, action: () => void): void {
    this.#time.after(ms, action)
    this.#run()
  }

  /** Makes time pass until the returned function is called, which may happen more than once. */
  hold(): () => void {
    let isHeld = true
    this.#holds++
    // Only the test can act between events. Within one, this may be a lock that renews itself forever.
    if (!this.#isInEvent) this.#extend(0)
    this.#run()
    return () => {
      if (isHeld) this.#holds--
      isHeld = false
    }
  }

  /** Makes time pass until a call of the test settles. */
  during<Result>(call: Promise<Result>): Promise<Result> {
    this.#extend(0)
    return call.finally(this.hold())
  }

  /** Resolves after `ms`. */
  pass(ms: number): Promise<void> {
    this.#extend(ms)
    return this.during(new Promise((resolve) => this.after(ms, resolve)))
  }

  /** Like {@link pass}, for a wait that {@link nextWakeMs} reports. */
  sleep(ms: number): Promise<void> {
    const wake = { atMs: this.now + ms }
    this.#wakes.add(wake)
    return this.pass(ms).finally(() => this.#wakes.delete(wake))
  }

  /** When the next {@link sleep} ends, or infinity. */
  get nextWakeMs(): number {
    return this.#wakes.values().reduce((min, { atMs }) => Math.min(min, atMs), Number.POSITIVE_INFINITY)
  }

  /** Moves the clock without running anything. The actions in between run late. */
  jump(ms: number): void {
    this.#time.now += ms
  }

  #extend(ms: number): void {
    this.#limitMs = Math.max(this.#limitMs, this.now + ms + TIMEOUT_MS)
  }

  #run(): void {
    if (this.#isRunning || this.#holds === 0) return
    this.#isRunning = true
    let hasRun = true
    // Promises settle between two immediates, and nothing else runs there.
    setImmediate(() => {
      this.#isInEvent = true
      hasRun = this.#holds > 0 && this.#time.step(this.#limitMs)
    })
    setImmediate(() => {
      this.#isInEvent = this.#isRunning = false
      if (hasRun) this.#run()
    })
  }
}

import type { Clock } from '../../consensus/base/clock.ts'
import type { Runtime, Timer } from '../../consensus/base/runtime.ts'
import type { DemandTime } from './demand-time.ts'

/** The wall-clock time at which a cluster starts: 2030-01-01. */
export const START_MS = 1_893_456_000_000

/** A turn of the event loop takes some time, so that a replica that keeps yielding cannot stop the others. */
const TURN_MS = 0.01

/** The clocks of one replica and of its clients, from its start to its crash. */
export class ProcessClock {
  readonly clock: Clock
  /** Its timers make time pass, as those of Node keep a process alive: a client has one while it waits. */
  readonly runtime: Runtime
  readonly #time: DemandTime
  #skippedMs = 0
  #isStopped = false

  constructor(time: DemandTime, random: () => number) {
    this.#time = time
    const now = () => time.now + this.#skippedMs
    const wall = () => START_MS + Math.floor(time.now)
    this.clock = {
      now,
      wall,
      soon: (action) => time.after(TURN_MS, action),
      after: (ms, action) => time.after(ms, action),
      every: (ms, action) => this.#timer(ms, action, true, () => {}).cancel,
    }
    this.runtime = {
      now: () => time.now,
      wall,
      random,
      soon: (action) => void this.#timer(TURN_MS, action, false, time.hold()),
      after: (ms, action) => this.#timer(ms, action, false, time.hold()),
      every: (ms, action) => this.#timer(ms, action, true, time.hold()).cancel,
    }
  }

  /** Ends the periodic timers, and makes every deadline of the replica pass, so that it closes without waiting. */
  stop(): void {
    this.#isStopped = true
    this.#skippedMs = 2 ** 32
  }

  #timer(ms: number, action: () => void, repeats: boolean, release: () => void): Timer {
    let isCancelled = false
    const timer = {
      cancel() {
        isCancelled = true
        release()
      },
      unref() {
        release()
        return timer
      },
    }
    const fire = () => {
      if (isCancelled || (repeats && this.#isStopped)) return release()
      if (repeats) this.#time.after(Math.max(ms, 1), fire)
      else release()
      action()
    }
    this.#time.after(ms, fire)
    return timer
  }
}

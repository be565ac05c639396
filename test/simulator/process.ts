import type { Clock } from '../../src/consensus/node/clock.ts'
import { Slew } from './slew.ts'
import type { VirtualTime } from './time.ts'

export interface ProcessOptions {
  /** How fast the clocks of its machine go; 1 is right. */
  readonly rate: number
  /** How its machine is slewed beyond that; not at all by default. */
  readonly slew?: Slew | undefined
  /** The time from the arrival of something to the turn that handles it, in ms. */
  readonly turnMs: number
  /** Work takes time: by so much its clock goes on from one reading to the next within a turn; 0 by default. */
  readonly readingMs?: number
}

/** The reading of a monotonic clock when its process begins, in ms. */
const BOOT_MS = 50

/** Virtual time begins at this time since 1970, in ms. */
export const WALL_MS = 1_800_000_000_000

/** A turn takes no longer. */
const MAX_WORK_MS = 100

/**
 * One life of a simulated process: its clock, and whether it runs. What reaches it while it is paused waits; what
 * reaches it after its end is lost.
 */
export class SimulatedProcess implements Clock {
  readonly #time: VirtualTime
  readonly #options: ProcessOptions
  readonly #bornMs: number
  readonly slew: Slew
  /** What the slew has added before the process began, and during sleeps: its monotonic clock lacks that. */
  #missedSlewMs: number
  /** How far the clock of its machine is wrong. */
  wallOffMs = 0
  /** Called after anything that happened to it. */
  afterwards: () => void = () => {}
  /** For so long its machine has slept. */
  sleptMs = 0
  #asleepSinceMs: number | null = null
  #jumpedMs = 0
  #lastMs = 0
  /** Until then it works, in virtual time. */
  #worksUntilMs = 0
  #ended = false
  #held = false
  #running = false
  #waiting: (() => void)[] | null = null

  constructor(time: VirtualTime, options: ProcessOptions) {
    this.#time = time
    this.#options = options
    this.#bornMs = time.now
    this.slew = options.slew ?? new Slew()
    this.#missedSlewMs = this.slew.gainedMs(time.now)
  }

  /** Stops it until {@link release}, whoever resumes it meanwhile. */
  hold(): void {
    this.#wake()
    this.#held = true
    this.pause()
  }

  release(): void {
    this.#held = false
    this.resume()
  }

  get ended(): boolean {
    return this.#ended
  }

  get paused(): boolean {
    return this.#waiting !== null
  }

  /**
   * Something happens to the process; within something that happens, as when a send closes its link, it is a part of
   * that.
   */
  run(action: () => void): void {
    if (this.#ended) return
    if (this.#waiting !== null) this.#waiting.push(action)
    else if (this.#running) action()
    else {
      this.#running = true
      try {
        action()
      } finally {
        this.#running = false
      }
      this.afterwards()
    }
  }

  pause(): void {
    this.#waiting ??= []
  }

  /** Its machine sleeps until the process is resumed: the monotonic clock stands still, and the wall clock goes on. */
  sleep(): void {
    this.pause()
    this.#asleepSinceMs = Math.max(this.#time.now, this.#worksUntilMs)
  }

  #wake(): void {
    if (this.#asleepSinceMs === null) return
    this.sleptMs += Math.max(0, this.#time.now - this.#asleepSinceMs)
    const awakeMs = Math.max(this.#time.now, this.#asleepSinceMs)
    this.#missedSlewMs += this.slew.gainedMs(awakeMs) - this.slew.gainedMs(this.#asleepSinceMs)
    this.#asleepSinceMs = null
  }

  resume(): void {
    this.#wake()
    if (this.#held) return
    const waiting = this.#waiting ?? []
    this.#waiting = null
    for (const action of waiting) this.run(action)
  }

  end(): void {
    this.#ended = true
    this.#waiting = null
  }

  /** Its clock goes forward by `ms` at once. */
  jump(ms: number): void {
    this.#jumpedMs += ms
  }

  /** This turn takes so much longer: its clock goes on, and the next turn comes later. */
  works(ms: number): void {
    this.#worksUntilMs = Math.max(this.#time.now, this.#worksUntilMs) + ms
  }

  now(): number {
    const { rate, readingMs = 0 } = this.#options
    const time = this.#asleepSinceMs ?? Math.max(this.#time.now, this.#worksUntilMs)
    const slewedMs = this.slew.gainedMs(time) - this.#missedSlewMs
    const nowMs = BOOT_MS + (time - this.#bornMs - this.sleptMs) * rate + this.#jumpedMs + slewedMs
    if (readingMs === 0) return nowMs
    this.#lastMs = Math.max(nowMs, Math.min(this.#lastMs + readingMs, nowMs + MAX_WORK_MS))
    return this.#lastMs
  }

  wall(): number {
    return WALL_MS + this.#time.now * this.#options.rate + this.wallOffMs + this.slew.gainedMs(this.#time.now)
  }

  /** How fast its clocks go now. */
  get #rate(): number {
    return this.#options.rate + this.slew.rateAt(this.#time.now)
  }

  soon(action: () => void): void {
    const worksMs = Math.max(0, this.#worksUntilMs - this.#time.now)
    this.#time.after(worksMs + this.#options.turnMs, () => this.run(action))
  }

  after(ms: number, action: () => void): void {
    this.#timer(ms / this.#rate, action)
  }

  /** Timers follow the monotonic clock: they stand still during a sleep. */
  #timer(ms: number, action: () => void): void {
    const { sleptMs } = this
    const dueMs = this.#time.now + ms
    const ring = (): void => {
      const leftMs = this.sleptMs === sleptMs ? 0 : dueMs + this.sleptMs - sleptMs - this.#time.now
      if (leftMs > 0) this.#timer(leftMs, action)
      else action()
    }
    this.#time.after(ms, () => this.run(ring))
  }

  every(ms: number, action: () => void): () => void {
    let stopped = false
    let waiting = false
    const tick = (): void => {
      waiting = false
      if (!stopped) action()
    }
    const plan = (): void => {
      this.#time.after(ms / this.#rate, () => {
        if (stopped || this.#ended) return
        // Ticks that a paused process missed become one.
        if (!waiting) {
          waiting = true
          this.run(tick)
        }
        plan()
      })
    }
    plan()
    return () => {
      stopped = true
    }
  }
}

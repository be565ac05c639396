import type { Clock } from '../../../../src/consensus/base/clock.ts'
import type { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { Slew } from '../faults/slew.ts'

export interface ProcessOptions {
  /** The rate of the machine's clocks; 1 is exact. */
  readonly rate: number
  /** The additional slew of the machine's clocks; none by default. */
  readonly slew?: Slew | undefined
  /** The time from the arrival of something to the turn that handles it, in ms. */
  readonly turnMs: number
  /** How far the clock advances between two readings within a turn, to model the cost of work; 0 by default. */
  readonly readingMs?: number
}

/** The reading of a monotonic clock when its process begins, in ms. */
const BOOT_MS = 50

/** Virtual time begins at this time since 1970, in ms. */
export const WALL_MS = 1_800_000_000_000

/** The maximum length of a turn. */
const MAX_WORK_MS = 100

/** The error of a virtual time that was computed from readings of a clock. */
const ROUNDING_MS = 1e-6

/**
 * One simulated process: its clock, and whether it runs. Events that arrive while it is paused are queued; events that
 * arrive after its end are lost.
 */
export class SimulatedProcess implements Clock {
  readonly #time: VirtualTime
  readonly #options: ProcessOptions
  readonly #bornMs: number
  readonly slew: Slew
  /** What the slew has added before the process began, and during sleeps: its monotonic clock lacks that. */
  #missedSlewMs: number
  /** The error of the machine's wall clock. */
  wallOffMs = 0
  /** Called after every event of the process. */
  afterwards: () => void = () => {}
  /** The total time for which the machine was suspended. */
  sleptMs = 0
  #asleepSinceMs: number | null = null
  #jumpedMs = 0
  #lastMs = 0
  /** The virtual time until which the process is busy. */
  #worksUntilMs = 0
  /** The periods of virtual time in which the process was busy, in order. */
  readonly #busy: { readonly fromMs: number; untilMs: number }[] = []
  /** The virtual time at which the last long command ends. */
  #blockedUntilMs = 0
  #cpuMs = 0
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

  /** Suspends the process until {@link release}, even if it is resumed meanwhile. */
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

  /** Runs an event in the process. A nested event, such as a send that closes its link, is part of the outer one. */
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

  /**
   * Suspends the machine until the process is resumed: the monotonic clock stands still, and the wall clock continues.
   */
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

  /** @param first runs before the queued events, if the process is paused and can be resumed */
  resume(first?: () => void): void {
    this.#wake()
    if (this.#held) return
    if (first !== undefined) this.#waiting?.unshift(first)
    const waiting = this.#waiting ?? []
    this.#waiting = null
    for (const action of waiting) this.run(action)
  }

  end(): void {
    this.#ended = true
    this.#waiting = null
  }

  /** Steps the monotonic clock forward by `ms`. */
  jump(ms: number): void {
    this.#jumpedMs += ms
  }

  /** Lengthens the current turn by `ms`, with `cpuMs` of CPU time: the clock advances, and the next turn is later. */
  works(ms: number, cpuMs = ms): void {
    const { now } = this.#time
    this.#cpuMs += cpuMs
    this.#worksUntilMs = Math.max(now, this.#worksUntilMs) + ms
    const last = this.#busy.at(-1)
    if (last !== undefined && now <= last.untilMs) last.untilMs = this.#worksUntilMs
    else if (ms > 0) this.#busy.push({ fromMs: now, untilMs: this.#worksUntilMs })
  }

  /**
   * Returns the earliest virtual time at which the clock showed what it shows at `atMs`. After {@link works} it shows
   * the end of the work at once, and stands still until then, although the process handles messages and timers.
   */
  firstShownMs(atMs: number): number {
    return this.#busy.find(({ fromMs, untilMs }) => fromMs <= atMs && atMs <= untilMs + ROUNDING_MS)?.fromMs ?? atMs
  }

  /** Like {@link works}, for a long command: the wall clock advances too, and no event is handled until it ends. */
  blocks(ms: number, cpuMs = ms): void {
    this.works(ms, cpuMs)
    this.#blockedUntilMs = this.#worksUntilMs
    this.pause()
    this.#time.after(this.blockedMs, () => {
      if (this.blockedMs < 1e-6) this.resume()
    })
  }

  /** The time until the long command ends, in ms. What the process sends after that command must wait this long. */
  get blockedMs(): number {
    return Math.max(0, this.#blockedUntilMs - this.#time.now)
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
    const time = Math.max(this.#time.now, this.#blockedUntilMs)
    return WALL_MS + time * this.#options.rate + this.wallOffMs + this.slew.gainedMs(time)
  }

  cpu(): number {
    return this.#cpuMs
  }

  /** The current rate of the clocks. */
  get #rate(): number {
    return this.#options.rate + this.slew.rateAt(this.#time.now)
  }

  soon(action: () => void): void {
    const worksMs = Math.max(0, this.#worksUntilMs - this.#time.now)
    this.#time.after(worksMs + this.#options.turnMs, () => this.run(action))
  }

  /** A timer that is set after a long command starts at the end of that command. */
  after(ms: number, action: () => void): void {
    this.#timer(this.blockedMs + ms / this.#rate, action)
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

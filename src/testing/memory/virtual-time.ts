import { EventQueue } from '../../tools/planner/world.ts'

interface Planned {
  readonly action: () => void
  readonly settles: boolean
}

/**
 * Virtual time: scheduled actions run in the order of their times, and in the order of scheduling if the times are
 * equal. Nothing here depends on how long anything takes.
 */
export class VirtualTime {
  /** In ms. */
  now = 0
  /** While above 0, promises settle after every event; otherwise only after events that request it. */
  unsettled = 0
  readonly #agenda = new EventQueue<Planned>()

  /** Runs `action` after `ms`. With `settles`, its promises settle before the next event. */
  after(ms: number, action: () => void, settles = false): void {
    this.#agenda.enter(this.now + Math.max(0, ms), { action, settles })
  }

  /** Runs the next action and returns true, unless there is none until `endMs`. */
  step(endMs: number): boolean {
    return this.#step(endMs) !== null
  }

  /** Advances time until the condition holds (returns true), or until `endMs` (returns false). */
  async run(endMs: number, condition: () => boolean = () => false): Promise<boolean> {
    while (!condition()) {
      const planned = this.#step(endMs)
      if (planned === null) {
        this.now = Math.max(this.now, endMs)
        return false
      }
      if (planned.settles || this.unsettled > 0) await settled()
    }
    return true
  }

  #step(endMs: number): Planned | null {
    const { next } = this.#agenda
    if (next === undefined || next.atMs > endMs) return null
    this.#agenda.remove()
    this.now = Math.max(this.now, next.atMs)
    next.what.action()
    return next.what
  }
}

/** The function is captured at load time: a test that installs fake timers would otherwise stall the time. */
const { setImmediate } = globalThis

/** Resolves when all promises so far have settled, and everything that follows from them without time advancing. */
export function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

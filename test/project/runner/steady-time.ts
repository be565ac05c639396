/**
 * The time of the fast tier. It passes as real time does, except that a stall of the process counts as a moment: a
 * stop, a wait for a core, or a long turn on a slow machine. So no timeout expires, and no replica detects a pause,
 * because of what else the machine does. Sockets, `new Date()` and other processes stay on real time.
 */
import { syncBuiltinESMExports } from 'node:module'
import promises from 'node:timers/promises'

/** The most that time advances between two readings of the clock. */
export const MAX_STEP_MS = 25
/** The interval at which an idle process reads the clock. */
const TICK_MS = 10

const real = { setTimeout, clearTimeout, setInterval, pause: promises.setTimeout }
const realNow = performance.now.bind(performance)

let readAtMs = realNow()
let stalledMs = 0

function now(): number {
  const nowMs = realNow()
  stalledMs += Math.max(0, nowMs - readAtMs - MAX_STEP_MS)
  readAtMs = nowMs
  return nowMs - stalledMs
}

/** Starts a wait. The result tells, once `ms` of real time have passed, how much of the wait stalls have left. */
function startWait(ms: number): () => number {
  const [dueMs, stalledBeforeMs] = [now() + ms, stalledMs]
  return () => Math.min(dueMs - now(), stalledMs - stalledBeforeMs)
}

/** A timeout or an interval, with the methods of Node's `Timeout`. */
class Timer {
  readonly #action: () => void
  readonly #ms: number
  readonly #repeats: boolean
  #real: NodeJS.Timeout | undefined
  #hasRef = true
  #isClosed = false

  constructor(action: () => void, ms: number, repeats: boolean) {
    this.#action = action
    this.#ms = ms
    this.#repeats = repeats
    this.refresh()
  }

  refresh(): this {
    real.clearTimeout(this.#real)
    if (!this.#isClosed) this.#wait(this.#ms)
    return this
  }

  close(): this {
    this.#isClosed = true
    return this.refresh()
  }

  ref(): this {
    this.#hasRef = true
    this.#real?.ref()
    return this
  }

  unref(): this {
    this.#hasRef = false
    this.#real?.unref()
    return this
  }

  hasRef(): boolean {
    return this.#hasRef
  }

  #wait(ms: number): void {
    const left = startWait(ms)
    this.#real = real.setTimeout(() => this.#expire(left()), ms)
    if (!this.#hasRef) this.#real.unref()
  }

  #expire(leftMs: number): void {
    if (leftMs >= 1) {
      this.#wait(leftMs)
      return
    }
    if (this.#repeats) this.refresh()
    this.#action()
  }
}

function starter(repeats: boolean) {
  return (action: (...args: unknown[]) => void, ms = 0, ...args: unknown[]) =>
    new Timer(() => action(...args), ms, repeats)
}

function clear(timer?: Timer | NodeJS.Timeout): void {
  if (timer instanceof Timer) timer.close()
  else real.clearTimeout(timer)
}

async function pause<Value>(ms = 0, value?: Value, options = {}): Promise<Value | undefined> {
  const left = startWait(ms)
  await real.pause(ms, value, options)
  const leftMs = left()
  return leftMs >= 1 ? pause(leftMs, value, options) : value
}

function timeoutSignal(ms: number): AbortSignal {
  const controller = new AbortController()
  const reason = () => new DOMException('The operation was aborted due to timeout', 'TimeoutError')
  new Timer(() => controller.abort(reason()), ms, false).unref()
  return controller.signal
}

/** Replaces the clocks and timers of this process. Call it before a module that captures them is loaded. */
export function useSteadyTime(): void {
  const { timeOrigin } = performance
  performance.now = now
  Date.now = () => Math.floor(timeOrigin + now())
  AbortSignal.timeout = timeoutSignal
  Object.assign(globalThis, {
    setTimeout: starter(false),
    setInterval: starter(true),
    clearTimeout: clear,
    clearInterval: clear,
  })
  Object.assign(promises, { setTimeout: pause })
  syncBuiltinESMExports()
  real.setInterval(now, TICK_MS).unref()
}

import type { Clock } from './clock.ts'

/** A scheduled action. */
export interface Timer {
  /** Prevents every later run of the action. It may be called more than once. */
  cancel(): void
  /** Lets the process exit while this timer is pending. Returns the timer. */
  unref(): Timer
}

/** The clock of the servers and of the client library, which also cancel timeouts and draw random delays. */
export interface Runtime extends Clock {
  after(ms: number, action: () => void): Timer
  /** Returns a number in [0, 1). It is not cryptographically secure. */
  random(): number
}

class SystemTimer implements Timer {
  readonly #handle: ReturnType<typeof setTimeout>
  readonly #clear: typeof clearTimeout

  constructor(handle: ReturnType<typeof setTimeout>, clear: typeof clearTimeout) {
    this.#handle = handle
    this.#clear = clear
  }

  cancel(): void {
    // Browsers refuse to run the function as a method of another object.
    const clear = this.#clear
    clear(this.#handle)
  }

  unref(): Timer {
    // The handle is a number in browsers.
    const handle = this.#handle as { unref?: () => void }
    handle.unref?.()
    return this
  }
}

/** The function is captured at load time: a test that installs fake timers would otherwise stall a client forever. */
const { setImmediate } = globalThis

/** Like `queueMicrotask`, which the fake timers of Jest replace. */
export function microtask(action: () => void): void {
  void Promise.resolve().then(action)
}

/** The runtime of Node, or of a browser. */
export const systemRuntime: Runtime = {
  now: () => performance.now(),
  wall: () => Date.now(),
  random: () => Math.random(),
  soon: typeof setImmediate === 'function' ? (action) => void setImmediate(action) : messageTurn(),
  after: (ms, action) => new SystemTimer(setTimeout(action, Math.max(ms, 0)), clearTimeout),
  every: (ms, action) => {
    const timer = new SystemTimer(setInterval(action, ms), clearInterval)
    return () => timer.cancel()
  },
}

function messageTurn(): (action: () => void) => void {
  const actions: (() => void)[] = []
  const { port1, port2 } = new MessageChannel()
  port1.onmessage = () => actions.shift()?.()
  return (action) => {
    actions.push(action)
    port2.postMessage(null)
  }
}

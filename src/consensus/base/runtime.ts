/** A scheduled action. */
export interface Timer {
  /** Prevents every later run of the action. It may be called more than once. */
  cancel(): void
  /** Lets the process exit while this timer is pending. Returns the timer. */
  unref(): Timer
}

/**
 * The clocks, timers and random numbers of the code that serves clients, and of the client library. Implementations:
 * {@link systemRuntime}, and the simulator's. A scheduled action never runs before the call returns.
 */
export interface Runtime {
  /** Monotonic time, in ms. */
  now(): number
  /** Wall-clock time since 1970, in ms. It may be wrong, and may jump. */
  wall(): number
  /** Returns a number in [0, 1). It is not cryptographically secure. */
  random(): number
  /**
   * Runs `action` after the current turn of the event loop, when the continuations of all resolved promises have run,
   * however deeply they are nested. A microtask would run too early, and a browser timer too late.
   */
  soon(action: () => void): void
  /** Runs `action` once, after `ms`. */
  after(ms: number, action: () => void): Timer
  /** Runs `action` every `ms`. */
  every(ms: number, action: () => void): Timer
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

/** The runtime of Node, or of a browser. */
export const systemRuntime: Runtime = {
  now: () => performance.now(),
  wall: () => Date.now(),
  random: () => Math.random(),
  soon: typeof setImmediate === 'function' ? (action) => void setImmediate(action) : messageTurn(),
  after: (ms, action) => new SystemTimer(setTimeout(action, Math.max(ms, 0)), clearTimeout),
  every: (ms, action) => new SystemTimer(setInterval(action, ms), clearInterval),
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

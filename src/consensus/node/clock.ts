/**
 * Time as a replica uses it: what it reads, and what it schedules. Implementations: {@link realClock}, and the
 * simulator's. A scheduled action runs later, never before the call returns.
 */
export interface Clock {
  /** Monotonic, in ms. */
  now(): number
  /** Since 1970, in ms, as this machine believes: it may be wrong, and jump. */
  wall(): number
  /** Runs `action` when the event loop has drained what arrived. */
  soon(action: () => void): void
  after(ms: number, action: () => void): void
  /** Runs `action` every `ms`, until the returned function is called. */
  every(ms: number, action: () => void): () => void
}

/** As they were at first: a test with fake timers would stop the replica for good. */
const { setImmediate, setTimeout, setInterval, clearInterval } = globalThis

export const realClock: Clock = {
  now: performance.now.bind(performance),
  wall: () => Date.now(),
  soon: setImmediate,
  after: (ms, action) => {
    setTimeout(action, ms)
  },
  every: (ms, action) => {
    const timer = setInterval(action, ms)
    return () => clearInterval(timer)
  },
}

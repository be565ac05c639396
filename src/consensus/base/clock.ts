/**
 * The time and the timers of a process. Implementations: `realClock` for a replica, every `Runtime`, and those on the
 * virtual time of the simulator and of `testCluster`. A scheduled action never runs before the call returns.
 */
export interface Clock {
  /** Monotonic time, in ms. */
  now(): number
  /** Wall-clock time since 1970, in ms. It may be wrong, and may jump. */
  wall(): number
  /**
   * Runs `action` after the event loop has processed pending I/O, and the continuations of all resolved promises,
   * however deeply they are nested. A microtask would run too early, and a browser timer too late.
   */
  soon(action: () => void): void
  /** Runs `action` once, after `ms`. */
  after(ms: number, action: () => void): void
  /** Runs `action` every `ms`, until the returned function is called. With whole seconds, it may start early. */
  every(ms: number, action: () => void): () => void
  /** The CPU time that this process has used, in ms, if it is measured. It stands still during a pause. */
  cpu?(): number
  /** The number of connections that the event loop has accepted, if they are counted. */
  accepted?(): number
  /** The time that the event loop has spent waiting for I/O and timers, in ms, if it is measured. */
  idle?(): number
}

/** What flow control needs of a {@link Clock}. */
export type LoopClock = Omit<Clock, 'wall' | 'every'>

/** Resolves after `ms` on the clock. */
export function pause(clock: Pick<Clock, 'after'>, ms: number): Promise<void> {
  return new Promise((resolve) => clock.after(ms, resolve))
}

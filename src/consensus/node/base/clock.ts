import { accepts } from '../../system/accepts.ts'
import { repeat } from '../../system/housekeeping.ts'
import type { LoopClock } from '../flow/scheduler.ts'

/**
 * The clock and timers of a replica. Implementations: {@link realClock}, the simulator's, and that of
 * `testCluster`. A scheduled action never runs before the call returns.
 */
export interface Clock extends LoopClock {
  /** Unix time of this machine, in ms. It may be wrong, and may jump. */
  wall(): number
  /** The CPU time that this process has used, in ms. It stands still while the process is paused. */
  cpu(): number
  /** Runs `action` every `ms`, until the returned function is called. With whole seconds, it may start early. */
  every(ms: number, action: () => void): () => void
}

/** The timers are captured at load time: a test that installs fake timers would otherwise stall the replica. */
const { setImmediate, setTimeout } = globalThis

export const realClock: Clock = {
  now: performance.now.bind(performance),
  wall: () => Date.now(),
  cpu: () => {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  },
  accepted: () => accepts.count,
  // A runtime that does not measure this counts as never idle.
  idle: () => (performance as { nodeTiming?: { idleTime: number } }).nodeTiming?.idleTime ?? 0,
  soon: setImmediate,
  after: (ms, action) => {
    // A deadline may have passed already, and Node.js 24 prints a warning for a negative delay.
    setTimeout(action, Math.max(ms, 0))
  },
  every: repeat,
}

/** Resolves after `ms` on the clock. */
export function pause(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => clock.after(ms, resolve))
}

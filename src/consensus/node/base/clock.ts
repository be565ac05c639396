import type { Clock } from '../../base/clock.ts'
import { accepts } from '../../system/accepts.ts'
import { repeat } from '../../system/housekeeping.ts'

/** The timers are captured at load time: a test that installs fake timers would otherwise stall the replica. */
const { setImmediate, setTimeout } = globalThis

/** The clock of a replica on Node. */
export const realClock: Clock = {
  now: performance.now.bind(performance),
  wall: () => Date.now(),
  cpu: () => {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  },
  accepted: () => accepts.count,
  // On a JavaScript runtime that does not report idle time, the event loop counts as never idle.
  idle: () => (performance as { nodeTiming?: { idleTime: number } }).nodeTiming?.idleTime ?? 0,
  soon: setImmediate,
  after: (ms, action) => {
    // A deadline may have passed already, and Node.js prints a warning for a negative delay.
    setTimeout(action, Math.max(ms, 0))
  },
  every: repeat,
}

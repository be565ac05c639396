import type { Runtime, Timer } from '../../../../src/consensus/base/runtime.ts'
import type { Random } from '../../../support/random.ts'
import type { SimulatedProcess } from '../cluster/process.ts'

/** Node's timers wait for at least this long. Without it, a timer that is set again and again would stop time. */
const MIN_TIMER_MS = 1

/** The clocks and timers of a simulated process, as the Redis port and the client library take them. */
export function runtimeOf(process: SimulatedProcess, random: Random): Runtime {
  return {
    now: () => process.now(),
    wall: () => Math.floor(process.wall()),
    random: random.next,
    soon: (action) => process.soon(action),
    after(ms, action) {
      let isCancelled = false
      process.after(Math.max(ms, MIN_TIMER_MS), () => isCancelled || action())
      return timerOf(() => {
        isCancelled = true
      })
    },
    every: (ms, action) => process.every(ms, action),
  }
}

function timerOf(cancel: () => void): Timer {
  const timer = { cancel, unref: () => timer }
  return timer
}

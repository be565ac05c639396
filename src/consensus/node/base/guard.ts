/**
 * Wrappers that pass the exception of a callback to `fail`, which stops the replica. An exception that reached the
 * event loop would end the whole process, which may be an application that embeds the replica.
 */

import type { Clock } from '../../base/clock.ts'

type Fail = (error: Error) => void

function attempt(fail: Fail, callback: (...args: never[]) => unknown, ...args: never[]): unknown {
  try {
    return callback(...args)
  } catch (error) {
    fail(error as Error)
    return false
  }
}

/** Wraps a callback of the event loop. If it throws, the wrapper calls `fail`, and returns false. */
export function guarded<Callback extends (...args: never[]) => unknown>(fail: Fail, callback: Callback): Callback {
  return attempt.bind(null, fail, callback) as Callback
}

/** Returns the same clock, except that its actions are {@link guarded}. */
export function guardedClock(fail: Fail, clock: Clock): Clock {
  return {
    now: clock.now.bind(clock),
    wall: clock.wall.bind(clock),
    ...(clock.cpu && { cpu: clock.cpu.bind(clock) }),
    ...(clock.accepted && { accepted: clock.accepted.bind(clock) }),
    ...(clock.idle && { idle: clock.idle.bind(clock) }),
    soon: (action) => clock.soon(attempt.bind(null, fail, action)),
    after: (ms, action) => clock.after(ms, attempt.bind(null, fail, action)),
    every: (ms, action) => clock.every(ms, attempt.bind(null, fail, action)),
  }
}

// The timers of a store are a keyspace of their own (`Keyspace.timers`), which no command on keys can reach. The name
// of a timer counts as a key in footprints, roles and shards. A pending timer has its time as its expiry time, so the
// keyspace orders them; a failed one has none. timer-commands.ts describes the values.

import { isOutOfMemory } from '../../core/base/errors.ts'
import type { Format } from '../base/format.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { stringOf } from '../keyspace/paged-string.ts'
import type { SentCall } from './call.ts'
import { bad } from './run.ts'
import { charge } from './stored.ts'
import { transientBytes } from './text.ts'
import { joinTimer, splitTimer, type TimerCommand } from './timer-commands.ts'

/** The limit on the name, the command and the arguments of a timer together, as JSON text. */
export const MAX_TIMER_BYTES = 4096

/** A longer reason of a failure is cut, in UTF-16 code units. */
export const MAX_REASON_LENGTH = 256

/** The start of the year 2001. An earlier time is a delay, or in seconds, and would make a recurring timer spin. */
const MIN_TIMER_MS = 978_307_200_000

/** The end of the year 9999. A later time is in microseconds, and its timer would never run. */
const MAX_TIMER_MS = 253_402_300_799_999

/** Rounds the time of a new timer up. Throws an `EpaxosError` with code `bad_command` if it is no time. */
export function timeOfTimer(given: unknown, { boundsTimers }: Format): number {
  const atMs = typeof given === 'number' ? Math.ceil(given) : Number.NaN
  if (atMs === 1 || (atMs >= MIN_TIMER_MS && atMs <= (boundsTimers ? MAX_TIMER_MS : Number.MAX_SAFE_INTEGER)))
    return atMs
  const rule = 'a time in ms since 1970, such as agreedTime() + 60000, or 1 for at once'
  throw bad(`invalid atMs: must be ${rule}, got ${typeof given === 'number' ? given : typeof given}`)
}

/** Stores a timer, in place of any other with that name. `atMs` is 0 for one that has failed. */
export function putTimer(timers: Keyspace, name: Uint8Array, atMs: number, value: string): void {
  const bytes = transientBytes(value)
  charge(bytes.length)
  timers.put(name, 0, name.length, bytes, 0, bytes.length, atMs)
}

/** Parses the JSON text of a timer; null if it is malformed, which that of a stored timer is not. */
export function callOfTimer(text: string): SentCall | null {
  try {
    const [, name, args] = JSON.parse(text)
    if (typeof name === 'string' && Array.isArray(args)) return { name, args }
  } catch (error) {
    if (isOutOfMemory(error)) throw error
  }
  return null
}

/**
 * Applies a command to the table, and returns whether it had an effect. `fire` only removes the timer. Any number of
 * members may propose it: all but the first find the timer gone.
 *
 * @param stampMs the time of the command; 0 for none
 */
export function changeTimer(timers: Keyspace, name: Uint8Array, command: TimerCommand, stampMs: number): boolean {
  const { action, reason } = command
  const entry = timers.find(name, 0, name.length)
  if (entry < 0) return false
  if (action === 'delete') return timers.remove(name, 0, name.length)
  const value = stringOf(timers, entry).subarray()
  charge(value.length)
  const [text, error] = splitTimer(value)
  if (action === 'retry') {
    if (error !== null) putTimer(timers, name, JSON.parse(text)[0], joinTimer(text, null))
    return error !== null
  }
  if (error !== null || text !== command.text || stampMs < timers.records.expiresAt(entry)) return false
  if (action === 'fire') timers.remove(name, 0, name.length)
  else putTimer(timers, name, 0, joinTimer(text, reason.slice(0, MAX_REASON_LENGTH)))
  return true
}

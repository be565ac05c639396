// The encoding of timers, for replicas and clients.
//
// The value of a timer is text: `P` while it is pending or `F` once it has failed, and `[time, command, arguments]` as
// JSON. A line with the reason may follow a failure.
//
// A command on a timer is a call (call.ts) with null for a name, so it is stamped, authorized and routed like one. Its
// arguments are a {@link TimerAction}, the name of the timer, and for `fire` and `fail` that JSON text and a reason.

import { type Call, utf8 } from '../encoding/calls.ts'
import { type KeyRange, type PageEntry, pageCommand, Query } from '../encoding/queries.ts'
import { jsonCall, readArray, TEXT_AT } from './call.ts'

/** A timer that has not run its command yet. */
export interface Timer {
  readonly name: string
  /** When it is due, in ms since 1970. */
  readonly atMs: number
  readonly command: string
  readonly args: readonly unknown[]
  /** Why it has failed; null while it is pending. It is empty if the store had no room for the reason. */
  readonly error: string | null
}

/** Replicas propose the first two, which have no effect unless the timer is pending, unchanged and due. */
export type TimerAction = 'fire' | 'fail' | 'retry' | 'delete'

export interface TimerCommand {
  readonly action: TimerAction
  readonly name: string
  /** The time, command and arguments that the timer must have, as JSON text. */
  readonly text: string
  readonly reason: string
}

const actions: ReadonlySet<unknown> = new Set<TimerAction>(['fire', 'fail', 'retry', 'delete'])

/** Builds a command. Except for `fire`, its result says whether it had an effect. */
export function timerCall(action: TimerAction, name: string, text = '', reason = ''): Call<boolean> {
  return jsonCall(null, [action, name, text, reason])
}

/** Whether a call starts with `[n`, for the name null. */
export function isTimerCall(bytes: Uint8Array, start: number, end: number): boolean {
  return bytes[start] === 0 && start + TEXT_AT + 1 < end && bytes[start + TEXT_AT + 1] === 0x6e
}

/** Parses the call `bytes[start, end)`; null if it is no valid command on a timer. */
export function readTimerCall(bytes: Uint8Array, start: number, end: number): TimerCommand | null {
  const args = isTimerCall(bytes, start, end) ? readArray(bytes, start, end)[1] : null
  if (!Array.isArray(args) || args.length !== 4 || !args.every((arg) => typeof arg === 'string')) return null
  const [action, name, text, reason] = args as [TimerAction, string, string, string]
  return actions.has(action) ? { action, name, text, reason } : null
}

/** Splits the value of a timer into its JSON text, and the reason of its failure or null. */
export function splitTimer(value: Uint8Array): readonly [text: string, error: string | null] {
  const all = utf8(value)
  if (all[0] === 'P') return [all.slice(1), null]
  const lineEnd = all.indexOf('\n')
  return lineEnd < 0 ? [all.slice(1), ''] : [all.slice(1, lineEnd), all.slice(lineEnd + 1)]
}

/** The inverse of {@link splitTimer}, as text. A failure without a reason does not make a timer larger. */
export function joinTimer(text: string, error: string | null): string {
  return error === null ? `P${text}` : error === '' ? `F${text}` : `F${text}\n${error}`
}

/** Builds the query for a page of timers. */
export function timersQuery(range: KeyRange): Uint8Array {
  return Uint8Array.of(Query.timers, ...pageCommand(range, true))
}

/** Parses an entry of a page of timers. */
export function readTimer({ key, value }: PageEntry): Timer {
  const [text, error] = splitTimer(value)
  const [atMs, command, args] = JSON.parse(text)
  return { name: utf8(key), atMs, command, args, error }
}

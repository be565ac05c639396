/**
 * Calls from the library into the code of an application. That code may be plain JavaScript, so it may throw anything,
 * return a promise that is not awaited, or call its replica while the buffers of that replica are in use.
 */
import { asError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { FootprintBuilder } from '../../core/engine/footprint.ts'
import type { StateMachine } from './machine.ts'
import type { ResultBuffer } from './result-buffer.ts'

/** The calls of machines on the stack. All replicas of a thread share the count, as they share some buffers. */
let depth = 0
/** The calls of other code of the application on the stack. */
let callbacks = 0

/** Whether a replica is waiting for the caller to return. A method of a replica must then wait, or refuse. */
export function isInUserCode(): boolean {
  return depth + callbacks > 0
}

/** Whether the caller is a method of a state machine. */
export function isInMachine(): boolean {
  return depth > 0
}

/** Runs a callback of the application, during which {@link isInUserCode} is true. */
export function callUserCode<Result>(callback: () => Result): Result {
  callbacks++
  try {
    return callback()
  } finally {
    callbacks--
  }
}

/** Runs `call`, which calls the named method of a machine. Throws like {@link callApply}. */
export function callMachine<Result>(method: string, call: () => Result): Result {
  depth++
  try {
    const returned = call()
    assertNoPromise(method, returned)
    return returned
  } catch (thrown) {
    throw asError(thrown)
  } finally {
    depth--
  }
}

/** Calls `machine.apply`. Throws an `Error` if that throws anything, or returns a promise. */
export function callApply(
  machine: Pick<StateMachine, 'apply'>,
  bytes: Uint8Array,
  start: number,
  end: number,
  result: ResultBuffer,
): void {
  depth++
  try {
    const returned: unknown = machine.apply(bytes, start, end, result)
    if (returned !== undefined) assertNoPromise('apply', returned)
  } catch (thrown) {
    throw asError(thrown)
  } finally {
    depth--
  }
}

/**
 * Adds the footprint of a command to `keys`. Throws only `EpaxosError`s: any other error from the machine becomes
 * `bad_command`, because an invalid command from a client must not stop the replica.
 */
export function addFootprint(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
  keys: FootprintBuilder,
): void {
  depth++
  try {
    const returned: unknown = machine.footprint(bytes, start, end, keys)
    if (returned !== undefined) assertNoPromise('footprint', returned)
  } catch (cause) {
    throw refusalOf(cause)
  } finally {
    depth--
  }
}

/** Writes the time into a command; see `Timestamps.stamp`. Throws like {@link addFootprint}. */
export function addTime(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
  now: () => number | null,
): void {
  depth++
  try {
    const returned: unknown = machine.timestamps?.stamp(bytes, start, end, now)
    if (returned !== undefined) assertNoPromise('stamp', returned)
  } catch (cause) {
    throw refusalOf(cause)
  } finally {
    depth--
  }
}

/** Returns the error for a client whose command the machine rejected by throwing `cause`. */
export function refusalOf(cause: unknown): EpaxosError {
  if (cause instanceof EpaxosError) return cause
  const why = asError(cause).message
  return new EpaxosError(ErrorCode.badCommand, `the state machine rejected the command: ${why}`, { cause })
}

export function isPromise(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function'
}

function assertNoPromise(method: string, returned: unknown): void {
  if (!isPromise(returned)) return
  // An unhandled rejection would end the process, and hide the error below.
  returned.then(undefined, () => {})
  throw new TypeError(`invalid machine: the method ${method} must not return a promise, because it is not awaited`)
}

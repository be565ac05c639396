/** What the functions of a JSON command may know besides their values and arguments. */
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'

/** Returns the time of a call in ms since 1970, or 0 if the replica did not know the agreed time. */
type Clock = () => number

/** The clock of the running function; null if it may not ask. */
let clock: Clock | null = null
/** The version for the running function; null if it may not ask. */
let version: number | null = null

/** Calls `run`, in which {@link agreedTime} and {@link machineVersion} return these values, or throw for null. */
export function inContext<Result>(atClock: Clock | null, atVersion: number | null, run: () => Result): Result {
  const [outerClock, outerVersion] = [clock, version]
  clock = atClock
  version = atVersion
  try {
    return run()
  } finally {
    clock = outerClock
    version = outerVersion
  }
}

/** Whether the caller is a function of a JSON command. */
export function isInCommand(): boolean {
  return version !== null
}

/**
 * Returns the time on which the replicas agree, in ms since 1970, for use in the functions of JSON commands. Unlike
 * `Date.now()`, it is the same on every replica. It is never earlier than the time that a write has seen before on one
 * of the keys. Throws an `EpaxosError` with code `clock` while the replica does not know the agreed time, and with code
 * `configuration` in `keys` and outside a command.
 */
export function agreedTime(): number {
  if (clock === null) throw outside('agreedTime', 'update, view, run or read')
  const timeMs = clock()
  if (timeMs === 0) throw unknownTime()
  return timeMs
}

export function unknownTime(): EpaxosError {
  return new EpaxosError(ErrorCode.clock, 'agreed time is unknown on this replica')
}

/**
 * Returns the state machine version of the cluster at the position of this call in the log, for use in the functions of
 * JSON commands. It is the same on every replica and in every replay, so a command may change its behaviour from a
 * version on (docs/releases.md). Throws an `EpaxosError` with code `configuration` outside such a function.
 */
export function machineVersion(): number {
  if (version === null) throw outside('machineVersion', 'the functions')
  return version
}

function outside(name: string, functions: string): EpaxosError {
  const inTests = `in a unit test, use withContext({ ${name} }, …) of epaxos/testing`
  return new EpaxosError(
    ErrorCode.configuration,
    `${name}() can be called only in ${functions} of a command; ${inTests}`,
  )
}

import { EpaxosError, ErrorCode } from '../base/errors.ts'

/** An invariant violation. The replica must stop, because nothing that it sends can be trusted any more. */
export class ProtocolError extends Error {
  override readonly name = 'ProtocolError'
}

/**
 * Returns the error for a peer's message that contradicts this replica's state. The replica must not continue, because
 * one of the two has lost data.
 */
export function contradiction(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.contradiction, what)
}

/**
 * Throws a {@link ProtocolError} unless the condition holds. Assertions stay enabled in release builds.
 *
 * @param about the affected instance, or its row if `slot` is given. It is formatted only if the assertion fails
 */
export function assert(condition: boolean, what: string, about?: unknown, slot?: number): asserts condition {
  if (condition) return
  const instance = slot === undefined ? about : `${about}.${slot}`
  throw new ProtocolError(`invariant violated: ${what}${instance === undefined ? '' : `: ${instance}`}`)
}

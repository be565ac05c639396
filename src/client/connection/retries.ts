/**
 * The retry policy of long-running operations, such as a wait for a lock or the consumer of a feed. An operation
 * retries a transient error for as long as it runs, and reports every other error to the application.
 */
import { firstAborted, onAbort, type Signals } from '../../consensus/base/abort.ts'
import type { Runtime, Timer } from '../../consensus/base/runtime.ts'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'

/**
 * A call has used up its timeout, has lost its connection, or has lost a session that the client will replace. The code
 * alone would not show that a retry helps: `closed` may refer to one replica or to the client, and `unauthorized` may
 * be temporary or permanent.
 */
export class TransientError extends CommandError {}

/** The codes that an outage, a failover or overload causes. */
const TRANSIENT: readonly ErrorCode[] = ['timeout', 'not_ready', 'clock', 'busy', 'result_gone']

/** The codes with which a cluster turns this client away. */
const REJECTIONS: readonly ErrorCode[] = ['unauthorized', 'forbidden', 'foreign_cluster']

/** The mean pause before a retry. Without it, a call that fails at once, as on a full send queue, would spin. */
const PAUSE_MS = 200

/** Whether a later call can succeed without an operator's help. */
export function isTransient(error: unknown): boolean {
  return error instanceof TransientError || (error instanceof CommandError && TRANSIENT.includes(error.code))
}

/** Whether the client has lost its credentials, a role or its cluster. */
export function isRejection(error: unknown): boolean {
  return error instanceof CommandError && REJECTIONS.includes(error.code) && !isTransient(error)
}

export function clientClosed(): CommandError {
  return new CommandError(ErrorCode.closed, 'refused', 'the client is closed')
}

/**
 * Calls `attempt` until it succeeds, or fails with an error that is not transient. When a signal aborts, it rejects at
 * once with that signal's reason, and ignores the attempt in flight.
 *
 * @param attempt must be safe to repeat after an unknown outcome
 * @param onRetry receives each transient error; if it throws, the call rejects with that
 */
export function retrying<Result>(
  runtime: Runtime,
  signals: Signals,
  attempt: () => Promise<Result>,
  onRetry?: (error: CommandError) => void,
): Promise<Result> {
  const aborted = firstAborted(signals)
  if (aborted !== undefined) return Promise.reject(aborted.reason)
  const { promise, resolve, reject } = Promise.withResolvers<Result>()
  let pause: Timer | undefined
  const end = (error: unknown) => {
    pause?.cancel()
    reject(error)
  }
  const stopListening = onAbort(signals, ({ reason }) => end(reason))
  const failed = (error: unknown) => {
    if (!isTransient(error) || firstAborted(signals) !== undefined) return reject(error)
    pause = runtime.after(PAUSE_MS * (0.5 + runtime.random()), run)
    onRetry?.(error as CommandError)
  }
  const run = () => void attempt().then(resolve, failed).catch(end)
  run()
  return promise.finally(stopListening)
}

import { errorOf, type Status } from '../../../consensus/execution/results.ts'
import type { GroupResponse } from '../../../consensus/node/base/requests.ts'
import { type EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { ReplyError } from '../../../store/commands/handler/arguments.ts'
import { failureOf, ResultOutcome } from '../../../store/encoding/command-results.ts'

/** The port refuses a command. */
export class RedisError extends ReplyError {}

/** The RESP error prefixes that Redis clients act on; all other codes use `ERR`. */
const PREFIXES: { readonly [code in ErrorCode]?: string } = {
  // Clients reconnect, and find another replica.
  not_ready: 'LOADING',
  closed: 'LOADING',
  // Clients retry.
  busy: 'TRYAGAIN',
  disk_full: 'MISCONF',
  read_only: 'READONLY',
  clock: 'TRYAGAIN',
  forbidden: 'NOPERM',
}

/** The text of Redis, which some clients match. */
export const OUT_OF_MEMORY = "OOM command not allowed when used memory > 'maxmemory'."

/** The RESP error for a command that the port or the store refused before applying anything. */
export function errorText({ code, message }: Pick<EpaxosError, 'code' | 'message'>): string {
  if (code === ErrorCode.memoryFull) return OUT_OF_MEMORY
  return `${PREFIXES[code] ?? 'ERR'} ${message}`
}

/** The RESP error for a transaction that was not applied because of another error. */
export function discarded(error: string): string {
  return `EXECABORT Transaction discarded because of: ${error}`
}

export const NO_TIME = 'TRYAGAIN the replicas have not agreed on the time yet'

/** The reply to a command whose own outage keeps it from completing. Without one, clients would resend it for ever. */
export const INTERRUPTED = 'TRYAGAIN the command paused the replica for too long; this attempt changed nothing'

/** The RESP error for a group that returned no results. */
export function notDone(response: Exclude<GroupResponse, { outcome: 'done' }>): string {
  return response.outcome === 'unknown' ? unknown(response.message) : errorText(response)
}

/** The RESP error for a command that was executed without returning a result. */
export function missing(status: Status, reads: boolean, result: Uint8Array): string {
  const error = errorOf(status, { onlyReads: reads, once: true, result })
  if (error?.outcome === 'unknown') return unknown(error.message)
  return errorText(error ?? { code: ErrorCode.busy, message: 'the command has no result' })
}

/** No Redis client retries automatically after this prefix. */
function unknown(message: string): string {
  return `UNKNOWN outcome unknown: the command may have been applied, or may still be: ${message}`
}

/** The RESP error for a command that failed in the store. */
export function failed(outcome: ResultOutcome): string {
  if (outcome === ResultOutcome.notCounter) return 'ERR value is not an integer or out of range'
  if (outcome === ResultOutcome.wrongType) return 'WRONGTYPE Operation against a key holding the wrong kind of value'
  if (outcome === ResultOutcome.overflow) return 'ERR increment or decrement would overflow'
  return `ERR ${failureOf(outcome)?.message ?? 'no such key'}`
}

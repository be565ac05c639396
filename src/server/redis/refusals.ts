import { type EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import { errorOf, type Status } from '../../consensus/execution/results.ts'
import type { GroupResponse } from '../../consensus/node/requests.ts'
import { failureOf, Outcome } from '../../store/command-results.ts'

/** The words by which clients of Redis know what to do; `ERR` for all others. */
const WORDS: { readonly [code in ErrorCode]?: string } = {
  // They connect again, and find another replica.
  not_ready: 'LOADING',
  closed: 'LOADING',
  // They ask again.
  busy: 'TRYAGAIN',
  disk_full: 'MISCONF',
  read_only: 'READONLY',
  clock: 'TRYAGAIN',
  forbidden: 'NOPERM',
}

/** What the port, or the store, has found wrong before anything was done. */
export function errorText({ code, message }: Pick<EpaxosError, 'code' | 'message'>): string {
  return `${WORDS[code] ?? 'ERR'} ${message}`
}

export const NO_TIME = 'TRYAGAIN the replicas have not agreed on the time yet'

/** A group of commands got no results. */
export function notDone(answer: Exclude<GroupResponse, { outcome: 'done' }>): string {
  return answer.outcome === 'unknown' ? unknown(answer.message) : errorText(answer)
}

/** A command was executed, and has no result. */
export function missing(status: Status, reads: boolean): string {
  const error = errorOf(status, { onlyReads: reads, once: true })
  if (error?.outcome === 'unknown') return unknown(error.message)
  return `${WORDS[error?.code ?? ErrorCode.busy] ?? 'ERR'} ${error?.message}`
}

/** No client of Redis repeats a command after this word by itself. */
function unknown(message: string): string {
  return `UNKNOWN outcome unknown: the command may have been applied, or may still be: ${message}`
}

/** The store could not do a command. */
export function failed(outcome: Outcome): string {
  if (outcome === Outcome.notCounter) return 'ERR value is not an integer or out of range'
  if (outcome === Outcome.wrongType) return 'WRONGTYPE Operation against a key holding the wrong kind of value'
  if (outcome === Outcome.overflow) return 'ERR increment or decrement would overflow'
  return `ERR ${failureOf(outcome)?.message ?? 'no such key'}`
}

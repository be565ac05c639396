/** What a client saw during an event, and what it must never see. */

/** The duration of an unplanned outage. */
export const OUTAGE_MS = 20_000

/** The events that are not faults. */
export const PLANNED = 'rolling restart'
export const SATURATED = 'saturated queue'

/** The event in which a replica lags, and the time within which HAProxy must have moved its clients. */
export const SLOW = 'slow member'
const SLOW_FAILOVER_MS = 10_000

/** The events in which a replica cannot know that a reply was not delivered, or cannot put its job back. */
const LOSING_REPLIES: readonly string[] = ['kill', 'freeze', 'lost machine']

/** The queues that take a job without acknowledging it, so that a fault can lose a job that is being delivered. */
export const LOSING: readonly string[] = ['Sidekiq', 'Celery', 'RQ']

interface Anomalies {
  /** Acknowledged writes that are missing, or acknowledged jobs that did not run. */
  readonly lost: number
  /** Writes that were applied more than once, or jobs that ran more than once. */
  readonly twice: number
  /** Writes that were applied after a later, acknowledged write. With `SET`, each would have overwritten it. */
  readonly late: number
}

export interface Outcome extends Anomalies {
  /** "epaxos", "Redis", or the name of the shard that has the client's key. */
  readonly system: string
  readonly event: string
  readonly via: string
  readonly client: string
  readonly version: string
  /** The longest time without an acknowledged write, or without a completed job. */
  readonly pauseMs: number
  /** The calls of the writer that failed. */
  readonly errors: number
  /** The processes that ended by themselves. */
  readonly exits: number
}

/** What a scenario has found, apart from the outcomes of its clients. */
export interface Findings {
  /** Measurements, as sentences that each fit on a line of the docs. */
  readonly notes: readonly string[]
  readonly violations: readonly string[]
}

export interface Trial extends Findings {
  readonly event: string
  readonly outcomes: readonly Outcome[]
}

/** Compares the ids that a sequential writer had acknowledged with those that took effect, in the order of effect. */
export function anomaliesOf(acknowledged: readonly number[], applied: readonly number[]): Anomalies {
  const isLate = (id: number, i: number) => applied.slice(0, i).some((one) => one > id && acknowledged.includes(one))
  return {
    lost: acknowledged.filter((id) => !applied.includes(id)).length,
    twice: new Set(applied.filter((id, i) => applied.indexOf(id) < i)).size,
    late: applied.filter(isLate).length,
  }
}

/** Returns the longest interval between two times in which there was no progress. */
export function longestPauseMs(progressMs: readonly number[], fromMs: number, toMs: number): number {
  const starts = [fromMs, ...progressMs.filter((ms) => ms > fromMs && ms < toMs)]
  return Math.max(...starts.map((ms, i) => (starts[i + 1] ?? toMs) - ms))
}

/** Whether the client did not wait for the end of the outage. A job in progress can end up to 2 s into it. */
export function failedOver({ pauseMs }: Outcome): boolean {
  return pauseMs < OUTAGE_MS - 2000
}

/**
 * Returns the number of jobs that can be lost in delivery. A writer adds one job at a time, and a waiting worker takes
 * it before the next one, so only one job is on its way. Sidekiq needs only a pop, which the replica must put back if
 * it can. Celery also loses a job that it has received but fails to record, and the move of RQ is never undone.
 */
function mayLose({ event, client }: Outcome): number {
  if (isPlanned(event) || !LOSING.includes(client)) return 0
  return client !== 'Sidekiq' || LOSING_REPLIES.includes(event) ? 1 : 0
}

function isPlanned(event: string): boolean {
  return event === PLANNED || event === SATURATED
}

/** Returns the promises of docs/failover.md that an outcome breaks. Redis is only measured. */
export function violationsOf(outcome: Outcome): string[] {
  const { system, event, via, client, lost, twice, late, exits, pauseMs } = outcome
  if (system === 'Redis') return []
  const violations = [
    lost > mayLose(outcome) && `${lost} lost`,
    late > 0 && `${late} applied after a later write`,
    twice > 0 && isPlanned(event) && via === 'HAProxy' && `${twice} applied twice`,
    exits > 0 && 'a process exited',
    !failedOver(outcome) && 'no failover',
    event === SLOW && via === 'HAProxy' && pauseMs > SLOW_FAILOVER_MS && `no progress for ${pauseMs.toFixed(0)} ms`,
  ]
  return violations
    .filter((text) => text !== false)
    .map((text) => `${system}, ${event}, ${client} with ${via}: ${text}`)
}

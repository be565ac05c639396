/** What a client saw during an event, and what it must never see. */

/** The duration of an unplanned outage. */
export const OUTAGE_MS = 20_000

/** The only event that is not a fault. */
export const PLANNED = 'rolling restart'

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

/** Returns the promises of docs/failover.md that an outcome breaks. Redis is only measured. */
export function violationsOf(outcome: Outcome): string[] {
  const { system, event, via, client, lost, twice, late, exits } = outcome
  if (system !== 'epaxos') return []
  // No queue has more than five workers, each of which receives one job at a time.
  const mayLose = event !== PLANNED && LOSING.includes(client) ? 5 : 0
  const violations = [
    lost > mayLose && `${lost} lost`,
    late > 0 && `${late} applied after a later write`,
    twice > 0 && event === PLANNED && via === 'HAProxy' && `${twice} applied twice`,
    exits > 0 && 'a process exited',
    !failedOver(outcome) && 'no failover',
  ]
  return violations.filter((text) => text !== false).map((text) => `${event}, ${client} with ${via}: ${text}`)
}

import { followersIn, NOT_RESPONDING } from './followers.ts'
import type { ReplicaStatus } from './wire.ts'

/** A health summary that needs no knowledge of the protocol. */
export interface Verdict {
  /** `fair` if the operator should act soon, `bad` if this replica's clients are affected. */
  readonly tone: 'good' | 'fair' | 'bad'
  readonly sentence: string
  /** The consequence for clients, or the remedy. */
  readonly meaning: string
  /** The individual problems; empty if there are none. */
  readonly details: readonly string[]
}

/** A member, as the observing replica sees it. */
interface Judged {
  readonly id: number
  readonly isUp: boolean
  /** `up`, `down`, or a longer text. */
  readonly state: string
}

type Summary = readonly [tone: Verdict['tone'], sentence: string, meaning: string]

/** The state of a replica that is up but did not report its status; it may be busy. */
export const SILENT = 'no status'

/** The state of a replica that serves clients but is not connected to the observing replica. */
export const notConnectedTo = (id: number | null) => `not connected to replica ${id}`

/** @param statuses the statuses that the replicas report, the observing replica first */
export function verdictOf(replicas: readonly Judged[], statuses: readonly ReplicaStatus[]): Verdict {
  const [own] = statuses as [ReplicaStatus]
  const missing = replicas.filter(({ state }) => state !== 'up' && state !== SILENT)
  const warnings = statuses.flatMap(({ id, warnings = [] }) => warnings.map((text) => `Replica ${id}: ${text}.`))
  for (const { name, missing } of followersIn(statuses))
    if (missing) warnings.push(`Follower ${name} ${NOT_RESPONDING}.`)
  const details = [...missing.map(({ id, state }) => `Replica ${id} is ${state}.`), ...warnings]
  const [tone, sentence, meaning] = own.ready ? ofReady(own, replicas, missing) : ofNotReady(own, replicas)
  if (tone === 'good' && warnings.length > 0) return { tone: 'fair', sentence: WARNED, meaning, details }
  return { tone, sentence, meaning, details }
}

const WARNED = 'Cluster is available, with warnings.'

function majorityOf({ length }: readonly Judged[]): number {
  return Math.floor(length / 2) + 1
}

function ofNotReady({ id, reason }: ReplicaStatus, replicas: readonly Judged[]): Summary {
  if (id === null) return ['fair', 'This replica has not joined a cluster yet.', `Status: ${reason}.`]
  if (reason.startsWith('bootstrap')) return ['fair', 'Cluster is bootstrapping.', 'This requires all initial members.']
  if (replicas.some(({ state }) => state === notConnectedTo(id))) {
    return [
      'bad',
      `Replica ${id} is partitioned: use another one.`,
      'Other replicas serve clients, but this one cannot reach them.',
    ]
  }
  const [up, majority] = [replicas.filter(({ isUp }) => isUp).length, majorityOf(replicas)]
  if (up >= majority) return ['fair', `Replica ${id} is not ready: use another one.`, 'No data is lost.']
  const verb = up === 1 ? 'is' : 'are'
  const needed = `${up} of ${replicas.length} replicas ${verb} up, and ${majority} are needed.`
  return ['bad', 'No quorum: writes are unavailable.', `${needed} Start the others to restore service.`]
}

function ofReady({ readOnly }: ReplicaStatus, replicas: readonly Judged[], missing: readonly Judged[]): Summary {
  if (readOnly) return ['bad', 'Cluster is read-only.', 'Reads are served, and writes are refused.']
  const all = replicas.length
  const spare = all - missing.length - majorityOf(replicas)
  if (missing.length === 0) {
    if (all === 1) return ['good', 'Cluster is healthy.', 'It has a single replica, so it tolerates no failure.']
    const failures = spare === 0 ? 'no failure' : `${spare} ${spare === 1 ? 'failure' : 'failures'}`
    return ['good', 'Cluster is healthy.', `All ${all} replicas are up; it tolerates ${failures}.`]
  }
  const who = missing.length === 1 ? 'One replica is' : `${missing.length} replicas are`
  const how = missing.every(({ state }) => state === 'down') ? 'down' : 'unavailable'
  const next = spare > 0 ? 'even if another replica fails' : 'but another failure would lose the quorum'
  return ['fair', `${who} ${how}: no data is lost.`, `Reads and writes are available, ${next}.`]
}

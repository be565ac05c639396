import type { ReplicaStatus } from './wire.ts'

/** Whether all is well, for people who know nothing of the protocol. */
export interface Verdict {
  /** `fair` if somebody should do something soon, `bad` if clients cannot do what they want here. */
  readonly tone: 'good' | 'fair' | 'bad'
  readonly sentence: string
  /** What that means for those who use the cluster, or what helps. */
  readonly meaning: string
  /** What is wrong, one by one; empty if nothing is. */
  readonly details: readonly string[]
}

/** A member, as the replica sees it that looks. */
interface Judged {
  readonly id: number
  readonly isUp: boolean
  /** `up`, `down`, or a longer text. */
  readonly state: string
}

type Said = readonly [tone: Verdict['tone'], sentence: string, meaning: string]

/** The state of a replica that is up, whose client port says nothing: it may be busy. */
export const SILENT = 'says nothing'

/** The state of a replica that serves clients, and has no link to the one that looks. */
export const notLinkedTo = (id: number | null) => `not linked to replica ${id}`

/** @param statuses what replicas say of themselves, first the one that looks */
export function verdictOf(replicas: readonly Judged[], statuses: readonly ReplicaStatus[]): Verdict {
  const [own] = statuses as [ReplicaStatus]
  const missing = replicas.filter(({ state }) => state !== 'up' && state !== SILENT)
  const warnings = statuses.flatMap(({ id, warnings = [] }) => warnings.map((text) => `Replica ${id}: ${text}.`))
  const details = [...missing.map(({ id, state }) => `Replica ${id} is ${state}.`), ...warnings]
  const [tone, sentence, meaning] = own.ready ? ofReady(own, replicas, missing) : ofNotReady(own, replicas)
  if (tone === 'good' && warnings.length > 0) return { tone: 'fair', sentence: WARNED, meaning, details }
  return { tone, sentence, meaning, details }
}

const WARNED = 'All works, and something needs your attention.'

function majorityOf({ length }: readonly Judged[]): number {
  return Math.floor(length / 2) + 1
}

function ofNotReady({ id, reason }: ReplicaStatus, replicas: readonly Judged[]): Said {
  if (id === null) return ['fair', 'This replica belongs to no cluster yet.', `It says: ${reason}.`]
  if (reason.startsWith('bootstrap')) return ['fair', 'The cluster is starting.', 'The first start needs all replicas.']
  if (replicas.some(({ state }) => state === notLinkedTo(id))) {
    return [
      'bad',
      `Replica ${id} is cut off: use another one.`,
      'Others serve clients, and this one does not hear them.',
    ]
  }
  const [up, majority] = [replicas.filter(({ isUp }) => isUp).length, majorityOf(replicas)]
  if (up >= majority) return ['fair', `Replica ${id} serves nobody now: use another one.`, 'Nothing is lost.']
  const verb = up === 1 ? 'is' : 'are'
  const needed = `${up} of ${replicas.length} replicas ${verb} up, and ${majority} are needed.`
  return ['bad', 'No quorum: nobody can write.', `${needed} Start the others, and everything goes on.`]
}

function ofReady({ readOnly }: ReplicaStatus, replicas: readonly Judged[], missing: readonly Judged[]): Said {
  if (readOnly) return ['bad', 'Nobody can write: the cluster is read-only.', 'Everybody can read.']
  const all = replicas.length
  const spare = all - missing.length - majorityOf(replicas)
  if (missing.length === 0) {
    if (all === 1) return ['good', 'All is well.', 'There is only this replica: without it, nobody can read or write.']
    const mayFail =
      spare === 0 ? 'None of them may fail' : `${spare === 1 ? 'One' : spare} of them may fail, and all goes on`
    return ['good', 'All is well.', `All ${all} replicas are up. ${mayFail}.`]
  }
  const who = missing.length === 1 ? 'One replica is' : `${missing.length} replicas are`
  const how = missing.every(({ state }) => state === 'down') ? 'down' : 'missing'
  const next = spare > 0 ? 'also if another one fails' : 'until another one fails: start what is missing'
  return ['fair', `${who} ${how}: nothing is lost.`, `Everybody can read and write, ${next}.`]
}

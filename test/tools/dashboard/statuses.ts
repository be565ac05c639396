import type { ReplicaStatus, Vitals } from '../../../src/tools/dashboard/wire.ts'

export const MEMBERS = [0, 1, 2].map((id) => ({ id, client: '', up: true }))

export const NONE = { fast: 0, slow: 0, recovered: 0, commands: 0 }

/** The status of one of three replicas. */
export function status(id: number, given: Partial<ReplicaStatus> = {}): ReplicaStatus {
  return {
    id,
    ready: true,
    reason: '',
    epoch: 0,
    replicas: MEMBERS,
    roundTripMs: {},
    journalWriteMs: 1,
    oldestUncommittedMs: 0,
    executed: [0, 0, 0],
    memory: null,
    ...given,
    counts: { ...NONE, ...given.counts },
  }
}

export function vitals(atMs: number, replicas: readonly ReplicaStatus[], silent = {}): Vitals {
  return { atMs, by: 0, replicas, silent }
}

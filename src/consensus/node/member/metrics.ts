import type { BudgetMetrics } from '../../flow/memory-budget.ts'
import { METRICS } from '../../metrics/definitions.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { Member } from './member.ts'

/** The metrics of a member in its epoch. Responses to clients are counted separately, across epochs. */
export type MemberMetrics = Omit<
  Metrics,
  | 'done'
  | 'refused'
  | 'unknown'
  | 'responseMs'
  | 'rollovers'
  | 'certificateExpiresAtMs'
  | keyof BudgetMetrics
  | `follower${string}`
>

export function metricsOf(member: Member): MemberMetrics {
  const ready = Number(member.notReady === null)
  const { core, executor, time, proposals, reads, checkpointer, catchUp, space, options } = member
  const { backlogLimits, frames, transfers, steering, lag } = member
  const { identity, journal, memoryLimit, maxAllowances, shares } = options
  const { fast, slow, recovered, noop, recoveries, falseSuspicions, deferred, drops } = core.counts
  const { reads: readKeys, readsWaited, readsBlocked } = core.counts
  const { complete, partial, repeated, timedOut: timed_out, abandoned, refused } = reads.counts
  const { instances, commands, halted, cycles, voidBatches } = executor.counts
  const { sessions, numbers: sessionRequests, bytes: sessionBytes, tombstones } = executor.sessions.kept
  const calls = options.machine.keyspace?.callCounts
  const { members } = identity.members
  const timers = options.machine.keyspace?.timers
  const up = members.map(({ id }, row) => [id, Number(core.peers.alive(row))] as const)
  // A peer that is down has no round trip, although the core keeps its last measurement.
  const trips = members.map(
    ({ id }, row) => [id, core.peers.alive(row) ? tenths(core.peers.of(row).roundTripMs) : 0] as const,
  )
  return {
    ready,
    replayMs: member.replayMs,
    lagging: Number(lag.isLagging),
    epoch: identity.members.epoch,
    format: identity.members.clusterVersion.format,
    machineVersion: identity.members.clusterVersion.machine,
    up: Object.fromEntries(up.filter(([id]) => id !== identity.id)),
    roundTripMs: Object.fromEntries(trips.filter(([id]) => id !== identity.id)),
    fast,
    slow,
    recovered,
    noop,
    recoveries,
    falseSuspicions,
    deferred: deferred + frames.omitted + transfers.omitted,
    ...time.metrics,
    dropped: member.drops.all(drops),
    committed: core.committed,
    executed: executor.executed.vector,
    oldestUncommittedMs: Math.round(core.oldestUncommittedMs),
    instances,
    commands,
    cycles,
    voidBatches,
    undeclaredScripts: halted,
    pendingTimers: timers?.pending ?? 0,
    failedTimers: timers?.failed ?? 0,
    timersOverdueMs: member.timers?.overdueMs ?? 0,
    exceeded: { ...maxAllowances.exceeded },
    callsDone: Object.fromEntries(calls?.done ?? []),
    callsFailed: Object.fromEntries(calls?.failed ?? []),
    callsExceeded: Object.fromEntries(calls?.exceeded ?? []),
    backlogInstances: core.backlog.instances,
    backlogBytes: backlogLimits.bytes,
    peerMemoryBytes:
      backlogLimits.memoryBytes +
      (core.openBatches?.bytes ?? 0) +
      frames.queuedBytes +
      options.notices.bytes +
      (options.listener.feed?.bytes ?? 0),
    peerShareBytes: finiteOrZero(shares.peerBytes),
    spilledBytes: core.openBatches?.spilledBytes ?? 0,
    sessionMemoryBytes: executor.sessions.memoryBytes,
    sessionShareBytes: finiteOrZero(shares.sessionBytes),
    truncatedInstances: core.counts.truncatedInstances,
    sessions,
    sessionRequests,
    sessionBytes,
    tombstones,
    ticks: executor.sessions.ticks,
    sweeps: executor.sessions.generation,
    reads: { complete, partial, repeated, timed_out, abandoned, refused },
    readKeys,
    readsWaited,
    readsBlocked,
    ...proposals.load,
    fullForwarding: Number(steering.isFullForwarding(core.nowMs)),
    journalBytes: journal?.bytes ?? 0,
    journalFileBytes: journal?.fileBytes ?? 0,
    journalValues: journal?.last ?? 0,
    journalWriteMs: tenths(core.writeMs),
    ...(checkpointer?.metrics ?? { checkpoints: 0, checkpointFailures: 0, journalFull: 0, checkpointBytes: 0 }),
    ...(catchUp?.metrics ?? NO_CATCH_UP),
    ...memoryLimit.metrics,
    ...(space?.metrics ?? { freeBytes: null, nearlyFull: 0, full: 0 }),
  }
}

function finiteOrZero(bytes: number): number {
  return Number.isFinite(bytes) ? bytes : 0
}

function tenths(value: number): number {
  return Math.round(10 * value) / 10
}

const NO_CATCH_UP = {
  checkpointsInstalled: 0,
  checkpointSentBytes: 0,
  checkpointRequestsDeferred: 0,
  fetchedBytes: 0,
  fetchBytes: 0,
  fetchRemainingMs: 0,
}

/** The metrics of a replica that is waiting to become a member. */
export const NO_MEMBER = {
  ...Object.fromEntries(Object.keys(METRICS).map((name) => [name, 0])),
  up: {},
  roundTripMs: {},
  dropped: {},
  committed: [],
  executed: [],
  reads: {},
  resends: {},
  exceeded: {},
  callsDone: {},
  callsFailed: {},
  callsExceeded: {},
  freeBytes: null,
  liveBytes: null,
  memoryLimitBytes: null,
  ownMemoryLimitBytes: null,
} as unknown as MemberMetrics

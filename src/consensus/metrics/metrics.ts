import type { METRICS } from './definitions.ts'
import type { DurationHistogram } from './durations.ts'

/** One value per label value. */
export type LabeledValues = Readonly<Record<string, number>>

/** The metrics that the client port reports. The replica reports all others. */
type PortMetricName = 'connections' | 'clientWebSockets' | 'clientsDropped'

/** The metrics that are not a plain number, or that can be absent. */
interface StructuredMetrics {
  readonly up: LabeledValues
  readonly roundTripMs: LabeledValues
  readonly dropped: LabeledValues
  /** The committed and the executed prefix of each row. */
  readonly committed: readonly number[]
  readonly executed: readonly number[]
  readonly refused: LabeledValues
  readonly unknown: LabeledValues
  readonly responseMs: DurationHistogram
  readonly reads: LabeledValues
  readonly resends: LabeledValues
  readonly exceeded: LabeledValues
  readonly callsDone: LabeledValues
  readonly callsFailed: LabeledValues
  readonly callsExceeded: LabeledValues
  /** Null without a disk. */
  readonly freeBytes: number | null
  /** These three are null if the state machine does not report its size. */
  readonly liveBytes: number | null
  readonly memoryLimitBytes: number | null
  readonly ownMemoryLimitBytes: number | null
  /** Unix time in ms; null without TLS. */
  readonly certificateExpiresAtMs: number | null
  /** Null on a member, and while a follower loads. */
  readonly followerAgeMs: number | null
}

/** The metrics of a running replica. Counters start with the process; booleans are 1 or 0. */
export type Metrics = StructuredMetrics & {
  readonly [N in Exclude<keyof typeof METRICS, PortMetricName | keyof StructuredMetrics>]: number
}
export type PortMetrics = { readonly [N in PortMetricName]: number }

export type AllMetrics = Metrics & PortMetrics

/** The id of the member whose memory limit applies to the cluster, and whether its disk sets that limit. */
type LimitOrigin = { readonly id: number; readonly disk: boolean }

/** The metrics that `GET /status` includes. */
export interface StatusMetrics {
  /** The current epoch. Each membership change, cluster upgrade or rollover starts a new one. */
  readonly epoch: number
  /** Epoch rollovers since the process started: new epochs caused by too large a backlog for a member. */
  readonly rollovers: number
  /** Per row, the slot up to which all instances are committed or executed on this replica. */
  readonly committed: readonly number[]
  readonly executed: readonly number[]
  readonly counts: {
    /** This replica's instances that committed on the fast path (one round trip) and the slow path (two). */
    readonly fast: number
    readonly slow: number
    /** Instances that this replica committed by recovering them. */
    readonly recovered: number
    readonly noop: number
    /** Executed commands, and executed dependency cycles (components of more than one instance). */
    readonly commands: number
    readonly cycles: number
    /** Peer messages and connections dropped because they were invalid or not allowed. */
    readonly dropped: number
    /** Peer requests ignored because the peer exceeded its rate limit. The peer retries them. */
    readonly deferred: number
  }
  /** Deduplication state: open sessions, the request numbers they retain, and the accounted size of their results. */
  readonly sessions: { readonly open: number; readonly requests: number; readonly bytes: number }
  /**
   * `known` is 1 if the replica knows the agreed time; otherwise it is 0, and the replica cannot set TTLs. `offsetMs`
   * is how far the local clock is ahead of the agreed time.
   */
  readonly time: { readonly known: number; readonly offsetMs: number }
  /**
   * The logical size of the state, the memory limit of the cluster, and the limit of this replica. Null for a learner,
   * and if the state machine does not report its size, so that no limit applies.
   */
  readonly memory: {
    readonly usedBytes: number
    readonly limitBytes: number
    readonly limitSetBy: LimitOrigin
    readonly ownLimitBytes: number
    /** Whether the size of this replica's volume sets `ownLimitBytes`. */
    readonly limitedByDisk: boolean
  } | null
  readonly oldestUncommittedMs: number
  /** Whether one member proposes the writes of all regions, because conflicts were frequent. */
  readonly fullForwarding: boolean
  /**
   * The number of checkpoints installed from peers since the process started, and the progress of the current fetch:
   * bytes received, total size (0 if there is no fetch), and the estimated time remaining.
   */
  readonly catchUp: {
    readonly installed: number
    readonly receivedBytes: number
    readonly bytes: number
    readonly remainingMs: number
  }
  readonly journalBytes: number
  /** The size of the journal on disk, including free space in its files. */
  readonly journalFileBytes: number
  /** The moving average of the time until a journal append is durable. */
  readonly journalWriteMs: number
  readonly replayMs: number
}

export function statusOf(metrics: Metrics, limitSetBy: LimitOrigin): StatusMetrics {
  const { epoch, rollovers, committed, executed, oldestUncommittedMs, replayMs } = metrics
  const { fast, slow, recovered, noop, deferred, commands, cycles } = metrics
  const { journalBytes, journalFileBytes, journalWriteMs, fetchedBytes: receivedBytes, fetchBytes: bytes } = metrics
  const dropped = Object.values(metrics.dropped).reduce((sum, one) => sum + one, 0)
  return {
    epoch,
    rollovers,
    counts: { fast, slow, recovered, noop, deferred, dropped, commands, cycles },
    committed,
    executed,
    time: { known: metrics.timeKnown, offsetMs: metrics.clockOffsetMs },
    memory: memoryOf(metrics, limitSetBy),
    oldestUncommittedMs,
    fullForwarding: metrics.fullForwarding === 1,
    sessions: { open: metrics.sessions, requests: metrics.sessionRequests, bytes: metrics.sessionBytes },
    journalBytes,
    journalFileBytes,
    journalWriteMs,
    catchUp: { installed: metrics.checkpointsInstalled, receivedBytes, bytes, remainingMs: metrics.fetchRemainingMs },
    replayMs,
  }
}

function memoryOf(metrics: Metrics, limitSetBy: LimitOrigin): StatusMetrics['memory'] {
  const { liveBytes: usedBytes, memoryLimitBytes: limitBytes, ownMemoryLimitBytes: ownLimitBytes } = metrics
  if (usedBytes === null || limitBytes === null || ownLimitBytes === null) return null
  return { usedBytes, limitBytes, limitSetBy, ownLimitBytes, limitedByDisk: metrics.memoryLimitedByDisk === 1 }
}

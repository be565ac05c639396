import type { Engine } from '../../../core/engine/engine.ts'
import type { InstanceView } from '../../../core/protocol/effects.ts'
import type { Epochs, Membership } from '../../../core/protocol/membership.ts'
import type { CheckpointAsk } from '../../../core/protocol/messages.ts'
import type { MemberRecord } from '../../../core/protocol/records.ts'
import type { Timing } from '../../../core/protocol/timing.ts'
import type { Clock } from '../../base/clock.ts'
import type { MachineGate } from '../../execution/machine-gate.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import type { SessionLimits } from '../../execution/sweep.ts'
import type { MemoryBudget } from '../../flow/memory-budget.ts'
import type { CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import type { MemberIdentity, MemberTransport } from '../../transport/transport.ts'
import type { Drain } from '../base/drain.ts'
import type { Listeners } from '../base/listeners.ts'
import type { Logger } from '../base/logger.ts'
import type { MaxAllowances } from '../base/max-allowances.ts'
import type { ClusterShares } from '../base/shares.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import type { FileWatch } from '../checkpoints/file-watch.ts'
import type { OpenInitialState } from '../checkpoints/initial-state.ts'
import type { CheckpointLimits } from '../checkpoints/write-checkpoint.ts'
import type { AgreedTime } from '../clients/time/agreed-time.ts'
import type { NewerWrites } from '../clients/writes/groups/newer-writes.ts'
import type { FollowerFeed } from '../followers/follower-feed.ts'
import type { BootstrapRules } from '../identity/bootstrap-guard.ts'
import type { MemoryLimit } from '../limits/memory-limit.ts'
import type { WorkCredit } from '../limits/work-credit.ts'
import type { NoticeExchange } from '../notices/notice-exchange.ts'
import type { InstanceObservers } from './instance-observers.ts'
import type { LagHistory } from './lag-watch.ts'
import type { Space } from './space.ts'

/** The environment and the settings of a replica, which it passes on to the `Member` of each epoch. */
export interface NodeOptions {
  /** 16 random bytes that identify this start of the replica. */
  readonly startNonce: Uint8Array
  readonly engine: Engine
  /** Whether and how the replica may bootstrap a cluster. Set if it has a disk and knows of no bootstrapped cluster. */
  readonly bootstrapGuard?: BootstrapRules
  /** Null for durability "memory": everything counts as durable at once. */
  readonly journal: Journal | null
  /** The path of the data directory; without it, a command that crashes every start cannot be identified. */
  readonly directory?: string
  /** Where checkpoints are kept; without it none are taken, and the journal is never trimmed. */
  readonly checkpoints?: CheckpointStore
  /** Opens the state before the first command. If this is absent, the machine must start in that state. */
  readonly openInitialState?: OpenInitialState
  /** The thresholds at which checkpoints are taken, and their rate of writing; `CHECKPOINT_LIMITS` by default. */
  readonly checkpointLimits?: CheckpointLimits
  /** The free space of the journal's disk; not watched if absent. */
  readonly space?: Space
  readonly clock: Clock
  /** Uniform in [0, 1), used only for jitter. */
  readonly random: () => number
  readonly logger: Logger
  /** The time after which a pending command fails with outcome `unknown`. */
  readonly requestTimeoutMs: number
  readonly timing?: Timing
  /** How many of its own instances may be unexecuted before the replica slows its proposals; `WINDOW` by default. */
  readonly window?: number
  /** Whether writes of keys that several regions contend for are forwarded to one member. */
  readonly forwarding: boolean
  /** By how many slots a peer's message may be ahead of the known instances of a proposer. Only tests lower it. */
  readonly slotsAhead?: number
  /** The round trip to a majority, in ms, from which the cluster counts as spanning regions. Only tests lower it. */
  readonly wideAreaMs?: number
  /**
   * Lets a test decide whether the next proposal is thrifty, which asks only the nearest quorum for votes. By default a
   * proposal is thrifty if `isFrequent`, which says that conflicts are frequent.
   */
  readonly isThrifty?: (isFrequent: boolean) => boolean
  /** A link with this many unsent bytes counts as congested; `CONGESTED_BYTES` by default. */
  readonly congestedBytes?: number
  /**
   * A batch above this size uses the second connection of a link, so that it delays no other message;
   * `LARGE_BATCH_BYTES` by default, less in simulations.
   */
  readonly largeBytes?: number
  /** How much is executed in one turn of the event loop, roughly in bytes processed; `WORK_PER_TURN` by default. */
  readonly workPerTurn?: number
  /** The limits of the session registry; they must be equal on all replicas. */
  readonly sessionLimits?: SessionLimits
  /** The minimum time for which a session is kept after its last use. */
  readonly sessionTtlMs: number
  /** The limit on the instances that are retained for members that are down, in bytes; 0 for no limit. */
  readonly backlogLimitBytes: number
  /** Called once on a fatal error: storage failed, the peers refused the member, or an invariant was violated. */
  readonly failed: (error: Error) => void
}

/** The parts that the members of all epochs share. */
export interface SharedParts {
  readonly maxAllowances: MaxAllowances
  readonly workCredit: WorkCredit
  readonly memoryLimit: MemoryLimit
  readonly shares: ClusterShares
  readonly memoryBudget: MemoryBudget
  readonly lagHistory: LagHistory
  readonly newerWrites: NewerWrites
  readonly observers: InstanceObservers
  readonly notices: NoticeExchange
  readonly drain: Drain
  readonly listeners: Listeners
  readonly followers: FollowerFeed
}

export interface MemberOptions extends NodeOptions, SharedParts {
  /** The identity, with the membership of this member's epoch. */
  readonly identity: MemberIdentity
  /** Tracks whether this epoch is still open, and which membership follows it. The next member gets the same object. */
  readonly epochs: Epochs
  /** The cluster id, and the memberships of this epoch and the previous one; null for epoch 0. */
  readonly epochStart: EpochStart | null
  /** Creates another engine, for the epoch with these members. */
  readonly makeEngine: (members: Membership) => Promise<Engine>
  readonly machine: MachineGate
  /** The sessions, if the machine already has the initial state of the epoch; null if both are loaded from disk. */
  readonly sessions: SessionRegistry | null
  /** The time that the members' clocks agree on, as measured in the previous epoch, if that had the same members. */
  readonly time?: AgreedTime | undefined
  /** Until when the member may serve clients before its readiness check has passed, in ms; minus infinity for never. */
  readonly presumedReadyUntilMs: number
  readonly transport: MemberTransport
  readonly listener: MemberListener
  /** Finds and replaces deleted files of the data directory; null without one. */
  readonly fileWatch: Pick<FileWatch, 'isRepairing' | 'check' | 'finish'> | null
  /** Called when a membership change has closed the epoch. */
  readonly ending: () => void
  /** Whether requests now wait for the next epoch, or for a short repair of the files, instead of being refused. */
  readonly isChanging: () => boolean
  /**
   * Called when a membership change has closed the epoch and the closing checkpoint is complete, so that the next epoch
   * may start. The member no longer participates, and its pending requests can be handed over.
   */
  readonly ended: (next: EpochStart) => void
}

/** An instance, and the location of its batch in the journal. */
export type JournaledInstance = Pick<InstanceView, 'row' | 'slot' | 'batchNumber' | 'batchIndex'>

export interface ExecutionListener {
  /** The lowest journal value that must not be trimmed, because the listener will read a batch from it. */
  readonly oldestValue: number
  /** The memory that the listener holds, in bytes. */
  readonly bytes: number
  /** Called when a batch starts to execute. The bytes are never modified. */
  executes(instance: JournaledInstance, commands: Uint8Array): void
  /** Called when the state is replaced by a peer's, whose batches were not reported to {@link executes}. */
  skipsAhead(): void
  /**
   * Called when the epoch ends with the batches executed so far. `members` identifies the data directory and the
   * restarts of each member of the next epoch.
   */
  ends(next: EpochStart, members: readonly MemberRecord[]): void
}

/** Observes execution, and tracks which members catch up in the current epoch. */
export interface MemberListener {
  /** Forwards the execution to a joining replica; null until one joins. */
  feed: ExecutionListener | null
  /** Called when a member requests a checkpoint from this one. */
  asked(peer: number, ask: CheckpointAsk): void
  /** Whether a rollover (a new epoch that discards old instances) is postponed, as it would abort a state transfer. */
  isPostponed(): boolean
  /** Called while the journal retains so much for lagging members that a new epoch cannot wait for a state transfer. */
  onOverdue(): void
}

import type { Engine } from '../../engine/engine.ts'
import type { StateMachine } from '../../execution/machine.ts'
import type { SessionTable } from '../../execution/sessions.ts'
import type { SessionLimits } from '../../execution/sweep.ts'
import type { CoreOptions } from '../../protocol/context.ts'
import { OPEN_PER_ROW } from '../../protocol/liveness.ts'
import type { Epochs, Membership } from '../../protocol/membership.ts'
import type { CheckpointAsk } from '../../protocol/messages.ts'
import type { MemberRecord } from '../../protocol/records.ts'
import type { Timing } from '../../protocol/timing.ts'
import type { CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import type { MemberIdentity, MemberTransport } from '../../transport/transport.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import type { CheckpointLimits } from '../checkpoints/write-checkpoint.ts'
import type { AgreedTime } from '../clients/agreed-time.ts'
import type { Clock } from '../clock.ts'
import type { BootstrapRules } from '../identity/bootstrap-guard.ts'
import type { Logger } from '../logger.ts'
import type { BroadcastListener } from '../requests.ts'
import type { InstanceObservers } from './recorder.ts'
import type { Space } from './space.ts'

export interface MemberOptions {
  /** Its members are those of the epoch that the member is for. */
  readonly identity: MemberIdentity
  /** In its present epoch. The runner goes on with it in the next one. */
  readonly epochs: Epochs
  /** How the epoch began; null for epoch 0. */
  readonly epochStart: EpochStart | null
  /** Of this start: 16 random bytes. */
  readonly startNonce: Uint8Array
  readonly engine: Engine
  /** Another one, for the epoch of these members. */
  readonly makeEngine: (members: Membership) => Promise<Engine>
  readonly machine: StateMachine
  /**
   * The machine has the state with which the epoch begins, and these are its sessions: neither is restored. Null if
   * both come from the disk.
   */
  readonly sessions: SessionTable | null
  /** The agreed time of the previous epoch, if that had the same members. */
  readonly time?: AgreedTime | undefined
  /** Of a replica with a disk that belongs to no founded cluster yet, as far as it knows. */
  readonly bootstrapGuard?: BootstrapRules
  /** Null for durability "memory": everything counts as durable at once. */
  readonly journal: Journal | null
  /** Where checkpoints are kept; without it none are taken, and the journal is never trimmed. */
  readonly checkpoints?: CheckpointStore
  /** When checkpoints are taken; {@link CHECKPOINT_LIMITS} by default. */
  readonly checkpointLimits?: CheckpointLimits
  /** The free space of the journal's disk; not watched if absent. */
  readonly space?: Space
  readonly transport: MemberTransport
  readonly clock: Clock
  /** Uniform in [0, 1), used only for jitter. */
  readonly random: () => number
  readonly logger: Logger
  /** After this time a command is answered as unknown. */
  readonly requestTimeoutMs: number
  readonly timing?: Timing
  /** The maximum number of own unexecuted instances; {@link WINDOW} by default. */
  readonly window?: number
  /** See {@link CoreOptions.slotsAhead}. */
  readonly slotsAhead?: number
  /** See {@link CoreOptions.isThrifty}. */
  readonly isThrifty?: (isFrequent: boolean) => boolean
  /** A link with this many unsent bytes is behind; {@link BEHIND_BYTES} by default. */
  readonly behindBytes?: number
  /** How much is executed in one turn of the event loop, in the work of `Budget`; {@link WORK_PER_TURN} by default. */
  readonly workPerTurn?: number
  /** The limits of what sessions keep; the same at all replicas. */
  readonly sessionLimits?: SessionLimits
  /** How long a session is remembered after its last use, at least; {@link SESSION_TTL_MS} by default. */
  readonly sessionTtlMs?: number
  /** How much may be kept for members that are away, in bytes; {@link BACKLOG_LIMIT_BYTES} by default, 0 for no limit. */
  readonly backlogLimitBytes?: number
  readonly listener: MemberListener
  /** Those who look at its instances; nobody does if absent. */
  readonly observers?: InstanceObservers
  /** See `Requests.onBroadcast`; nobody listens if absent. */
  readonly onBroadcast?: BroadcastListener
  /**
   * A change of the members has closed the epoch, and the closing checkpoint is whole: the next one may begin. The
   * member takes part in nothing any more: {@link Member.handOver}.
   */
  readonly ended: (next: EpochStart) => void
  /** Called once if the member stops by itself: the storage failed, the peers refused it, or an invariant broke. */
  readonly failed: (error: Error) => void
}

/**
 * The maximum number of own unexecuted instances; later commands gather in the next batch (protocol.md §6, bounded
 * tails).
 */
export const WINDOW = 16

// Peers check only so many open instances of a row at a time. Everything that a replica leaves open, even over some
// restarts, must be among them.
if (4 * WINDOW > OPEN_PER_ROW) throw new RangeError('WINDOW must be at most a quarter of OPEN_PER_ROW')

/** A few ms of a slow network. */
export const BEHIND_BYTES = 64 << 10

export interface ExecutionListener {
  /** A batch begins to execute. The bytes stay as they are. */
  executes(row: number, slot: number, commands: Uint8Array): void
  /** The state is replaced by that of a peer: what executed there was not heard. */
  skipsAhead(): void
  /** The epoch ends with what has executed until now. `members`: what is known of those of the next one. */
  ends(next: EpochStart, members: readonly MemberRecord[]): void
}

/** Hears also who catches up in the present epoch. */
export interface MemberListener extends ExecutionListener {
  /** A member fetches a checkpoint of this one. */
  asked(peer: number, ask: CheckpointAsk): void
  /** Whether the epoch must not end yet, because somebody is getting the state: see `Renewal`. */
  isPostponed(): boolean
}

import type { ErrorCode } from '../../../core/base/errors.ts'
import type { Engine } from '../../../core/engine/engine.ts'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import type { Clock } from '../../base/clock.ts'
import type { Executor } from '../../execution/executor.ts'
import type { StateMachine } from '../../execution/machine.ts'
import type { MemoryBudget } from '../../flow/memory-budget.ts'
import type { MemberIdentity } from '../../transport/transport.ts'
import type { Logger } from './logger.ts'
import type { MaxAllowances } from './max-allowances.ts'
import type { NotReady } from './not-ready.ts'
import type { ClusterShares } from './shares.ts'

/**
 * A component of a member, with hooks that the member calls at fixed points of a turn of the event loop. All hooks are
 * optional. Parts are called in the order in which the member lists them. A part must not throw because of input from a
 * client or a peer: any exception stops the replica.
 *
 * One command takes about eight turns across all replicas, so turns must be cheap, and timer-driven work belongs in
 * {@link poll}. A member that is otherwise idle calls no hook in a turn that only responds to a peer's proposal.
 */
export interface TurnPart {
  /** When the part next has work, in ms; 0 while it has something pending, so that it is called often. */
  readonly dueMs?: number | undefined
  /** If false, {@link turn}, {@link turned} and {@link background} are skipped. */
  readonly hasWork?: boolean
  /** Passes batched input to the protocol core. Called in each turn, and again for as long as the core has output. */
  turn?(nowMs: number): void
  /** Called after each turn, and every 25 ms while something is pending. Responses given here are sent at once. */
  turned?(nowMs: number): void
  /** Does a few ms of background work at the end of a turn, after everything has been sent. */
  background?(): void
  /** Handles deadlines and other timer-driven work: every 25 ms while something is pending, otherwise when due. */
  poll?(nowMs: number): void
  /** Postpones the timeouts of all pending requests by `ms`, during which long commands have blocked the event loop. */
  discount?(ms: number): void
  /** Fails all pending requests with outcome `unknown`, because the replica will not learn their results. */
  abandon?(code: ErrorCode, message: string): void
}

/** The settings and the environment of a member that many of its parts read. */
export interface PartOptions {
  readonly engine: Engine
  readonly machine: StateMachine
  readonly identity: MemberIdentity
  readonly clock: Clock
  /** Uniform in [0, 1), used only for jitter. */
  readonly random: () => number
  readonly logger: Logger
  /** 16 random bytes, drawn for this start of the member. */
  readonly startNonce: Uint8Array
  /** The time after which a request gets a response, whether or not it has completed. */
  readonly requestTimeoutMs: number
  /** The most bytes that are retained for members that are down, before a new epoch discards them; 0 for no limit. */
  readonly backlogLimitBytes: number
  readonly maxAllowances: MaxAllowances
  readonly memoryBudget: MemoryBudget
  readonly shares: ClusterShares
}

/**
 * What a member offers to all its parts. Each part is given the member, as an interface that lists the options and the
 * other parts that it uses. A constructor may use only the parts that were created before it.
 */
export interface MemberParts {
  readonly options: PartOptions
  readonly core: CoreHandle
  readonly executor: Executor
  /** Null if the member is ready to serve clients; otherwise the reason. It is computed on each access. */
  readonly notReady: NotReady | null
  arm(): void
  /** Stops the replica with a fatal error. */
  fail(error: Error): void
  /** Whether this many bytes fit on the disk, beyond the free space that a replica needs to keep running. */
  hasSpace(bytes: number): boolean
}

import type { ErrorCode } from '../../../core/base/errors.ts'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import type { Clock } from '../../base/clock.ts'
import type { Executor } from '../../execution/executor.ts'
import type { StateMachine } from '../../execution/machine.ts'
import type { MemoryBudget } from '../../flow/memory-budget.ts'
import type { MemberIdentity } from '../../transport/transport.ts'
import type { Logger } from './logger.ts'
import type { MaxAllowances } from './max-allowances.ts'
import type { NotReady } from './not-ready.ts'

/**
 * A component of a member, with hooks that the member calls at fixed points of a turn of the event loop. All hooks are
 * optional. Parts are called in the order in which the member lists them. A part must not throw because of input from a
 * client or a peer: any exception stops the replica.
 *
 * A single command takes about eight turns across all replicas, each with one thing to do. Timer-driven work therefore
 * belongs in {@link poll}. A member that is otherwise idle calls no hook in a turn that only responds to a peer's
 * proposal.
 */
export interface TurnPart {
  /** When the part next has work, in ms; 0 while it has something pending, so that it is called often. */
  readonly dueMs?: number | undefined
  /** If false, {@link turn}, {@link turned} and {@link background} are skipped. */
  readonly hasWork?: boolean
  /** Passes batched input to the core. Called in each turn, repeatedly while the core produces effects. */
  turn?(nowMs: number): void
  /**
   * Called at the end of each turn, and every 25 ms while something is pending. Responses produced here are sent in
   * this turn.
   */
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

/** The dependencies that all parts of a member share. */
export interface PartOptions {
  readonly core: CoreHandle
  readonly executor: Executor
  readonly machine: StateMachine
  readonly identity: MemberIdentity
  readonly clock: Clock
  readonly logger: Logger
  /** The time after which a request gets a response, whether or not it has completed. */
  readonly requestTimeoutMs: number
  readonly maxAllowances: MaxAllowances
  readonly memoryBudget: MemoryBudget
  /** Returns the agreed time, the median of the members' wall clocks, in ms; null while it is unknown. */
  readonly time: () => number | null
  /** Null if the member is ready to serve clients; otherwise the reason. */
  readonly notReady: () => NotReady | null
  /** Schedules a turn. */
  readonly arm: () => void
  /** Stops the replica with a fatal error. */
  readonly failed: (error: Error) => void
  /** Whether this many bytes fit on the disk, in addition to the reserve. */
  readonly hasSpace: (bytes: number) => boolean
}

import type { ErrorCode } from '../errors.ts'
import type { Executor } from '../execution/executor.ts'
import type { StateMachine } from '../execution/machine.ts'
import type { Core } from '../protocol/core.ts'
import type { MemberIdentity } from '../transport/transport.ts'
import type { Clock } from './clock.ts'
import type { Logger } from './logger.ts'

/**
 * A part of a member: it has a task of its own, and the member calls it at fixed places. A part that has nothing to do
 * at a place leaves the method out. Parts are called in the order in which the member lists them. None may throw for
 * what a client or a peer did; an error that leaves a part stops the replica.
 *
 * A lone command takes some eight turns of all replicas together, and each has one thing to do. So what only time
 * brings about belongs into {@link poll}.
 */
export interface TurnPart {
  /** When it has something to do by itself, in ms; 0 while something is open, so that it is called often. */
  readonly dueMs?: number | undefined
  /** False while {@link turn}, {@link turned} and {@link background} have nothing to do: then they are not called. */
  readonly hasWork?: boolean
  /** In each turn: gives the core what has gathered. Called again in the same turn as long as there are effects. */
  turn?(nowMs: number): void
  /**
   * At the end of each turn, and every 25 ms while something is open. What is answered here is sent to the clients with
   * this turn.
   */
  turned?(nowMs: number): void
  /** At the end of each turn, when everything has been sent: work that nobody waits for, a few ms of it. */
  background?(): void
  /** Every 25 ms while something is open, and otherwise when something is due: deadlines, what nothing else starts. */
  poll?(nowMs: number): void
  /** The replica learns nothing more about what is open: each request is answered as unknown. */
  abandon?(code: ErrorCode, message: string): void
}

/** What the parts of a member share, and what they may ask of it. */
export interface PartOptions {
  readonly core: Core
  readonly executor: Executor
  readonly machine: StateMachine
  readonly identity: MemberIdentity
  readonly clock: Clock
  readonly logger: Logger
  /** After this time a request is answered, whether it is done or not. */
  readonly requestTimeoutMs: number
  /** The time on which the members agree (`StateMachine.stamp`); null while it is not known. */
  readonly time: () => number | null
  /** Null if the member answers clients; otherwise why it does not. */
  readonly notReady: () => string | null
  /** Something is to be done: schedules a turn. */
  readonly arm: () => void
  /** The replica cannot go on. */
  readonly failed: (error: Error) => void
  /** Whether the disk has space for so many bytes, besides what must stay free. */
  readonly hasSpace: (bytes: number) => boolean
}

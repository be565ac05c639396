import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { LogAsk, LogEnd, LogEntry, NotYet } from '../../../core/protocol/messages.ts'
import type { Clock } from '../../base/clock.ts'
import type { MachineGate } from '../../execution/machine-gate.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import type { SessionLimits } from '../../execution/sweep.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import type { Logger } from '../base/logger.ts'
import { decodeEpochStart, type EpochStart, memberWith } from '../checkpoints/epoch-start.ts'
import { writeFirstCheckpoint } from '../checkpoints/write-checkpoint.ts'
import { knownOfMembers } from './enter-epoch.ts'
import { LearnerState } from './learner-state.ts'

export interface JoinProcessOptions {
  readonly cluster: string
  readonly incarnation: Uint8Array
  readonly machine: MachineGate
  readonly sessionLimits?: SessionLimits
  readonly store: CheckpointStore
  /** Everything in the journal must be durable. It has at most the records of an abandoned attempt to bootstrap. */
  readonly journal: Pick<Journal, 'last'> | null
  readonly send: (peer: number, message: LogAsk) => void
  readonly clock: Clock
  readonly logger: Logger
  /** Called when the directory belongs to the new epoch. The state machine has that epoch's initial state. */
  readonly joined: (start: EpochStart, sessions: SessionRegistry) => void
  readonly failed: (error: Error) => void
}

/**
 * The learner side of a join (protocol.md §11, Joining): a replica that is in no cluster replicates the state while a
 * member prepares the change that adds it. If the change is aborted, the replica waits for the next attempt.
 */
export class JoinProcess {
  readonly #options: JoinProcessOptions
  #state: LearnerState | null = null
  #stopped = false
  /** Peers that have disconnected, including while the checkpoint was loading. */
  readonly #down = new Set<number>()

  constructor(options: JoinProcessOptions) {
    this.#options = options
  }

  /** The epoch whose state the learner is replicating; -1 if none. */
  get epoch(): number {
    return this.#state?.epoch ?? -1
  }

  /** Whether the learner needs a checkpoint of this epoch. */
  needs(epoch: number): boolean {
    return this.#state === null || (this.#state.epoch !== epoch && !this.#state.hasEnded)
  }

  /** Loads the checkpoint of a member, and then replicates from that member. */
  async learn(reader: CheckpointReader): Promise<void> {
    const { machine, sessionLimits, send, clock, logger } = this.#options
    this.reset()
    this.#state = await LearnerState.load(reader, {
      machine,
      send,
      clock,
      throwIfAborted: () => this.#assertRunning(),
      ...(sessionLimits === undefined ? {} : { sessionLimits }),
      ended: (end) => this.#enter(end, reader.header.id),
      lost: () => {
        this.#state = null
        logger.warn(
          {},
          'join aborted: the member that was sending the state is unreachable or has cancelled the change',
        )
      },
    })
    if (this.#down.has(reader.header.id)) this.#state.down(reader.header.id)
    logger.info(
      { from: reader.header.id, epoch: reader.header.epoch },
      'joining: checkpoint loaded; replicating later writes',
    )
  }

  receive(from: number, message: LogEntry | LogEnd | NotYet): void {
    this.#state?.receive(from, message)
  }

  up(peer: number): void {
    this.#down.delete(peer)
    this.#state?.up(peer)
  }

  down(peer: number): void {
    this.#down.add(peer)
    this.#state?.down(peer)
  }

  stop(): void {
    this.#stopped = true
    this.reset()
  }

  /** Discards the replicated state. */
  reset(): void {
    this.#state?.stop()
    this.#state = null
  }

  #enter(end: LogEnd, feed: number): void {
    this.#write(end, feed).catch((error) => {
      if (this.#stopped) return
      if (!(error instanceof EpaxosError)) return this.#options.failed(error)
      // The learner can fetch the state from the members again.
      this.#options.logger.error(
        { error: error.message },
        'joining: failed to save the received state; will fetch it again',
      )
      this.#state = null
    })
  }

  /** Writes the final state of the closed epoch as the first checkpoint of the next, if that lists this replica. */
  async #write(end: LogEnd, feed: number): Promise<void> {
    const { cluster, incarnation, store, journal, clock, logger, joined } = this.#options
    const { executor } = this.#state as LearnerState
    const start = decodeEpochStart(end.start)
    const id = memberWith(start.members, incarnation)?.id
    if (id === undefined) throw new EpaxosError(ErrorCode.badChange, 'the new membership does not include this replica')
    const members = knownOfMembers(end.members, feed, start.members, id, [])
    await writeFirstCheckpoint({
      start,
      execution: executor.capture(),
      store,
      cluster,
      id,
      clock,
      throwIfAborted: () => this.#assertRunning(),
      seal: async () => ({ members, journal: journal?.last ?? 0 }),
    })
    this.#assertRunning()
    logger.info({ epoch: start.members.epoch, id }, 'joined the cluster; state is up to date')
    joined(start, executor.sessions)
  }

  #assertRunning(): void {
    if (this.#stopped) throw new EpaxosError(ErrorCode.closed, 'the replica is closed')
  }
}

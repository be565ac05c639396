import { CommandError, EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { clusterVersionText, supports } from '../../../core/protocol/cluster-version.ts'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import { type Membership, rowOf } from '../../../core/protocol/membership.ts'
import { encodeMembership, tryDecodeMembership } from '../../../core/protocol/membership-bytes.ts'
import type { MemberRecord } from '../../../core/protocol/records.ts'
import { pause } from '../../base/clock.ts'
import type { Executor } from '../../execution/executor.ts'
import { encodeReconfigure } from '../../execution/groups.ts'
import { onlyStatus, Status } from '../../execution/results.ts'
import { CheckpointInDoubt } from '../../storage/checkpoint-store.ts'
import type { CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import { knownTo } from '../../transport/transport.ts'
import { notReadyRefusal, type Respond, refusalBy } from '../base/requests.ts'
import type { CatchUp } from '../checkpoints/catch-up.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import { type FinalFields, writeFirstCheckpoint } from '../checkpoints/write-checkpoint.ts'
import type { CarriedReads, Reads } from '../clients/reads/reads.ts'
import type { Expiries, KnownTime } from '../clients/time/expiries.ts'
import { refuseWatches, type Watches, type WatchRequest } from '../clients/watches/watches.ts'
import type { Proposals, UnexecutedGroup } from '../clients/writes/proposals.ts'
import type { Incarnations } from '../identity/incarnations.ts'
import type { MemberOptions } from './member-options.ts'
import type { MemberStateView } from './member-state.ts'

/** The client requests that are pending when an epoch ends. */
export interface InFlight {
  readonly proposals: readonly UnexecutedGroup[]
  readonly reads: readonly CarriedReads[]
  readonly watches: readonly WatchRequest[]
  /** The cluster's time as it was last known, so that a key that has expired stays expired in the next epoch. */
  readonly time: KnownTime | null
}

/** Refuses pending requests that have not executed and never will. */
export function refuse({ proposals, reads, watches }: InFlight, code: ErrorCode, message: string): void {
  refuseWatches(watches, message)
  for (const { waiters } of [...proposals, ...reads]) {
    for (const respond of waiters) respond({ outcome: 'refused', code, message })
  }
}

/** The retry delay after a failure to write the closing checkpoint, which is the first of the next epoch. */
const RETRY_MS = 2000

interface EndingParts {
  readonly options: MemberOptions
  readonly state: MemberStateView
  readonly core: CoreHandle
  readonly executor: Executor
  readonly incarnations: Incarnations
  readonly proposals: Proposals
  readonly reads: Reads
  readonly watches: Pick<Watches, 'handOver' | 'takeOver'>
  readonly expiries: Pick<Expiries, 'lastKnown'>
  readonly checkpointer: Checkpointer | null
  readonly catchUp: CatchUp | null
  freeze(isFrozen: boolean): void
  fail(error: Error): void
}

/**
 * The end of an epoch on one member (protocol.md §11). Either a membership change executes here and the closing
 * checkpoint is written, or the peers are in a later epoch and this replica follows through one of their checkpoints.
 */
export class EpochEnd {
  readonly #member: EndingParts
  #begun = false
  #stopped = false
  #hasEndedNotices = false

  constructor(member: EndingParts) {
    this.#member = member
  }

  /**
   * Proposes a membership change, and resolves when it has executed here. Rejects with {@link superseded} if it was
   * certainly not applied, and otherwise with a `CommandError` whose outcome is `unknown`.
   */
  propose(next: Membership): Promise<void> {
    // The next epoch has not started here yet, so the proposal would never get a response.
    if (this.#stopped) return Promise.reject(superseded())
    const { proposals } = this.#member
    const command = encodeReconfigure(encodeMembership(next))
    return new Promise((resolve, reject) => {
      proposals.submitAlone(command, (response) => {
        if (response.outcome === 'unknown') reject(new CommandError(response.code, 'unknown', response.message))
        else if (response.outcome === 'done' && onlyStatus(response.results) === Status.applied) resolve()
        else reject(superseded())
      })
    })
  }

  /**
   * Executes a membership change and returns whether it closes the epoch. Throws an `EpaxosError` with code `outdated`
   * if this binary does not support the version of the next epoch. Nothing is recorded in that case, so a newer binary
   * executes the change again.
   */
  executed(bytes: Uint8Array): boolean {
    const { epochs, identity, logger, ending } = this.#member.options
    const next = tryDecodeMembership(bytes)
    if (next === null || !epochs.executed(next)) return false
    const known = knownTo(identity)
    if (!supports(known, next.clusterVersion)) {
      const [target, own] = [clusterVersionText(next.clusterVersion), clusterVersionText(known)]
      const which = `the cluster is being upgraded to ${target}, but this binary supports only ${own}`
      throw new EpaxosError(ErrorCode.outdated, `${which}: start a newer version`)
    }
    const members = next.members.map(({ id }) => id)
    logger.info({ epoch: next.epoch, members }, 'membership change applied; epoch closed')
    ending()
    return true
  }

  /** Called after each turn of the event loop. Starts the closing checkpoint once the epoch has its final state. */
  beginIfDue(): void {
    const { options, core, executor } = this.#member
    const { next } = options.epochs
    // A majority has another state. The next epoch would start from this member's state, and hide the difference.
    if (core.isOutvoted) return
    if (next === null || !executor.betweenComponents) return
    if (rowOf(next, options.identity.id) < 0) this.#endNotices()
    if (!this.#begun) this.#begin(next)
  }

  /**
   * Tells the peers that this removed member broadcasts no more notices (messages outside the log), so that they do not
   * assume that its last notices were lost. The end of the epoch does not wait for that message.
   */
  #endNotices(): void {
    const { options, proposals } = this.#member
    // Wait for pending responses: delivering the result of a command may broadcast one more notice.
    if (this.#hasEndedNotices || proposals.responses.pending) return
    this.#hasEndedNotices = true
    options.notices.end()
  }

  #begin(members: Membership): void {
    this.#begun = true
    const member = this.#member
    const { checkpointer, catchUp, incarnations, options } = member
    const next = { clusterId: incarnations.clusterId as string, members, previous: options.identity.members }
    if (checkpointer === null) {
      const message = 'a membership change needs durability fsync'
      return member.fail(new EpaxosError(ErrorCode.configuration, message))
    }
    catchUp?.stop()
    options.listener.feed?.ends(next, incarnations.snapshot(members))
    this.#close(next, checkpointer)
      .then(
        () => {
          if (member.state.isRunning) options.ended(next)
        },
        (error) => {
          if (member.state.isRunning) throw error
        },
      )
      .catch((error) => member.fail(error))
  }

  /**
   * Writes the closing checkpoint: the state after the change and the commands in a dependency cycle with it, which is
   * the initial state of the next epoch. Retries until it is complete and synced; rejects after {@link stop}, or if it
   * is unknown whether the checkpoint has reached the disk. The replica keeps voting until the checkpoint is nearly
   * complete. It then stops, so the checkpoint covers the whole journal, and no record of the closed epoch follows it.
   *
   * Clients wait meanwhile. The machine's state is therefore omitted if a restart can rebuild it from the previous
   * checkpoint and the journal. The next regular checkpoint includes it.
   */
  async #close(start: EpochStart, checkpointer: Checkpointer): Promise<void> {
    const { executor, options } = this.#member
    const { cluster, id } = options.identity
    const { clock, logger } = options
    const store = options.checkpoints as CheckpointStore
    await checkpointer.end()
    for (;;) {
      this.#assertRunning()
      try {
        return await writeFirstCheckpoint({
          start,
          execution: this.#isRestorable(start, store) ? null : executor.capture(),
          store,
          cluster,
          id,
          clock,
          seal: () => this.#seal(start),
          throwIfAborted: () => this.#assertRunning(),
        })
      } catch (error) {
        // A checkpoint that may be on disk may have ended the epoch, so no record and no second attempt may follow it.
        if (this.#stopped || !(error instanceof EpaxosError) || error instanceof CheckpointInDoubt) throw error
        this.#member.freeze(false)
        logger.error({ error: error.message }, 'failed to write the checkpoint for a membership change; retrying')
        await pause(clock, RETRY_MS)
      }
    }
  }

  /**
   * Whether a restart can rebuild the state from the last checkpoint and the journal. A removed replica always writes
   * the state: others may need it, and it takes no further checkpoint.
   */
  #isRestorable({ members }: EpochStart, store: CheckpointStore): boolean {
    const { core, options } = this.#member
    const { identity } = options
    // A state installed from a peer is not in a checkpoint of this replica yet, and is never in its journal.
    if (core.durably.isBlocked) return false
    if (rowOf(members, identity.id) < 0) return false
    return store.complete.length > 0 || identity.members.epoch === 0
  }

  /** Freezes the member: it stops voting, so that no more records of the closed epoch reach the journal. */
  async #seal({ members }: EpochStart): Promise<FinalFields> {
    const { incarnations, options } = this.#member
    this.#member.freeze(true)
    const { last: journal } = options.journal as Journal
    const records = incarnations.snapshot(members)
    await this.#durable(journal)
    this.#assertRunning()
    return { members: records, journal }
  }

  #durable(journal: number): Promise<void> {
    return new Promise((resolve) => this.#member.core.afterDurable(journal, resolve))
  }

  #assertRunning(): void {
    if (this.#stopped) throw new EpaxosError(ErrorCode.closed, 'the replica is closed')
  }

  stop(): void {
    this.#stopped = true
  }

  /**
   * Returns whether a later epoch may be entered through a peer's checkpoint: this replica is not closing the epoch
   * itself and is not fetching a checkpoint of its own epoch. It starts no such fetch from now on.
   */
  makeWay(): boolean {
    const { state, options, core, catchUp, executor } = this.#member
    if (!state.isRunning || !options.epochs.isOpen) return false
    // A member whose state differs from that of a majority is about to stop. Replacing its state would hide that from
    // the operator, although the majority may be the side that is wrong.
    if (core.isOutvoted) return false
    catchUp?.overtake()
    return !executor.paused
  }

  /**
   * Freezes the member because its peers are in a later epoch, until {@link stay} is called. Once the journal is
   * durable, resolves with the records of the members' data directories and restarts. Rejects with `closed` if this
   * replica closes the epoch itself.
   */
  async giveWay(members: Membership): Promise<MemberRecord[]> {
    const member = this.#member
    const { incarnations, checkpointer, catchUp, options } = member
    const { epochs, logger, journal } = options
    const endsHere = () => new EpaxosError(ErrorCode.closed, 'this replica is already applying that membership change')
    if (!member.state.isRunning || !epochs.isOpen) throw endsHere()
    logger.warn(
      { epoch: members.epoch },
      'replica is behind: peers are in a later membership epoch; fetching a checkpoint',
    )
    member.freeze(true)
    // `freeze` runs one last turn, in which the membership change may have executed.
    if (!epochs.isOpen) {
      member.freeze(false)
      throw endsHere()
    }
    catchUp?.stop()
    await checkpointer?.end()
    await this.#durable(journal?.last ?? 0)
    return incarnations.snapshot(members)
  }

  /**
   * Undoes {@link giveWay} because the peer's checkpoint was unusable. The member must not stay frozen until it gets
   * another: while frozen it accepts no link from a restarted peer, which may be the only source of a checkpoint.
   */
  stay(): void {
    this.#member.freeze(false)
  }

  /** Removes and returns the pending requests that have certainly not executed, without responding to them. */
  handOver(): InFlight {
    const { proposals, reads, watches, executor, expiries } = this.#member
    return {
      proposals: proposals.handOver(executor.closed),
      reads: reads.handOver(),
      // Loading a peer's checkpoint may take long, so watchers should move to another replica instead.
      watches: executor.closed ? watches.handOver() : [],
      time: expiries.lastKnown,
    }
  }

  takeOver(carried: InFlight): void {
    const { proposals, reads, watches, expiries, options } = this.#member
    expiries.lastKnown = carried.time
    watches.takeOver(carried.watches)
    const nowMs = options.clock.now()
    for (const { group, deadlineMs, waiters, requester } of carried.proposals) {
      // A pause of the process between two epochs goes undetected, and its clients may have failed over meanwhile. So a
      // client's request that is past its deadline is refused.
      const isOverdue = deadlineMs <= nowMs && requester.origin !== 'replica'
      for (const respond of waiters) {
        if (isOverdue) respond(OVERDUE)
        else retake(respond, () => proposals.submit(group, nowMs, respond, requester, deadlineMs, 'carried'))
      }
    }
    for (const read of carried.reads) {
      for (const respond of read.waiters) retake(respond, () => reads.takeOver(read, respond))
    }
  }
}

function retake(respond: Respond, submit: () => void): void {
  try {
    submit()
  } catch (error) {
    respond(refusalBy(error))
  }
}

const OVERDUE = notReadyRefusal({ kind: 'paused', text: 'the request timed out during a membership change' })

const SUPERSEDED = 'another membership change came first'

/** The error for a change that was certainly not applied and can be retried. */
export function superseded(): EpaxosError {
  return new EpaxosError(ErrorCode.busy, SUPERSEDED)
}

export function isSuperseded(error: unknown): boolean {
  return error instanceof EpaxosError && error.message === SUPERSEDED
}

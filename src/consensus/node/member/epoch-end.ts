import { CommandError, EpaxosError, ErrorCode } from '../../errors.ts'
import { encodeReconfigure } from '../../execution/groups.ts'
import { onlyStatus, Status } from '../../execution/results.ts'
import { clusterVersionText, supports } from '../../protocol/cluster-version.ts'
import { type Membership, rowOf } from '../../protocol/membership.ts'
import { encodeMembership, tryDecodeMembership } from '../../protocol/membership-bytes.ts'
import type { MemberRecord } from '../../protocol/records.ts'
import type { CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import { knownTo } from '../../transport/transport.ts'
import type { Checkpointer } from '../checkpoints/checkpointer.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import { type FinalFields, writeFirstCheckpoint } from '../checkpoints/write-checkpoint.ts'
import type { UnexecutedGroup } from '../clients/proposals.ts'
import type { CarriedReads } from '../clients/reads.ts'
import { type Respond, refusalBy } from '../requests.ts'
import type { MemberParts } from './member-parts.ts'

/** What clients wait for when an epoch ends. */
export interface InFlight {
  readonly proposals: readonly UnexecutedGroup[]
  readonly reads: readonly CarriedReads[]
}

/** None of it has executed, or will. */
export function refuse({ proposals, reads }: InFlight, code: ErrorCode, message: string): void {
  for (const { waiters } of [...proposals, ...reads]) {
    for (const respond of waiters) respond({ outcome: 'refused', code, message })
  }
}

/** After a closing checkpoint that could not be written. */
const RETRY_MS = 2000

/**
 * The end of an epoch at one member (protocol.md §11): either a change of the members executes here, and the closing
 * checkpoint is written; or the peers are in a later epoch, and this replica follows by a checkpoint of theirs.
 */
export class EpochEnd {
  readonly #member: MemberParts
  #begun = false
  #stopped = false
  /** Checkpoints of later epochs for which this replica has given way. */
  #entering = 0

  constructor(member: MemberParts) {
    this.#member = member
  }

  /** Proposes a change of the members; see `EpochRunner.change`. */
  propose(next: Membership): Promise<void> {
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
   * A change of the members executes: returns whether it closes the epoch. Throws an `EpaxosError` with code `outdated`
   * if this program does not know the level of the next one. Nothing of that is written down, so a newer program
   * executes it.
   */
  executed(bytes: Uint8Array): boolean {
    const { epochs, identity, logger } = this.#member.options
    const next = tryDecodeMembership(bytes)
    if (next === null || !epochs.executed(next)) return false
    const known = knownTo(identity)
    if (!supports(known, next.clusterVersion)) {
      const which = `the cluster is being upgraded to ${clusterVersionText(next.clusterVersion)}, but this binary supports only ${clusterVersionText(known)}`
      throw new EpaxosError(ErrorCode.outdated, `${which}: start a newer version`)
    }
    const members = next.members.map(({ id }) => id)
    logger.info({ epoch: next.epoch, members }, 'membership change applied; epoch closed')
    return true
  }

  /** At the end of each turn: begins the closing checkpoint when the state is that with which the next epoch begins. */
  beginIfDue(): void {
    const { options, executor } = this.#member
    const { next } = options.epochs
    if (next !== null && !this.#begun && executor.betweenComponents) this.#begin(next)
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
    options.listener.ends(next, incarnations.snapshot(members))
    this.#close(next, checkpointer).then(
      () => {
        if (member.isRunning) options.ended(next)
      },
      (error) => {
        if (member.isRunning) member.fail(error as Error)
      },
    )
  }

  /**
   * Writes the closing checkpoint of the epoch: the state after the component of the change, as that in which the next
   * epoch begins. Tries until it is whole and synced; rejects after {@link stop}. The replica goes on voting until it
   * is nearly whole. What is in the journal then belongs to the closed epoch, so the checkpoint comes after all of it.
   *
   * Clients wait meanwhile. So the state itself is left out where the last checkpoint and the journal have it, and
   * comes with the first checkpoint that is taken in the next epoch.
   */
  async #close(start: EpochStart, checkpointer: Checkpointer): Promise<void> {
    const { executor, options } = this.#member
    const { cluster, id } = options.identity
    const { clock, logger } = options
    const store = options.checkpoints as CheckpointStore
    await checkpointer.end()
    for (;;) {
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
        this.#member.freeze(false)
        if (this.#stopped || !(error instanceof EpaxosError)) throw error
        logger.error({ error: error.message }, 'failed to write the closing checkpoint of the epoch; retrying')
        await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve))
      }
    }
  }

  /**
   * Whether a restart gets the state from the last checkpoint and the journal. A replica that was removed writes it all
   * the same: others may need it, and it takes no other checkpoint.
   */
  #isRestorable({ members }: EpochStart, store: CheckpointStore): boolean {
    const { core, options } = this.#member
    const { identity } = options
    // What was installed is in no checkpoint of this replica yet, and never in its journal.
    if (core.durably.isBlocked) return false
    if (rowOf(members, identity.id) < 0) return false
    return store.complete.length > 0 || identity.members.epoch === 0
  }

  /** Nothing of the closed epoch may come into the journal any more. */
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
   * Whether a later epoch may be entered by a checkpoint of a peer: this replica does not get there by itself, and does
   * not fetch a checkpoint of its own epoch, which it does not begin any more from now on.
   */
  makeWay(): boolean {
    const { isRunning, options, catchUp, executor } = this.#member
    if (!isRunning || !options.epochs.isOpen) return false
    catchUp?.overtake()
    return !executor.paused
  }

  /**
   * Takes part in nothing any more, because its peers are in a later epoch, unless it is told to {@link stay}. Resolves
   * when everything is durable, with what it knows of starts and peers. Rejects with `closed` if the epoch ends here
   * after all.
   */
  async giveWay(members: Membership): Promise<MemberRecord[]> {
    const member = this.#member
    const { incarnations, checkpointer, catchUp, options } = member
    const { epochs, logger, journal } = options
    const endsHere = () => new EpaxosError(ErrorCode.closed, 'this replica is closing the epoch itself')
    if (!member.isRunning || !epochs.isOpen) throw endsHere()
    if (!member.isFrozen)
      logger.warn({ epoch: members.epoch }, 'peers are in a later epoch; following them from a checkpoint')
    member.freeze(true)
    // Its last turn may have executed the change.
    if (!epochs.isOpen) {
      member.freeze(false)
      throw endsHere()
    }
    this.#entering++
    catchUp?.stop()
    await checkpointer?.end()
    await this.#durable(journal?.last ?? 0)
    return incarnations.snapshot(members)
  }

  /**
   * The checkpoint for which it gave way was of no use: a still later epoch may have begun. It takes part again until
   * it has another one: before, it lets in no peer that has started anew, and there may be no other peer.
   */
  stay(): void {
    if (--this.#entering === 0) this.#member.freeze(false)
  }

  /** What clients wait for and has certainly not executed. It is not answered here any more. */
  handOver(): InFlight {
    const { proposals, reads, executor } = this.#member
    return { proposals: proposals.handOver(executor.closed), reads: reads.handOver() }
  }

  takeOver(carried: InFlight): void {
    const { proposals, reads, options } = this.#member
    const nowMs = options.clock.now()
    for (const { group, deadlineMs, waiters } of carried.proposals) {
      for (const respond of waiters)
        retake(respond, () => proposals.submit(group, nowMs, respond, deadlineMs, 'carried'))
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

const SUPERSEDED = 'another membership change came first'

/** The change is certainly not made, and can be asked for again. */
export function superseded(): EpaxosError {
  return new EpaxosError(ErrorCode.busy, SUPERSEDED)
}

export function isSuperseded(error: unknown): boolean {
  return error instanceof EpaxosError && error.message === SUPERSEDED
}

import type { Halt } from '../../../../execution/allowance.ts'
import { COMMAND_WORK } from '../../../../execution/batch-execution.ts'
import { MAX_BASE_WORK, TRIAL_SHARE } from '../../../../execution/group-allowance.ts'
import type { PreparedGroup } from '../../../../execution/prepare-group.ts'
import { LIGHT_WORK, UNIT_NS } from '../../../../flow/work.ts'
import type { Entry, OpenStream } from './entry.ts'

/**
 * A trial is an attempt to execute a group, the commands of one request, with less than the maximum work. The group
 * halts if that work runs out. First trials share one pool of spare work, and retrials, which are larger second trials,
 * another. These are the sizes of the pools, as fractions of the work limit.
 */
const SPARE_PART = 3 / 2
const RETRIALS_PART = 1 / 2

/** A trial takes this part of the spare work that is left. Under a steady load, all trials then get about the same. */
const TAKEN_PART = 1 / 4

/** A trial allows this multiple of the work that is predicted. */
const MARGIN = 2

/** An average hides one costly write among cheap ones, so the recent peak counts too, up to this part of the limit. */
const MAX_PEAK_PART = 1 / 64

/** A retrial is this many times as large as the trial that was too small. */
const RETRIAL_FACTOR = 8

/**
 * Bounds the work that the groups in flight can do beyond what the scheduler has predicted. No replica knows the cost
 * of a write in advance, and once it is in the log, all replicas execute it before whatever arrives later.
 *
 * - A trial gets its predicted work, and a part of the spare work. It never waits, and a lone one gets the maximum.
 * - A group that halts in a small trial gets a larger one. These retrials wait for room in their own pool.
 * - A group that halts in a full trial, or would need half of that pool, is expensive. It gets the maximum, and only
 *   one such group is in flight at a time.
 *
 * The three kinds do not wait for each other, so expensive groups keep no modest one out. All amounts are in ns.
 */
export class WorkShares {
  /** What the attempts in flight have reserved. Only this class changes it. */
  spareWork = 0
  retrialWork = 0
  #expensive: Entry | null = null
  /** The work limit of the last attempt, capped at {@link MAX_BASE_WORK}. The pools and the trials scale with it. */
  #baseWork = MAX_BASE_WORK

  /** Whether a group that has run out of work may make its next attempt now. */
  admits({ isExpensive, neededWork }: Entry): boolean {
    if (isExpensive) return this.#expensive === null
    return neededWork === 0 || this.retrialWork < RETRIALS_PART * this.#baseWork
  }

  /** Returns the work for the next attempt of a group of this size, which holds its share until {@link release}. */
  reserve(entry: Entry, { count, writeCommands }: PreparedGroup, bytes: number, maxWork: number): number {
    const { requester, stream, isExpensive, neededWork } = entry
    if (isExpensive) this.#expensive = entry
    // Only the connections of the scheduler have a prediction. An embedding application bounds its own calls.
    if (isExpensive || writeCommands === 0 || requester.account === undefined) return maxWork
    this.#baseWork = Math.min(maxWork, MAX_BASE_WORK)
    const { extraWork, peakWork } = requester.account.flow
    const ofPeak = Math.min(MARGIN * peakWork, MAX_PEAK_PART * this.#baseWork)
    const ofWrite = UNIT_NS * (LIGHT_WORK + MARGIN * extraWork) + ofPeak
    const predicted = ofWrite / TRIAL_SHARE + MARGIN * UNIT_NS * (bytes + count * (COMMAND_WORK + extraWork))
    // One write may use only {@link TRIAL_SHARE} of a trial, so a few writes cannot use all of it.
    const usable = Math.min(writeCommands * TRIAL_SHARE, 1)
    let added = neededWork
    if (neededWork > 0) entry.retrialWork = Math.ceil(usable * neededWork)
    else {
      if (stream !== null) this.#takeOver(stream, entry)
      const left = Math.max(SPARE_PART * this.#baseWork - this.spareWork, 0)
      added = this.spareWork === 0 ? maxWork : (TAKEN_PART * left) / usable
      entry.spareWork = Math.ceil(usable * Math.min(added, this.#baseWork))
    }
    this.spareWork += entry.spareWork
    this.retrialWork += entry.retrialWork
    entry.usablePart = usable
    entry.trialWork = Math.min(predicted + added, maxWork)
    return entry.trialWork
  }

  /**
   * A stream, the ordered groups of one client, holds one part of the spare work for all of them. Otherwise a shared
   * connection across regions would get only small trials, and each halt would cost all its callers a round trip.
   */
  #takeOver(stream: OpenStream, entry: Entry): void {
    const { spareHolder } = stream
    stream.spareHolder = entry
    if (spareHolder === null) return
    this.spareWork -= spareHolder.spareWork
    spareHolder.spareWork = 0
  }

  /** Ends the current attempt of an entry, which may have halted. */
  release(entry: Entry, halt: Halt | undefined): void {
    if (entry === this.#expensive) this.#expensive = null
    this.spareWork -= entry.spareWork
    this.retrialWork -= entry.retrialWork
    entry.spareWork = entry.retrialWork = 0
    if (halt?.reason !== 'work') return
    const wanted = Math.max(RETRIAL_FACTOR * entry.trialWork, (MARGIN * halt.needed) / TRIAL_SHARE)
    entry.neededWork = Math.min(wanted, this.#baseWork)
    const isLarge = entry.usablePart * entry.neededWork > (RETRIALS_PART * this.#baseWork) / 2
    entry.isExpensive ||= isLarge || entry.trialWork >= this.#baseWork || halt.isLargeRead === true
  }
}

import type { Halt } from '../../../../execution/allowance.ts'
import { COMMAND_WORK } from '../../../../execution/batch-execution.ts'
import { MAX_BASE_WORK, TRIAL_SHARE } from '../../../../execution/group-allowance.ts'
import type { PreparedGroup } from '../../../../execution/prepare-group.ts'
import { LIGHT_WORK, UNIT_NS } from '../../../../flow/work.ts'
import type { Entry, OpenStream } from './entry.ts'

/** The sizes of the two pools of work (see {@link WorkShares}), as multiples of the work limit. */
const SPARE_PART = 3 / 2
const RETRIALS_PART = 1 / 2

/** A first trial takes this part of what is left in its pool. Under a steady load, the shares become about equal. */
const TAKEN_PART = 1 / 4

/** A trial allows this multiple of the work that is predicted. */
const MARGIN = 2

/**
 * The prediction is an average, which hides a rare costly write. So a trial also allows for the client's costliest
 * recent request, up to this part of the work limit.
 */
const MAX_PEAK_PART = 1 / 64

/** A retrial is this many times as large as the trial that was too small. */
const RETRIAL_FACTOR = 8

/**
 * Bounds the work (execution time, in ns) that the groups in flight can do beyond what was predicted for their clients.
 * A group is the commands of one request. No replica knows the cost of a write in advance, and once it is in the log,
 * all replicas execute it before whatever arrives later. So a group starts with a trial: an attempt that may get less
 * than the work limit, and halts if its work runs out.
 *
 * - A first trial never waits. It gets its predicted work plus a part of the pool of spare work, or the whole work
 *   limit if that pool is unused.
 * - A group that halts in a trial gets a larger one, a retrial. Retrials wait for room in a second pool.
 * - A group is expensive if it halts in a trial that had the whole work limit, or would need over half of the second
 *   pool. Its next attempt is no trial, and only one such group is in flight at a time.
 *
 * The three kinds do not wait for each other, so expensive groups do not delay the attempts of cheaper ones.
 */
export class WorkShares {
  /** What the attempts in flight have reserved of each pool. Only this class changes it. */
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
    // Without an `account` there is no prediction. An application that embeds the replica bounds its own calls.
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
   * Releases the spare work of the previous group in a stream, the ordered groups of one client. Otherwise a connection
   * with many groups in flight would drain the pool, and its trials would often halt, at a round trip each.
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

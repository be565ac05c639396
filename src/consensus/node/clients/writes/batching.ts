import { EVERYTHING, FootprintBuilder, hashed, MAX_FOOTPRINT_KEYS } from '../../../engine/footprint.ts'
import type { GroupAllowance } from '../../../execution/allowance.ts'
import { COMMAND_WORK } from '../../../execution/batch-execution.ts'
import { chainKey } from '../../../execution/chains.ts'
import { appendAllowance, MAX_ALLOWANCE_BYTES } from '../../../execution/group-allowance.ts'
import {
  assignSessionName,
  GROUP_KIND_AT,
  GroupKind,
  type NameParts,
  type PreparedGroup,
  prepareGroup,
} from '../../../execution/groups.ts'
import type { Core } from '../../../protocol/core.ts'
import type { Batch } from '../../../protocol/messages.ts'
import type { PartOptions } from '../../base/turn-part.ts'

/** A batch with this many bytes is closed, so that one instance does not delay the others of its turn. */
const BATCH_BYTES = 1 << 20
const BATCH_KEYS = MAX_FOOTPRINT_KEYS >>> 4
const BATCH_WORK = 8 << 20

export function isFullBatch(bytes: number, keys: number, work: number): boolean {
  return bytes > BATCH_BYTES || keys > BATCH_KEYS || work > BATCH_WORK
}

export interface BatchBuilderOptions extends Pick<PartOptions, 'machine' | 'time'> {
  /** Returns the name parts for a session that is opened here, given the number of sessions opened before. */
  readonly nameParts: (count: number) => NameParts
}

/** The batch that is being filled: the concatenated groups of clients, and their footprint. */
export class BatchBuilder {
  /** The size of the batch in bytes. */
  length = 0
  /** The execution cost of the batch, as `Budget` counts it. */
  work = 0
  readonly #options: BatchBuilderOptions
  #opened = 0
  readonly #keys = new FootprintBuilder()
  /** The mark in `#keys` before the last group. */
  #mark: readonly [number, number, number] = [0, 0, 0]
  #commands = new Uint8Array(1 << 16)
  #ends: GroupEnd[] = []
  #chainKeys: number[] = []

  constructor(options: BatchBuilderOptions) {
    this.#options = options
  }

  /** Whether the batch should be closed before a group of this size is added. */
  isFull(bytes: number): boolean {
    return isFullBatch(this.length + bytes, this.#keys.keys, this.work)
  }

  /**
   * Copies the group to the end of the batch and validates it there, because validation modifies its bytes. The caller
   * must then add or drop it. Throws what {@link prepareGroup} throws.
   *
   * @param isStamped the group keeps its existing timestamp
   */
  prepare(group: Uint8Array, isStamped = false): PreparedGroup {
    const end = this.length + group.length
    if (end + MAX_ALLOWANCE_BYTES > this.#commands.length) {
      const larger = new Uint8Array(Math.max(end + MAX_ALLOWANCE_BYTES, 2 * this.#commands.length))
      larger.set(this.#commands.subarray(0, this.length))
      this.#commands = larger
    }
    this.#commands.set(group, this.length)
    this.#mark = this.#keys.mark()
    const { machine, nameParts, time } = this.#options
    const copy = this.#commands.subarray(this.length, end)
    if (copy[GROUP_KIND_AT] === GroupKind.open) assignSessionName(copy, nameParts(this.#opened++ % 2 ** 32))
    return prepareGroup(copy, machine, this.#keys, isStamped ? null : time)
  }

  /**
   * Adds the group that was prepared last, which has this size.
   *
   * @param allowance null for a group that is not limited
   * @param leads the group stays in the same batch as the next one
   */
  add({ count }: PreparedGroup, bytes: number, allowance: GroupAllowance | null, leads = false): void {
    const end = this.length + bytes
    this.length = allowance === null ? end : appendAllowance(this.#commands, this.length, end, allowance)
    if (allowance?.step) {
      this.#keys.write(chainKey(allowance.step.chain))
      this.#chainKeys.push(hashed.lo)
    }
    this.work += bytes + count * COMMAND_WORK
    const [writes, reads] = this.#keys.mark()
    this.#ends.push({ bytes: this.length, writes, reads, work: this.work, leads })
  }

  /** Returns a copy of the group that was prepared last, which has this size. */
  copy(bytes: number): Uint8Array {
    return this.#commands.slice(this.length, this.length + bytes)
  }

  /** Discards the group that was prepared last. */
  drop(): void {
    this.#keys.rewind(this.#mark)
  }

  /** Returns the batch with its group boundaries, and starts the next one. */
  take(): FullBatch {
    const batch = { footprint: this.#keys.take(), commands: this.#commands.slice(0, this.length) }
    const [ends, chainKeys] = [this.#ends, this.#chainKeys]
    this.length = 0
    this.work = 0
    this.#ends = []
    this.#chainKeys = []
    return { batch, ends, chainKeys }
  }
}

/**
 * Where a group ends in its batch: in bytes of commands, and in footprint words of written and of read-only keys.
 * `work` is the cumulative work up to there.
 */
export interface GroupEnd {
  readonly bytes: number
  readonly writes: number
  readonly reads: number
  readonly work: number
  /** The next group must not execute unless this one executes before it. */
  readonly leads: boolean
}

/** The engine allocates a result slot per key and replica, so each call passes a limited number of keys. */
const KEYS_PER_CALL = 1024

/** A single group is never split, so checking all keys of a large one is not worth the time. */
const LARGE_GROUP_WORDS = 1 + 2 * 128

export interface FullBatch {
  readonly batch: Batch
  readonly ends: readonly GroupEnd[]
  /** The pseudo-keys of the chains of its groups, as the lower lanes of their hashes. */
  readonly chainKeys?: readonly number[]
}

/**
 * Returns the keys of the batch (their lower hash lanes) that cannot be accessed without waiting: they are written by
 * an unexecuted instance of another replica, or by an own instance that `isBlocked`.
 */
export function blockedKeys(
  { batch: { footprint }, ends }: FullBatch,
  core: Pick<Core, 'id' | 'unexecutedWriters'>,
  isBlocked: (ownSlot: number) => boolean,
): Set<number> {
  const blocked = new Set<number>()
  const isLargeGroup = ends.length === 1 && footprint.length > LARGE_GROUP_WORDS
  if ((footprint[0] as number) >= EVERYTHING || isLargeGroup) return blocked
  for (let from = 1; from < footprint.length; from += 2 * KEYS_PER_CALL) {
    const keys = footprint.subarray(from, from + 2 * KEYS_PER_CALL)
    const writers = core.unexecutedWriters(keys)
    for (let at = 0; at < writers.length; at += 3) {
      const [key, row, slot] = [writers[at] as number, writers[at + 1], writers[at + 2] as number]
      if (row !== core.id || isBlocked(slot)) blocked.add(keys[2 * key] as number)
    }
  }
  return blocked
}

/** Across regions, the own unexecuted instances are limited to this many windows. */
export const WIDE_WINDOWS = 4

/** A paced window lasts for this many flights, so that it is not full before its first batch has executed. */
const PACE_MARGIN = 1.15

/** Spreads a large window over the time of a flight. Otherwise a burst would fill it, and the next batch would wait. */
export class Pacer {
  readonly #options: Pick<PartOptions, 'clock' | 'arm'>
  #nextMs = 0
  #isArmed = false

  constructor(options: Pick<PartOptions, 'clock' | 'arm'>) {
    this.#options = options
  }

  /**
   * Returns whether one more batch may leave now. If it is only too early, schedules a turn.
   *
   * @param count the batches in flight
   * @param flightMs the shortest flight; 0 on a LAN, where a small window is enough and nothing is allowed
   */
  allows(count: number, size: number, flightMs: number, nowMs: number): boolean {
    if (flightMs === 0 || count >= size) return false
    const isDue = nowMs >= this.#nextMs
    if (isDue) this.#nextMs = nowMs + (PACE_MARGIN * flightMs) / size
    else if (!this.#isArmed) {
      this.#isArmed = true
      this.#options.clock.after(Math.ceil(this.#nextMs - nowMs), () => {
        this.#isArmed = false
        this.#options.arm()
      })
    }
    return isDue
  }
}

/** Queued work below this amount, in the units of `Budget`, never causes a refusal. */
const FREE_WORK = 4 << 20

/** The limit on proposed but unexecuted work: its initial, minimum and maximum value. */
const INITIAL_LIMIT = 8 << 20
const MIN_LIMIT = 1 << 20
const MAX_LIMIT = 64 << 20

/** The weight of a new flight time in the average. */
const FLIGHT_WEIGHT = 0.25

/** Flights below this fraction of the target raise the limit; between it and the target the limit stays. */
const GROWS_BELOW = 0.75

/**
 * Admission control: how much work a replica has in flight, and when it refuses more. Commands wait in two places: in
 * the queue before they are proposed, and in flight until they have executed. A proposed command executes even if its
 * client has given up, so only a short flight time keeps the work useful: the limit on work in flight adapts to the
 * flight time that it causes. Queued commands are refused if they would wait too long.
 */
export class Admission {
  /** A command that has been queued for this long is refused instead of proposed, so it is certainly not applied. */
  readonly queueTimeoutMs: number
  /** New commands are refused while the oldest one has been queued for this long, or a new one would be. */
  readonly maxWaitMs: number
  readonly #flightMs: number
  #limit = INITIAL_LIMIT
  #running = 0
  #averageFlightMs = 0
  #minFlightMs = Number.POSITIVE_INFINITY
  #loweredMs = Number.NEGATIVE_INFINITY

  /** @param requestTimeoutMs the time after which the outcome of a command is reported as unknown */
  constructor(requestTimeoutMs: number) {
    this.queueTimeoutMs = requestTimeoutMs / 2
    this.maxWaitMs = requestTimeoutMs / 4
    this.#flightMs = requestTimeoutMs / 8
  }

  /** The work in flight, its limit, and the average flight time, for metrics. */
  get load(): { readonly work: number; readonly limit: number; readonly flightMs: number } {
    return { work: this.#running, limit: this.#limit, flightMs: this.#averageFlightMs }
  }

  /** Whether one more batch may be proposed. */
  get open(): boolean {
    return this.#running === 0 || this.#running < this.#limit
  }

  /**
   * Whether a new command must be refused. `oldestMs` is the arrival time of the oldest queued command, or `nowMs` if
   * the queue is empty.
   */
  refuses(waitingWork: number, oldestMs: number, nowMs: number): boolean {
    if (nowMs - oldestMs > this.maxWaitMs) return true
    if (waitingWork <= FREE_WORK) return false
    return (waitingWork / this.#limit) * this.#averageFlightMs > this.maxWaitMs
  }

  proposed(work: number): void {
    this.#running += work
  }

  /** The batch became a no-op: its flight says nothing about the load. */
  rejected(work: number): void {
    this.#running -= work
  }

  executed(work: number, proposedMs: number, nowMs: number): void {
    const flightMs = nowMs - proposedMs
    const wasBusy = this.#running >= this.#limit / 2
    this.#running -= work
    this.#averageFlightMs += FLIGHT_WEIGHT * (flightMs - this.#averageFlightMs)
    this.#minFlightMs = Math.min(this.#minFlightMs, flightMs)
    if (flightMs > this.#targetMs) this.#lower(flightMs, proposedMs, nowMs)
    else if (wasBusy && flightMs < GROWS_BELOW * this.#targetMs) this.#limit = Math.min(MAX_LIMIT, this.#limit + work)
  }

  /** The target flight time. It is higher for replicas that are far apart, where even the shortest flight is long. */
  get #targetMs(): number {
    return Math.min(Math.max(this.#flightMs, 2 * this.#minFlightMs), 2 * this.#flightMs)
  }

  /** Lowers the limit, but only once for all batches that were proposed under the same limit. */
  #lower(flightMs: number, proposedMs: number, nowMs: number): void {
    if (proposedMs < this.#loweredMs) return
    this.#loweredMs = nowMs
    this.#limit = Math.max(MIN_LIMIT, this.#limit * Math.max(0.5, this.#targetMs / flightMs))
  }
}

import { EVERYTHING, type Footprint, FootprintBuilder, MAX_FOOTPRINT_KEYS } from '../../engine/footprint.ts'
import { COMMAND_WORK } from '../../execution/batch-execution.ts'
import {
  assignSessionName,
  GROUP_KIND_AT,
  GroupKind,
  type NameParts,
  type PreparedGroup,
  prepareGroup,
} from '../../execution/groups.ts'
import type { Core } from '../../protocol/core.ts'
import type { Batch } from '../../protocol/messages.ts'
import type { PartOptions } from '../turn-part.ts'

/** A batch with this many bytes is closed, so that one instance does not delay the others of its turn. */
const BATCH_BYTES = 1 << 20
const BATCH_KEYS = MAX_FOOTPRINT_KEYS >>> 4
const BATCH_WORK = 8 << 20

export interface GatheringOptions extends Pick<PartOptions, 'machine' | 'time'> {
  /** The parts of the name of a session that is opened here, after so many others. */
  readonly place: (count: number) => NameParts
}

/** The next batch, in which the groups of clients gather: their bytes, one after the other, and what they touch. */
export class Gathering {
  /** Bytes. */
  length = 0
  /** The cost of its execution, as `Budget` counts it. */
  work = 0
  readonly #options: GatheringOptions
  #opened = 0
  readonly #keys = new FootprintBuilder()
  /** The mark in `#keys` before the last group. */
  #mark: readonly [number, number, number] = [0, 0, 0]
  #commands = new Uint8Array(1 << 16)
  #ends: GroupEnd[] = []

  constructor(options: GatheringOptions) {
    this.#options = options
  }

  /** Whether the batch should be taken before a group of so many bytes is added. */
  isFull(bytes: number): boolean {
    return this.length + bytes > BATCH_BYTES || this.#keys.keys > BATCH_KEYS || this.work > BATCH_WORK
  }

  /**
   * Copies the group behind the gathered ones and checks it there, because the check changes its bytes. Then it is
   * either added or dropped. Throws what {@link prepareGroup} throws.
   * @param isStamped the group keeps the time that it has
   */
  prepare(group: Uint8Array, isStamped = false): PreparedGroup {
    const end = this.length + group.length
    if (end > this.#commands.length) {
      const larger = new Uint8Array(Math.max(end, 2 * this.#commands.length))
      larger.set(this.#commands.subarray(0, this.length))
      this.#commands = larger
    }
    this.#commands.set(group, this.length)
    this.#mark = this.#keys.mark()
    const { machine, place, time } = this.#options
    const copy = this.#commands.subarray(this.length, end)
    if (copy[GROUP_KIND_AT] === GroupKind.open) assignSessionName(copy, place(this.#opened++ % 2 ** 32))
    return prepareGroup(copy, machine, this.#keys, isStamped ? null : time)
  }

  /** Adds the group of so many bytes that was prepared last. If it `leads`, it stays in one batch with the next one. */
  add({ count }: PreparedGroup, bytes: number, leads = false): void {
    this.length += bytes
    this.work += bytes + count * COMMAND_WORK
    const [writes, reads] = this.#keys.mark()
    this.#ends.push({ bytes: this.length, writes, reads, work: this.work, leads })
  }

  /** The group that was prepared last is not added. */
  drop(): void {
    this.#keys.rewind(this.#mark)
  }

  /** Returns the batch and where its groups end, and begins the next one. */
  take(): Whole {
    const batch = { footprint: this.#keys.take(), commands: this.#commands.slice(0, this.length) }
    const ends = this.#ends
    this.length = 0
    this.work = 0
    this.#ends = []
    return { batch, ends }
  }
}

/**
 * Where a group of a batch ends: in the commands, and in words among the written keys and among those that are only
 * read. `work` is that of all groups up to there.
 */
export interface GroupEnd {
  readonly bytes: number
  readonly writes: number
  readonly reads: number
  readonly work: number
  /** The next group must not execute without this one before it. */
  readonly leads: boolean
}

/** The engine makes room for an answer per key and replica. */
const KEYS_PER_CALL = 1024

/** A group that is alone is not divided: if it is large, it is not worth a look at all its keys. */
const LARGE_GROUP_WORDS = 1 + 2 * 64

const BEGINNING: GroupEnd = { bytes: 0, writes: 0, reads: 0, work: 0, leads: false }

interface Whole {
  readonly batch: Batch
  readonly ends: readonly GroupEnd[]
}

interface Part {
  readonly batch: Batch
  /** Their positions in the whole batch. */
  readonly groups: readonly number[]
  /** It waits for instances of other replicas, so that whatever interferes with it waits, too. */
  readonly isHeldUp: boolean
  readonly work: number
}

/**
 * The keys of the batch, by their lower lanes, that nobody can touch now without a wait: another replica has written
 * them in an instance that has not executed here, or an own instance that `isHeldUp` has.
 */
export function keysHeldUp(
  { batch: { footprint }, ends }: Whole,
  core: Pick<Core, 'id' | 'unexecutedWriters'>,
  isHeldUp: (ownSlot: number) => boolean,
): Set<number> {
  const held = new Set<number>()
  const isLargeGroup = ends.length === 1 && footprint.length > LARGE_GROUP_WORDS
  if ((footprint[0] as number) >= EVERYTHING || isLargeGroup) return held
  for (let from = 1; from < footprint.length; from += 2 * KEYS_PER_CALL) {
    const keys = footprint.subarray(from, from + 2 * KEYS_PER_CALL)
    const writers = core.unexecutedWriters(keys)
    for (let at = 0; at < writers.length; at += 3) {
      const [key, row, slot] = [writers[at] as number, writers[at + 1], writers[at + 2] as number]
      if (row !== core.id || isHeldUp(slot)) held.add(keys[2 * key] as number)
    }
  }
  return held
}

/**
 * Divides a batch: first what need not wait for others, then what is held up, because it touches one of the keys
 * `held`. What touches a key of a held group before it belongs to these, so that it keeps its order.
 */
export function divide(whole: Whole, held: ReadonlySet<number>): Part[] {
  const { batch, ends } = whole
  const isHeld = new Array<boolean>(ends.length).fill(held.size > 0)
  if (held.size > 0 && ends.length > 1) {
    const keys = new Set(held)
    for (const i of ends.keys()) isHeld[i] = touches(whole, i, keys)
    for (let i = ends.length - 1; i > 0; i--) if (isHeld[i] && ends[i - 1]?.leads) isHeld[i - 1] = true
  }
  const [isHeldUp] = isHeld
  if (isHeldUp !== undefined && !isHeld.includes(!isHeldUp)) {
    return [{ batch, groups: [...ends.keys()], isHeldUp, work: before(ends, ends.length).work }]
  }
  return [false, true].map((which) => ({ ...select(whole, isHeld, which), isHeldUp: which }))
}

/** Whether the group touches one of the keys; then all that it touches are added to them. */
function touches(whole: Whole, group: number, keys: Set<number>): boolean {
  const { footprint } = whole.batch
  const [written, read] = rangesOf(whole, group, group + 1)
  const isHeld = hasOne(footprint, written, keys) || hasOne(footprint, read, keys)
  if (!isHeld) return false
  for (const [start, end] of [written, read]) {
    for (let at = start; at < end; at += 2) keys.add(footprint[at] as number)
  }
  return true
}

function hasOne(footprint: Footprint, [start, end]: Range, keys: ReadonlySet<number>): boolean {
  for (let at = start; at < end; at += 2) if (keys.has(footprint[at] as number)) return true
  return false
}

/** Takes over the groups that are held, or the others; neighbours at once. */
function select(whole: Whole, isHeld: readonly boolean[], which: boolean): Omit<Part, 'isHeldUp'> {
  const { batch, ends } = whole
  const groups: number[] = []
  const [commands, writes, reads]: [Uint8Array[], Uint32Array[], Uint32Array[]] = [[], [], []]
  let work = 0
  for (let first = isHeld.indexOf(which); first >= 0; ) {
    const other = isHeld.indexOf(!which, first)
    const end = other < 0 ? ends.length : other
    for (let i = first; i < end; i++) groups.push(i)
    const [written, read] = rangesOf(whole, first, end)
    commands.push(batch.commands.subarray(before(ends, first).bytes, before(ends, end).bytes))
    writes.push(batch.footprint.subarray(...written))
    reads.push(batch.footprint.subarray(...read))
    work += before(ends, end).work - before(ends, first).work
    first = other < 0 ? -1 : isHeld.indexOf(which, other)
  }
  const words = [Uint32Array.of(sizeOf(writes) / 2), ...writes, ...reads]
  const footprint = joined(new Uint32Array(sizeOf(words)), words)
  return { batch: { footprint, commands: joined(new Uint8Array(sizeOf(commands)), commands) }, groups, work }
}

function sizeOf(parts: readonly { readonly length: number }[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0)
}

function joined<T extends Uint8Array | Uint32Array>(all: T, parts: readonly T[]): T {
  let at = 0
  for (const part of parts) {
    all.set(part, at)
    at += part.length
  }
  return all
}

/** Where group `i` begins. */
function before(ends: readonly GroupEnd[], i: number): GroupEnd {
  return ends[i - 1] ?? BEGINNING
}

type Range = readonly [start: number, end: number]

/** Where the footprint has what the groups from `first` to before `end` write, and what they only read. */
function rangesOf({ batch, ends }: Whole, first: number, end: number): readonly [written: Range, read: Range] {
  const [from, to] = [before(ends, first), before(ends, end)]
  const reads = 1 + 2 * (batch.footprint[0] as number)
  return [
    [1 + from.writes, 1 + to.writes],
    [reads + from.reads, reads + to.reads],
  ]
}

/** Waiting work below this is never too much. In the work of `Budget`. */
const FREE_WORK = 4 << 20

/** The limit of what may be proposed and not executed: at first, at least, and at most. */
const FIRST_LIMIT = 8 << 20
const LEAST_LIMIT = 1 << 20
const MOST_LIMIT = 64 << 20

/** The weight of a new flight time in the average. */
const FLIGHT_WEIGHT = 0.25

/** Flights below this fraction of the target raise the limit; between it and the target the limit stays. */
const GROWS_BELOW = 0.75

/**
 * Overload control: how much a replica proposes at a time, and when it refuses more. Commands wait in two places:
 * before they are proposed, and from then until they have executed (their flight). A command that was proposed
 * executes, even if its client has given up, so only a short flight keeps the work useful: the limit for the work in
 * flight follows the flight time that it leads to. What waits before that is refused when it would wait too long.
 */
export class Admission {
  /** A command that has waited this long before its proposal is refused instead: it is certainly not done. */
  readonly longestWaitMs: number
  /** While the oldest command has waited this long, or a new one would wait this long, new ones are refused. */
  readonly mostWaitMs: number
  readonly #flightMs: number
  #limit = FIRST_LIMIT
  #running = 0
  #averageFlightMs = 0
  #leastFlightMs = Number.POSITIVE_INFINITY
  #loweredMs = Number.NEGATIVE_INFINITY

  /** @param requestTimeoutMs the time after which a command is answered as unknown */
  constructor(requestTimeoutMs: number) {
    this.longestWaitMs = requestTimeoutMs / 2
    this.mostWaitMs = requestTimeoutMs / 4
    this.#flightMs = requestTimeoutMs / 8
  }

  /** The work in flight, its limit, and the average flight time: for people. */
  get load(): { readonly work: number; readonly limit: number; readonly flightMs: number } {
    return { work: this.#running, limit: this.#limit, flightMs: this.#averageFlightMs }
  }

  /** Whether one more batch may be proposed. */
  get open(): boolean {
    return this.#running === 0 || this.#running < this.#limit
  }

  /**
   * Whether a new command must be refused. `oldestMs` is the arrival of the oldest waiting command; `nowMs` if none
   * waits.
   */
  refuses(waitingWork: number, oldestMs: number, nowMs: number): boolean {
    if (nowMs - oldestMs > this.mostWaitMs) return true
    if (waitingWork <= FREE_WORK) return false
    return (waitingWork / this.#limit) * this.#averageFlightMs > this.mostWaitMs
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
    this.#leastFlightMs = Math.min(this.#leastFlightMs, flightMs)
    if (flightMs > this.#targetMs) this.#lower(flightMs, proposedMs, nowMs)
    else if (wasBusy && flightMs < GROWS_BELOW * this.#targetMs) this.#limit = Math.min(MOST_LIMIT, this.#limit + work)
  }

  /** If replicas are far apart, the shortest flight is long. */
  get #targetMs(): number {
    return Math.min(Math.max(this.#flightMs, 2 * this.#leastFlightMs), 2 * this.#flightMs)
  }

  /** Only once for everything that was proposed under the same limit. */
  #lower(flightMs: number, proposedMs: number, nowMs: number): void {
    if (proposedMs < this.#loweredMs) return
    this.#loweredMs = nowMs
    this.#limit = Math.max(LEAST_LIMIT, this.#limit * Math.max(0.5, this.#targetMs / flightMs))
  }
}

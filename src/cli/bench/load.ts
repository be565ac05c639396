import { createHistogram } from 'node:perf_hooks'
import { setTimeout as pause } from 'node:timers/promises'
import type { Connection, ConnectionResponse } from '../../client/connection/connection.ts'
import type { Consistency } from '../../consensus/codec/client-messages.ts'
import { encodeGroup, type GroupOptions } from '../../consensus/execution/groups.ts'
import { readU32 } from '../../core/base/bytes.ts'
import { getCommand, ITEM_HEADER_BYTES, putCommand } from '../../store/encoding/commands.ts'

/** Size limit of a group, chosen so that a replica accepts many concurrent groups from one client. */
const MAX_GROUP_BYTES = 1 << 20

/** Backoff after a replica refuses a group. */
const REFUSED_PAUSE_MS = 20

/** How often a rate-limited lane checks which commands are due. */
const TICK_MS = 1

interface LaneOptions {
  readonly connection: Connection
  readonly maker: CommandMaker
  readonly latencies: Pick<Latencies, 'add'>
  /** Null disables sessions, so commands are not deduplicated. */
  readonly session: string | null
  /** By default commands go through the log; the other modes apply only to reads. */
  readonly consistency?: Consistency
}

/**
 * Generates the load on one connection. In closed-loop mode a fixed number of commands is in flight, and those that
 * complete in one event-loop turn are replaced by one group. In open-loop mode commands are sent at a fixed rate,
 * regardless of responses.
 */
export class Lane {
  /** The benchmark reads and resets these counters. */
  readonly counts = { done: 0, refused: 0, unknown: 0 }
  readonly #options: LaneOptions
  /** Groups in flight, keyed by their first request number, in send order. */
  readonly #open = new Map<number, { readonly count: number; readonly sentAt: number }>()
  #next = 1
  #completed = 0
  #stopped = false
  #isClosedLoop = true

  constructor(options: LaneOptions) {
    this.#options = options
  }

  start(outstanding: number, sentAt = performance.now()): void {
    const max = Math.max(1, Math.floor(MAX_GROUP_BYTES / this.#options.maker.bytesEach))
    for (let left = outstanding; left > 0; left -= max) this.#send(Math.min(left, max), sentAt)
  }

  /**
   * Sends `perSecond` commands per second until the lane stops or the connection closes. If this process wakes up late,
   * latency is measured from the scheduled time. Failed commands are not retried.
   */
  async pace(perSecond: number): Promise<void> {
    this.#isClosedLoop = false
    const startedAt = performance.now()
    let [sent, wokeAt] = [0, startedAt]
    while (!this.#stopped && !this.#options.connection.closed) {
      await pause(TICK_MS)
      const now = performance.now()
      const due = Math.floor(((now - startedAt) / 1000) * perSecond) - sent
      // A timer may take up to one tick more.
      this.start(due, Math.min(now, wokeAt + 2 * TICK_MS))
      sent += due
      wokeAt = now
    }
  }

  /** Records the age of each pending command as its latency, so that a stalled replica shows in the results. */
  countPending(): void {
    const now = performance.now()
    for (const { count, sentAt } of this.#open.values()) this.#options.latencies.add((now - sentAt) * 1000, count)
  }

  /** Stops sending commands, and resolves once each has its response, or has lost its connection. */
  async drain(): Promise<void> {
    this.#stopped = true
    while (this.#open.size > 0) await pause(TICK_MS)
  }

  /** Closes the connection and stops sending commands. */
  stop(): void {
    this.#stopped = true
    this.#options.connection.close()
  }

  #send(count: number, sentAt: number): void {
    if (this.#stopped || this.#options.connection.closed) return
    const first = this.#next
    this.#next += count
    this.#open.set(first, { count, sentAt })
    const [oldest] = this.#open.keys()
    const { connection, maker, session, consistency = 'log' } = this.#options
    const options = session === null ? undefined : { session, first, acknowledged: (oldest as number) - 1 }
    const respond = (response: ConnectionResponse) => this.#onResponse(response, first, count, sentAt)
    connection.send(maker.group(count, options), respond, { consistency })
  }

  #onResponse(response: ConnectionResponse, first: number, count: number, sentAt: number): void {
    this.#open.delete(first)
    if (response.outcome === 'done' && this.#options.maker.areDone(response.results, count)) {
      this.counts.done += count
      this.#options.latencies.add((performance.now() - sentAt) * 1000, count)
      if (this.#isClosedLoop) this.#replace(count)
    } else {
      this.counts[response.outcome === 'refused' ? 'refused' : 'unknown'] += count
      if (this.#isClosedLoop) void pause(REFUSED_PAUSE_MS, undefined, { ref: false }).then(() => this.start(count))
    }
  }

  /** Batches replacements: all responses of one frame arrive before the next microtask. */
  #replace(count: number): void {
    if (this.#completed === 0) queueMicrotask(() => this.#replaceCompleted())
    this.#completed += count
  }

  #replaceCompleted(): void {
    const count = this.#completed
    this.#completed = 0
    this.start(count)
  }
}

/** One hour in microseconds. Longer latencies are clamped to this value. */
const LONGEST = 3.6e9

/** Counts latencies in microseconds; many can be added at once. Quantiles are exact to 0.1 %. */
export class Latencies {
  readonly #histogram = createHistogram({ highest: LONGEST, figures: 3 })

  add(micros: number, count: number): void {
    const whole = Math.min(Math.max(1, Math.round(micros)), LONGEST)
    for (let left = count; left > 0; left--) this.#histogram.record(whole)
  }

  merge(other: Latencies): void {
    this.#histogram.add(other.#histogram)
  }

  clear(): void {
    this.#histogram.reset()
  }

  get total(): number {
    return this.#histogram.count
  }

  /** The latency at quantile `part` (above 0, at most 1); NaN if nothing was recorded. */
  quantile(part: number): number {
    return this.total === 0 ? Number.NaN : this.#histogram.percentile(100 * part)
  }
}

/**
 * Keys that should not conflict are drawn from this many over all lanes, as in other benchmarks; each lane has its own
 * keys.
 */
export const KEYS = 1_000_000
const HOT_KEY = 0xffff_ffff

/** A key is a prefix, its number in four bytes, little-endian, and then this byte. */
const KEY_FILLER = 0x6b

/** Precedes the keys in a user's cluster. It is short, so that keys of the default 8 bytes have room for it. */
export const KEY_PREFIX = '~eb/'

/** Yields the keys with {@link KEY_PREFIX} that are marked in {@link LoadShape.written}, in batches. */
export function* writtenKeys(keySize: number, written: Uint8Array): Iterable<Uint8Array[]> {
  const keys: Uint8Array[] = []
  for (let number = written.indexOf(1); number >= 0; number = written.indexOf(1, number + 1)) {
    const key = Buffer.alloc(keySize, KEY_FILLER)
    key.writeUInt32LE(number === KEYS ? HOT_KEY : number, key.write(KEY_PREFIX))
    if (keys.push(key) === 4096) yield keys.splice(0)
  }
  yield keys
}

/** Field offsets in an encoded group (groups.ts). */
const SIZE_AT = 0
const COUNT_AT = 8

interface LoadShape {
  readonly keySize: number
  readonly valueSize: number
  /** The fraction of commands that all write one key: 0 to 1. */
  readonly conflicts: number
  /** The index of this lane among `lanes`. Lanes use disjoint keys, except for the `conflicts` fraction. */
  readonly lane: number
  readonly lanes: number
  /** Gets instead of puts. */
  readonly reads?: boolean
  /** Above 0, all lanes share one key space with a skewed distribution: see {@link zipfian}. */
  readonly zipf?: number
  /** The number of keys over all lanes, {@link KEYS} by default. */
  readonly keys?: number
  /** ASCII text at the start of each key; none by default. */
  readonly prefix?: string
  /** Receives a 1 at the number of each key that is put. The key of `conflicts` has the index {@link KEYS}. */
  readonly written?: Uint8Array
}

/** Layout of the results of a group (results.ts). */
const RESULTS_HEADER_BYTES = 8
const RESULTS_COUNT_AT = 4
/** Size of the result of a put: status, length, and one byte. */
const PUT_RESULT_BYTES = 6

/**
 * Makes groups of puts, or of gets, without an object for each command: all have one layout, and only the numbers in
 * the keys differ.
 */
export class CommandMaker {
  readonly #shape: LoadShape
  readonly #command: Uint8Array
  /** Returns the key for a non-conflicting command. */
  readonly #draw: () => number
  /** The largest group encoded so far. Smaller groups reuse a prefix of it. */
  #largest: Uint8Array = new Uint8Array(0)
  #headLength = 0

  constructor(shape: LoadShape) {
    const { keySize, valueSize, lane, lanes, reads, zipf = 0, keys = KEYS, prefix = '' } = shape
    const key = Buffer.alloc(keySize, KEY_FILLER).fill(prefix, 0, prefix.length)
    this.#shape = shape
    this.#command = reads ? getCommand(key) : putCommand(key, new Uint8Array(valueSize).fill(0x76))
    const own = () => ((Math.random() * Math.floor(keys / lanes)) | 0) * lanes + lane
    this.#draw = zipf > 0 ? zipfian(keys, zipf) : own
  }

  /** The bytes of one command in a group. */
  get bytesEach(): number {
    return 4 + this.#command.length
  }

  /** Whether `results` holds `count` successful results. */
  areDone(results: Uint8Array, count: number): boolean {
    if (!this.#shape.reads) return results.length === RESULTS_HEADER_BYTES + count * PUT_RESULT_BYTES
    return readU32(results, RESULTS_COUNT_AT) === count
  }

  /** The next call reuses the bytes. */
  group(count: number, session: GroupOptions | undefined): Uint8Array {
    const { bytesEach } = this
    const head = encodeGroup([], session)
    const length = head.length + count * bytesEach
    if (this.#headLength !== head.length || this.#largest.length < length) this.#grow(count, session)
    const group = this.#largest.subarray(0, length)
    group.set(head)
    const view = new DataView(group.buffer, group.byteOffset)
    view.setUint32(SIZE_AT, length, true)
    view.setUint32(COUNT_AT, count, true)
    const { conflicts, prefix = '', written } = this.#shape
    for (let at = head.length + 4 + ITEM_HEADER_BYTES + prefix.length; at < length; at += bytesEach) {
      const key = Math.random() < conflicts ? HOT_KEY : this.#draw()
      view.setUint32(at, key, true)
      if (written !== undefined) written[Math.min(key, KEYS)] = 1
    }
    return group
  }

  #grow(count: number, session: GroupOptions | undefined): void {
    this.#largest = encodeGroup(new Array(count).fill(this.#command), session)
    this.#headLength = this.#largest.length - count * this.bytesEach
  }
}

/**
 * Draws Zipf-distributed integers from 0 to `count - 1`: i has a probability proportional to 1 / (i + 1)^exponent. The
 * exponent is at least 0 and below 1. A draw may be given its own uniform random number, from 0 to below 1. (Gray et
 * al., "Quickly generating billion-record synthetic databases", 1994; other benchmarks use the same distribution.)
 */
export function zipfian(count: number, exponent: number): (part?: number) => number {
  const second = 0.5 ** exponent
  let sum = 0
  for (let i = 1; i <= count; i++) sum += i ** -exponent
  const eta = (1 - (2 / count) ** (1 - exponent)) / (1 - (1 + second) / sum)
  return (part = Math.random()) => {
    if (part * sum < 1) return 0
    if (part * sum < 1 + second) return 1
    return Math.min(count - 1, Math.floor(count * (eta * part - eta + 1) ** (1 / (1 - exponent))))
  }
}

import { EVERYTHING } from '../../engine/footprint.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import { type Budget, UNLIMITED } from '../../execution/batch-execution.ts'
import { GROUP_HEADER_BYTES, GroupKind, GroupReader, groupSize, type PreparedGroup } from '../../execution/groups.ts'
import { groupEnd } from '../../execution/results.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { Core } from '../../protocol/core.ts'
import type { Batch } from '../../protocol/messages.ts'
import type { GroupResponse, LateListener, Respond } from '../requests.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import { Admission, BatchBuilder, type BatchBuilderOptions, blockedKeys, splitBatch } from './batching.ts'
import type { WriteLimits } from './write-limits.ts'

/** The maximum bytes queued for proposal. Further commands are refused. */
export const MAX_WAITING_BYTES = 32 << 20

/**
 * A queued batch holds the arrivals of at most this fraction of the queue timeout, because it is refused as a whole.
 */
const BATCH_SPAN = 1 / 8

/**
 * One group in flight, with the clients that wait for it. A retried request joins the first copy, even if that one was
 * reported as unknown in the meantime: a proposed group still executes.
 */
interface Entry {
  waiters: Respond[]
  /** The key by which a retry finds this entry; null without a session. */
  readonly key: string | null
  deadlineMs: number
  /** Listeners of clients that received the outcome unknown. They do not keep the group alive. */
  late?: LateListener[]
}

interface Executed {
  readonly entry: Entry
  readonly results: Uint8Array
}

interface QueuedBatch {
  /** The sequence number of the batch. A batch that is proposed again keeps it. */
  readonly order: number
  readonly batch: Batch
  readonly entries: Entry[]
  /** True for the commands of clients, false for the internal commands of replicas. */
  readonly ofClients: boolean
  /** The batch waits for writes of other replicas, and batches with the same keys wait for it. */
  readonly isBlocked: boolean
  /** The execution cost of the batch, as `Budget` counts it. */
  readonly work: number
  /**
   * The time in ms of the first turn that could have proposed the batch; null before that turn. So a long turn of this
   * replica does not count as queueing time.
   */
  sinceMs: number | null
  /** When the batch was last proposed, in ms; null if never. */
  proposedMs: number | null
}

/** A client group that has certainly not executed, with the clients that wait for it. */
export interface UnexecutedGroup {
  readonly group: Uint8Array
  readonly deadlineMs: number
  readonly waiters: readonly Respond[]
}

export type Load = Pick<Metrics, 'running' | 'runningWork' | 'runningLimit' | 'flightMs' | 'waiting' | 'waitingBytes'>

export interface ProposalsOptions extends BatchBuilderOptions, Pick<PartOptions, 'clock' | 'arm' | 'requestTimeoutMs'> {
  readonly core: Pick<Core, 'id' | 'bootstrapped' | 'propose' | 'unexecutedWriters'>
  /** The maximum number of own unexecuted instances. */
  readonly window: number
  readonly limits: WriteLimits
  /** A group that must execute before the group of a client, in the same batch; null for none. */
  readonly before?: (group: Uint8Array) => Uint8Array | null
}

/**
 * Batches the groups of clients, and responds when their instances have executed. While `window` own instances are
 * unexecuted, or {@link Admission} allows no more work, new groups accumulate in the next batch (protocol.md §6,
 * bounded tails). A group that would wait there too long, or has done so, is refused: it is certainly not applied.
 */
export class Proposals implements TurnPart {
  readonly #options: ProposalsOptions
  readonly #admission: Admission
  readonly #group = new GroupReader()
  readonly #builder: BatchBuilder
  /** The entries of the batch that is being filled, and its {@link QueuedBatch.sinceMs}. */
  #entries: Entry[] = []
  #sinceMs: number | null = null
  /** The closed batches in order: first those that were proposed before, then the others. */
  #queue: QueuedBatch[] = []
  #closed = 0
  #queuedBytes = 0
  #queuedWork = 0
  /** The batches in flight, by own slot. */
  readonly #running = new Map<number, QueuedBatch>()
  readonly #bySession = new Map<string, Entry>()
  /** The executed groups, and the index of the first one without a response. */
  readonly #executed: Executed[] = []
  #next = 0
  /** Whether executed groups are waiting for their response, so that {@link run} has work to do. */
  pending = false

  constructor(options: ProposalsOptions) {
    this.#options = options
    this.#admission = new Admission(options.requestTimeoutMs)
    this.#builder = new BatchBuilder(options)
  }

  /**
   * Accepts a group and copies its bytes. Throws an `EpaxosError` if the group is refused, and so certainly not
   * applied. Otherwise `respond` is called exactly once, later.
   *
   * @param deadlineMs when the outcome is reported as unknown; by default after the request timeout
   * @param origin `due`: the group contains expiries, and comes from no client. `carried`: the previous epoch has
   * stamped it, and it keeps that time, because this epoch may not know the agreed time yet
   */
  submit(
    group: Uint8Array,
    nowMs: number,
    respond: Respond,
    deadlineMs = nowMs + this.#options.requestTimeoutMs,
    origin: 'client' | 'due' | 'carried' = 'client',
  ): void {
    const isDue = origin === 'due'
    if (this.#isOverloaded(group, nowMs) && !this.#isRetry(group)) throw new EpaxosError(ErrorCode.busy, BUSY)
    // A round of expiries may be large, so it gets its own batch and does not delay clients.
    if (isDue || (this.#builder.length > 0 && this.#isFull(group, nowMs))) this.#close()
    const first = this.#options.before?.(group) ?? null
    if (first !== null) {
      this.#builder.add(this.#prepareSomewhere(first), first.length, true)
      this.#entries.push({ waiters: [], key: null, deadlineMs: Number.POSITIVE_INFINITY })
    }
    const prepared = this.#prepareSomewhere(group, origin === 'carried')
    const key = keyOf(prepared)
    const running = key === null ? undefined : this.#bySession.get(key)
    if (running !== undefined) {
      this.#builder.drop()
      if (running.waiters.length === 0) running.deadlineMs = deadlineMs
      running.waiters.push(respond)
      return
    }
    try {
      this.#options.limits.check(prepared, group.length, isDue)
    } catch (error) {
      this.#builder.drop()
      throw error
    }
    this.#builder.add(prepared, group.length)
    const entry: Entry = { waiters: [respond], key, deadlineMs }
    this.#entries.push(entry)
    if (key !== null) this.#bySession.set(key, entry)
    if (isDue) this.#close()
  }

  /**
   * Proposes an empty batch that interferes with everything (a barrier), or with nothing. Once a barrier has
   * executed here, so has everything before it. The other kind only shows that this replica can write.
   */
  submitEmpty(interferes: typeof EVERYTHING | 0, respond: Respond): void {
    this.#close()
    this.#queue.push(this.#alone(interferes, new Uint8Array(0), respond, this.#closed++))
  }

  /**
   * Proposes an internal session command ahead of the queue. It interferes with everything, so every replica has
   * executed the same commands before it.
   */
  submitAlone(commands: Uint8Array, respond: Respond): void {
    this.#queue.unshift(this.#alone(EVERYTHING, commands, respond, -1))
    this.#queuedBytes += commands.length
  }

  /** Whether anything is waiting to be proposed. */
  get hasWork(): boolean {
    return this.#builder.length > 0 || this.#queue.length > 0
  }

  turn(nowMs: number): void {
    const { core } = this.#options
    if (!core.bootstrapped) return
    this.#shed(nowMs)
    for (; this.#mayPropose; this.#shed(nowMs)) {
      if (this.#queue.length === 0) this.#close()
      const queued = this.#unqueue()
      queued.proposedMs = nowMs
      this.#admission.proposed(queued.work)
      this.#running.set(core.propose(queued.batch).slot, queued)
    }
  }

  /** Whether the batch of an own instance was built here, and so consists of validated groups. */
  isOwn(slot: number, batch: Batch): boolean {
    return this.#running.get(slot)?.batch === batch
  }

  /**
   * Called when an own instance has executed, with the results of its groups in order. Clients get their responses from
   * {@link run}; internal commands get theirs immediately.
   */
  executed(slot: number, results: Uint8Array, nowMs: number): void {
    const queued = this.#running.get(slot)
    if (queued === undefined) return
    this.#running.delete(slot)
    this.#admission.executed(queued.work, queued.proposedMs as number, nowMs)
    let at = 0
    for (const entry of queued.entries) {
      // A barrier has no group, and so no results.
      const end = at < results.length ? groupEnd(results, at) : at
      if (entry.key !== null) this.#bySession.delete(entry.key)
      const own = results.subarray(at, end)
      if (queued.ofClients) {
        entry.deadlineMs = Number.POSITIVE_INFINITY
        this.#executed.push({ entry, results: own })
        this.pending = true
      } else this.#respondAll(entry, { outcome: 'done', results: own })
      at = end
    }
  }

  /** Responds to executed groups until the budget is spent: a large result takes long to encode. */
  run(budget: Budget): void {
    while (this.#next < this.#executed.length && !budget.spent) {
      const { entry, results } = this.#executed[this.#next] as Executed
      if (entry.late !== undefined) for (const listener of entry.late.splice(0)) listener(results)
      const respond = entry.waiters.shift()
      if (entry.waiters.length === 0) this.#next++
      if (respond === undefined) continue
      respond({ outcome: 'done', results })
      budget.spend(results.length)
    }
    this.pending = this.#next < this.#executed.length
    if (this.pending) return
    this.#executed.length = 0
    this.#next = 0
  }

  /** Called when an own instance became a no-op. Its batch did not execute, and is proposed again before newer ones. */
  rejected(slot: number): void {
    const queued = this.#running.get(slot)
    if (queued === undefined) return
    this.#running.delete(slot)
    this.#admission.rejected(queued.work)
    const younger = this.#queue.findIndex(({ order }) => order > queued.order)
    this.#queue.splice(younger < 0 ? this.#queue.length : younger, 0, queued)
    this.#queuedBytes += queued.batch.commands.length
    this.#queuedWork += queued.work
  }

  /** Called when an own instance has executed only on other replicas, so that its results are unknown here. */
  executedElsewhere(slot: number): void {
    const queued = this.#running.get(slot)
    if (queued === undefined) return
    this.#running.delete(slot)
    this.#admission.rejected(queued.work)
    for (const entry of queued.entries) {
      if (entry.key !== null) this.#bySession.delete(entry.key)
      const message = 'the request was applied while this replica was lagging, so its result is not available here'
      this.#respondAll(entry, { outcome: 'unknown', code: ErrorCode.timeout, message })
    }
  }

  /**
   * Called when the epoch is closed. Returns the client groups that have not executed and never will (protocol.md §11),
   * to be proposed in the next epoch. Internal commands are refused.
   *
   * @param here whether local execution closed the epoch, after which nothing else executes. Otherwise the groups in
   * flight may have executed elsewhere, and their outcome is reported as unknown.
   */
  handOver(here: boolean): UnexecutedGroup[] {
    // No later turn will send these responses.
    this.run(UNLIMITED)
    if (!here) for (const slot of [...this.#running.keys()]) this.executedElsewhere(slot)
    this.#close()
    const groups: UnexecutedGroup[] = []
    const inOrder = [...this.#running.values(), ...this.#queue].sort((a, b) => a.order - b.order)
    for (const { batch, entries, ofClients } of inOrder) {
      let at = 0
      for (const entry of entries) {
        const end = ofClients ? at + groupSize(batch.commands, at) : at
        const { waiters, deadlineMs } = entry
        entry.waiters = []
        if (!ofClients) for (const respond of waiters) respond(CLOSED)
        else if (waiters.length > 0) groups.push({ group: batch.commands.subarray(at, end), deadlineMs, waiters })
        at = end
      }
    }
    this.#running.clear()
    this.#queue = []
    this.#bySession.clear()
    return groups
  }

  /**
   * Reports requests past their deadline as unknown: they may have been applied, or may still be. Groups that were not
   * proposed in time are refused.
   */
  poll(nowMs: number): void {
    this.#shed(nowMs)
    this.#reportUnknown((entry) => entry.deadlineMs <= nowMs, ErrorCode.timeout, 'request timed out')
  }

  discount(ms: number): void {
    for (const entry of this.#allEntries()) entry.deadlineMs += ms
    if (this.#sinceMs !== null) this.#sinceMs += ms
    for (const queued of [...this.#running.values(), ...this.#queue]) {
      if (queued.sinceMs !== null) queued.sinceMs += ms
      if (queued.proposedMs !== null) queued.proposedMs += ms
    }
  }

  /** Reports all open requests as unknown, because this replica will not learn their outcome. */
  abandon(code: ErrorCode, message: string): void {
    this.#reportUnknown(() => true, code, message)
    this.#bySession.clear()
  }

  /** The work in flight and in the queue, for metrics. */
  get load(): Load {
    const { work, limit, flightMs } = this.#admission.load
    return {
      running: this.#running.size,
      runningWork: work,
      runningLimit: limit,
      flightMs,
      waiting: this.waiting,
      waitingBytes: this.#queuedBytes + this.#builder.length,
    }
  }

  get dueMs(): number {
    return this.#running.size + this.#builder.length + this.#queue.length > 0 ? 0 : Number.POSITIVE_INFINITY
  }

  /** The number of entries for which a client is still waiting. */
  get waiting(): number {
    let count = 0
    for (const { waiters } of this.#allEntries()) if (waiters.length > 0) count++
    return count
  }

  get #mayPropose(): boolean {
    const { window } = this.#options
    return this.#running.size < window && this.#admission.open && this.hasWork
  }

  *#allEntries(): Generator<Entry> {
    for (let at = this.#next; at < this.#executed.length; at++) yield (this.#executed[at] as Executed).entry
    for (const { entries } of this.#running.values()) yield* entries
    for (const { entries } of this.#queue) yield* entries
    yield* this.#entries
  }

  #reportUnknown(which: (entry: Entry) => boolean, code: ErrorCode, message: string): void {
    const given: Entry[] = []
    for (const entry of this.#allEntries()) if (entry.waiters.length > 0 && which(entry)) given.push(entry)
    // A client may retry from within its callback, so the entries are collected first.
    for (const entry of given) {
      const onLateResults = (listener: LateListener) => {
        entry.late ??= []
        entry.late.push(listener)
      }
      this.#respondAll(entry, { outcome: 'unknown', code, message, onLateResults })
    }
  }

  #respondAll(entry: Entry, response: GroupResponse): void {
    const { waiters } = entry
    entry.waiters = []
    for (const respond of waiters) respond(response)
  }

  /** Prepares the group in the current batch, or in a new one if its keys do not fit. */
  #prepareSomewhere(group: Uint8Array, isStamped = false): PreparedGroup {
    try {
      return this.#builder.prepare(group, isStamped)
    } catch (error) {
      const full = error instanceof EpaxosError && error.code === ErrorCode.tooLarge && this.#builder.length > 0
      if (!full) throw error
      this.#close()
      return this.#builder.prepare(group, isStamped)
    }
  }

  /** Builds a batch for an internal command, and schedules a turn. */
  #alone(footprint: number, commands: Uint8Array, respond: Respond, order: number): QueuedBatch {
    const { clock, requestTimeoutMs, arm } = this.#options
    arm()
    const batch = { footprint: Uint32Array.of(footprint), commands }
    const entries = [{ waiters: [respond], key: null, deadlineMs: clock.now() + requestTimeoutMs }]
    return { order, batch, entries, ofClients: false, isBlocked: false, work: 0, sinceMs: null, proposedMs: null }
  }

  /**
   * Closes the current batch. Groups that wait for other replicas get a separate batch: otherwise they would delay all
   * other groups, and in turn everything that interferes with those.
   */
  #close(): void {
    if (this.#builder.length === 0) return
    const [fullBatch, entries, sinceMs] = [this.#builder.take(), this.#entries, this.#sinceMs]
    this.#entries = []
    this.#sinceMs = null
    const blocked = blockedKeys(fullBatch, this.#options.core, (slot) => this.#running.get(slot)?.isBlocked === true)
    for (const { batch, groups, isBlocked, work } of splitBatch(fullBatch, blocked)) {
      const own = groups.map((i) => entries[i] as Entry)
      const order = this.#closed++
      this.#queue.push({ order, batch, entries: own, ofClients: true, isBlocked, work, sinceMs, proposedMs: null })
      this.#queuedBytes += batch.commands.length
      this.#queuedWork += work
    }
  }

  #unqueue(at = 0): QueuedBatch {
    const [queued] = this.#queue.splice(at, 1) as [QueuedBatch]
    this.#queuedBytes -= queued.batch.commands.length
    this.#queuedWork -= queued.work
    return queued
  }

  /**
   * Refuses batches that have been queued for too long. A batch that was proposed before stays: a copy of its requests
   * may have been applied, and protocol.md §4 requires that it is proposed again.
   */
  #shed(nowMs: number): void {
    const { queueTimeoutMs } = this.#admission
    if (this.#builder.length > 0) this.#sinceMs ??= nowMs
    for (const queued of this.#queue) queued.sinceMs ??= nowMs
    if (this.#sinceMs !== null && nowMs - this.#sinceMs > queueTimeoutMs) this.#close()
    for (let at = 0; at < this.#queue.length; ) {
      const { proposedMs, sinceMs } = this.#queue[at] as QueuedBatch
      if (proposedMs !== null || nowMs - (sinceMs ?? nowMs) <= queueTimeoutMs) at++
      else this.#refuse(this.#unqueue(at))
    }
  }

  #refuse({ entries }: QueuedBatch): void {
    for (const entry of entries) {
      if (entry.key !== null) this.#bySession.delete(entry.key)
      this.#respondAll(entry, { outcome: 'refused', code: ErrorCode.busy, message: BUSY })
    }
  }

  #isOverloaded(group: Uint8Array, nowMs: number): boolean {
    const bytes = this.#queuedBytes + this.#builder.length
    const oldest = this.#queue.find(({ proposedMs, work }) => proposedMs === null && work > 0)
    const oldestMs = (oldest ?? { sinceMs: this.#sinceMs }).sinceMs ?? nowMs
    if (bytes > 0 && bytes + group.length > MAX_WAITING_BYTES) return true
    return this.#admission.refuses(this.#queuedWork + this.#builder.work, oldestMs, nowMs)
  }

  /** Whether the current batch must be closed before the group is added. */
  #isFull(group: Uint8Array, nowMs: number): boolean {
    if (this.#builder.isFull(group.length)) return true
    return nowMs - (this.#sinceMs ?? nowMs) > this.#admission.queueTimeoutMs * BATCH_SPAN
  }

  /** Whether the group is a retry of one in flight. Joining that one costs nothing. */
  #isRetry(bytes: Uint8Array): boolean {
    if (bytes.length < GROUP_HEADER_BYTES) return false
    const group = this.#group
    group.reopen(bytes, 0)
    return this.#bySession.has(`${group.session()}:${group.first}:${group.count}`)
  }
}

const BUSY = 'too many commands are waiting'

const CLOSED = { outcome: 'refused', code: ErrorCode.notReady, message: 'the cluster membership has changed' } as const

/** Reads may run any number of times, so only the writes of a session are deduplicated. */
function keyOf({ kind, session, first, count, writeCommands }: PreparedGroup): string | null {
  return kind === GroupKind.commands && writeCommands > 0 && session !== '' ? `${session}:${first}:${count}` : null
}

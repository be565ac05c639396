import { EpaxosError, ErrorCode } from '../../../base/errors.ts'
import { EVERYTHING } from '../../../engine/footprint.ts'
import type { GroupReports } from '../../../execution/allowance.ts'
import { type Budget, UNLIMITED } from '../../../execution/batch-execution.ts'
import { withoutAllowance } from '../../../execution/group-allowance.ts'
import { GroupReader } from '../../../execution/group-reader.ts'
import { GROUP_HEADER_BYTES, GroupKind, groupSize } from '../../../execution/groups.ts'
import type { PreparedGroup } from '../../../execution/prepare-group.ts'
import { groupEnd, NOTHING, Status } from '../../../execution/results.ts'
import type { Metrics } from '../../../metrics/metrics.ts'
import type { Core } from '../../../protocol/core.ts'
import type { Batch } from '../../../protocol/messages.ts'
import { MaxAllowances } from '../../base/max-allowances.ts'
import {
  ANY_REQUESTER,
  type GroupResponse,
  type LateListener,
  type Requester,
  type Respond,
} from '../../base/requests.ts'
import type { PartOptions, TurnPart } from '../../base/turn-part.ts'
import { Admission } from './admission.ts'
import { AttemptAllowances, type GrowthGrants } from './allowances.ts'
import { BatchQueue, type BatchQueueOptions, Entry, type QueuedBatch } from './batch-queue.ts'
import { Forwarder, type ForwardingOptions } from './forwarder.ts'
import { HeldBatches } from './held-batches.ts'
import { Pacer, WIDE_WINDOWS } from './pacer.ts'
import { mustBeLast, Resends } from './resends.ts'
import type { WriteLimits } from './write-limits.ts'

/** The maximum bytes queued for proposal. Further commands are refused. */
export const MAX_WAITING_BYTES = 32 << 20

/** A client group that has certainly not executed, with the clients that wait for it. */
export interface UnexecutedGroup {
  readonly group: Uint8Array
  readonly deadlineMs: number
  readonly waiters: readonly Respond[]
  readonly requester: Requester
}

interface Executed {
  readonly entry: Entry
  readonly results: Uint8Array
}

export type Load = Pick<
  Metrics,
  | 'running'
  | 'runningWork'
  | 'runningLimit'
  | 'flightMs'
  | 'waiting'
  | 'waitingBytes'
  | 'resends'
  | 'forwardedCommands'
  | 'forwardingFallbacks'
>

export interface ProposalsOptions extends BatchQueueOptions, Pick<PartOptions, 'clock' | 'arm' | 'requestTimeoutMs'> {
  readonly core: Pick<Core, 'id' | 'bootstrapped' | 'propose' | 'unexecutedWriters'>
  /** The number of own unexecuted instances that are proposed without pacing: of free batches, and of held ones. */
  readonly window: number
  readonly forwarding: ForwardingOptions
  readonly limits: WriteLimits
  /** By default the standard limits apply, and growth is not limited. */
  readonly maxAllowances?: MaxAllowances
  readonly grants?: GrowthGrants
}

/**
 * Batches the groups of clients, and responds when their instances have executed. While the window of own instances
 * is full, or {@link Admission} allows no more work, new groups accumulate in the next batch (protocol.md §6,
 * bounded tails). A group that would wait there too long, or has done so, is refused: it is certainly not applied.
 */
export class Proposals implements TurnPart {
  /** Whether executed groups are waiting for their response, so that {@link run} has work to do. */
  pending = false
  readonly forwarder: Forwarder
  readonly held: HeldBatches
  readonly #options: ProposalsOptions
  readonly #admission: Admission
  readonly #pacer: Pacer
  readonly #group = new GroupReader()
  readonly #queue: BatchQueue
  /** The batches in flight, by own slot. */
  readonly #running = new Map<number, QueuedBatch>()
  readonly #bySession = new Map<string, Entry>()
  readonly #allowances: AttemptAllowances
  readonly #resends: Resends
  /** The executed groups, and the index of the first one without a response. */
  readonly #executed: Executed[] = []
  #next = 0

  constructor(options: ProposalsOptions) {
    this.#options = options
    const { requestTimeoutMs, maxAllowances = new MaxAllowances(), grants, forwarding, clock } = options
    const { steering } = forwarding
    this.#admission = new Admission(requestTimeoutMs)
    this.#pacer = new Pacer(options)
    this.forwarder = new Forwarder({
      ...forwarding,
      exceeded: maxAllowances.exceeded,
      executed: (queued, results, reports) => this.#finish(queued, results, clock.now(), reports),
    })
    this.held = new HeldBatches({
      ...options,
      steering,
      forwarder: this.forwarder,
      running: this.#running,
      propose: (queued, nowMs) => this.#propose(queued, nowMs),
    })
    this.#queue = new BatchQueue(options, {
      admission: this.#admission,
      held: this.held,
      contention: steering.contention,
      isHeld: (slot) => (this.#running.get(slot)?.route ?? 'free') !== 'free',
    })
    this.#allowances = new AttemptAllowances(maxAllowances, grants)
    this.#resends = new Resends({
      requestTimeoutMs,
      maxAllowances,
      attempt: (entry, group, overtakes) => this.#attempt(entry, group, overtakes),
      settle: (entry, response) => this.#settle(entry, response),
    })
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
    requester = ANY_REQUESTER,
    deadlineMs = nowMs + this.#options.requestTimeoutMs,
    origin: 'client' | 'due' | 'carried' = 'client',
  ): void {
    const isDue = origin === 'due'
    if (this.#isOverloaded(group, nowMs) && !this.#isRetry(group)) throw new EpaxosError(BUSY.code, BUSY.message)
    // A round of expiries may be large, so it gets its own batch and does not delay clients.
    if (isDue) this.#queue.close()
    const prepared = this.#queue.prepare(group, nowMs, origin === 'carried')
    const key = keyOf(prepared)
    const running = key === null ? undefined : this.#bySession.get(key)
    if (running !== undefined) {
      this.#queue.drop()
      if (running.waiters.length === 0) running.deadlineMs = deadlineMs
      running.waiters.push(respond)
      return
    }
    this.#check(prepared, group.length, isDue)
    const entry = new Entry([respond], key, deadlineMs, requester)
    if (key !== null) this.#bySession.set(key, entry)
    if (isDue || prepared.kind !== GroupKind.commands) this.#queue.add(entry, prepared, group.length, null)
    else if (!this.#addFirst(entry, prepared, group.length)) {
      this.#resends.hold(entry, this.#queue.withdraw(group.length))
    }
    if (isDue) this.#queue.close()
  }

  /** Queues the first attempt of the prepared group. Returns false if {@link Resends} must keep its order instead. */
  #addFirst(entry: Entry, prepared: PreparedGroup, bytes: number): boolean {
    if (!this.#resends.isEmpty && this.#resends.mustHold(prepared.session, entry)) return false
    const allowance = this.#allowances.first(entry, prepared, bytes)
    if (entry.isShort && mustBeLast(prepared.session, entry)) {
      this.#allowances.release(entry, 0)
      return false
    }
    this.#queue.add(entry, prepared, bytes, allowance)
    return true
  }

  /** See `ResendsOptions.attempt`. The group was admitted before, so it is not refused for overload. */
  #attempt(entry: Entry, group: Uint8Array, overtakes: boolean): boolean {
    const prepared = this.#queue.prepare(group, this.#options.clock.now(), true)
    this.#check(prepared, group.length, false)
    const allowance = this.#allowances.next(entry, prepared, group.length, overtakes)
    if (allowance === null) this.#queue.drop()
    else this.#queue.add(entry, prepared, group.length, allowance)
    return allowance !== null
  }

  /** Drops the prepared group and throws an `EpaxosError` if it is refused. */
  #check(prepared: PreparedGroup, bytes: number, isDue: boolean): void {
    try {
      this.#options.limits.check(prepared, bytes, isDue)
    } catch (error) {
      this.#queue.drop()
      throw error
    }
  }

  /**
   * Proposes an empty batch that interferes with everything (a barrier), or with nothing. Once a barrier has
   * executed here, so has everything before it. The other kind only shows that this replica can write.
   */
  submitEmpty(interferes: typeof EVERYTHING | 0, respond: Respond): void {
    this.#alone(interferes, new Uint8Array(0), respond, false)
  }

  /**
   * Proposes an internal session command ahead of the queue. It interferes with everything, so every replica has
   * executed the same commands before it.
   */
  submitAlone(commands: Uint8Array, respond: Respond): void {
    this.#alone(EVERYTHING, commands, respond, true)
  }

  /** Whether anything is forwarded, or is waiting to be proposed or resent. */
  get hasWork(): boolean {
    return !this.#queue.isEmpty || !this.#resends.isEmpty || !this.held.isEmpty
  }

  turn(nowMs: number): void {
    const { core } = this.#options
    if (!core.bootstrapped) return
    if (!this.#resends.isEmpty) this.#resends.turn(nowMs)
    this.#shed(nowMs)
    for (; !this.#queue.isEmpty && this.#mayPropose(nowMs); this.#shed(nowMs)) {
      const queued = this.#queue.take()
      if (queued === null) break
      this.#admission.proposed(queued.work)
      this.#propose(queued, nowMs)
    }
    if (!this.held.isEmpty) this.held.turn(nowMs, this.#queue.firstOrder)
  }

  #propose(queued: QueuedBatch, nowMs: number): void {
    const { core, forwarding } = this.#options
    const { batch, route } = queued
    // Across regions, a thrifty instance is slow if a chosen member fails. Only likely conflicts justify that risk.
    const mayBeThrifty = route !== 'free' || forwarding.steering.peers.floorMs === 0
    queued.proposedMs = nowMs
    this.#running.set(core.propose(batch, mayBeThrifty).slot, queued)
  }

  /** Removes and returns the batch of an own instance; undefined if this process did not propose it. */
  #takeRunning(slot: number): QueuedBatch | undefined {
    const queued = this.#running.get(slot)
    if (this.#running.delete(slot) && queued?.route !== 'free') this.held.running--
    return queued
  }

  /** Ends the flight of a batch that did not execute here. */
  #release({ route, work }: QueuedBatch): void {
    ;(route === 'free' ? this.#admission : this.held.admission).rejected(work)
  }

  /** Whether the batch of an own instance was built here, and so consists of validated groups. */
  isOwn(slot: number, batch: Batch): boolean {
    return this.#running.get(slot)?.batch.commands === batch.commands
  }

  /**
   * Called when an own instance has executed, with the results of its groups in order. Clients get their responses from
   * {@link run}; internal commands get theirs immediately.
   */
  executed(slot: number, results: Uint8Array, nowMs: number, reports = NO_REPORTS): void {
    const queued = this.#takeRunning(slot)
    if (queued !== undefined && queued.route !== 'copies') this.#finish(queued, results, nowMs, reports)
  }

  #finish(queued: QueuedBatch, results: Uint8Array, nowMs: number, { growths, halts, profiles }: GroupReports): void {
    const { entries, batch, ofClients, route, work } = queued
    const { contention } = this.#options.forwarding.steering
    const admission = route === 'free' ? this.#admission : this.held.admission
    admission.executed(work, queued.proposedMs as number, nowMs)
    if (contention.isTracking) contention.executedOwn(batch.footprint, queued.proposedMs as number, nowMs)
    if (!ofClients) return entries[0]?.respondAll({ outcome: 'done', results })
    for (let i = 0, at = 0, groupAt = 0; i < entries.length; i++) {
      const entry = entries[i] as Entry
      const own = results.subarray(at, groupEnd(results, at))
      const size = groupSize(batch.commands, groupAt)
      const growth = growths[i] ?? 0
      const halt = halts.size === 0 ? undefined : halts.get(i)
      this.#allowances.release(entry, growth)
      if (entry.requester.profiles !== undefined) entry.addProfiles(profiles[i] ?? [])
      const isFinal = halt === undefined || halt.reason === 'machine' || halt.reason === 'chain'
      if (entry.remainder === null && isFinal) this.#done(entry, own)
      else this.#resends.executed(entry, batch.commands.subarray(groupAt, groupAt + size), own, { growth, halt }, nowMs)
      at += own.length
      groupAt += size
    }
  }

  /** Responds to executed groups until the budget is spent: a large result takes long to encode. */
  run(budget: Budget): void {
    while (this.#next < this.#executed.length && !budget.spent) {
      const { entry, results } = this.#executed[this.#next] as Executed
      if (entry.late !== null) for (const listener of entry.late.splice(0)) listener(results)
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
    const queued = this.#takeRunning(slot)
    if (queued === undefined) return
    this.#release(queued)
    this.#queue.addAgain(queued)
  }

  /**
   * Called when instances have executed only on other replicas, so that their results are unknown here: these own ones,
   * and possibly copies of forwarded batches.
   */
  executedElsewhere(slots: Iterable<number>): void {
    const own = [...slots].flatMap((slot) => this.#takeRunning(slot) ?? [])
    for (const queued of [...own, ...this.forwarder.takeAll()]) {
      this.#release(queued)
      for (const entry of queued.entries) this.#lose(entry, LAGGED)
    }
  }

  /**
   * Called when the epoch is closed. Returns the client groups that have not executed and never will (protocol.md §11),
   * to be proposed in the next epoch. Internal commands are refused, and partly executed groups get their response.
   *
   * @param here whether local execution closed the epoch, after which nothing else executes. Otherwise the groups in
   * flight may have executed elsewhere, and their outcome is reported as unknown.
   */
  handOver(here: boolean): UnexecutedGroup[] {
    if (!here) this.executedElsewhere(this.#running.keys())
    for (const entry of [...this.#unexecutedEntries()]) {
      const { remainder } = entry
      if (remainder !== null && remainder.results.count > 0) this.#done(entry, remainder.finish(Status.deferred))
    }
    // No later turn will send these responses. What the clients submit in return is handed over too.
    this.run(UNLIMITED)
    const batches = [...this.#running.values()]
    for (let queued = this.#queue.take(); queued !== null; queued = this.#queue.take()) batches.push(queued)
    batches.push(...this.held.takeAll())
    const groups: UnexecutedGroup[] = []
    const carry = (entry: Entry, group: Uint8Array) => {
      const { waiters, deadlineMs, requester, remainder } = entry
      entry.waiters = []
      if (waiters.length > 0) groups.push({ group: remainder?.whole() ?? group, deadlineMs, waiters, requester })
    }
    for (const { batch, entries, ofClients } of batches.sort((a, b) => a.order - b.order)) {
      let at = 0
      for (const entry of entries) {
        const end = ofClients ? at + groupSize(batch.commands, at) : at
        this.#allowances.release(entry, 0)
        if (ofClients) carry(entry, withoutAllowance(batch.commands.subarray(at, end)))
        else entry.respondAll(CLOSED)
        at = end
      }
    }
    for (const entry of this.#resends.takeParked()) carry(entry, NOTHING)
    this.#running.clear()
    this.#bySession.clear()
    return groups
  }

  /**
   * Reports requests past their deadline as unknown: they may have been applied, or may still be. Groups that were not
   * proposed in time are refused.
   */
  poll(nowMs: number): void {
    this.#shed(nowMs)
    if (!this.#resends.isEmpty) {
      this.#resends.poll(nowMs)
      this.#options.arm()
    }
    this.#reportUnknown((entry) => entry.deadlineMs <= nowMs, ErrorCode.timeout, 'request timed out')
  }

  discount(ms: number): void {
    for (const entry of this.#allEntries()) entry.deadlineMs += ms
    this.#resends.discount(ms)
    this.#queue.discount(ms)
    this.held.discount(ms)
    for (const queued of this.#running.values()) (queued.proposedMs as number) += ms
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
      runningWork: work + this.held.admission.load.work,
      runningLimit: limit,
      flightMs,
      waiting: this.waiting,
      waitingBytes: this.#waitingBytes,
      resends: { ...this.#resends.counts },
      forwardedCommands: this.forwarder.counts.commands,
      forwardingFallbacks: this.forwarder.counts.fallbacks,
    }
  }

  get dueMs(): number {
    return this.#running.size > 0 || this.hasWork ? 0 : Number.POSITIVE_INFINITY
  }

  /** The number of entries for which a client is still waiting. */
  get waiting(): number {
    let count = 0
    for (const { waiters } of this.#allEntries()) if (waiters.length > 0) count++
    return count
  }

  get #waitingBytes(): number {
    return this.#queue.bytes + this.held.bytes + this.#resends.parkedBytes
  }

  /** Whether a free batch may be proposed. One window always remains for held batches. */
  #mayPropose(nowMs: number): boolean {
    if (!this.#admission.open) return false
    const { window, forwarding } = this.#options
    const count = this.#running.size - this.held.running
    if (count < window) return true
    const size = WIDE_WINDOWS * window - Math.max(this.held.running, window)
    return this.#pacer.allows(count, size, forwarding.steering.peers.floorMs, nowMs)
  }

  *#allEntries(): Generator<Entry> {
    for (const { entry } of this.#executed.slice(this.#next)) yield entry
    yield* this.#unexecutedEntries()
  }

  *#unexecutedEntries(): Generator<Entry> {
    for (const { entries } of this.#running.values()) yield* entries
    for (const { entries } of this.held.batches) yield* entries
    yield* this.#queue.entries()
    yield* this.#resends.parked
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
      entry.respondAll({ outcome: 'unknown', code, message, onLateResults })
    }
  }

  #done(entry: Entry, results: Uint8Array): void {
    if (entry.key !== null) this.#bySession.delete(entry.key)
    entry.deadlineMs = Number.POSITIVE_INFINITY
    this.#executed.push({ entry, results })
    this.pending = true
  }

  #settle(entry: Entry, response: GroupResponse): void {
    if (response.outcome === 'done') {
      this.#done(entry, response.results)
      return this.#options.arm()
    }
    if (entry.key !== null) this.#bySession.delete(entry.key)
    entry.respondAll(response)
  }

  /** Ends an attempt that will not execute here. */
  #lose(entry: Entry, response: GroupResponse): void {
    this.#allowances.release(entry, 0)
    if (entry.remainder === null) this.#settle(entry, response)
    else this.#resends.lost(entry, response)
  }

  /** Queues an internal command, and schedules a turn. */
  #alone(footprint: number, commands: Uint8Array, respond: Respond, isFirst: boolean): void {
    const { clock, requestTimeoutMs, arm } = this.#options
    arm()
    const entry = new Entry([respond], null, clock.now() + requestTimeoutMs, ANY_REQUESTER)
    this.#queue.addAlone({ footprint: Uint32Array.of(footprint), commands }, entry, isFirst)
  }

  /** Refuses the batches that have been queued for too long. */
  #shed(nowMs: number): void {
    while (!this.#queue.isEmpty || !this.held.isEmpty) {
      const overdue = this.#queue.takeOverdue(nowMs) ?? (this.held.isEmpty ? null : this.held.takeOverdue(nowMs))
      if (overdue === null) return
      for (const entry of overdue.entries) this.#lose(entry, BUSY)
    }
  }

  #isOverloaded(group: Uint8Array, nowMs: number): boolean {
    const bytes = this.#waitingBytes
    return (bytes > 0 && bytes + group.length > MAX_WAITING_BYTES) || this.#queue.isOverloaded(nowMs)
  }

  /** Whether the group is a retry of one in flight. Joining that one costs nothing. */
  #isRetry(bytes: Uint8Array): boolean {
    if (bytes.length < GROUP_HEADER_BYTES) return false
    const group = this.#group
    group.reopen(bytes, 0)
    return this.#bySession.has(`${group.session()}:${group.first}:${group.count}`)
  }
}

const NO_REPORTS: GroupReports = { growths: [], halts: new Map(), profiles: [] }

const BUSY = { outcome: 'refused', code: ErrorCode.busy, message: 'too many commands are waiting' } as const

const LAGGED = {
  outcome: 'unknown',
  code: ErrorCode.timeout,
  message: 'the request may have been applied while this replica was lagging, so its result is not available here',
} as const

const CLOSED = { outcome: 'refused', code: ErrorCode.notReady, message: 'the cluster membership has changed' } as const

/** Reads may run any number of times, so only the writes of a session are deduplicated. */
function keyOf({ kind, session, first, count, writeCommands }: PreparedGroup): string | null {
  return kind === GroupKind.commands && writeCommands > 0 && session !== '' ? `${session}:${first}:${count}` : null
}

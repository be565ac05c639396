import type { Account } from '../../../consensus/flow/memory-budget.ts'
import {
  type GroupResponse,
  notReadyRefusal,
  type Requester,
  type Stream,
  whenSettled,
} from '../../../consensus/node/base/requests.ts'
import { ErrorCode } from '../../../core/base/errors.ts'
import { localKeys } from '../../../store/requests.ts'
import type { Port } from '../planning/call.ts'
import { type FollowUp, PlanGroup } from '../planning/group.ts'
import { Flight, retained, UndeliveredPops } from './flight.ts'
import type { LastMessages } from './last-messages.ts'
import { bytesOf, discounted, PendingPlans } from './pending-plans.ts'
import { Retries } from './retries.ts'

/** No group is added while this much is in flight. */
const MAX_GROUPS = 1024
const MAX_PLANS = 8192
const MAX_COMMAND_BYTES = 2 << 20
const MAX_RESULT_BYTES = 8 << 20

/**
 * Reads join the stream for this long after the last command that needed the log. Then they wait until the stream is
 * empty, which costs them up to one round trip, and are quorum reads again.
 */
const LINGER_MS = 5000

/** Postponed reads are grouped again whenever input arrives. Beyond this many, later commands wait for them instead. */
const MAX_POSTPONED = 256

/** The number of plans over which the size of results is averaged. */
const AVERAGED_PLANS = 16

const UNSETTLED = 'the outcome of an earlier write on this connection is still unknown'

/** What a pipeline needs from its connection. No method may throw. */
export interface PipelineListener {
  /** Whether {@link responded} would write all replies of the group before it returns. */
  repliesAtOnce(group: PlanGroup): boolean
  /** Called when a group has its response. */
  responded(flight: Flight): void
  /** Called when the pipeline accepts groups again, after the pause before a retry. */
  resume(): void
  /** A write may take effect at any later time, so the connection must close. */
  lostOrder(): void
  /** Called when the pipeline is aborted with writes in flight. Null if no message waits behind the flights. */
  lastMessages(flights: readonly Flight[]): LastMessages | null
  /** Runs code whose errors must close this connection, and not reach the replica. */
  guard(act: () => void): void
}

/**
 * The groups that one connection has in flight, in order (architecture.md, Streams). On a LAN that is one at a time.
 * Across regions, callers that share a connection would wait for each other's round trips, so groups overlap: either
 * all are quorum reads, or all are in one stream. A group of local reads overlaps with no other.
 */
export class Pipeline {
  readonly pending = new PendingPlans()
  readonly retries: Retries
  /** Set when the replica gives up its clients. The flights then wait for their final responses. */
  isSettling = false
  /** When the unparsed input arrived, in ms, up to each position. Empty if its wait does not count. */
  chunks: { readonly endBytes: number; atMs: number }[] = []
  readonly #port: Pick<Port, 'replica' | 'runtime' | 'localMode'>
  readonly #account: Account
  readonly #listener: PipelineListener
  readonly #undelivered: UndeliveredPops
  readonly #flights: Flight[] = []
  /** The totals of the flights. */
  #plans = 0
  #commandBytes = 0
  #groupBytes = 0
  #resultBytes = 0
  #expectedBytes = 0
  #writes = 0
  /** The `argumentBytes` of the postponed plans, which {@link pending} does not count. */
  #postponedBytes = 0
  /** The moving average of the result bytes per plan. */
  #usualBytes = 0
  #stream: Stream | null = null
  /** When a group last needed the log, in ms. */
  #loggedMs = 0
  /** No group may be added until all have their replies. */
  #isDraining = false
  /** The next group repeats reads. If their results or their work were too `large`, it may have to do so again. */
  #repeats: 'late' | 'large' | null = null
  /** The groups of writes that were reported as unknown, and may still execute. */
  #unsettled = 0
  #lastMessages: LastMessages | null = null
  readonly #signal = { aborted: false }

  constructor(
    port: Pick<Port, 'replica' | 'runtime' | 'localMode' | 'putBacks'>,
    account: Account,
    listener: PipelineListener,
  ) {
    this.#account = account
    this.#port = port
    this.#listener = listener
    this.#undelivered = new UndeliveredPops(port.putBacks)
    this.retries = new Retries(port.runtime, listener.resume)
  }

  /** The flight whose replies come next. */
  get first(): Flight | undefined {
    return this.#flights[0]
  }

  /** Whether any planned command has no reply yet. */
  get isBusy(): boolean {
    return !this.#signal.aborted && (this.#flights.length > 0 || !this.pending.isEmpty)
  }

  /**
   * Whether commands wait for an epoch change to end. Few clients retry after `LOADING`, and BullMQ fails a job that it
   * cannot complete. A client that has ended its input may have failed over, so its commands are refused.
   */
  get awaitsEpoch(): boolean {
    return this.#port.replica.isChanging && !this.retries.hasEnded
  }

  /** Whether a pop is in flight, whose result may have to be put back. */
  get awaitsPop(): boolean {
    return this.#flights.some(({ group, response }) => group.hasPops && response === undefined)
  }

  /** Whether a group that writes is in flight. */
  get hasWrites(): boolean {
    return this.#writes > 0
  }

  /** The memory of the planned commands, and of their results, in bytes. */
  get heldBytes(): number {
    return this.pending.heldBytes + this.#postponedBytes + this.#groupBytes + this.#resultBytes
  }

  /** Whether a group may be submitted now. */
  get isOpen(): boolean {
    if (this.#isDraining || this.#signal.aborted || this.#flights.length >= MAX_GROUPS) return false
    if (this.#plans >= MAX_PLANS || this.#commandBytes >= MAX_COMMAND_BYTES) return false
    return this.#resultBytes + this.#expectedBytes < MAX_RESULT_BYTES && !this.retries.isPaused
  }

  /** Takes the time between these two, in ms, off the age of every command that may yet be submitted. */
  discount(sinceMs: number, nowMs: number): void {
    this.pending.discount(sinceMs, nowMs)
    for (const chunk of this.chunks) chunk.atMs = discounted(chunk.atMs, sinceMs, nowMs)
    for (const { arrivalsMs } of this.#flights.map(({ group }) => group))
      for (const at of arrivalsMs.keys()) arrivalsMs[at] &&= discounted(arrivalsMs[at], sinceMs, nowMs)
  }

  /** Starts the next group, for a quantum of this much work, with the pending plans. */
  nextGroup(quantumWork: number): PlanGroup {
    const group = new PlanGroup()
    group.maxWork = quantumWork
    group.extraWork = this.#account.flow.extraWork
    group.isRepeat = group.needsLog = this.#repeats !== null
    group.isFirst = this.#flights.length === 0
    if (this.retries.hasRefusals) this.retries.limit(group)
    group.argumentBytes = this.#postponedBytes
    this.#postponedBytes = 0
    this.pending.fill(group)
    return group
  }

  /**
   * Makes local reads pending again if they must wait for earlier groups, and reports whether it did. A write that
   * arrives meanwhile takes them into the stream: waiting for them would cost it another round trip.
   */
  postpone(group: PlanGroup): boolean {
    const { isFirst, plans, argumentBytes } = group
    if (isFirst || plans.length > MAX_POSTPONED || argumentBytes > MAX_COMMAND_BYTES) return false
    // In the group of a write, reads that exceed the limit on results could not be repeated.
    if (this.#estimate(group) >= MAX_RESULT_BYTES) return false
    this.#postponedBytes = argumentBytes
    this.pending.prepend(group)
    return true
  }

  /** Submits the group from {@link nextGroup}, or makes its plans pending again if it must wait. */
  submit(group: PlanGroup, requester: Requester): void {
    const mayOverlap = this.#port.replica.isWideArea && group.mayOverlap && this.#repeats !== 'large'
    this.#repeats = null
    if (!mayOverlap || this.#isHeld(group) || !this.#chooseRoute(group)) {
      this.#isDraining = true
      if (this.#flights.length > 0) return this.pending.prepend(group)
      this.#closeStream()
    } else if (this.#stream !== null && this.#hasQuorumReads) {
      // The open quorum reads could take effect after this group, so they move into the stream before it.
      this.pending.prepend(group)
      return this.#recallAll(true)
    }
    const flight = new Flight(group)
    if (!this.#isDraining) flight.expectedBytes = this.#estimate(group)
    this.#send(flight, requester)
  }

  /** Whether the group writes, and a script in flight may have to be sent again before it. */
  #isHeld({ writes }: PlanGroup): boolean {
    return writes && this.#flights.some(({ group }) => group.holdsWrites)
  }

  get #hasQuorumReads(): boolean {
    return this.#flights.find(({ group }) => !group.isReady)?.isQuorumRead === true
  }

  /** Opens a stream if the group needs one. Returns whether the group can be in flight together with others. */
  #chooseRoute({ needsLog, isReady }: PlanGroup): boolean {
    const { replica, runtime } = this.#port
    if (!needsLog) return isReady || this.#stream === null || runtime.now() - this.#loggedMs < LINGER_MS
    this.#loggedMs = runtime.now()
    this.#stream ??= replica.openStream()
    return this.#stream !== null
  }

  #send(flight: Flight, { acceptsLargeReplies, credit }: Requester): void {
    const [{ group }, { replica, runtime }] = [flight, this.#port]
    const { arrivalsMs } = group
    // A command that runs alone, such as a blocking one, may take any time by design, and delay those behind it.
    if (group.plans[0]?.isAlone === true) arrivalsMs[0] = undefined
    const nowMs = runtime.now()
    for (let at = 0; at < arrivalsMs.length; at++) arrivalsMs[at] ??= nowMs
    flight.isQuorumRead = this.#stream === null && !group.needsLog
    this.#flights.push(flight)
    this.#count(flight, 1)
    if (group.isReady) flight.response = null
    else if (group.writes && this.#unsettled > 0) {
      const { notReady } = replica
      flight.response =
        notReady === null ? { outcome: 'refused', code: ErrorCode.busy, message: UNSETTLED } : notReadyRefusal(notReady)
    } else {
      const respond = (response: GroupResponse | null) => this.#onResponse(flight, response)
      const added = this.#stream?.add(group.commands.length, respond)
      const requester: Requester = {
        acceptsLargeReplies,
        account: this.#account,
        credit,
        stream: added?.place,
        signal: this.#signal,
        profiles: group.profiles,
        putsBack: group.hasPops && group.onlyPops,
        arrivedMs: arrivalsMs[0],
      }
      group.submit(replica, requester, (added?.respond as typeof respond | undefined) ?? respond, this.#port.localMode)
    }
  }

  /** Predicts the size of a group's results, from the strings that it would read now and from recent results. */
  #estimate({ plans }: PlanGroup): number {
    const keys = localKeys(this.#port.replica)
    let bytes = 0
    for (const { operations } of plans) {
      for (const operation of operations) bytes += keys?.resultBytes(operation, 0, operation.length) ?? 0
    }
    return Math.max(bytes, Math.floor(plans.length * this.#usualBytes))
  }

  #onResponse(flight: Flight, response: GroupResponse | null): void {
    if (flight.isRecalled) return
    if (response?.outcome === 'unknown' && response.onSettled !== undefined && this.isSettling)
      return response.onSettled((last) => this.#onResponse(flight, last))
    const isImmediate = flight === this.first && this.#listener.repliesAtOnce(flight.group)
    flight.response = isImmediate || response === null ? response : retained(response)
    if (response?.outcome === 'unknown' && flight.group.writes) {
      this.#unsettled++
      whenSettled(response, (late) => this.#onSettled(flight, late))
    }
    if (this.#signal.aborted) return this.#settleUnreplied()
    if (response?.outcome === 'refused' && response.code === ErrorCode.busy && flight.group.writes) {
      // Reads are sent again apart from the writes, so that they do not fail with them.
      flight.isRetried = (response.lateMs === undefined || flight.group.isMixed) && this.retries.refused(flight.group)
      this.#isDraining ||= response.lateMs !== undefined
    } else if (response?.outcome === 'refused' && response.code === ErrorCode.notReady) {
      flight.isRetried = this.awaitsEpoch && response.notReady !== 'paused'
    } else if (this.retries.hasRefusals && response?.outcome === 'done' && flight.group.writes) {
      // Behind a refused group, a group of the same stream is only deferred.
      if (flight === this.first) this.retries.succeeded()
    }
    // A later group would take the place of this one in the stream.
    if (flight.isRetried) this.#isDraining = true
    const bytes = response?.outcome === 'done' ? response.results.length : 0
    this.#resultBytes += bytes
    this.#expectedBytes -= flight.expectedBytes
    flight.expectedBytes = 0
    flight.resultBytes = bytes
    const { length } = flight.group.plans
    this.#usualBytes += (bytes - length * this.#usualBytes) / Math.max(length, AVERAGED_PLANS)
    this.#listener.responded(flight)
  }

  #onSettled(flight: Flight, response: GroupResponse): void {
    flight.late = retained(response)
    if (!this.#flights.includes(flight)) this.#settleUnreplied()
    if (response.outcome === 'unknown' && response.isSettled !== true) this.#listener.lostOrder()
    else this.#unsettled--
  }

  /** Handles a response to a flight that has left the pipeline, and whose results no client gets. */
  #settleUnreplied(): void {
    this.#listener.guard(() => {
      this.#undelivered.putBackIfEnded()
      this.#settleLastMessages()
    })
  }

  #settleLastMessages(): void {
    if (this.#lastMessages?.settle(this.#port.replica)) this.#lastMessages = null
  }

  /** Call this before the replies of the {@link first} flight are written. No group may be added until {@link end}. */
  beginReplies({ group }: Flight): void {
    group.hasLaterWrite = this.#writes > (group.writes ? 1 : 0)
  }

  /** Removes the first flight, whose replies are written up to its follow-up. */
  end(followUp: FollowUp | null): void {
    const flight = this.#flights.shift() as Flight
    const { group, response, isQuorumRead } = flight
    this.#count(flight, -1)
    if (group.plans[0]?.isAlone === true) this.chunks = []
    if (response?.outcome === 'unknown') {
      this.#undelivered.add(flight)
      this.#settleUnreplied()
    }
    if (followUp !== null) this.#followUp(flight, followUp)
    else {
      this.pending.credit.completed(group.bytes)
      const isLate = isQuorumRead && response?.outcome === 'done' && response.precedesLaterReads !== true
      if (isLate && this.#hasQuorumReads) {
        this.#recallAll()
        this.#repeats = 'late'
      }
    }
    if (this.#flights.length > 0) return
    this.#isDraining = false
    this.#closeStream()
    if (this.pending.isEmpty) this.pending.credit.bytes = 0
  }

  /** The later flights only read, or wait in their stream for a number that will not run. So none has an effect. */
  #followUp({ group, resultBytes, isQuorumRead }: Flight, { plans, reason }: FollowUp): void {
    for (const plan of group.plans.slice(0, -plans.length)) this.pending.credit.completed(bytesOf(plan))
    this.#recallAll()
    this.pending.prepend(group, true, plans)
    if (reason === 'scope') this.pending.setBack()
    if (reason === 'reads') this.#repeats = isQuorumRead && resultBytes < MAX_RESULT_BYTES / 2 ? 'late' : 'large'
  }

  /** @param keepsGroups each group keeps its own limit on results, because its reads cannot be repeated later */
  #recallAll(keepsGroups = false): void {
    for (let flight = this.#flights.pop(); flight !== undefined; flight = this.#flights.pop()) {
      flight.isRecalled = true
      this.#count(flight, -1)
      if (keepsGroups) this.pending.separate()
      this.pending.prepend(flight.group, !flight.isQuorumRead)
    }
  }

  /**
   * No further reply will be sent: stops resending, puts back what the outstanding pops remove, and sends the messages
   * of the outstanding writes. Idempotent.
   */
  abort(): void {
    this.#signal.aborted = true
    this.retries.cancel()
    this.#account.flow.cancel()
    this.#closeStream()
    const [flights, { hasWrites }] = [this.#flights.splice(0), this]
    for (const flight of flights) {
      this.#count(flight, -1)
      this.#undelivered.add(flight)
    }
    if (hasWrites) for (const { group } of flights) this.#listener.guard(() => group.publishLeading())
    this.#undelivered.putBackIfEnded()
    if (!hasWrites) return
    this.#listener.guard(() => {
      this.#lastMessages = this.#listener.lastMessages(flights)
      this.#settleLastMessages()
    })
  }

  #closeStream(): void {
    this.#stream?.close()
    this.#stream = null
  }

  #count({ group, resultBytes, expectedBytes }: Flight, sign: 1 | -1): void {
    this.#plans += sign * group.plans.length
    this.#commandBytes += sign * group.commandBytes
    this.#groupBytes += sign * group.heldBytes
    this.#resultBytes += sign * resultBytes
    this.#expectedBytes += sign * expectedBytes
    if (group.writes) this.#writes += sign
  }
}

import type { LoopClock } from '../base/clock.ts'
import { AcceptPriority, BEFORE_HEAVY_INPUT } from './accept-priority.ts'
import { Scarcity } from './backpressure.ts'
import { type Contender, FairQueue, MAX_WAIT_MS, type Reason } from './fair-queue.ts'
import { RestingTasks } from './rests.ts'
import { LIGHT_WORK, MIN_QUANTUM_WORK, SLICE_MS, SLICE_WORK, WORK_PER_MS } from './work.ts'

/** A quantum is the work that a connection may submit at once. This is its size without competitors. */
const MAX_QUANTUM_WORK = 8 << 20

/** Work for this many disk syncs may be in flight: one part is being synced, one waits, and one is being prepared. */
const SYNC_FACTOR = 3

/**
 * An HTTP or WebSocket request is refused if both it and its connection have waited longer than this for a quantum. Its
 * client may have left, which a paused socket does not show.
 */
const MAX_DEFERRED_MS = 2000
export const OVERDUE = 'the request has waited too long for its turn'

export interface PipelineRoom {
  /** The work that the queue of writes can take without delay, estimated from the size and number of commands. */
  readonly work: number
  /** Of the time from proposal to execution: the round trip between regions (0 on a LAN), and the disk syncs. */
  readonly roundTripMs: number
  readonly syncMs: number
}

/**
 * Decides whose input is parsed next, for all client protocols. A light connection, which has little work, is served at
 * once. Heavy connections wait in the {@link FairQueue} with their input unparsed. Each gets a quantum, an amount of
 * work that it may submit, and the quanta of one iteration of the event loop form a slice. The work that all heavy
 * connections have in flight is limited to a window, so that the replica's other queues, which serve in order of
 * arrival, stay short.
 *
 * A connection is charged for work, not for time, so a garbage collection is charged to no client. Replies, pushes,
 * commands that have begun, logins and health checks need no quantum. Input that has waited is dropped if the replica
 * has had an outage meanwhile, or if the client has left.
 *
 * The scheduler does not prevent these delays:
 *
 * - A slow write executes at every replica, and delays the clients of each.
 * - A small request waits until each of the other light connections has been served once.
 * - The first requests of many new connections have no known cost, and are all admitted. Their reads can make the
 *   replica lag. A new connection that is taken for heavy waits behind the new ones before it.
 * - After an expensive command, a pipeline goes in small groups until its first response. While other clients load data
 *   in bulk, the expensive command can delay the next commands of its connection by a second.
 * - Unparsed input has no keys yet, so pipelines on contended keys slow down those on other keys.
 * - Reconnecting clears a client's past charges. The client library reconnects after 800 ms of silence.
 * - While another client sends without pause, a connection that many callers share has a latency of up to about a
 *   second. If that connection sends batches, it waits twice as long, and many bulk loaders make it fall behind.
 * - An HTTP request takes one quantum whatever its work, and Node parses all requests of a chunk before their quanta.
 * - The work of listings, scans and watches is not measured. They are charged only for the size of their results.
 */
export class Scheduler {
  readonly room: () => PipelineRoom
  readonly scarcity: Scarcity
  /** These tasks run at the start of a slice, before any quantum, because each serves a whole queue of clients. */
  readonly first: RestingTasks
  /** What a new connection's commands are predicted to cost beyond their size, by kind, such as an HTTP route. */
  readonly newcomerWork: Map<string, number> = new Map()
  /** The part of {@link heavyWork} that consists of reads, which wait for no disk. Callers keep it up to date. */
  readWork = 0
  /**
   * The quantum of a light connection. Its input may hold more commands than its size suggests, and they are best
   * submitted as one request. Once such underestimated requests add up to the work of a slice, this quantum shrinks
   * until the next slice. Only this class changes it.
   */
  lightQuantumWork: number = MIN_QUANTUM_WORK
  readonly #clock: LoopClock
  readonly #queue = new FairQueue()
  readonly #accepts: AcceptPriority
  /** The predicted work that heavy connections have in flight; and that of light ones since the last quantum. */
  #heavyWork = 0
  #lightWork = 0
  /** The work of the quanta since the last slice began. */
  #spentWork = 0
  /** The work of the requests that were taken for light but were not, since the last slice began. */
  #misjudgedWork = 0
  /** When the last slice began, when the last quantum began, and the event loop's total idle time then, in ms. */
  #sliceMs = 0
  #quantumMs = 0
  #quantumIdleMs = 0
  #isScheduled = false
  #isPolling = false
  #iteration = 0
  #isIterating = false

  constructor(clock: LoopClock, room: () => PipelineRoom) {
    this.#clock = clock
    this.room = room
    this.scarcity = new Scarcity(clock)
    this.first = new RestingTasks(clock, () => this.#schedule())
    this.#accepts = new AcceptPriority(clock, BEFORE_HEAVY_INPUT)
  }

  get waiting(): number {
    return this.#queue.waiting.size
  }

  get heavyWork(): number {
    return this.#heavyWork
  }

  /** A number that is the same only within one iteration of the event loop. */
  get iteration(): number {
    if (!this.#isIterating) this.#clock.soon(this.#endIteration)
    this.#isIterating = true
    return this.#iteration
  }

  readonly #endIteration = (): void => {
    this.#iteration++
    this.#isIterating = false
  }

  /**
   * Returns the work that a heavy connection with this much input may submit now. If it returns 0, the connection is in
   * the queue, and `onQuantum` is called with the work of a later quantum.
   */
  ask(contender: Contender, bytes: number, onQuantum: (work: number) => void): number {
    if (contender.onQuantum === null) {
      this.#queue.enter(contender)
      if (this.#spentWork < SLICE_WORK) {
        if (this.waiting === 0 && this.#fits(contender, this.#isStalled)) return this.#grant(contender, null)
        // Bulk loaders keep the window full. A small request skips the queue, or it would wait for their work to
        // finish.
        if (this.#queue.isModest(contender) && this.#fits(contender, false, SLICE_WORK))
          return this.#spend(contender, 'debt', MIN_QUANTUM_WORK)
      }
      this.#queue.add(contender, this.#clock.now())
      this.#schedule()
    }
    contender.input.wait(bytes, this.#clock.now())
    contender.onQuantum = onQuantum
    return 0
  }

  cancel(contender: Contender): void {
    if (contender.onQuantum !== null) this.#queue.remove(contender, this.#clock.now())
  }

  /** Whether the input of a connection has waited so long that it must be refused. A recent quantum prevents that. */
  isLate({ hasDeadline, input, quantumMs }: Contender, nowMs: number = this.#clock.now()): boolean {
    return hasDeadline && Math.min(input.oldestMs(nowMs), nowMs - quantumMs) > MAX_DEFERRED_MS
  }

  /** Counts the predicted work of a request. `heavyWork` is the same, or 0 if the connection is light. */
  submitted(contender: Contender, work: number, heavyWork: number): void {
    contender.heavyWork += heavyWork
    this.#heavyWork += heavyWork
    this.#lightWork += work - heavyWork
    if (heavyWork > 0) return this.#queue.submitted(contender, heavyWork)
    if (work <= LIGHT_WORK) return
    this.#misjudgedWork += work
    if (this.#misjudgedWork < SLICE_WORK) return
    this.lightQuantumWork = LIGHT_WORK
    this.#schedule()
  }

  /**
   * Charges a request's actual work at its response. `heavyWork` is the value that {@link submitted} got for it.
   *
   * @param reason why the connection got the quantum in which it submitted the request
   */
  charge(contender: Contender, work: number, heavyWork: number, reason: Reason | null): void {
    contender.heavyWork -= heavyWork
    this.#heavyWork -= heavyWork
    this.#queue.count(contender, reason, work - heavyWork)
    this.#queue.charge(contender, work)
    this.#accepts.worked()
    if (this.waiting > 0) this.#schedule()
  }

  /**
   * Whether the window has room for a quantum. The window is the work of one slice, plus the work that fits in the time
   * of the network and the disks. A connection that keeps no other one waiting may also have its largest quantum in
   * flight.
   */
  #fits(contender: Contender, isStalled: boolean, spareWork = 0): boolean {
    const { work, roundTripMs, syncMs } = this.room()
    if (work <= 0) return this.#heavyWork < MIN_QUANTUM_WORK
    const ownWork = this.waiting > 1 ? 0 : Math.min(contender.heavyWork, MAX_QUANTUM_WORK)
    const syncWork = Math.min(SYNC_FACTOR * syncMs * WORK_PER_MS, this.#heavyWork - this.readWork)
    const windowWork = SLICE_WORK + roundTripMs * WORK_PER_MS + syncWork
    return isStalled || this.#heavyWork - ownWork < windowWork + spareWork
  }

  /**
   * Whether the heavy work in flight fails to keep the replica busy: since the last quantum, the replica was idle or
   * served light connections for the time of a slice.
   */
  get #isStalled(): boolean {
    return this.#idleMs - this.#quantumIdleMs + this.#lightWork / WORK_PER_MS >= SLICE_MS
  }

  get #idleMs(): number {
    return this.#clock.idle?.() ?? this.#clock.now()
  }

  /** Starts a quantum of a connection that is not in the queue, and returns its work. */
  #grant(contender: Contender, reason: Reason | null, maxWork = MAX_QUANTUM_WORK): number {
    const isAlone = this.waiting === 0 && this.#heavyWork === contender.heavyWork
    // A connection that is chosen by age gets a whole slice, unless it is new: its predicted work may be far too low.
    const isWhole = (reason === 'age' || reason === 'growth') && !contender.isNewcomer && !this.scarcity.isScarce
    const fairWork = isAlone ? MAX_QUANTUM_WORK : SLICE_WORK / (isWhole ? 1 : this.waiting + 1)
    const roomWork = this.room().work * contender.workFactor
    const work = Math.min(Math.max(Math.min(fairWork, roomWork), MIN_QUANTUM_WORK), maxWork)
    this.#lightWork = 0
    this.#quantumMs = this.#clock.now()
    this.#quantumIdleMs = this.#idleMs
    return this.#spend(contender, reason, work)
  }

  /** Counts a quantum against the slice, and returns its work. */
  #spend(contender: Contender, reason: Reason | null, work: number): number {
    const spentWork = Math.min(contender.inputWork, Math.max(work, contender.extraWork))
    this.#spentWork += spentWork
    contender.quantumMs = this.#clock.now()
    this.#queue.chargeQuantum(contender, reason, spentWork)
    this.#accepts.worked()
    if (this.#spentWork >= SLICE_WORK) this.#schedule()
    return work
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#accepts.skipTo(this.#clock.now())
    this.#clock.soon(this.#runSlice)
  }

  readonly #runSlice = (): void => {
    const clock = this.#clock
    const nowMs = clock.now()
    const mayWait = nowMs < this.#sliceMs + MAX_WAIT_MS
    if (this.scarcity.isScarce && mayWait) return clock.after(SLICE_MS, this.#runSlice)
    if (this.#accepts.update() && mayWait) return clock.soon(this.#runSlice)
    this.#accepts.skipTo(nowMs)
    this.#sliceMs = nowMs
    this.#spentWork = this.#misjudgedWork = 0
    this.lightQuantumWork = MIN_QUANTUM_WORK
    if (this.first.run()) this.#accepts.worked()
    this.#refuseLate(nowMs)
    const isBlocked = !this.#runQuanta(nowMs)
    this.#isScheduled = (this.waiting > 0 && !isBlocked) || this.#spentWork >= SLICE_WORK
    if (this.#isScheduled) clock.soon(this.#runSlice)
    else if (isBlocked && !this.#isPolling) {
      this.#isPolling = true
      clock.after(SLICE_MS, () => {
        this.#isPolling = false
        this.#schedule()
      })
    }
  }

  /**
   * Lets the protocol servers refuse input that has waited for too long, outside any quantum. If refusals needed
   * quanta, they would be as slow as the requests, and the queue of a crowd would never shrink.
   */
  #refuseLate(startMs: number): void {
    for (const contender of this.#queue.waiting) {
      if (!this.isLate(contender, startMs)) continue
      const { onQuantum } = contender
      this.#queue.remove(contender, startMs)
      onQuantum?.(0)
      if (this.#clock.now() >= startMs + SLICE_MS) return
    }
  }

  /** Runs the quanta of a slice. Returns false if the next one must wait for work in flight. */
  #runQuanta(startMs: number): boolean {
    const isStalled = this.#isStalled
    const isForced = startMs >= this.#quantumMs + MAX_WAIT_MS
    while (this.waiting > 0) {
      const [next, reason] = this.#queue.next(startMs)
      if (this.#fits(next, isStalled)) this.#runQuantum(next, reason, MAX_QUANTUM_WORK)
      else {
        // A server may learn that a client has left only by replying to it. So although the window is full, the overdue
        // connections run one command each.
        const overdue = isForced ? this.#queue.overdue(startMs) : undefined
        if (overdue === undefined) return false
        this.#runQuantum(overdue, 'overdue', 1)
      }
      if (this.#clock.now() >= startMs + SLICE_MS || this.#spentWork >= SLICE_WORK) break
    }
    return true
  }

  #runQuantum(contender: Contender, reason: Reason, maxWork: number): void {
    const { onQuantum } = contender
    this.#queue.take(contender, this.#clock.now())
    onQuantum?.(this.#grant(contender, reason, maxWork))
  }
}

import type { LoopClock } from '../../base/clock.ts'
import { AcceptDebt } from './accept-share.ts'
import { Scarcity } from './backpressure.ts'
import { type Contender, FairQueue, MAX_WAIT_MS } from './fair-queue.ts'
import { RestingTasks } from './rests.ts'
import { MIN_TURN_WORK, WORK_PER_MS } from './work.ts'

/** The time and the work that heavy connections get in one iteration of the event loop. */
const SLICE_MS = 10
const SLICE_WORK = SLICE_MS * WORK_PER_MS

/** The turn of a connection without competitors. */
const MAX_TURN_WORK = 8 << 20

/** An HTTP or WebSocket request that has waited longer is refused, because a paused socket hides a close. */
export const MAX_DEFERRED_MS = 2000
export const OVERDUE = 'the request has waited too long for its turn'

/** The work that the queue of writes can take without delay, and the round trip of a write across regions, or 0. */
export interface PipelineRoom {
  readonly work: number
  readonly roundTripMs: number
}

/**
 * Decides when the heavy connections of all ports get their turns, and how large these are (flow.md). They wait in the
 * {@link FairQueue} with their input unparsed. They have only about a slice of work in flight together, so that the
 * later queues, which serve in order of arrival, stay short.
 */
export class Scheduler {
  /** The member of the current epoch sets this. */
  room: () => PipelineRoom = () => ({ work: Number.POSITIVE_INFINITY, roundTripMs: 0 })
  readonly scarcity: Scarcity
  /** These tasks run at the start of a slice, because each stands for a whole queue of clients. */
  readonly first: RestingTasks
  /** The `Share.extraWork` of the first commands of recent connections, by their kind. */
  readonly newcomerWork: Map<string, number> = new Map()
  readonly #clock: LoopClock
  readonly #queue = new FairQueue()
  readonly #acceptDebt: AcceptDebt
  /** The predicted work that heavy connections have in flight, and that light ones have submitted since a turn. */
  #heavyWork = 0
  #lightWork = 0
  /** The work of the turns since the last slice began. */
  #spentWork = 0
  /** When the last slice began; and the time and the idle time at the last turn. All are in ms. */
  #sliceMs = 0
  #turnMs = 0
  #turnIdleMs = 0
  #isScheduled = false
  #isPolling = false
  #iteration = 0
  #isIterating = false

  constructor(clock: LoopClock) {
    this.#clock = clock
    this.scarcity = new Scarcity(clock)
    this.first = new RestingTasks(clock, () => this.#schedule())
    this.#acceptDebt = new AcceptDebt(clock)
  }

  /** The number of connections that wait for a turn. */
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

  /** Implements `Share.ask` for a heavy connection. */
  ask(contender: Contender, onTurn: (work: number) => void): number {
    if (contender.onTurn === null) {
      this.#queue.enter(contender)
      if (this.waiting === 0 && this.#spentWork < SLICE_WORK && this.#fits(contender, this.#isStalled))
        return this.#grant(contender)
      this.#queue.add(contender, this.#clock.now())
      this.#schedule()
    }
    contender.onTurn = onTurn
    return 0
  }

  cancel(contender: Contender): void {
    this.#queue.remove(contender)
  }

  /** Counts the predicted work of a request. `heavyWork` is the same, or 0 if the connection is light. */
  submitted(contender: Contender, work: number, heavyWork: number): void {
    contender.heavyWork += heavyWork
    this.#heavyWork += heavyWork
    this.#lightWork += work - heavyWork
  }

  /** Charges the work of a request that has its response, and of which `heavyWork` was counted as in flight. */
  charge(contender: Contender, work: number, heavyWork: number): void {
    contender.heavyWork -= heavyWork
    this.#heavyWork -= heavyWork
    this.#queue.charge(contender, work)
    this.#acceptDebt.incur()
    if (this.waiting > 0) this.#schedule()
  }

  /**
   * Whether the work in flight leaves room for a turn. Across regions, the work of a round trip is on the network. A
   * connection that keeps no other one waiting may also have its largest turn in flight.
   */
  #fits(contender: Contender, isStalled: boolean): boolean {
    const { work, roundTripMs } = this.room()
    if (work <= 0) return this.#heavyWork < MIN_TURN_WORK
    const ownWork = this.waiting > 1 ? 0 : Math.min(contender.heavyWork, MAX_TURN_WORK)
    return isStalled || this.#heavyWork - ownWork < SLICE_WORK + roundTripMs * WORK_PER_MS
  }

  /** Whether the work in flight does not keep the replica busy: it has had a slice to spare since the last turn. */
  get #isStalled(): boolean {
    return this.#idleMs - this.#turnIdleMs + this.#lightWork / WORK_PER_MS >= SLICE_MS
  }

  get #idleMs(): number {
    return this.#clock.idle?.() ?? this.#clock.now()
  }

  /** Starts a turn of a connection that is not in the queue, and returns its work. */
  #grant(contender: Contender, maxWork = MAX_TURN_WORK): number {
    const isAlone = this.waiting === 0 && this.#heavyWork === contender.heavyWork
    const fairWork = Math.min(isAlone ? MAX_TURN_WORK : SLICE_WORK / (this.waiting + 1), this.room().work)
    const work = Math.min(Math.max(fairWork, MIN_TURN_WORK), maxWork)
    this.#spentWork += Math.min(contender.inputWork, Math.max(work, contender.extraWork))
    this.#queue.chargeTurn(contender)
    this.#acceptDebt.incur()
    contender.isUnused = true
    this.#lightWork = 0
    this.#turnMs = this.#clock.now()
    this.#turnIdleMs = this.#idleMs
    if (this.#spentWork >= SLICE_WORK) this.#schedule()
    return work
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#acceptDebt.resume(this.#clock.now())
    this.#clock.soon(this.#runSlice)
  }

  readonly #runSlice = (): void => {
    const clock = this.#clock
    const nowMs = clock.now()
    const mayWait = nowMs < this.#sliceMs + MAX_WAIT_MS
    if (this.scarcity.isScarce && mayWait) return clock.after(SLICE_MS, this.#runSlice)
    if (this.#acceptDebt.update(nowMs) && mayWait) return clock.soon(this.#runSlice)
    this.#sliceMs = nowMs
    this.#spentWork = 0
    if (this.first.run()) this.#acceptDebt.incur()
    this.#refuseLate(nowMs)
    const isBlocked = !this.#runTurns(nowMs)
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

  /** Refusals would otherwise take the turns of the requests that they replace, and a crowd would never leave. */
  #refuseLate(startMs: number): void {
    for (const contender of this.#queue.waiting) {
      if (startMs <= contender.sinceMs + MAX_DEFERRED_MS || this.#clock.now() >= startMs + SLICE_MS) return
      if (!contender.hasDeadline) continue
      const { onTurn } = contender
      this.#queue.remove(contender)
      onTurn?.(0)
    }
  }

  /** Runs the turns of a slice. Returns false if the next one must wait for work in flight. */
  #runTurns(startMs: number): boolean {
    const queue = this.#queue
    const isStalled = this.#isStalled
    const isForced = startMs >= this.#turnMs + MAX_WAIT_MS
    for (let next = queue.next(startMs); next !== undefined; next = queue.next(startMs)) {
      const fits = this.#fits(next, isStalled)
      // Only its reply may reveal that a client has left, so the overdue connections run one command each.
      if (!fits) next = isForced ? queue.overdue(startMs) : undefined
      if (next === undefined) return false
      const onTurn = next.onTurn as (work: number) => void
      queue.take(next)
      onTurn(this.#grant(next, fits ? MAX_TURN_WORK : 1))
      if (this.#clock.now() >= startMs + SLICE_MS || this.#spentWork >= SLICE_WORK) break
    }
    return true
  }
}

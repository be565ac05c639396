import type { Clock } from '../../base/clock.ts'
import { COMMAND_WORK } from '../../execution/batch-execution.ts'

/**
 * Work is counted as admission control counts it: a byte is one unit, and a command {@link COMMAND_WORK}. From request
 * to reply, a unit takes about this many ns, which converts the work that a state machine has metered.
 */
const UNIT_NS = 8
const WORK_PER_MS = 1e6 / UNIT_NS

/** A connection is light while it has at most this much work in flight and in its input. */
const LIGHT_WORK = 0.2 * WORK_PER_MS

/** More requests in one iteration make a connection heavy, because a refusal takes time but is never in flight. */
const LIGHT_REQUESTS = 8

/** The time and the work that the other connections get in one iteration of the event loop. */
const SLICE_MS = 10
const SLICE_WORK = SLICE_MS * WORK_PER_MS

/** The bounds of a turn. Only a connection without competitors gets more than a slice. */
export const MIN_TURN_WORK: number = WORK_PER_MS
const MAX_TURN_WORK = 8 << 20

/** Unparsed input is taken to have as many commands as the last request, if their size is then within these bounds. */
const MIN_COMMAND_BYTES = 32
const MAX_COMMAND_BYTES = 1024

/** Each cheap request divides the predicted work of the next command by this. */
const DECAY = 16

/** After this long, a waiting connection is overdue whatever its debt, and a slice starts whatever is in flight. */
const MAX_WAIT_MS = 1000

/** While connections wait to be accepted, they get this multiple of the time that heavy connections take. */
const ACCEPT_FACTOR = 2

/** An HTTP or WebSocket request that has waited longer is refused, because a paused socket hides a close. */
export const MAX_DEFERRED_MS = 2000
export const OVERDUE = 'the request has waited too long for its turn'

/** A client that ends its input this long after its last request has given up. One that half-closes does so at once. */
export const GIVE_UP_MS = 500

/** The event loop is saturated if it was idle for less than half of a window of at least this length. */
const WINDOW_MS = 100

/** While time is scarce, there is one slice in this time. */
const SCARCE_MS = 1000

/** A task from {@link Scheduler.addFirst} has its effect within this many iterations of the event loop. */
const EFFECT_ITERATIONS = 4

/** What flow control needs of the replica's `Clock`. */
export type LoopClock = Omit<Clock, 'wall' | 'every'>

/** The work that the queue of writes can take without delay, and the round trip of a write across regions, or 0. */
export interface PipelineRoom {
  readonly work: number
  readonly roundTripMs: number
}

/** The share of one connection in the time of its replica. The replica charges it, and its port asks it for turns. */
export class Share {
  /** The predicted work of a command, beyond {@link COMMAND_WORK} and its size: its execution and its result. */
  extraWork = 0
  /** Whether recent newcomers predict the commands of the connection, because none of its own is known yet. */
  isNewcomer = true
  /** Only newcomers of the same kind predict each other. A port may use a small set of kinds. */
  kind = ''
  /** The requests of this iteration of the event loop, if the port counts them. */
  recentRequests = 0
  /** Whether the connection was not light when it last asked for a turn. */
  isHeavy = false
  /** Called with the work of the turn that the connection waits for; null if it does not wait. */
  onTurn: ((work: number) => void) | null = null
  /** Whether the port refuses the waiting input after {@link MAX_DEFERRED_MS}. That turn costs nothing. */
  hasDeadline = false
  /** For the scheduler: the predicted work of the waiting input, and since when it waits, in ms. */
  inputWork = 0
  sinceMs = 0
  /** For the scheduler: the virtual time at which the charged work ends, and the heavy part of the work in flight. */
  finish = 0
  heavyWork = 0
  /** For the scheduler: whether the last turn has submitted no request, because the port served it by itself. */
  isUnused = false
  /** The work that the state machine has metered since the last response, in ns, and the commands that caused it. */
  meteredNs = 0
  meteredCommands = 0
  readonly #scheduler: Scheduler
  #flightWork = 0
  #lastCommands = 1

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler
  }

  /**
   * Asks to parse and submit input of this size. Returns the work that may be submitted now; any turn allows one
   * command. After 0, `onTurn` is called with the work of a later turn. A further call keeps the place in the queue.
   *
   * @param count the number of commands in the input, if it is known
   */
  ask(bytes: number, onTurn: (work: number) => void, count?: number): number {
    if (this.isUnused) {
      this.extraWork = Math.floor(this.extraWork / DECAY)
      this.isUnused = this.isNewcomer = false
    } else if (this.isNewcomer) this.extraWork = this.#scheduler.newcomerWork.get(this.kind) ?? 0
    const commands =
      count ?? Math.max(Math.min(this.#lastCommands, bytes / MIN_COMMAND_BYTES), bytes / MAX_COMMAND_BYTES, 1)
    this.inputWork = bytes + commands * (COMMAND_WORK + this.extraWork)
    this.isHeavy = this.#flightWork + this.inputWork > LIGHT_WORK || this.recentRequests > LIGHT_REQUESTS
    if (this.isHeavy) return this.#scheduler.ask(this, onTurn)
    if (this.onTurn !== null) this.cancel()
    return MIN_TURN_WORK
  }

  /** Gives up the place in the queue, if the connection has one. */
  cancel(): void {
    this.onTurn = null
    this.#scheduler.waiting.delete(this)
  }

  /** Counts a request as in flight. Returns the function to call once, with the size of its results. */
  submitted(bytes: number, commands: number): (resultBytes: number) => void {
    const scheduler = this.#scheduler
    const knownWork = bytes + commands * COMMAND_WORK
    const work = knownWork + commands * this.extraWork
    const { isHeavy } = this
    const heavyWork = isHeavy ? work : 0
    this.isUnused = false
    this.#lastCommands = commands
    this.#flightWork += work
    this.heavyWork += heavyWork
    scheduler.heavyWork += heavyWork
    scheduler.lightWork += work - heavyWork
    return (resultBytes) => {
      this.#flightWork -= work
      const extraWork = Math.ceil(this.meteredNs / UNIT_NS) + resultBytes
      if (resultBytes > 0) {
        // The size of a command predicts its own work, and not that of smaller commands after it.
        const usual = Math.ceil(Math.max(extraWork - bytes, 0) / (this.meteredCommands || commands || 1))
        const { newcomerWork } = scheduler
        if (this.isNewcomer)
          newcomerWork.set(this.kind, Math.floor((3 * (newcomerWork.get(this.kind) ?? 0) + usual) / 4))
        this.extraWork = this.isNewcomer ? usual : Math.max(usual, Math.floor(this.extraWork / DECAY))
        this.isNewcomer = false
      }
      this.meteredNs = this.meteredCommands = 0
      if (isHeavy || extraWork > LIGHT_WORK) scheduler.charge(this, knownWork + extraWork, heavyWork)
    }
  }
}

/**
 * Shares the time of a replica among the connections of all ports (flow.md). A light connection never waits. All others
 * wait with their input unparsed, and the one that was charged the least work goes first. They have only about a slice
 * of work in flight together, so that the later queues, which serve in order of arrival, stay short.
 *
 * Replication has priority. Peers do not wait for a member outside their quorum, and one that lags gives up all its
 * clients. So while it is behind, heavy connections get only the time that the event loop has to spare.
 */
export class Scheduler {
  /** The member of the current epoch sets this. */
  room: () => PipelineRoom = () => ({ work: Number.POSITIVE_INFINITY, roundTripMs: 0 })
  /** The connections that wait for a turn, in order of arrival. */
  readonly waiting: Set<Share> = new Set()
  /** The predicted work that heavy connections have in flight. */
  heavyWork = 0
  /** The predicted work that light connections have submitted since the last turn. */
  lightWork = 0
  /** The {@link Share.extraWork} of the first commands of recent connections, by {@link Share.kind}. */
  readonly newcomerWork: Map<string, number> = new Map()
  readonly #clock: LoopClock
  /** The tasks for the start of the next slice. */
  readonly #first = new Set<() => void>()
  /** The virtual time: the {@link Share.finish} of a connection without debt. */
  #now = 0
  /** The work of the turns since the last slice began. */
  #spentWork = 0
  #isOverdueNext = false
  #isScheduled = false
  #isPolling = false
  #isResting = false
  #accepted: number | undefined
  /** The time that is owed to the connections that wait to be accepted, and when it was last counted, in ms. */
  #acceptMs = 0
  #countedMs = 0
  /** Whether a turn has run since then, or a response was charged. */
  #wasHeavy = false
  /** When the last slice began; and the time and the idle time at the last turn. All are in ms. */
  #sliceMs = 0
  #turnMs = 0
  #turnIdleMs = 0
  /** The start of the current window, and the idle time until then; null unless the replica is behind. */
  #window: { readonly startMs: number; readonly idleMs: number } | null = null
  #scarceUntilMs = 0

  constructor(clock: LoopClock) {
    this.#clock = clock
  }

  /** Whether the replica is behind, and its event loop is saturated. */
  get isScarce(): boolean {
    return this.#scarceUntilMs > 0 && this.#clock.now() < this.#scarceUntilMs
  }

  /** Call this at short intervals while the replica is behind, and once afterwards. */
  update(isBehind: boolean): void {
    const [clock, last] = [this.#clock, this.#window]
    if (isBehind && last !== null && clock.now() < last.startMs + WINDOW_MS) return
    const next = isBehind && clock.idle !== undefined ? { startMs: clock.now(), idleMs: clock.idle() } : null
    const isScarce = last !== null && next !== null && 2 * (next.idleMs - last.idleMs) < next.startMs - last.startMs
    this.#window = next
    // A member that is suspended or has ended makes no new measurement.
    this.#scarceUntilMs = isScarce ? next.startMs + 2 * SCARCE_MS : 0
  }

  /** Implements {@link Share.ask} for a heavy connection. */
  ask(share: Share, onTurn: (work: number) => void): number {
    if (share.onTurn === null) {
      // A connection without debt goes before those that are just due.
      share.finish = Math.max(share.finish, this.#now - 1)
      if (this.waiting.size === 0 && this.#spentWork < SLICE_WORK && this.#fits(share, this.#isStalled))
        return this.#grant(share)
      share.sinceMs = this.#clock.now()
      this.waiting.add(share)
      this.#schedule()
    }
    share.onTurn = onTurn
    return 0
  }

  /** Charges the work of a request that has its response, and of which `heavyWork` was counted as in flight. */
  charge(share: Share, work: number, heavyWork: number): void {
    share.heavyWork -= heavyWork
    this.heavyWork -= heavyWork
    share.finish = Math.max(share.finish, this.#now) + work
    this.#wasHeavy = true
    // Work that has kept no connection waiting leaves no debt.
    if (this.waiting.size === 0) this.#now = share.finish
    else this.#schedule()
  }

  /** Runs a task at the start of the next slice, because it stands for a whole queue of clients. */
  addFirst(task: () => void): void {
    this.#first.add(task)
    if (!this.#isResting) this.#schedule()
  }

  /** A write needs a dozen iterations. So after such a task has made one long, the next waits for twice that time. */
  #rest(iterations: number, startMs = this.#clock.now()): void {
    this.#isResting = iterations > 0
    if (!this.#isResting) return this.#schedule()
    this.#clock.soon(() => {
      const tookMs = this.#clock.now() - startMs
      if (tookMs < 5 * SLICE_MS) this.#rest(iterations - 1)
      else this.#clock.after(Math.min(2 * tookMs, SCARCE_MS), () => this.#rest(0))
    })
  }

  /**
   * Whether the work in flight leaves room for a turn. Across regions, the work of a round trip is on the network. A
   * connection that keeps no other one waiting may also have its largest turn in flight.
   */
  #fits(share: Share, isStalled: boolean): boolean {
    const { work, roundTripMs } = this.room()
    if (work <= 0) return this.heavyWork < MIN_TURN_WORK
    const ownWork = this.waiting.size > 1 ? 0 : Math.min(share.heavyWork, MAX_TURN_WORK)
    return isStalled || this.heavyWork - ownWork < SLICE_WORK + roundTripMs * WORK_PER_MS
  }

  /** Whether the work in flight does not keep the replica busy: it has had a slice to spare since the last turn. */
  get #isStalled(): boolean {
    return this.#idleMs - this.#turnIdleMs + this.lightWork / WORK_PER_MS >= SLICE_MS
  }

  get #idleMs(): number {
    return this.#clock.idle?.() ?? this.#clock.now()
  }

  /** Starts a turn of a connection that is not in the queue, and returns its work. */
  #grant(share: Share, maxWork = MAX_TURN_WORK): number {
    const isAlone = this.waiting.size === 0 && this.heavyWork === share.heavyWork
    const fairWork = Math.min(isAlone ? MAX_TURN_WORK : SLICE_WORK / (this.waiting.size + 1), this.room().work)
    const work = Math.min(Math.max(fairWork, MIN_TURN_WORK), maxWork)
    this.#spentWork += Math.min(share.inputWork, Math.max(work, share.extraWork))
    // Commands that the port serves by itself get no response from the replica, so the turn has a price too.
    share.finish += LIGHT_WORK
    share.isUnused = this.#wasHeavy = true
    this.lightWork = 0
    this.#turnMs = this.#clock.now()
    this.#turnIdleMs = this.#idleMs
    if (this.#spentWork >= SLICE_WORK) this.#schedule()
    return work
  }

  /** Returns the waiting connection with the least debt. Every other turn goes to an overdue one, if there is one. */
  #next(nowMs: number): Share | undefined {
    let [best] = this.waiting
    if (best === undefined || (this.#isOverdueNext && nowMs >= best.sinceMs + MAX_WAIT_MS)) return best
    for (const share of this.waiting) if (share.finish + share.heavyWork < best.finish + best.heavyWork) best = share
    this.#now = Math.max(this.#now, best.finish)
    return best
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#countedMs = this.#clock.now()
    this.#clock.soon(this.#runSlice)
  }

  readonly #runSlice = (): void => {
    const clock = this.#clock
    const nowMs = clock.now()
    if (this.isScarce && nowMs < this.#sliceMs + SCARCE_MS) return clock.after(SLICE_MS, this.#runSlice)
    if (this.#yieldsToAccepts(nowMs)) return clock.soon(this.#runSlice)
    this.#sliceMs = nowMs
    this.#spentWork = 0
    if (this.#first.size > 0 && !this.#isResting) {
      this.#wasHeavy = true
      this.#rest(EFFECT_ITERATIONS)
      for (const task of [...this.#first]) if (this.#first.delete(task)) task()
    }
    this.#refuseLate(nowMs)
    const isBlocked = !this.#runTurns(nowMs)
    this.#isScheduled = (this.waiting.size > 0 && !isBlocked) || this.#spentWork >= SLICE_WORK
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
   * A port accepts one connection per iteration of the event loop, so iterations must be short while connections wait.
   * They are owed elapsed time, not work, because a port spends much of it on a large reply after the response.
   */
  #yieldsToAccepts(nowMs: number): boolean {
    const accepted = this.#clock.accepted?.()
    const owedMs = this.#acceptMs + (nowMs - this.#countedMs) * (this.#wasHeavy ? ACCEPT_FACTOR : -1)
    this.#acceptMs = accepted === this.#accepted ? 0 : Math.min(Math.max(owedMs, 0), MAX_WAIT_MS)
    this.#accepted = accepted
    this.#countedMs = nowMs
    this.#wasHeavy = false
    return this.#acceptMs > 0 && nowMs < this.#sliceMs + MAX_WAIT_MS
  }

  /** Refusals would otherwise take the turns of the requests that they replace, and a crowd would never leave. */
  #refuseLate(startMs: number): void {
    for (const share of this.waiting) {
      if (startMs <= share.sinceMs + MAX_DEFERRED_MS || this.#clock.now() >= startMs + SLICE_MS) return
      if (!share.hasDeadline) continue
      const { onTurn } = share
      share.cancel()
      onTurn?.(0)
    }
  }

  /** Runs the turns of a slice. Returns false if the next one must wait for work in flight. */
  #runTurns(startMs: number): boolean {
    const isStalled = this.#isStalled
    const isForced = startMs >= this.#turnMs + MAX_WAIT_MS
    for (let share = this.#next(startMs); share !== undefined; share = this.#next(startMs)) {
      const fits = this.#fits(share, isStalled)
      if (!fits) {
        // Only its reply may reveal that a client has left, so the overdue connections run one command each.
        const [oldest = share] = this.waiting
        if (!isForced || startMs < oldest.sinceMs + MAX_WAIT_MS) return false
        share = oldest
      }
      const onTurn = share.onTurn as (work: number) => void
      share.cancel()
      this.#isOverdueNext = !this.#isOverdueNext
      onTurn(this.#grant(share, fits ? MAX_TURN_WORK : 1))
      if (this.#clock.now() >= startMs + SLICE_MS || this.#spentWork >= SLICE_WORK) break
    }
    return true
  }
}

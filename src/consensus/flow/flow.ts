import { COMMAND_WORK } from '../execution/batch-execution.ts'
import { Contender } from './fair-queue.ts'
import type { Scheduler } from './scheduler.ts'
import { LIGHT_WORK, UNIT_NS } from './work.ts'

/**
 * A connection with more requests than this in one iteration of the event loop is heavy (see {@link Flow}). Refused
 * requests count too, because they take time although they add no work in flight.
 */
const LIGHT_REQUESTS = 8

/** Unparsed input is assumed to have as many commands as the last request, within these bounds on a command's size. */
const MIN_COMMAND_BYTES = 32
const MAX_COMMAND_BYTES = 1024

/** After a cheap request, the predicted work of the connection's next command falls by at most this factor. */
const DECAY = 16

/** Each request multiplies {@link Flow.peakWork} by this, so a peak is remembered for a few hundred requests. */
const PEAK_KEPT = 1 - 1 / 256

/**
 * A client that ends its input at least this long after its last request has given up waiting. A client that only
 * half-closes its connection, and still reads the replies, does so at once.
 */
export const GIVE_UP_MS = 500

/**
 * One connection's interface to the scheduler. Before a port (a protocol's server) parses input, it asks for a quantum:
 * the work that it may submit. A light connection, which has little work waiting and in flight, gets one at once, and a
 * heavy one queues. The work of input is predicted from the last commands, and charged when the response is known.
 */
export class Flow {
  /** The most work that the state machine has metered for one recent request, in ns. Only this class changes it. */
  peakWork = 0
  readonly #scheduler: Scheduler
  readonly #contender = new Contender()
  #kind = ''
  #isHeavy = false
  #flightWork = 0
  #lastCommands = 1
  /** The requests that have arrived in this iteration of the event loop, or during a wait; and which iteration. */
  #recentRequests = 0
  #iteration = 0
  /** The work that the state machine has metered since the last response, in ns, and the commands that caused it. */
  #meteredNs = 0
  #meteredCommands = 0

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler
  }

  /** The predicted work of a command, beyond {@link COMMAND_WORK} and its size: its execution and its result. */
  get extraWork(): number {
    return this.#contender.extraWork
  }

  /** Whether the cost of its commands is still unknown, so that it is predicted from other new connections. */
  get isNewcomer(): boolean {
    return this.#contender.isNewcomer
  }

  /** Whether the connection was not light when it last asked for a quantum. */
  get isHeavy(): boolean {
    return this.#isHeavy
  }

  get isWaiting(): boolean {
    return this.#contender.onQuantum !== null
  }

  /**
   * Sets the kind of the connection's requests, such as an HTTP route. Only new connections of the same kind predict
   * each other's work. Each kind is remembered, so a port must use few.
   */
  setKind(kind: string): void {
    this.#kind = kind
  }

  /** Sets whether the port refuses input that has waited too long. {@link ask} then calls back with 0 for it. */
  setDeadline(hasDeadline: boolean): void {
    this.#contender.hasDeadline = hasDeadline
  }

  /**
   * Reports input that has arrived. Call {@link ask} afterwards, even during a wait.
   *
   * @param requests the number of requests in the input, if the port may respond to them at once
   */
  received(bytes: number, requests = 0): void {
    this.#contender.input.receivedBytes += bytes
    if (requests === 0) return
    const { iteration } = this.#scheduler
    this.#recentRequests = requests + (iteration === this.#iteration || this.isWaiting ? this.#recentRequests : 0)
    this.#iteration = iteration
  }

  /** Whether the oldest of the last `bytes` of the input has waited too long, so that the port must refuse it. */
  isLate(bytes: number): boolean {
    this.#contender.input.keep(bytes)
    return this.#scheduler.isLate(this.#contender)
  }

  /**
   * Asks to parse and submit input of this size. Returns the work that may be submitted now; any quantum allows one
   * command. If it returns 0, `onQuantum` is called with the work of a later quantum. A second call keeps its place.
   *
   * @param count the number of commands in the input, if it is known
   */
  ask(bytes: number, onQuantum: (work: number) => void, count?: number): number {
    const contender = this.#contender
    if (contender.isUnused) {
      contender.extraWork = Math.floor(contender.extraWork / DECAY)
      contender.isUnused = contender.isNewcomer = false
    } else if (contender.isNewcomer) contender.extraWork = this.#scheduler.newcomerWork.get(this.#kind) ?? 0
    const commands =
      count ?? Math.max(Math.min(this.#lastCommands, bytes / MIN_COMMAND_BYTES), bytes / MAX_COMMAND_BYTES, 1)
    const knownWork = bytes + commands * COMMAND_WORK
    contender.inputWork = knownWork + commands * contender.extraWork
    contender.workFactor = knownWork > 0 ? contender.inputWork / knownWork : 1
    this.#isHeavy = this.#flightWork + contender.inputWork > LIGHT_WORK || this.#recentRequests > LIGHT_REQUESTS
    if (this.#isHeavy) return this.#scheduler.ask(contender, bytes, onQuantum)
    if (contender.onQuantum !== null) this.cancel()
    return this.#scheduler.lightQuantumWork
  }

  cancel(): void {
    this.#scheduler.cancel(this.#contender)
  }

  /** Notes work that the state machine has metered, in ns. It is charged with the connection's next response. */
  metered(ns: number, commands: number): void {
    this.#meteredNs += ns
    this.#meteredCommands += commands
  }

  /** Counts a request as in flight. Returns the function to call once, with the size of its results. */
  submitted(bytes: number, commands: number, isRead = false): (resultBytes: number) => void {
    const scheduler = this.#scheduler
    const contender = this.#contender
    const isHeavy = this.#isHeavy
    const knownWork = bytes + commands * COMMAND_WORK
    const work = knownWork + commands * contender.extraWork
    const heavyWork = isHeavy ? work : 0
    const readWork = isRead ? heavyWork : 0
    const reason = isHeavy ? contender.reason : null
    contender.isUnused = false
    this.#lastCommands = commands
    this.#flightWork += work
    scheduler.submitted(contender, work, heavyWork)
    scheduler.readWork += readWork
    return (resultBytes) => {
      scheduler.readWork -= readWork
      this.#flightWork -= work
      const extraWork = Math.ceil(this.#meteredNs / UNIT_NS) + resultBytes
      if (resultBytes > 0) {
        this.peakWork = Math.max(this.#meteredNs, Math.floor(PEAK_KEPT * this.peakWork))
        // The size of a large command already predicts its own work. It is deducted, so that it does not inflate the
        // prediction for the smaller commands after it.
        const usual = Math.ceil(Math.max(extraWork - bytes, 0) / (this.#meteredCommands || commands || 1))
        if (contender.isNewcomer) this.#learnFirst(usual)
        else contender.extraWork = Math.max(usual, Math.floor(contender.extraWork / DECAY))
      }
      this.#meteredNs = this.#meteredCommands = 0
      if (isHeavy || extraWork > LIGHT_WORK) scheduler.charge(contender, knownWork + extraWork, heavyWork, reason)
    }
  }

  /** Predicts this connection, and the next newcomers of its kind, from the extra work of its first commands. */
  #learnFirst(extraWork: number): void {
    const { newcomerWork } = this.#scheduler
    newcomerWork.set(this.#kind, Math.floor((3 * (newcomerWork.get(this.#kind) ?? 0) + extraWork) / 4))
    this.#contender.extraWork = extraWork
    this.#contender.isNewcomer = false
  }
}

import { COMMAND_WORK } from '../execution/batch-execution.ts'
import { Contender } from './fair-queue.ts'
import type { Scheduler } from './scheduler.ts'
import { LIGHT_WORK, UNIT_NS } from './work.ts'

/**
 * More requests in one iteration of the event loop make a connection heavy. They count even if they are refused, which
 * takes time but adds no work in flight.
 */
const LIGHT_REQUESTS = 8

/** Unparsed input is assumed to have as many commands as the last request, within these bounds on a command's size. */
const MIN_COMMAND_BYTES = 32
const MAX_COMMAND_BYTES = 1024

/** Each cheap request divides the predicted work of the next command by this. */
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

  /** Whether none of its commands has a known cost yet, so that those of other new connections predict it. */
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

  /** Sets whether the port refuses input that has waited too long. `onQuantum` then gets 0 work, and no charge. */
  setDeadline(hasDeadline: boolean): void {
    this.#contender.hasDeadline = hasDeadline
  }

  /**
   * Reports input that has arrived. Call {@link ask} afterwards, even during a wait.
   *
   * @param requests their number, if the port may respond to them at once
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
   * command. After 0, `onQuantum` is called with the work of a later quantum. Another call keeps its queue position.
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

  /** Adds work that the state machine has metered, in ns, to the next response. */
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

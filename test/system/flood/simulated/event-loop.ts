import type { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'

/** The cost of an iteration that does nothing, and of each callback, in ms. */
const ITERATION_MS = 0.05
const CALLBACK_MS = 0.03

/**
 * A process whose work takes time, so that it can be saturated. Like the event loop of Node, each iteration handles the
 * events that had arrived when it began, accepts one connection, and then runs the immediates.
 */
export class EventLoop extends SimulatedProcess {
  readonly #time: VirtualTime
  readonly #events: (() => void)[] = []
  readonly #backlog: (() => void)[] = []
  readonly #immediates: (() => void)[] = []
  #state: 'idle' | 'due' | 'running' = 'idle'
  #busyUntilMs = 0
  #busyMs = 0
  #accepted = 0

  constructor(time: VirtualTime) {
    super(time, { rate: 1, turnMs: 0 })
    this.#time = time
  }

  override works(ms: number): void {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#time.now) + ms
    this.#busyMs += ms
  }

  override get blockedMs(): number {
    return Math.max(this.#busyUntilMs - this.#time.now, 0)
  }

  override now(): number {
    return super.now() + this.blockedMs
  }

  override wall(): number {
    return super.wall() + this.blockedMs
  }

  override cpu(): number {
    return this.#busyMs
  }

  idle(): number {
    return this.now() - this.#busyMs
  }

  accepted(): number {
    return this.#accepted
  }

  override run(action: () => void): void {
    if (this.#state === 'running') action()
    else this.#add(this.#events, action)
  }

  override soon(action: () => void): void {
    this.#add(this.#immediates, action)
  }

  override after(ms: number, action: () => void): void {
    super.after(this.blockedMs + ms, action)
  }

  /** Runs an action of another machine, this long after the present work of this process. */
  elsewhere(ms: number, action: () => void): void {
    this.#time.after(this.blockedMs + ms, action)
  }

  /** Adds a connection to the accept backlog. */
  connect(accept: () => void): void {
    this.#add(this.#backlog, () => {
      this.#accepted++
      accept()
    })
  }

  #add(queue: (() => void)[], action: () => void): void {
    queue.push(action)
    if (this.#state === 'idle') this.#schedule()
  }

  #schedule(): void {
    this.#state = 'due'
    this.#time.after(this.blockedMs + 1e-6, () => this.#iterate())
  }

  #iterate(): void {
    this.#state = 'running'
    this.works(ITERATION_MS)
    this.#runAll([...this.#events.splice(0), ...this.#backlog.splice(0, 1)])
    this.#runAll(this.#immediates.splice(0))
    this.#state = 'idle'
    if (this.#backlog.length + this.#immediates.length > 0) this.#schedule()
  }

  #runAll(actions: readonly (() => void)[]): void {
    for (const action of actions) {
      this.works(CALLBACK_MS)
      action()
    }
  }
}

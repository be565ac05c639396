import type { IncrementalRestore, StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { EpaxosError, ErrorCode } from '../../../../src/core/base/errors.ts'
import type { SimulatedProcess } from '../cluster/process.ts'
import type { World } from '../cluster/world.ts'
import { Violation } from './violation.ts'

/** The members of a machine that are passed on as they are, with everything below them. None is replicated state. */
const UNWATCHED = new Set([
  'versioning',
  'lifecycle',
  'watches.changed',
  'keyspace.kind',
  'keyspace.callCounts',
  'keyspace.repeatsReads',
])

/** The methods that need no state. Any other member counts as a read, including one that is added later. */
const STATELESS = new Set([
  'footprint',
  'restore',
  'incremental.beginRestore',
  'timestamps.stamp',
  'watches.hides',
  'keyspace.queries.has',
  'keyspace.describe',
  'keyspace.footprintOfKey',
  'keyspace.setPosition',
  'keyspace.bookkeeping.follow',
  'keyspace.bookkeeping.beginRestore',
])

/** A step of this length ends the turn of its replica. */
const STEP_MS = 5

type Method = (...args: unknown[]) => unknown

/**
 * Stands between a replica and its state machine. It checks that the replica releases its state before it loads
 * another one, and reads nothing until that is loaded. It also makes loads slow, and makes them fail.
 *
 * The hints that the Redis port takes from the store (`localKeys`) are not checked for a released state.
 */
export class ReleaseWatch {
  /** The machine for the replica. */
  readonly machine: StateMachine
  isReleased = false
  /** Whether the state is released, and a load has failed since. */
  hasFailed = false
  /** Incremental loads fail until this virtual time. */
  failsUntilMs = 0
  readonly #world: World
  readonly #process: SimulatedProcess
  readonly #onRelease: () => void
  /** Whether the machine holds more than the state with which its process started. */
  #isUsed = false

  constructor(world: World, process: SimulatedProcess, machine: StateMachine, onRelease: () => void) {
    this.#world = world
    this.#process = process
    this.#onRelease = onRelease
    this.machine = machine.releasing === undefined ? machine : this.#watched(machine, '')
  }

  /** The check is made on each access, so it also finds a capability that the replica has stored. */
  #watched<Part extends object>(part: Part, prefix: string): Part {
    const members = new Map<string | symbol, unknown>()
    const get = (_: Part, name: string | symbol): unknown => {
      const known = members.get(name)
      if (known !== undefined) return known
      const path = prefix + String(name)
      const value: unknown = Reflect.get(part, name)
      if (UNWATCHED.has(path) || value === undefined || value === null) return value
      if (typeof value === 'object') members.set(name, this.#watched(value, `${path}.`))
      else if (typeof value === 'function')
        members.set(name, (...args: unknown[]) =>
          this.#call(path, () => (Reflect.get(part, name) as Method).apply(part, args)),
        )
      else this.#reads(path)
      return members.get(name) ?? value
    }
    return new Proxy(part, { get, set: (_, name, value) => Reflect.set(part, name, value) })
  }

  #call(path: string, call: () => unknown): unknown {
    if (!STATELESS.has(path)) this.#reads(path)
    if (path === 'apply') this.#isUsed = true
    if (path === 'releasing.releaseState') return this.#release(call() as Iterable<unknown>)
    if (path !== 'restore' && path !== 'incremental.beginRestore') return call()
    if (this.#isUsed && !this.isReleased) this.#fail('a second state is loaded beside the first')
    if (path !== 'restore') return this.#load(call() as IncrementalRestore)
    call()
    return this.#restored()
  }

  #reads(path: string): void {
    if (this.isReleased) this.#fail(`${path} is used while the state is released`)
  }

  #fail(what: string): void {
    this.#world.fail(new Violation('Release', what))
  }

  #release(steps: Iterable<unknown>): Iterable<unknown> {
    this.isReleased = true
    this.#world.counters.add('states released')
    this.#onRelease()
    return this.#slowly(steps)
  }

  *#slowly(steps: Iterable<unknown>): Iterable<unknown> {
    yield* steps
    for (let ms = 0; ms < (this.#world.options.loadMs ?? 0) / 2; ms += STEP_MS) yield this.#process.works(STEP_MS)
  }

  #load(restore: IncrementalRestore): IncrementalRestore {
    const finish = () => {
      restore.finish()
      this.#restored()
    }
    return { steps: this.isReleased ? this.#failing(this.#slowly(restore.steps)) : restore.steps, finish }
  }

  *#failing(steps: Iterable<unknown>): Iterable<unknown> {
    const { time, counters } = this.#world
    yield* steps
    if (this.#world.healed || time.now >= this.failsUntilMs) return
    this.hasFailed = true
    counters.add('loads that fail')
    throw new EpaxosError(ErrorCode.corrupt, 'the simulated load has failed')
  }

  #restored(): void {
    if (this.hasFailed) this.#world.counters.add('loads that succeed after a failed one')
    this.#isUsed ||= this.isReleased
    this.isReleased = this.hasFailed = false
  }
}

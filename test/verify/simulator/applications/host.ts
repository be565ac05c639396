import { CommandError, ErrorCode } from '../../../../src/core/base/errors.ts'
import type { Random } from '../../../support/random.ts'
import { Violation } from '../checks/violation.ts'
import { SimulatedProcess } from '../cluster/process.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import { stream } from '../options.ts'
import type { Servers } from './servers.ts'
import { Wire } from './wire.ts'

/** The clocks of clients run fast or slow by at most this fraction. */
export const MAX_DRIFT = 0.001

/** The codes with which a valid call may fail. */
const EXPECTED: readonly ErrorCode[] = [
  ErrorCode.timeout,
  ErrorCode.notReady,
  ErrorCode.clock,
  ErrorCode.busy,
  ErrorCode.diskFull,
  ErrorCode.readOnly,
  ErrorCode.closed,
  ErrorCode.sessionExpired,
  ErrorCode.resultGone,
  ErrorCode.held,
]

/** The codes with which it may also fail in a run with small limits. */
const OVER_LIMIT: readonly ErrorCode[] = [ErrorCode.tooLarge, ErrorCode.memoryFull]

/** The process of one application. */
export class Host {
  readonly world: World
  readonly name: string
  readonly random: Random
  readonly process: SimulatedProcess
  readonly #servers: ReadonlyMap<ReplicaRun, Servers>
  #names = 0

  constructor(world: World, name: string, servers: ReadonlyMap<ReplicaRun, Servers>) {
    this.world = world
    this.name = name
    this.random = stream(world.options.seed, `application ${name}`)
    const rate = 1 + MAX_DRIFT * (2 * this.random.next() - 1)
    this.process = new SimulatedProcess(world.time, { rate, turnMs: 0.01 })
    this.#servers = servers
  }

  /** Returns a text that occurs once in the run. */
  unique(): string {
    return `${this.name}.${++this.#names}`
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.process.after(ms, resolve))
  }

  /** Resolves with the result of a call, or with its error if that is one that faults cause. */
  async attempt<Result>(what: string, call: Promise<Result>): Promise<Result | CommandError> {
    const { world, name } = this
    world.happened('calls', name, what)
    try {
      const result = await call
      world.happened('returns', name, what, typeof result === 'number' ? result : '')
      world.counters.add('calls done')
      return result
    } catch (error) {
      const expected = world.options.limits === undefined ? EXPECTED : [...EXPECTED, ...OVER_LIMIT]
      if (!(error instanceof CommandError && expected.includes(error.code))) {
        throw new Violation('Replies', `${what} of ${name} fails: ${(error as Error).stack}`)
      }
      world.happened('fails', name, what, error.code, error.outcome)
      world.counters.add(`calls ${error.outcome}`)
      return error
    }
  }

  /** Opens a connection. Returns null if the replica is down. */
  dial(replica: SimulatedReplica | undefined): { readonly wire: Wire; readonly servers: Servers } | null {
    const run = replica?.run ?? null
    if (run === null) return null
    const wire = new Wire(this.world, this.random, this.process, run.process)
    return { wire, servers: this.#servers.get(run) as Servers }
  }
}

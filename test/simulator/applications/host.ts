import type { Random } from '../../support/random.ts'
import { SimulatedProcess } from '../cluster/process.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import { stream } from '../options.ts'
import type { Servers } from './servers.ts'
import { Wire } from './wire.ts'

/** The clocks of clients run fast or slow by at most this fraction. */
const MAX_DRIFT = 0.001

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

  /** Opens a connection. Returns null if the replica is down. */
  dial(replica: SimulatedReplica | undefined): { readonly wire: Wire; readonly servers: Servers } | null {
    const run = replica?.run ?? null
    if (run === null) return null
    const wire = new Wire(this.world, this.random, this.process, run.process)
    return { wire, servers: this.#servers.get(run) as Servers }
  }
}

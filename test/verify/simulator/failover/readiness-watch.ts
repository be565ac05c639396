import { OUTAGE_SILENCE_MS } from '../../../../src/core/protocol/timing.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import type { Outage } from './failover.ts'
import type { Fault } from './faults.ts'

const SAMPLE_MS = 50

/** A slow member must be unready after this time. */
const DETECTION_MS = 5000

/** The faults that stop a process, or keep it busy, for the whole duration. */
const GAPS: readonly Fault[] = ['freeze', 'suspension', 'sleep', 'busy', 'long command']

/** Checks, from the start of an outage on, which replicas are ready and how often they hang up. */
export class ReadinessWatch {
  readonly #world: World
  readonly #outage: Outage
  readonly #startMs: number
  readonly #hangUps: number[]
  #problem: string | null = null

  constructor(world: World, outage: Outage) {
    this.#world = world
    this.#outage = outage
    this.#startMs = world.time.now
    this.#hangUps = world.replicas.map(() => 0)
    for (const { id, runner } of world.replicas)
      runner?.shared.listeners.outage.add(() => (this.#hangUps[id] as number)++)
    if (Object.values(outage.faults).includes('slow')) this.#sample()
  }

  #sample(): void {
    const { replicas, time } = this.#world
    const { faults, durationMs } = this.#outage
    const passedMs = Math.round(time.now - this.#startMs)
    const isReady = ({ runner }: SimulatedReplica) => runner?.notReady === null
    if (replicas.filter(isReady).length <= replicas.length / 2)
      this.#problem ??= `no majority is ready after ${passedMs} ms (${this.#world.state})`
    for (const { id } of replicas.filter((replica) => faults[replica.id] === 'slow' && isReady(replica))) {
      const mustBeUnready = passedMs >= DETECTION_MS || this.#hangUps[id] !== 0
      if (mustBeUnready && passedMs < durationMs) this.#problem ??= `the slow ${id} is ready after ${passedMs} ms`
    }
    time.after(SAMPLE_MS, () => this.#sample())
  }

  /** Call this when the cluster is at rest again. */
  problem(): string | null {
    for (const [id, hangUps] of this.#hangUps.entries()) {
      if (!this.#allows(this.#outage.faults[id], hangUps)) this.#problem ??= `${id} has hung up ${hangUps} times`
    }
    return this.#problem
  }

  /** After a gap, a replica may hang up again before it is ready, because it finds itself without links. */
  #allows(fault: Fault | undefined, hangUps: number): boolean {
    if (fault === undefined || this.#outage.durationMs < OUTAGE_SILENCE_MS) return hangUps === 0
    return fault === 'slow' ? hangUps === 1 : hangUps > 0 || !GAPS.includes(fault)
  }
}

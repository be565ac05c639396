import { type Engine, FootprintBuilder } from '../../src/core/engine/index.ts'
import { type EngineWork, floorOf, indexOf, mixed, REPLICAS } from './engine-work.ts'

/** Declares the keys of the instance with this number. The rows propose in turn. */
type Declare = (keys: FootprintBuilder, instance: number) => void

export interface InstancesCase {
  readonly declare: Declare
  /** How many instances are proposed before the first of them commits. */
  readonly backlog: number
  readonly commits: 'in order' | 'reversed'
}

const NAMES = Array.from({ length: 30_000 }, (_, user) => `user:${user}:cart`)
const nameOf = (number: number) => NAMES[number % NAMES.length] as string

export function textKeys(count: number): Declare {
  return (keys, instance) => {
    for (let i = 0; i < count; i++) keys.write(nameOf(count * instance + i))
  }
}

export const BACKLOGS: Readonly<Record<string, Declare>> = {
  'one row writes, two read': (keys, instance) => (instance % REPLICAS === 0 ? keys.write('hot') : keys.read('hot')),
  'one row has barriers': (keys, instance) => {
    if (instance % REPLICAS === 0) keys.everything()
    else keys.write(nameOf(instance))
  },
}

const MIN_INSTANCES_PER_SAMPLE = 300

/** Takes instances from their keys, as text, to their truncation. Each commit is followed by a call of `execute`. */
export class Instances implements EngineWork {
  hash = 0
  readonly unitsPerSample: number
  readonly #engine: Engine
  readonly #case: InstancesCase
  readonly #keys = new FootprintBuilder()
  #proposed = 0

  constructor(engine: Engine, work: InstancesCase) {
    this.#engine = engine
    this.#case = work
    this.unitsPerSample = Math.max(work.backlog, MIN_INSTANCES_PER_SAMPLE)
  }

  sample(): void {
    for (let done = 0; done < this.unitsPerSample; done += this.#case.backlog) this.#runBacklog()
    this.#engine.truncate(floorOf(this.#proposed))
  }

  #runBacklog(): void {
    const { declare, backlog, commits } = this.#case
    const proposals = []
    while (proposals.length < backlog) {
      const { row, slot } = indexOf(this.#proposed)
      declare(this.#keys, this.#proposed++)
      proposals.push({ row, slot, deps: this.#engine.dependencies(row, slot, this.#keys.take()) })
    }
    if (commits === 'reversed') proposals.reverse()
    for (const { row, slot, deps } of proposals) {
      this.#engine.commit(row, slot, deps)
      for (const number of this.#engine.execute()) this.hash = mixed(this.hash, number)
    }
  }
}

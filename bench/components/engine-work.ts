import type { Engine, Vector } from '../../src/core/engine/engine.ts'
import type { Footprint } from '../../src/core/engine/index.ts'

export const REPLICAS = 3
const ALL_ROWS = (1 << REPLICAS) - 1

export interface EngineCase {
  readonly keysPerInstance: number
  /** The number of keys to draw from. All are written. */
  readonly keys: number
  readonly inFlight: number
  /** The number of instances that write the same keys and depend on each other, forming a component. */
  readonly component?: 1 | typeof REPLICAS
}

/** The hooks that a benchmark task calls around and in each sample; `hash` covers all results of the engine. */
export interface EngineWork {
  before?(): void
  sample(): void
  after?(): void
  readonly hash: number
  /** Keys, edges or instances. */
  readonly unitsPerSample: number
}

/**
 * Each sample looks up at least this many keys, if enough are in flight, because reading the clock takes about 50 ns.
 */
const KEYS_PER_SAMPLE = 300

/** Computes dependencies while the case's number of instances is in flight. The instances are never committed. */
export class Dependencies implements EngineWork {
  hash = 0
  readonly unitsPerSample: number
  readonly #engine: Engine
  readonly #case: EngineCase
  readonly #count: number
  #next: Footprint[] = []
  #proposed = 0
  #dropped = 0

  constructor(engine: Engine, work: EngineCase) {
    this.#engine = engine
    this.#case = work
    // The number in flight stays roughly constant while the sample adds to it.
    const instances = Math.min(KEYS_PER_SAMPLE / work.keysPerInstance, work.inFlight / 5)
    this.#count = REPLICAS * Math.ceil(instances / REPLICAS)
    this.unitsPerSample = this.#count * work.keysPerInstance
    for (let i = 0; i < work.inFlight; i++) {
      const { row, slot } = indexOf(this.#proposed++)
      engine.enter(row, slot, footprint(i, work))
    }
  }

  before(): void {
    this.#next = Array.from({ length: this.#count }, (_, i) => footprint(this.#proposed + i, this.#case))
  }

  sample(): void {
    for (const words of this.#next) {
      const { row, slot } = indexOf(this.#proposed++)
      for (const dependency of this.#engine.dependencies(row, slot, words)) this.hash = mixed(this.hash, dependency)
    }
  }

  /** Retires the oldest instances as no-ops, which need no ordering. */
  after(): void {
    for (let i = 0; i < this.#count; i++) {
      const { row, slot } = indexOf(this.#dropped++)
      this.#engine.commit(row, slot, null)
    }
    this.#engine.execute()
    this.#engine.truncate(floorOf(this.#dropped))
  }
}

/** All instances in flight commit, the first one last. Then they execute in one call, which the sample includes. */
export class Order implements EngineWork {
  hash = 0
  readonly unitsPerSample: number
  readonly #engine: Engine
  readonly #component: number
  readonly #footprints: Footprint[]
  #proposed = 0
  #deps: Vector[] = []

  constructor(engine: Engine, work: EngineCase) {
    this.#engine = engine
    this.#component = work.component ?? 1
    this.#footprints = Array.from({ length: REPLICAS * Math.ceil(work.inFlight / REPLICAS) }, (_, i) =>
      footprint(Math.floor(i / this.#component), work),
    )
    this.unitsPerSample = edgesOf(this.#footprints, this.#component)
  }

  before(): void {
    this.#deps = this.#footprints.map((words, i) => {
      const { row, slot } = indexOf(this.#proposed + i)
      const deps = this.#engine.dependencies(row, slot, words)
      return this.#component === 1 ? deps : deps.map((last, other) => (other === row ? last : slot))
    })
  }

  sample(): void {
    for (let i = 1; i < this.#deps.length; i++) this.#commit(i)
    this.#commit(0)
    for (const number of this.#engine.execute()) this.hash = mixed(this.hash, number)
  }

  after(): void {
    this.#proposed += this.#deps.length
    this.#engine.truncate(floorOf(this.#proposed))
  }

  #commit(i: number): void {
    const { row, slot } = indexOf(this.#proposed + i)
    this.#engine.commit(row, slot, this.#deps[i] as Vector)
  }
}

/**
 * Per key of an instance, one edge to each row that has an earlier instance with this key: the last one. With a
 * `component` of all replicas, the others of the component count as earlier.
 */
export function edgesOf(footprints: readonly Footprint[], component = 1): number {
  const rowsOf = new Map<number, number>()
  let edges = 0
  for (const [i, words] of footprints.entries()) {
    const keys = new Set(words.filter((_, at) => at % 2 === 1))
    for (const key of keys) {
      const own = 1 << (i % REPLICAS)
      const earlier = rowsOf.get(key) ?? 0
      const rows = component === 1 ? earlier : earlier | (ALL_ROWS & ~own)
      for (let row = 0; row < REPLICAS; row++) edges += (rows >> row) & 1
      rowsOf.set(key, earlier | own)
    }
  }
  return edges
}

/** Replicas propose in turn. */
export function indexOf(instance: number): { row: number; slot: number } {
  return { row: instance % REPLICAS, slot: Math.floor(instance / REPLICAS) + 1 }
}

export function floorOf(instances: number): Vector {
  return new Array(REPLICAS).fill(instances / REPLICAS)
}

function footprint(instance: number, { keysPerInstance, keys }: EngineCase): Footprint {
  const words = new Uint32Array(1 + 2 * keysPerInstance)
  words[0] = keysPerInstance
  for (let i = 0; i < keysPerInstance; i++) {
    const key = scattered(instance * keysPerInstance + i) % keys
    words[1 + 2 * i] = scattered(key)
    words[2 + 2 * i] = scattered(key ^ 0x5555)
  }
  return words
}

/** Maps each number to a pseudo-random one. */
function scattered(number: number): number {
  let h = Math.imul(number ^ (number >>> 16) ^ 0x5bd1e995, 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35)
  return (h ^ (h >>> 16)) >>> 0
}

export function mixed(hash: number, number: number): number {
  return Math.imul(hash ^ number, 0x01000193) >>> 0
}

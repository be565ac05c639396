import type { Vector } from '../../../../src/core/engine/engine.ts'
import { EVERYTHING, type Footprint } from '../../../../src/core/engine/footprint.ts'
import { equal, includes } from '../../../../src/core/protocol/executed.ts'
import type { SnapshotHead } from '../../../../src/core/protocol/snapshot.ts'
import { Violation } from './violation.ts'

/** The set of executed instances, as checkpoints record it. */
type Executed = Pick<SnapshotHead, 'executed' | 'beyond'>

interface Decision {
  readonly row: number
  readonly slot: number
  /** Null for a no-op. */
  readonly deps: Vector | null
}

/** A decided batch under one of its keys. */
interface Holder {
  readonly decision: Decision
  readonly writes: boolean
}

/** Every batch reads this key, and a batch that interferes with everything writes it. */
const EVERY_KEY = '*'

/** Calls `visit` with each key of a footprint once, and with {@link EVERY_KEY}. */
export function eachKey(footprint: Footprint, visit: (key: string, writes: boolean) => void): void {
  const header = footprint[0] as number
  visit(EVERY_KEY, header >= EVERYTHING)
  const writes = header % EVERYTHING
  const keys = new Map<string, boolean>()
  for (let k = 0; 1 + 2 * k < footprint.length; k++) {
    const key = `${footprint[1 + 2 * k]},${footprint[2 + 2 * k]}`
    if (!keys.has(key)) keys.set(key, k < writes)
  }
  for (const [key, isWrite] of keys) visit(key, isWrite)
}

/**
 * Everything that any replica decided and executed in any run. Checks Agreement and Visibility at each commit, one
 * payload for each instance, and one order of interfering instances at each execution (protocol.md §5).
 *
 * Visibility has one relaxation. An instance that every member has durably executed may be truncated, and is no longer
 * reported to a recovery (§10). So later decisions need not depend on it: it executed first everywhere. This could hide
 * a replica that executes the two in the other order, but the order check finds that.
 */
export class Decisions {
  readonly #decided = new Map<string, Decision>()
  readonly #replicas: number
  readonly #runs: Execution[] = []
  readonly #executed = new Set<string>()
  readonly #payloads = new Map<string, Footprint>()
  readonly #byKey = new Map<string, Holder[]>()
  /** Per key: the writers in the order of execution, and for each reader the number of writers before it. */
  readonly #writers = new Map<string, string[]>()
  readonly #readers = new Map<string, Map<string, number>>()

  /** The number of pairs without a dependency, because one had executed everywhere before the other was decided. */
  unorderedPairs = 0

  constructor(replicas: number) {
    this.#replicas = replicas
  }

  /** Instances decided. */
  get count(): number {
    return this.#decided.size
  }

  /** Instances decided as no-ops. */
  get noops(): number {
    let count = 0
    for (const { deps } of this.#decided.values()) if (deps === null) count++
    return count
  }

  /** Whether the instance is decided as a no-op. */
  isNoop(row: number, slot: number): boolean {
    return this.#decided.get(`${row}.${slot}`)?.deps === null
  }

  learned(row: number, slot: number, footprint: Footprint): void {
    const id = `${row}.${slot}`
    const known = this.#payloads.get(id)
    if (known === undefined) this.#payloads.set(id, footprint)
    else if (!isEqual(known, footprint)) throw new Violation('Payload', `${id} has two`)
  }

  /** A replica hands the instance to its execution; `deps` is null for a no-op. */
  committed(replica: number, row: number, slot: number, deps: Vector | null): void {
    const id = `${row}.${slot}`
    const known = this.#decided.get(id)
    if (known === undefined) return this.#decide(id, { row, slot, deps })
    const same = known.deps === null || deps === null ? known.deps === deps : equal(known.deps, deps)
    if (!same) throw new Violation('Agreement', `${id} is [${deps}] at ${replica} and was [${known.deps}]`)
  }

  #decide(id: string, decision: Decision): void {
    this.#decided.set(id, decision)
    if (decision.deps === null) return
    const footprint = this.#payloads.get(id)
    if (footprint === undefined) throw new Violation('Payload', `${id} is committed without one`)
    eachKey(footprint, (key, writes) => {
      const holders = entry(this.#byKey, key, () => [])
      for (const holder of holders) if (writes || holder.writes) this.#checkVisibility(decision, holder.decision)
      holders.push({ decision, writes })
    })
  }

  #checkVisibility(a: Decision, b: Decision): void {
    if (includes(a.deps as Vector, b.row, b.slot) || includes(b.deps as Vector, a.row, a.slot)) return
    // The instance that is being decided has not executed anywhere.
    if (this.#ranEverywhere(b)) {
      this.unorderedPairs++
      return
    }
    throw new Violation('Visibility', `${a.row}.${a.slot} and ${b.row}.${b.slot} do not know of each other`)
  }

  /** Whether every replica has executed the instance, in any run. */
  #ranEverywhere({ row, slot }: Decision): boolean {
    const where = this.#runs.filter((run) => run.has(row, slot)).map(({ replica }) => replica)
    return new Set(where).size === this.#replicas
  }

  /** What a replica had executed when it started a checkpoint. Any replica may continue from that checkpoint. */
  readonly #checkpoints = new Map<string, Execution>()

  /** Records that a checkpoint contains this execution. */
  keep(executed: Executed, execution: Execution): void {
    this.#checkpoints.set(keyOf(executed), execution.copy())
  }

  /** Returns the execution that a checkpoint contains. Each epoch starts with an empty one. */
  kept(executed: Executed): Execution {
    if ([...executed.executed, ...executed.beyond.flat()].every((slot) => slot === 0)) return new Execution(-1, this)
    const kept = this.#checkpoints.get(keyOf(executed))
    if (kept === undefined) throw new Violation('Checkpoints', `no replica took the checkpoint of ${keyOf(executed)}`)
    return kept
  }

  /** Returns the execution of a new run of a replica. */
  execution(replica: number): Execution {
    const run = new Execution(replica, this)
    this.#runs.push(run)
    return run
  }

  /** Returns whether no replica has executed the instance before. */
  executed(id: string): boolean {
    const size = this.#executed.size
    return this.#executed.add(id).size > size
  }

  /** Returns the footprint of a decided instance; null for a no-op. */
  footprint(id: string): Footprint | null {
    if (this.#decided.get(id)?.deps === null) return null
    const footprint = this.#payloads.get(id)
    if (footprint === undefined || !this.#decided.has(id)) throw new Violation('Execution', `${id} before its commit`)
    return footprint
  }

  /** The writer is the `position`-th of the key. */
  wrote(replica: number, key: string, position: number, id: string): void {
    const writers = entry(this.#writers, key, () => [])
    writers[position] ??= id
    if (writers[position] !== id) {
      throw new Violation('Order', `${replica} executes ${id} where ${writers[position]} was executed before`)
    }
  }

  /** The reader comes after `writers` writers of the key. */
  read(replica: number, key: string, writers: number, id: string): void {
    const readers = entry(this.#readers, key, () => new Map())
    const before = readers.get(id)
    if (before === undefined) readers.set(id, writers)
    else if (before !== writers) {
      throw new Violation(
        'Order',
        `${replica} executes ${id} after ${writers} writers of a key, others after ${before}`,
      )
    }
  }
}

/** What one run of a replica executed: each instance once, and interfering ones in the same order as all other runs. */
export class Execution {
  readonly replica: number
  readonly #decisions: Decisions
  readonly #done = new Set<string>()
  readonly #written = new Map<string, number>()

  constructor(replica: number, decisions: Decisions) {
    this.replica = replica
    this.#decisions = decisions
  }

  has(row: number, slot: number): boolean {
    return this.#done.has(`${row}.${slot}`)
  }

  /** Returns a copy of the current state. */
  copy(): Execution {
    const copy = new Execution(this.replica, this.#decisions)
    copy.takeOver(this)
    return copy
  }

  /** Replaces this execution with that of `other`. */
  takeOver(other: Execution): void {
    this.#done.clear()
    this.#written.clear()
    for (const id of other.#done) this.#done.add(id)
    for (const [key, position] of other.#written) this.#written.set(key, position)
  }

  /** Returns whether this is the first execution of the instance's commands at any replica. */
  executed(row: number, slot: number): boolean {
    const id = `${row}.${slot}`
    if (this.#done.has(id)) throw new Violation('Execution', `${this.replica} executes ${id} twice`)
    this.#done.add(id)
    const isFirst = this.#decisions.executed(id)
    const footprint = this.#decisions.footprint(id)
    if (footprint === null) return false
    eachKey(footprint, (key, writes) => {
      const position = this.#written.get(key) ?? 0
      if (writes) {
        this.#decisions.wrote(this.replica, key, position, id)
        this.#written.set(key, position + 1)
      } else this.#decisions.read(this.replica, key, position, id)
    })
    return isFirst
  }
}

/** Identifies the contents of a checkpoint, independently of the replica. */
function keyOf({ executed, beyond }: Executed): string {
  return JSON.stringify([executed, beyond])
}

/** Returns the value of the key, and creates it if there is none. */
function entry<V>(map: Map<string, V>, key: string, make: () => V): V {
  let value = map.get(key)
  if (value === undefined) {
    value = make()
    map.set(key, value)
  }
  return value
}

/** Whether two footprints are equivalent. Engines do not keep the keys of one that interferes with everything. */
function isEqual(a: Footprint, b: Footprint): boolean {
  if (a === b || ((a[0] as number) >= EVERYTHING && (b[0] as number) >= EVERYTHING)) return true
  return a.join() === b.join()
}

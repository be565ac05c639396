import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { ResultReader, Status } from '../../../../src/consensus/execution/results.ts'
import { CHECKPOINT_LIMITS } from '../../../../src/consensus/node/checkpoints/write-checkpoint.ts'
import { deleteCommand, getCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { Violation } from '../checks/violation.ts'
import { quietOptions } from '../cluster/quiet.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import { World } from '../cluster/world.ts'

export const MIB = 2 ** 20

const SMALL_EVERY_MS = 1000

/** Overwrites may be throttled, and one of them takes the credit of up to 4 s on the smallest volume. */
const MAX_GAP_MS = { 'small write': 5000, deletion: 5000, overwrite: 10_000 }

/** Simulated members with the key-value store, on volumes that only their own files fill. */
export class VolumeCluster {
  readonly world: World
  /** The bandwidth of the links to each replica, in bytes per ms; unlimited where absent. */
  readonly bandwidths = new Map<number, number>()
  /** The ids of the replicas that a full volume has suspended. */
  readonly filled = new Set<number>()
  /** The keys of {@link fill}. */
  keys = 0
  readonly #valueBytes: number
  #writes = 0
  #isLoaded = false

  constructor(volumesMib: readonly number[], valueBytes: number, seed = 1) {
    const quiet = quietOptions(volumesMib.length, { backlogLimitBytes: 2 ** 30 })
    const checkpoints = { ...CHECKPOINT_LIMITS, minBytes: MIB / 2, sliceBytes: 8000, bytesPerMs: 250 }
    const space = { nearlyFullBytes: MIB, fullBytes: MIB / 2 }
    const network = { ...quiet.network, congestedBytes: 100_000 }
    const bytesPerMs = (_: number, to: number) => this.bandwidths.get(to) ?? Number.POSITIVE_INFINITY
    this.world = new World(
      { ...quiet, seed, machine: 'kv', checkpoints, space, network },
      wasmEngine,
      {},
      { bytesPerMs },
    )
    this.#valueBytes = valueBytes
    for (const [id, mib] of volumesMib.entries()) this.restartOn(id, mib)
  }

  replica(id: number): SimulatedReplica {
    return this.world.replicas[id] as SimulatedReplica
  }

  /** Restarts a replica with its directory on a volume of another size. */
  restartOn(id: number, volumeMib: number): void {
    const replica = this.replica(id)
    replica.crash()
    replica.directory.space.resize(volumeMib * MIB)
    replica.start()
  }

  async run(ms: number): Promise<void> {
    await this.world.run(ms)
    if (this.world.failure !== null) throw this.world.failure
  }

  /** Runs until the condition holds, and throws a {@link Violation} if that takes longer than `ms`. */
  async until(what: string, condition: () => boolean, ms = 60_000): Promise<void> {
    for (let leftMs = ms; !condition(); leftMs -= 20) {
      if (leftMs < 0) throw new Violation('Volumes', `not within ${ms} ms: ${what}; ${this.world.state}`)
      await this.run(20)
    }
  }

  /** Resolves with whether the write was applied. */
  async write(id: number, command: Uint8Array): Promise<boolean> {
    let outcome: boolean | null = null
    this.#submit(id, command, (isApplied) => {
      outcome = isApplied
    })
    await this.until('a response', () => outcome !== null)
    return outcome === true
  }

  /** Waits for the members that are up, and adds keys until the data take about this size. */
  async fill(bytes: number): Promise<void> {
    await this.until('all are ready', () => this.world.running.every(({ ready }) => ready))
    for (; this.keys * this.#valueBytes < bytes; this.keys++) {
      if (!(await this.write(0, this.#put(this.keys)))) throw new Violation('Volumes', `key ${this.keys} is refused`)
    }
  }

  /** Tries this many overwrites, 50 ms apart, at these members in turn. Resolves with the number that were applied. */
  async overwrite(ids: readonly number[], count: number): Promise<number> {
    let applied = 0
    for (let key = 0; key < count; key++) {
      this.#submit(ids[key % ids.length] as number, this.#put(key % this.keys), (isApplied) => {
        if (isApplied) applied++
      })
      await this.run(50)
    }
    await this.run(1000)
    return applied
  }

  /**
   * Overwrites the data at these members, and adds and deletes small keys there. The run fails if a member applies no
   * write of one of these three kinds for longer than {@link MAX_GAP_MS}.
   */
  startLoad(ids: readonly number[], bytesPerMs: number): void {
    this.#isLoaded = true
    for (const id of ids) {
      const everyMs = (ids.length * this.#valueBytes) / bytesPerMs
      this.#repeat(id, 'overwrite', everyMs, () => this.#put(this.#writes % this.keys))
      this.#repeat(id, 'small write', SMALL_EVERY_MS, (count) => putCommand(`small ${id} ${count}`, 'x'))
      this.#repeat(id, 'deletion', SMALL_EVERY_MS, (count) => deleteCommand(`small ${id} ${count - 1}`))
    }
  }

  /** Stops the load, and waits until the replicas that are up have one state. */
  async converge(): Promise<void> {
    this.#isLoaded = false
    await this.until('one state', () => new Set(this.world.running.map(({ runner }) => runner?.stateHash)).size === 1)
  }

  #repeat(id: number, what: keyof typeof MAX_GAP_MS, everyMs: number, next: (count: number) => Uint8Array): void {
    const { world } = this
    const [{ time }, maxGapMs] = [world, MAX_GAP_MS[what]]
    let [count, appliedMs] = [0, time.now]
    const step = () => {
      if (!this.#isLoaded) return
      for (const { id, run } of world.replicas) if (run?.space?.reportsFull) this.filled.add(id)
      if (time.now - appliedMs > maxGapMs) {
        world.fail(new Violation('Volumes', `member ${id} has applied no ${what} for ${maxGapMs} ms; ${world.state}`))
      }
      this.#submit(id, next(count++), (isApplied) => {
        if (isApplied) appliedMs = time.now
      })
      time.after(everyMs, step)
    }
    step()
  }

  #put(key: number): Uint8Array {
    return putCommand(`key ${key}`, `${this.#writes}`.padEnd(this.#valueBytes))
  }

  #submit(id: number, command: Uint8Array, ended: (isApplied: boolean) => void): void {
    // The observers tell writes without a session apart by a read that occurs once.
    const group = encodeGroup([command, getCommand(`~${++this.#writes}`)])
    this.replica(id).submit(
      group,
      { consistency: 'linearizable', min: '' },
      (response) => {
        const reader = response.outcome === 'done' ? new ResultReader(response.results) : null
        ended(reader?.next() === true && reader.status === Status.applied)
      },
      () => ended(false),
    )
  }
}

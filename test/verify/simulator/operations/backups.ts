import type { CheckpointHeader } from '../../../../src/consensus/storage/checkpoints.ts'
import type { EpaxosError } from '../../../../src/core/base/errors.ts'
import { readBackup } from '../../../support/formats/backup-bytes.ts'
import type { Random } from '../../../support/random.ts'
import type { Recorded, Slot } from '../checks/record.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import { type PlannedBackup, stream } from '../options.ts'
import { SimulatedClient } from '../workloads/client.ts'

/** The interval at which the transfer loop checks whether its client has a response. */
const PAUSE_MS = 0.5

interface TakenBackup {
  /** The moment of the call. */
  readonly calledAt: number
  /** Identifies the instances whose effects the backup contains. */
  readonly header: CheckpointHeader
}

/** Takes backups, and checks that each is a consistent snapshot of the whole cluster. */
export class Backups {
  readonly #world: World
  readonly #taken: TakenBackup[] = []
  readonly #client: SimulatedClient
  readonly #random: Random
  #transfers = 0

  constructor(world: World) {
    const { clients, seed } = world.options
    this.#world = world
    this.#client = new SimulatedClient(world, clients.count)
    this.#random = stream(seed, 'transfers')
  }

  plan(planned: readonly PlannedBackup[]): void {
    if (planned.length > 0) this.#transfer()
    for (const { atMs, replica } of planned) {
      this.#world.time.after(atMs, () => this.#take(this.#world.replicas[replica] as SimulatedReplica))
    }
  }

  /** Called when fault injection ends. */
  end(): void {
    this.#client.stop()
  }

  /**
   * One client writes to two replicas alternately, each time after the response of the other one. None of these writes
   * interfere, so the replicas may execute them in any order.
   */
  #transfer(): void {
    const { healed, time, workload } = this.#world
    if (healed) return
    if (this.#client.waiting === 0) {
      const name = `transfer${++this.#transfers}`
      const replica = this.#transfers % Math.min(2, this.#world.replicas.length)
      this.#client.ask(workload.draw(this.#random, { name, keys: [name] }, name), replica)
    }
    time.after(PAUSE_MS, () => this.#transfer())
  }

  #take({ run }: SimulatedReplica): void {
    const { counters, record } = this.#world
    if (run?.boot.kind !== 'own') return
    const calledAt = record.now
    run.backup().then(
      (backup) => {
        // Peers reject an overtaken process, so it may not know what has happened since.
        if (run.overtaken) return backup.close()
        counters.add('backups')
        this.#taken.push({ calledAt, header: readBackup(backup).header })
      },
      ({ code }: EpaxosError) => counters.add(`backups refused: ${code}`),
    )
  }

  /**
   * Checks that a backup contains every write that was acknowledged before the backup was requested, or before any
   * write in the backup was submitted.
   */
  judge(): void {
    const updates = this.#world.record.updates()
    for (const { calledAt, header } of this.#taken) {
      const inside = updates.filter((update) => isIn(header, update.instance))
      const last = inside.reduce<Recorded | null>(
        (latest, { operation }) => (latest === null || operation.calledAt > latest.calledAt ? operation : latest),
        null,
      )
      const since = Math.max(calledAt, last?.calledAt ?? 0)
      for (const { operation, instance } of updates) {
        if (operation.output === null || operation.returnedAt >= since || isIn(header, instance)) continue
        const what = `lacks ${operation.input.text}, and has ${last?.input.text ?? 'nothing'}`
        throw new Violation(
          'Backups',
          `a backup of ${header.id} ${what}, which was submitted after that was acknowledged`,
        )
      }
    }
  }
}

function isIn({ epoch, executed, beyond }: CheckpointHeader, instance: Slot): boolean {
  if (instance.epoch !== epoch) return instance.epoch < epoch
  return instance.slot <= (executed[instance.row] as number) || beyond[instance.row]?.includes(instance.slot) === true
}

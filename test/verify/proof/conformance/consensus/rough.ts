import type { Engine } from '../../../../../src/core/engine/engine.ts'
import { MessageType } from '../../../../../src/core/protocol/messages.ts'
import { recover } from '../../../../../src/core/protocol/recover.ts'
import { Cluster, type Sent } from '../../../../support/clusters/cluster.ts'
import type { TestReplica } from '../../../../support/clusters/test-replica.ts'
import { batch } from '../../../../support/formats/batches.ts'
import { Random } from '../../../../support/random.ts'

const STEPS = 400
const MAX_PROPOSALS = 8

/**
 * A random run with checkpoints, installs, and PreAccepts that arrive after a truncation. It need not end with a
 * decision: only the model judges it.
 */
export function rough(seed: number, makeEngine: (replicas: number) => Engine): void {
  const random = new Random(seed)
  const thrifty = random.pick([0, 0, 0.5])
  const cluster = new Cluster({
    replicas: random.pick([3, 3, 5]),
    makeEngine,
    random: random.next,
    timing: { lazyMs: random.pick([0, 50]) },
    autoSync: random.chance(0.7),
    slotsReserved: 1,
    isThrifty: () => random.chance(thrifty),
  })
  const run = new RoughRun(cluster, random)
  for (let step = 0; step < STEPS; step++) run.step()
}

class RoughRun {
  readonly #cluster: Cluster
  readonly #random: Random
  /** The PreAccepts that are held back, and may arrive at any later time. */
  readonly #held: Sent[] = []
  /** The replicas whose install is in no checkpoint of their own yet. */
  readonly #unsettled = new Set<TestReplica>()
  #proposed = 0

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster
    this.#random = random
  }

  step(): void {
    const [random, { replicas }] = [this.#random, this.#cluster]
    const [choice, replica, other] = [random.next(), random.pick(replicas), random.pick(replicas)]
    if (choice < 0.04 && this.#proposed < MAX_PROPOSALS) this.#propose(replica)
    else if (choice < 0.12) this.#passTime()
    else if (choice < 0.135) this.#restart(replica)
    else if (choice < 0.165) this.#checkpoint(replica)
    else if (choice < 0.195) this.#install(replica, other)
    else if (choice < 0.21) this.#recover(replica, other.id, 1 + random.below(3))
    else if (choice < 0.225 && this.#held.length > 0) this.#cluster.deliver(random.pick(this.#held))
    else if (choice >= 0.4) this.#deliver()
    else if (replica.unsynced > 0) replica.sync()
  }

  #propose(replica: TestReplica): void {
    replica.propose(batch(`c${this.#proposed++}`, 'key'))
    if (!this.#random.chance(0.4)) return
    for (const sent of this.#cluster.find({ type: MessageType.preAccept, from: replica.id })) {
      if (!this.#random.chance(0.8)) continue
      this.#cluster.drop(sent)
      this.#held.push(sent)
    }
  }

  #passTime(): void {
    const cluster = this.#cluster
    cluster.nowMs += this.#random.below(120)
    for (const replica of cluster.replicas) replica.tick()
    for (const sent of cluster.find({ type: MessageType.heartbeat })) cluster.deliver(sent)
  }

  #restart(replica: TestReplica): void {
    this.#cluster.crash(replica.id)
    this.#cluster.restart(replica.id)
    this.#unsettled.delete(replica)
  }

  #checkpoint(replica: TestReplica): void {
    replica.checkpoint().write()
    if (this.#unsettled.delete(replica)) replica.settle()
  }

  #install(receiver: TestReplica, sender: TestReplica): void {
    const snapshot = sender.snapshot()
    if (snapshot.executed.length <= receiver.executed.length || !receiver.mayInstall(snapshot)) return
    receiver.installSnapshot(snapshot)
    this.#unsettled.add(receiver)
  }

  #recover(replica: TestReplica, row: number, slot: number): void {
    const instance = replica.core.instance(row, slot)
    if (instance === undefined || instance.committed) return
    recover(replica.core, instance)
    replica.flush()
  }

  /** Delivers, repeats or loses a few messages, mostly in their order. */
  #deliver(): void {
    const [cluster, random] = [this.#cluster, this.#random]
    for (let left = cluster.replicas.length; left > 0 && cluster.messages.length > 0; left--) {
      const sent = random.chance(0.7) ? (cluster.messages[0] as Sent) : random.pick(cluster.messages)
      if (random.chance(0.08)) cluster.drop(sent)
      else cluster.deliver(sent, random.chance(0.05))
    }
  }
}

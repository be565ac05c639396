/**
 * Random runs of the tests' cluster with all that `proof/order.model` has except epochs: cycles, early footprints, lazy
 * records, checkpoints, installs, crashes, heartbeats and reads.
 */
import { MessageType } from '../../../../../src/core/protocol/messages.ts'
import { Cluster } from '../../../../support/clusters/cluster.ts'
import type { EngineMaker } from '../../../../support/clusters/engine-makers.ts'
import type { TestReplica } from '../../../../support/clusters/test-replica.ts'
import { batch } from '../../../../support/formats/batches.ts'
import { Random } from '../../../../support/random.ts'

const STEPS = 1200
const PROPOSALS = 16

/** `?` marks a key that is only read, and `*` stands for all keys. A run uses the first few. */
const KEYS = ['a', 'b', '?a', 'c', '*']

type Step = (replica: TestReplica, peer: TestReplica) => void

export class Relay {
  readonly #random: Random
  readonly #cluster: Cluster
  readonly #keys: readonly string[]
  #proposed = 0
  /** The replica that loses most messages, so that it needs a peer's checkpoint. */
  #lagging: number | null = null
  /** Each with its probability. All other steps deliver or drop a message. */
  readonly #steps: readonly (readonly [number, Step])[] = [
    [0.01, (replica) => replica.read(this.#random.pick(['a', 'b', '*']))],
    [0.03, (replica, peer) => this.#propose(replica, peer)],
    [0.03, () => this.#tick()],
    [0.006, (replica) => this.#restart(replica)],
    [0.01, (replica) => this.#checkpoint(replica)],
    [0.014, (replica, peer) => this.#install(replica, peer)],
    [0.005, (replica) => this.#lag(replica)],
    [0.195, (replica) => replica.unsynced > 0 && replica.sync()],
  ]

  constructor(seed: number, engine: EngineMaker) {
    const random = new Random(seed)
    const thriftyShare = random.pick([0, 0, 0.5])
    this.#random = random
    this.#keys = KEYS.slice(0, 2 + random.below(KEYS.length - 1))
    this.#cluster = new Cluster({
      replicas: random.pick([2, 3, 3, 3, 5]),
      makeEngine: engine.make,
      random: random.next,
      autoSync: random.chance(0.3),
      timing: { lazyMs: random.pick([0, 50, 500]) },
      slotsReserved: 1,
      isThrifty: () => random.chance(thriftyShare),
    })
  }

  run(): void {
    const { replicas } = this.#cluster
    for (let left = STEPS; left > 0; left--) this.#drawStep()(this.#random.pick(replicas), this.#random.pick(replicas))
    this.#cluster.checkOrder()
  }

  #drawStep(): Step {
    let choice = this.#random.next()
    for (const [probability, step] of this.#steps) {
      choice -= probability
      if (choice < 0) return step
    }
    return () => this.#deliver()
  }

  #propose(replica: TestReplica, peer: TestReplica): void {
    if (this.#proposed === PROPOSALS) return
    const keys = Array.from({ length: this.#random.chance(0.3) ? 2 : 1 }, () => this.#random.pick(this.#keys))
    const proposal = batch(`c${this.#proposed++}`, ...keys)
    const { row, slot } = replica.propose(proposal)
    // As for a large batch, a peer gets the footprint early, but only of a PreAccept that has left.
    if (peer === replica || this.#cluster.find({ type: MessageType.preAccept, row, slot }).length === 0) return
    const footprint = replica.engine.footprint(row, slot)!
    peer.core.learnFootprint({ type: MessageType.batchFootprint, epoch: 0, row, slot, footprint })
    peer.flush()
  }

  #tick(): void {
    const cluster = this.#cluster
    cluster.nowMs += this.#random.below(120)
    for (const replica of cluster.replicas) replica.tick()
    for (const sent of cluster.find({ type: MessageType.heartbeat })) cluster.deliver(sent)
  }

  #restart({ id }: TestReplica): void {
    this.#cluster.crash(id)
    this.#cluster.restart(id)
  }

  #checkpoint(replica: TestReplica): void {
    replica.checkpoint().write()
    if (this.#random.chance(0.5)) replica.settle()
  }

  #install(replica: TestReplica, peer: TestReplica): void {
    const snapshot = peer.snapshot()
    const isAhead = snapshot.executed.length > replica.executed.length
    if (isAhead && replica.mayInstall(snapshot)) replica.installSnapshot(snapshot)
  }

  #lag({ id }: TestReplica): void {
    this.#lagging = this.#random.chance(0.5) ? id : null
  }

  #deliver(): void {
    const [cluster, random] = [this.#cluster, this.#random]
    if (cluster.messages.length === 0) return
    const sent = random.chance(0.6) ? cluster.messages[0]! : random.pick(cluster.messages)
    if (random.chance(sent.to === this.#lagging ? 0.8 : 0.03)) cluster.drop(sent)
    else cluster.deliver(sent, random.chance(0.05))
  }
}

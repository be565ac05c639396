import type { Engine } from '../../../../src/core/engine/engine.ts'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { Cluster, type Sent } from '../../../support/clusters/cluster.ts'
import type { TestReplica } from '../../../support/clusters/test-replica.ts'
import { batch } from '../../../support/formats/batches.ts'
import { Random } from '../../../support/random.ts'
import { finish } from '../explore/finish.ts'

const { commit, heartbeat, preAccept, recover, tryRecover, validate } = MessageType

/** No timer fires before the end of a run. */
const TIMING = {
  heartbeatMs: 1e9,
  idleHeartbeatMs: 1e9,
  suspectMs: 1e9,
  checkIntervalMs: 1,
  retryMs: 1,
  recoverMs: 1,
  maxRetryMs: 4,
  quorumTimeoutMs: 1,
}

/**
 * A random run that targets the records lost in a restart (protocol.md §4 and §9). Two or three replicas propose
 * interfering commands. The disks of some fail unnoticed, and these replicas keep running until they are restarted.
 * Hardly any Commit arrives, so others recover the commands, each time with a quorum that is chosen in advance. Some
 * runs mix thrifty and normal instances. In the end, every instance must be decided with one outcome.
 */
export function runWithLostWrites(seed: number, makeEngine: (replicas: number) => Engine): void {
  const random = new Random(seed)
  const replicas = random.pick([3, 4, 5, 5, 5, 5, 5, 5, 6, 7])
  const thrifty = random.pick([0, 0, 0.7])
  const cluster = new Cluster({
    replicas,
    makeEngine,
    random: random.next,
    slotsReserved: 1,
    timing: TIMING,
    isThrifty: () => random.chance(thrifty),
  })
  // Every decision uses the first quorum of responses.
  cluster.cutAll()
  const run = new LostWritesRun(cluster, random)
  const steps = 30 + random.below(50)
  for (let step = 0; step < steps && run.step(); step++);
  const [first] = run.proposers
  for (const { id, doomed } of cluster.replicas) {
    // One of the others may be down for a long time.
    if (id === first && random.chance(0.6)) cluster.crash(id)
    else if (doomed) run.restart(id)
  }
  finish(cluster, random)
  cluster.check()
}

class LostWritesRun {
  readonly proposers: readonly number[]
  readonly #cluster: Cluster
  readonly #random: Random
  /** All replicas, in random order. */
  readonly #ids: readonly number[]
  #proposed = 0
  #diskFailures: number
  #recoveries: number
  /** The probability that a PreAccept arrives. */
  readonly #heard: number
  /** For each attempt, the replicas that its requests reach. */
  readonly #quorums = new Map<string, readonly number[]>()
  /** The messages that are delayed and may still arrive. */
  readonly #late: Sent[] = []

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster
    this.#random = random
    this.#ids = this.#shuffled(cluster.replicas.map(({ id }) => id))
    this.proposers = this.#ids.slice(0, random.pick([2, 2, 2, 3]))
    this.#diskFailures = random.pick([1, 1, 2, 2, 3])
    this.#recoveries = random.pick([1, 2, 2, 3])
    this.#heard = random.pick([0.3, 0.5, 0.7])
  }

  /** Returns whether anything was left to do. */
  step(): boolean {
    const random = this.#random
    const { messages, replicas } = this.#cluster
    const doomed = replicas.filter((replica) => replica.doomed)
    if (this.#proposed < this.proposers.length && (messages.length === 0 || random.chance(0.25))) this.#propose()
    else if (doomed.length > 0 && random.chance(0.12)) this.restart(random.pick(doomed).id)
    else if (this.#diskFailures > 0 && random.chance(0.06)) {
      this.#doom(this.#cluster.replica(random.pick(random.chance(0.6) ? this.proposers : this.#ids)))
    } else if (this.#late.length > 0 && random.chance(0.08)) {
      const [sent] = this.#late.splice(random.below(this.#late.length), 1)
      this.#cluster.deliver(sent as Sent)
    } else if (messages.length > 0) this.#deliver(random.pick(messages))
    else if (this.#recoveries > 0) this.#recover()
    else return false
    return true
  }

  restart(id: number): void {
    this.#cluster.crash(id)
    this.#cluster.restart(id)
    this.#cluster.cutAll()
  }

  #propose(): void {
    const id = this.proposers[this.#proposed++] as number
    const replica = this.#cluster.replica(id)
    if (this.#diskFailures > 0 && this.#random.chance(0.3)) this.#doom(replica)
    // A thrifty proposal needs peers that are up.
    const others = this.#ids.filter((other) => other !== id)
    for (const other of others) replica.core.linkUp(other)
    replica.propose(batch(`${id}.${replica.core.slot + 1}`, 'a'))
    for (const other of others) replica.core.linkDown(other)
  }

  #doom(replica: TestReplica): void {
    this.#diskFailures--
    replica.doomed = true
  }

  #deliver(sent: Sent): void {
    if (this.#arrives(sent)) return this.#cluster.deliver(sent)
    this.#cluster.drop(sent)
    if (sent.message.type !== commit) this.#late.push(sent)
  }

  #arrives({ from, to, message }: Sent): boolean {
    const random = this.#random
    if (message.type === commit) return random.chance(0.03)
    if (message.type === heartbeat) return random.chance(0.1)
    if (message.type === preAccept) return random.chance(this.#heard)
    const isQuestion = message.type === recover || message.type === validate || message.type === MessageType.accept
    if (!isQuestion || message.ballot === 0) return random.chance(0.9)
    if (this.#quorum(from, message.row, message.ballot).includes(to)) return true
    return message.type !== validate && random.chance(0.1)
  }

  /** Mostly without the coordinator of the instance: with it, most recoveries end at once. */
  #quorum(from: number, row: number, ballot: number): readonly number[] {
    const attempt = `${row} ${ballot}`
    const known = this.#quorums.get(attempt)
    if (known !== undefined) return known
    const others = this.#shuffled(this.#ids.filter((id) => id !== from))
    if (this.#random.chance(0.7)) others.sort((a, b) => Number(a === row) - Number(b === row))
    const { recovery } = this.#cluster.replica(from).core.quorums
    const quorum = others.slice(0, recovery - 1 + (this.#random.chance(0.15) ? 1 : 0))
    this.#quorums.set(attempt, quorum)
    return quorum
  }

  #recover(): void {
    this.#recoveries--
    const row = this.#random.pick(this.proposers)
    const replica = this.#cluster.replica(this.#random.pick(this.#ids))
    this.#cluster.nowMs += 10
    replica.core.tick(this.#cluster.nowMs)
    const nudger = this.#ids.find((id) => id !== replica.id) as number
    replica.receive(nudger, { type: tryRecover, epoch: 0, row, slot: 1 })
  }

  #shuffled(ids: readonly number[]): number[] {
    return ids
      .map((id) => ({ id, rank: this.#random.next() }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ id }) => id)
  }
}

import type { ChangeRequest } from '../../../../src/consensus/node/base/requests.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import { stream } from '../options.ts'
import type { SimulatedClient } from '../workloads/client.ts'

/** A checkpoint rate, in bytes per ms, at which no checkpoint completes before the simulation times out. */
const NEVER = 0.01

/** A majority of the members must respond within this time, for any state size, also on slow networks and disks. */
const RESPONSE_MS = 20_000
const TRY_MS = 500

/** The timeout of a membership change. */
const CHANGED_MS = 30_000
const REST_MS = 60_000

/** Changes the membership of an otherwise idle cluster while some members are down, and then crashes other members. */
export class Aftermath {
  readonly #world: World
  readonly #client: SimulatedClient
  readonly #random

  constructor(world: World, client: SimulatedClient) {
    this.#world = world
    this.#client = client
    this.#random = stream(world.options.seed, 'aftermath')
  }

  async run(): Promise<void> {
    for (let round = this.#world.options.changes?.rounds ?? 0; round > 0; round--) {
      if (this.#world.failure === null) await this.#round()
    }
  }

  /** From the end of the epoch on, the state behaves like a large one: a background checkpoint of it takes hours. */
  async #round(): Promise<void> {
    const world = this.#world
    const { bytesPerMs } = world
    const away = this.#some(world.members)
    for (const replica of away) replica.crash()
    await world.run(this.#random.next() * 2000)
    world.onStage = (_, stage) => {
      if (stage === 'closes') world.bytesPerMs = NEVER
    }
    if (await this.#change(away)) await this.#continueWithout(away)
    world.onStage = () => {}
    world.bytesPerMs = bytesPerMs
    for (const replica of world.replicas) if (replica.mayComeBack) replica.start()
    if ((await world.until(() => world.isAtRest(), REST_MS)) || world.failure !== null) return
    throw new Violation('Liveness', `not at rest after a change: ${world.state}`)
  }

  /** Picks a random subset of the replicas, at most as many as may be down. */
  #some(replicas: readonly SimulatedReplica[], min = 0): SimulatedReplica[] {
    const { epochs } = this.#world
    const { quorums } = epochs.membersOf(epochs.latest) ?? this.#world.initialMembers
    const max = quorums.replicas - quorums.slow
    const ranked = replicas.map((replica) => ({ replica, rank: this.#random.next() })).sort((a, b) => a.rank - b.rank)
    const count = Math.min(max, Math.max(min, this.#random.below(max + 1)))
    return ranked.slice(0, count).map(({ replica }) => replica)
  }

  /** Returns whether the membership has changed, and a majority has the next epoch on disk. */
  async #change(away: readonly SimulatedReplica[]): Promise<boolean> {
    const world = this.#world
    const { epochs } = world
    const { latest } = epochs
    const asked = world.members.find(({ ready }) => ready)
    if (asked === undefined) return false
    const others = world.members.filter((replica) => replica !== asked && !away.includes(replica))
    const removes = world.members.length > 3 && this.#random.chance(0.7)
    const request: ChangeRequest = removes
      ? { kind: 'remove', id: this.#random.pick(others).memberId }
      : { kind: 'add', address: world.join().address }
    await world.run(50)
    void asked.change(request)
    const holdIt = () => world.members.filter(({ directory }) => directory.durableEpoch === epochs.latest)
    const isMade = () => {
      const slow = epochs.membersOf(epochs.latest)?.quorums.slow as number
      return epochs.latest > latest && holdIt().length >= slow
    }
    return await world.until(isMade, CHANGED_MS)
  }

  /** Restarts the replicas that were down and crashes others. A majority is up, and must respond. */
  async #continueWithout(away: readonly SimulatedReplica[]): Promise<void> {
    const world = this.#world
    const { counters, record, epochs } = world
    await world.run(this.#random.next() * 1000)
    const present = world.members.filter((replica) => !away.includes(replica))
    const down = this.#some(present, 1)
    for (const replica of down) replica.crash()
    for (const replica of away) replica.start()
    if (away.length > 0 && down.length > 0) counters.add('changes that some miss before others crash')
    const { responses } = record
    this.#client.useFullTimeout()
    for (const endMs = world.time.now + RESPONSE_MS; world.time.now < endMs;) {
      for (const { id, ready } of world.replicas) if (ready) this.#client.sendAny(id)
      if (await world.until(() => record.responses > responses, TRY_MS)) return
      if (world.failure !== null) return
    }
    // An earlier change may have completed first, so that the requested one has removed a member only now.
    // No response is required if that has left the crashed members a half or more of the cluster.
    const { quorums } = epochs.membersOf(epochs.latest) ?? world.initialMembers
    if (world.members.filter((replica) => down.includes(replica)).length > quorums.replicas - quorums.slow) return
    throw new Violation('Liveness', `a majority responds to no client: ${world.state}`)
  }
}

import { type ClusterVersion, OWN_CLUSTER_VERSION, supports } from '../../src/consensus/protocol/cluster-version.ts'
import type { Membership } from '../../src/consensus/protocol/membership.ts'
import { stream } from './options.ts'
import type { SimulatedReplica } from './simulated-replica.ts'
import { Violation } from './violation.ts'
import type { World } from './world.ts'

/** Members run programs of two versions, and the cluster rises to the level of the later one. */
export interface UpgradeOptions {
  /** Between two things that an operator does, on average. */
  readonly everyMs: number
  /** See `EpochRunnerOptions.upgradeAfterMs`. */
  readonly afterMs: number
  /** Replicas are restarted all the time. Otherwise the operator waits until the cluster is ready to rise. */
  readonly restartsOften?: boolean
  /** This replica lets the cluster rise only when an operator says so. */
  readonly never?: number
}

/** What two programs know. Records, footprints and hashes differ between these levels (list-machine.ts). */
export const EARLIER = OWN_CLUSTER_VERSION
export const LATER: ClusterVersion = { format: OWN_CLUSTER_VERSION.format + 1, machine: 1 }

/** Whoever founds, follows or joins comes first. */
const UPGRADE_MS = 60_000

/** So long a member hears nothing before it goes back. */
const UNHEARD_MS = 20

/** The cluster was told to rise. */
const ASKED = 'rises asked for'

/** From then on members may stop as `outdated`: the cluster does not wait for them. */
export const FORCED = 'rises by force'

/** What operators do meanwhile: replicas are restarted with either program, and the cluster is told to rise. */
export class Upgrades {
  readonly #world: World
  readonly #random
  readonly #betweenSteps

  constructor(world: World) {
    this.#world = world
    this.#random = stream(world.options.seed, 'upgrades')
    this.#betweenSteps = stream(world.options.seed, 'between the steps')
    world.epochs.onUpgraded = (before) => this.#onUpgraded(before)
  }

  begin(): void {
    const { upgrades } = this.#world.options
    if (upgrades === undefined) return
    this.#world.time.after(2 * this.#random.next() * upgrades.everyMs, () => {
      if (this.#world.healed) return
      this.#act(upgrades)
      this.begin()
    })
  }

  /**
   * Who was left behind by a rise, or was removed before it, hears of that only with the later program. A rise that was
   * asked for may still be under way.
   */
  bringBack(): void {
    if (this.#world.counters.get(ASKED) > 0) this.#upgradeAll()
  }

  #upgradeAll(): void {
    for (const replica of this.#world.replicas) {
      if (replica.up && replica.binary === EARLIER) this.#restart(replica, LATER)
    }
  }

  /** With the faults over, an operator ends what has been begun: all get the later program, and the cluster rises. */
  async end(): Promise<void> {
    const world = this.#world
    if (world.options.upgrades === undefined || world.failure !== null) return
    this.#upgradeAll()
    for (const endMs = world.time.now + UPGRADE_MS; world.time.now < endMs; ) {
      await world.until(() => world.isAtRest(), UPGRADE_MS)
      const [asked] = world.members.filter(({ ready }) => ready)
      let code: string | null | undefined
      void asked?.change({ kind: 'upgrade' }).then((response) => {
        code = response
      })
      // A change that was still under way may remove it: then it ends without an answer.
      await world.until(() => code !== undefined || asked?.up === false, UPGRADE_MS)
      if (code === null) await world.until(() => world.isAtRest(), UPGRADE_MS)
      if (code === null || world.failure !== null) return
    }
    throw new Violation('Liveness', `the cluster does not rise: ${world.state}`)
  }

  #act({ restartsOften = false }: UpgradeOptions): void {
    const own = this.#world.replicas.filter(({ away, run }) => !away && run?.boot.kind === 'own')
    const [earlier, later] = [EARLIER, LATER].map((binary) => own.filter((one) => one.binary === binary)) as [
      SimulatedReplica[],
      SimulatedReplica[],
    ]
    const asked = later.filter(({ ready }) => ready)
    if (earlier.length > 0 && this.#random.chance(0.7)) this.#restart(this.#random.pick(earlier), LATER)
    else if (asked.length > 0 && this.#random.chance(0.8)) void this.#finalize(this.#random.pick(asked))
    else if (later.length > 0 && (restartsOften || this.#random.chance(0.1))) {
      this.#restart(this.#random.pick(later), EARLIER)
    }
  }

  #restart(replica: SimulatedReplica, binary: ClusterVersion): void {
    // Its directory may need the later one by now.
    if (binary === EARLIER && !replica.mayRollBack) return this.#world.counters.add('programs that cannot go back')
    replica.crash()
    replica.binary = binary
    replica.start()
    this.#world.counters.add(binary === LATER ? 'upgraded programs' : 'programs that go back')
  }

  /** The rest then need the later program to come back, whoever they are. */
  async #finalize(asked: SimulatedReplica): Promise<void> {
    const force = this.#random.chance(0.2)
    this.#world.counters.add(ASKED)
    if (force) this.#world.counters.add(FORCED)
    if (this.#betweenSteps.chance(0.5)) this.#rollBackUnnotified(asked)
    const code = await asked.change({ kind: 'upgrade' }, force)
    this.#world.counters.add(`level: ${code ?? 'done'}`)
  }

  /** A member that knows the level hears nothing of the rise, and comes back with the earlier program. */
  #rollBackUnnotified(asked: SimulatedReplica): void {
    const { counters, members, network, time } = this.#world
    const mayRollBack = (one: SimulatedReplica) => one.ready && one.binary === LATER && one.mayRollBack && !one.away
    const [member] = members.filter((one) => one !== asked && mayRollBack(one))
    // Otherwise the rise is refused before its first step.
    if (member === undefined || asked.runner?.upgrade.lacking.length !== 0) return
    const { run, memberId } = member
    const others = members.filter((one) => one !== member).map((one) => one.memberId)
    for (const other of others) network.cut(other, memberId, 'silent')
    time.after(UNHEARD_MS, () => {
      if (!this.#world.healed && member.run === run && mayRollBack(member)) {
        counters.add('programs that go back between the two steps')
        this.#restart(member, EARLIER)
      }
      // Not before: the process would get what has waited.
      for (const other of others) network.heal(other, memberId)
    })
  }

  /** No member of the epoch before the rise can go back; by force f of them can. */
  #onUpgraded(before: Membership): void {
    const { counters, replicas } = this.#world
    const free = replicas.filter(
      (one) => one.isIn(before) && one.kept.every(({ requiredVersion: level }) => supports(EARLIER, level)),
    )
    if (free.length <= (counters.get(FORCED) > 0 ? before.quorums.crashes : 0)) return
    this.#world.fail(new Violation('Epochs', `the level has risen, and ${free.map(({ id }) => id)} can still go back`))
  }
}

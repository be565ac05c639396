import { type ClusterVersion, FORMAT_VERSION, serves, supports } from '../../../../src/core/protocol/cluster-version.ts'
import type { Membership } from '../../../../src/core/protocol/membership.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import { type Options, stream } from '../options.ts'

/**
 * Members run binaries of two versions, and the cluster version is raised to that of the later one. Both are the
 * working tree, and differ in the version that they announce; test/system/upgrade runs real ones.
 */
export interface UpgradeOptions {
  /** The average time between two actions of the operator. */
  readonly everyMs: number
  /** See `EpochRunnerOptions.upgradeAfterMs`. */
  readonly afterMs: number
  /** Replicas are restarted all the time. Otherwise the operator waits until the cluster is ready for the upgrade. */
  readonly restartsOften?: boolean
  /** A member is rolled back during every attempt to finalize the upgrade, instead of half of them. */
  readonly interrupts?: boolean
  /** This replica lets the upgrade be finalized only at the operator's request. */
  readonly never?: number
  /**
   * The format of the earlier binary, in which the cluster starts; by default that of the previous release. With an
   * older one, the two binaries do not connect, and the later one serves only after it has raised the format.
   */
  readonly fromFormat?: number | undefined
}

/** The cluster versions of the two binaries. Records, footprints and hashes differ between them (list-machine.ts). */
export interface Binaries {
  /** The initial members run this binary. */
  readonly earlier: ClusterVersion
  readonly later: ClusterVersion
}

export function binariesOf({ upgrades }: Options): Binaries {
  const format = upgrades === undefined ? FORMAT_VERSION : (upgrades.fromFormat ?? FORMAT_VERSION - 1)
  return { earlier: { format, machine: 0 }, later: { format: FORMAT_VERSION, machine: 1 } }
}

/** The timeout of the final upgrade. It is long because a bootstrap, a catch-up or a join comes first. */
const UPGRADE_MS = 60_000

/** How long a member receives nothing before it is rolled back. */
const UNHEARD_MS = 20

/** How long the operator waits for a member before forcing the upgrade from an old format. */
const LOST_MS = 5000

/** Counts the requests to finalize the upgrade. */
const ASKED = 'upgrades requested'

/** After a forced upgrade, members may stop as `outdated`: the cluster does not wait for them. */
export const FORCED = 'upgrades forced'

/** Simulates an operator who restarts replicas with either binary, and finalizes the upgrade. */
export class Upgrades {
  readonly #world: World
  readonly #earlier: ClusterVersion
  readonly #later: ClusterVersion
  readonly #random
  readonly #betweenSteps

  constructor(world: World) {
    this.#world = world
    this.#earlier = world.binaries.earlier
    this.#later = world.binaries.later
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
   * A replica that an upgrade left behind, or that was removed before it, learns of that only with the later binary. A
   * requested upgrade may still be in progress.
   */
  bringBack(): void {
    if (this.#world.counters.get(ASKED) > 0 || this.#skips) this.#upgradeAll()
    if (this.#skips) this.#forceLater()
  }

  get #skips(): boolean {
    return !serves(this.#later, this.#earlier)
  }

  /** A cluster that has lost a member does not leave an old format by itself. */
  #forceLater(): void {
    const { counters, time } = this.#world
    time.after(LOST_MS, () => {
      const asked = this.#world.members.find(({ runner }) => runner?.notReady?.kind === 'old format')
      if (asked?.runner?.upgrade.lacking.length) {
        counters.add(FORCED)
        void asked.change({ kind: 'upgrade' }, true)
      }
      if (!this.#world.members.some(({ ready }) => ready)) this.#forceLater()
    })
  }

  #upgradeAll(): void {
    for (const replica of this.#world.replicas) {
      if (replica.up && replica.binary === this.#earlier) this.#restart(replica, this.#later)
    }
  }

  /**
   * After the faults, the operator completes the upgrade: all get the later binary, and the cluster version is raised.
   */
  async end(): Promise<void> {
    const world = this.#world
    if (world.options.upgrades === undefined || world.failure !== null) return
    this.#upgradeAll()
    for (const endMs = world.time.now + UPGRADE_MS; world.time.now < endMs;) {
      await world.until(() => world.isAtRest(), UPGRADE_MS)
      const [asked] = world.members.filter(({ ready }) => ready)
      let code: string | null | undefined
      void asked?.change({ kind: 'upgrade' }).then((response) => {
        code = response
      })
      // A change that was still in progress may remove the replica: then it exits without a response.
      await world.until(() => code !== undefined || asked?.up === false, UPGRADE_MS)
      if (code === null) await world.until(() => world.isAtRest(), UPGRADE_MS)
      if (code === null || world.failure !== null) return
    }
    throw new Violation('Liveness', `the cluster version is not raised: ${world.state}`)
  }

  #act({ restartsOften = false }: UpgradeOptions): void {
    const own = this.#world.replicas.filter(({ away, run }) => !away && run?.boot.kind === 'own')
    const [earlier, later] = [this.#earlier, this.#later].map((binary) =>
      own.filter((one) => one.binary === binary),
    ) as [SimulatedReplica[], SimulatedReplica[]]
    const asked = later.filter(({ ready }) => ready)
    if (earlier.length > 0 && this.#skips) for (const replica of earlier) this.#restart(replica, this.#later)
    else if (earlier.length > 0 && this.#random.chance(0.7)) this.#restart(this.#random.pick(earlier), this.#later)
    else if (asked.length > 0 && this.#random.chance(0.8)) void this.#finalize(this.#random.pick(asked))
    else if (later.length > 0 && (restartsOften || this.#random.chance(0.1))) {
      this.#restart(this.#random.pick(later), this.#earlier)
    }
  }

  #restart(replica: SimulatedReplica, binary: ClusterVersion): void {
    // The directory may need the later binary by now.
    if (binary === this.#earlier && !replica.mayRollBack)
      return this.#world.counters.add('binaries that cannot roll back')
    replica.crash()
    replica.binary = binary
    replica.start()
    this.#world.counters.add(binary === this.#later ? 'upgraded binaries' : 'binaries that roll back')
  }

  /** Finalizes the upgrade. After that, all other replicas need the later binary to return. */
  async #finalize(asked: SimulatedReplica): Promise<void> {
    const force = this.#random.chance(0.2)
    this.#world.counters.add(ASKED)
    if (force) this.#world.counters.add(FORCED)
    if (this.#betweenSteps.chance(0.5) || this.#world.options.upgrades?.interrupts) this.#rollBackUnnotified(asked)
    const code = await asked.change({ kind: 'upgrade' }, force)
    this.#world.counters.add(`upgrade: ${code ?? 'done'}`)
  }

  /** A member that supports the new version misses the upgrade, and restarts with the earlier binary. */
  #rollBackUnnotified(asked: SimulatedReplica): void {
    const { counters, members, network, time } = this.#world
    const mayRollBack = (one: SimulatedReplica) =>
      one.ready && one.binary === this.#later && one.mayRollBack && !one.away
    const [member] = members.filter((one) => one !== asked && mayRollBack(one))
    // Otherwise the upgrade is refused before its first step.
    if (member === undefined || asked.runner?.upgrade.lacking.length !== 0) return
    const { run, memberId } = member
    const others = members.filter((one) => one !== member).map((one) => one.memberId)
    for (const other of others) network.cut(other, memberId, 'silent')
    time.after(UNHEARD_MS, () => {
      if (!this.#world.healed && member.run === run && mayRollBack(member)) {
        counters.add('binaries that roll back between the two steps')
        this.#restart(member, this.#earlier)
      }
      // The links are healed only now, or the process would receive the queued messages.
      for (const other of others) network.heal(other, memberId)
    })
  }

  /** Checks that no member of the epoch before the upgrade can roll back; after a forced upgrade f of them can. */
  #onUpgraded(before: Membership): void {
    const { counters, replicas } = this.#world
    if (!serves(this.#later, before.clusterVersion)) counters.add('upgrades from a format that is not served')
    const free = replicas.filter(
      (one) => one.isIn(before) && one.kept.every(({ requiredVersion: level }) => supports(this.#earlier, level)),
    )
    if (free.length <= (counters.get(FORCED) > 0 ? before.quorums.crashes : 0)) return
    this.#world.fail(new Violation('Epochs', `the cluster is upgraded, but ${free.map(({ id }) => id)} can roll back`))
  }
}

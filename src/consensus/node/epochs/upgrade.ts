import { EpaxosError, ErrorCode } from '../../errors.ts'
import {
  type ClusterVersion,
  clusterVersionText,
  isSameClusterVersion,
  maxClusterVersion,
  supports,
} from '../../protocol/cluster-version.ts'
import type { MemberInfo, Membership } from '../../protocol/membership.ts'
import type { Clock } from '../clock.ts'
import type { Logger } from '../logger.ts'
import { isSuperseded } from '../member/epoch-end.ts'

/** What a program must know to open the data directory of this replica. */
export interface RequiredVersion {
  readonly level: ClusterVersion
  /**
   * From now on, also after a crash, it must know this level, too; and only this one if the replica `joins`, whatever
   * it needed to found a cluster. Rejects with an `EpaxosError`.
   */
  raiseVersion(version: ClusterVersion, joins?: boolean): Promise<void>
}

export interface UpgradeOptions {
  readonly members: () => Membership
  /** The id of this replica, and the highest level that its program knows. */
  readonly id: () => number
  readonly known: ClusterVersion
  /** The highest level that the program of another member knows; null for one that this replica has not met. */
  readonly knownBy: (id: number) => ClusterVersion | null
  /** Whether a member lets the cluster rise without an operator. */
  readonly autoUpgrades: (id: number) => boolean
  readonly isUp: (id: number) => boolean
  /** Null if this replica may change the epoch; otherwise why not. */
  readonly notReady: () => string | null
  readonly needs: RequiredVersion
  /** Tells a member what the directory of this replica needs. */
  readonly notify: (id: number, version: ClusterVersion) => void
  /** All members run the same new program for so long before the cluster rises by itself. */
  readonly afterMs: number
  /** Begins the next epoch, with the same members at this level. */
  readonly upgradeTo: (version: ClusterVersion) => Promise<void>
  readonly clock: Clock
  readonly logger: Logger
}

const POLL_MS = 1000
const CONFIRM_POLL_MS = 25

/** Members write one small file, and answer. */
const CONFIRM_TIMEOUT_MS = 5000

/** After a rise by itself that did not come about. */
const RETRY_MS = 60_000

/**
 * How a cluster rises to a higher level (protocol.md §11, Levels). Somebody may say that its program knows the level,
 * and go back to the earlier program after that. So each member first writes down that its directory needs the new one,
 * and says so; only then a change of the members names the level.
 */
export class Upgrade {
  readonly #options: UpgradeOptions
  /** What the directories of other members need, as far as they have said it. It never falls. */
  readonly #needed = new Map<number, ClusterVersion>()
  /** Since when all members know a higher level, in ms; null if they do not. */
  #knownSinceMs: number | null = null
  #retryMs = 0
  #stop = () => {}

  constructor(options: UpgradeOptions) {
    this.#options = options
  }

  start(): void {
    this.#stop = this.#options.clock.every(POLL_MS, () => this.#poll())
  }

  stop(): void {
    this.#stop()
  }

  /** The highest level that a member which is up knows. */
  get highest(): ClusterVersion {
    const { members, known } = this.#options
    return maxClusterVersion([known, ...members().members.flatMap(({ id }) => this.#knownBy(id) ?? [])])
  }

  /**
   * Resolves when the next epoch has begun here, at the {@link highest} level; at once if the present one has it.
   * Rejects with an `EpaxosError`, and the cluster goes on at its level: `bad_change` if a member is away, runs an
   * older program, or does not write the level down; `not_ready`.
   *
   * @param force n − f members are enough; the others need the new program to come back. This one is never without it
   */
  async run(force: boolean): Promise<void> {
    const { members, known, notReady, clock, upgradeTo } = this.#options
    const reason = notReady()
    if (reason !== null) throw new EpaxosError(ErrorCode.notReady, reason)
    const { highest, lacking } = this
    const { clusterVersion: version, quorums } = members()
    if (isSameClusterVersion(highest, version)) return
    const mayLack = force && supports(known, highest) ? quorums.crashes : 0
    if (lacking.length > mayLack)
      throw incomplete(lacking, `must be up and run a binary that supports ${clusterVersionText(highest)}`)
    await this.#need(highest)
    const endMs = clock.now() + CONFIRM_TIMEOUT_MS
    // The members may change meanwhile.
    const silent = () => members().members.filter(({ id }) => !supports(this.#neededBy(id), highest))
    const isConfirmed = () => silent().length <= Math.min(lacking.length, members().quorums.crashes)
    while (!isConfirmed() && clock.now() < endMs) {
      await new Promise<void>((resolve) => clock.after(CONFIRM_POLL_MS, resolve))
    }
    if (!isConfirmed()) throw incomplete(silent(), `did not confirm ${clusterVersionText(highest)}`)
    await upgradeTo(highest)
  }

  /** The members that are away, or run a program without the {@link highest} level. */
  get lacking(): readonly MemberInfo[] {
    const { highest } = this
    const lacks = ({ id }: MemberInfo) => {
      const known = this.#knownBy(id)
      return known === null || !supports(known, highest)
    }
    return this.#options.members().members.filter(lacks)
  }

  /**
   * The directory of a member needs this level. Whoever knows it follows: the others wait for that. A joiner is told
   * again when it is a member.
   */
  onVersionNeeded(id: number, version: ClusterVersion): void {
    const { id: own, known, needs, logger } = this.#options
    if (own() < 0) return
    this.#needed.set(id, version)
    if (supports(needs.level, version) || !supports(known, version)) return
    this.#need(version).catch((error) =>
      logger.error({ error: (error as Error).message }, 'failed to record the required cluster version'),
    )
  }

  async #need(version: ClusterVersion): Promise<void> {
    const { needs, logger } = this.#options
    await needs.raiseVersion(version)
    logger.info(version, 'recorded the new cluster version; older binaries can no longer open the data directory')
    this.#notify()
  }

  #notify(): void {
    const { members, id: own, needs, notify } = this.#options
    for (const { id } of members().members) if (id !== own()) notify(id, needs.level)
  }

  #knownBy(id: number): ClusterVersion | null {
    const { id: own, known, knownBy, isUp } = this.#options
    if (id === own()) return known
    return isUp(id) ? knownBy(id) : null
  }

  #neededBy(id: number): ClusterVersion {
    const { id: own, needs, members } = this.#options
    return id === own() ? needs.level : (this.#needed.get(id) ?? members().clusterVersion)
  }

  #poll(): void {
    const { members, needs, notReady, autoUpgrades, afterMs, clock, logger } = this.#options
    if (notReady() !== null) return
    const { clusterVersion: version, members: all } = members()
    if (!isSameClusterVersion(needs.level, version)) this.#notify()
    const nowMs = clock.now()
    const { highest } = this
    const isHigher = !isSameClusterVersion(highest, version)
    const isUnanimous = this.lacking.length === 0 && all.every(({ id }) => autoUpgrades(id))
    if (!isHigher || !isUnanimous) this.#knownSinceMs = null
    else this.#knownSinceMs ??= nowMs
    if (this.#knownSinceMs === null || nowMs - this.#knownSinceMs < afterMs || nowMs < this.#retryMs) return
    this.#retryMs = nowMs + RETRY_MS
    logger.info(highest, 'starting an automatic upgrade: all members support a newer cluster version')
    this.run(false).catch((error) => {
      if (!isSuperseded(error)) logger.warn({ error: (error as Error).message }, 'automatic cluster upgrade failed')
    })
  }
}

function incomplete(members: readonly MemberInfo[], why: string): EpaxosError {
  const who = members.map(({ id, address }) => `replica ${id} (${address})`).join(', ')
  return new EpaxosError(ErrorCode.badChange, `${who} ${why}`)
}

import { memberWith } from '../../../../src/consensus/node/checkpoints/epoch-start.ts'
import type { Membership } from '../../../../src/core/protocol/membership.ts'
import { Violation } from '../checks/violation.ts'
import { type Directory, isSame } from '../cluster/directory.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'

/** The interval between two checks by the operator. */
const POLL_MS = 250

/** A bootstrap that cannot complete is restarted after this time. */
const TIMEOUT_MS = 1000

/**
 * What operators do with data directories, and the invariants for those (protocol.md §9). The bootstrap needs all
 * members, so a member that loses its disk early may make it impossible. Then nothing was ever acknowledged, and all
 * start again with empty disks. Once a directory has completed the bootstrap, the members are those that it has
 * recorded, and each replica gets back the disk that belongs to them.
 */
export class Operator {
  readonly #world: World
  /** The replicas that bootstrap the cluster. */
  readonly #initialMembers: readonly SimulatedReplica[]
  /** The members' incarnations by row, once some directory has completed the bootstrap. */
  #members: readonly Uint8Array[] | null = null
  #stuckSinceMs: number | null = null
  /** By receiver and row: the latest start of the row from which the receiver accepted a message. */
  readonly #heard = new Map<string, { readonly start: number; readonly run: number }>()

  constructor(world: World) {
    this.#world = world
    this.#initialMembers = [...world.replicas]
  }

  get isBootstrapped(): boolean {
    this.#detectBootstrap()
    return this.#members !== null
  }

  begin(): void {
    this.#world.time.after(POLL_MS, () => {
      this.#act()
      this.begin()
    })
  }

  /** The directory of a replica that its next start should use. */
  choose(replica: SimulatedReplica): Directory {
    this.#detectBootstrap()
    const members = this.#members
    const belongs = (directory: Directory) =>
      members === null ? this.#isMet(replica.id, directory) : isSame(members[replica.id], directory.incarnation)
    const found = replica.kept.findLast(belongs)
    if (found !== undefined || replica.id < this.#initialMembers.length) return found ?? replica.directory
    // A replica that joined later has one valid directory: its first, unless it was added with another one.
    const { epochs } = this.#world
    const latest = epochs.membersOf(epochs.latest) as Membership
    const taken = replica.kept.find(({ incarnation }) => memberWith(latest, incarnation) !== null)
    return taken ?? (replica.kept[0] as Directory)
  }

  /**
   * Whether every other member has recorded a start of the replica that is later than the given number. The member's
   * own directory counts, even while it runs on another disk. A replica that is just being added counts too: it may
   * join while a copy runs.
   */
  allKnowLater(replica: SimulatedReplica, start: number): boolean {
    const { members, replicas } = this.#world
    return replicas.every((other) => {
      const directory = this.choose(other).refresh()
      const isMember = directory.durableEpoch >= 0 || members.includes(other)
      if (other === replica || !other.mayComeBack || !isMember) return true
      return (directory.peers.get(replica.memberId)?.start.number ?? 0) > start
    })
  }

  /**
   * Called when a member accepts a message from a run. Checks that all members have recorded the sender's directory,
   * that each row has one such directory, and that an earlier start is not accepted after a later one.
   */
  accepts(receiver: number, row: number, directory: Directory, run: number): void {
    const start = directory.refresh().starts
    const key = `${receiver} ${row}`
    const before = this.#heard.get(key)
    if (before?.run === run) return
    if (before !== undefined && before.start >= start) {
      throw new Violation('Copies', `${receiver} accepts start ${start} of ${row} after start ${before.start}`)
    }
    this.#heard.set(key, { start, run })
    // Later epochs name the directories of their members. A replica that has lost its disk cannot bootstrap alone.
    if (this.#world.epochs.latest > 0 || directory.initialMember === null) return
    this.#detectBootstrap()
    if (this.#members === null)
      throw new Violation('Bootstrap', `${row} sends before any directory has completed the bootstrap`)
    if (!isSame(this.#members[row], directory.incarnation)) {
      throw new Violation('Bootstrap', `${row} sends from a directory that belongs to no member`)
    }
    for (const { id, kept } of this.#initialMembers) {
      const member = kept.filter(({ incarnation }) => isSame(this.#members?.[id], incarnation))
      if (id !== row && !member.some((other) => other.refresh().knows(row, directory.incarnation))) {
        throw new Violation('Bootstrap', `${row} sends, but ${id} has not recorded its incarnation`)
      }
    }
  }

  #act(): void {
    this.#detectBootstrap()
    for (const replica of this.#world.replicas) if (replica.gaveUp) replica.start()
    if (this.#members !== null) return this.#restoreDirectories()
    const isStuck = this.#isStuck()
    if (!isStuck) this.#stuckSinceMs = null
    else if (this.#stuckSinceMs === null) this.#stuckSinceMs = this.#world.time.now
    else if (this.#world.time.now >= this.#stuckSinceMs + TIMEOUT_MS) this.#bootstrapAgain()
  }

  #detectBootstrap(): void {
    if (this.#members !== null) return
    for (const { id, kept } of this.#initialMembers) {
      for (const directory of kept) {
        if (!directory.refresh().isBootstrapped) continue
        this.#members = this.#initialMembers.map((_, row) =>
          row === id ? directory.incarnation : (directory.peers.get(row)?.incarnation as Uint8Array),
        )
        return
      }
    }
  }

  #restoreDirectories(): void {
    for (const replica of this.#world.replicas) {
      if (!replica.away && this.choose(replica) !== replica.directory) replica.use(this.choose(replica))
    }
  }

  /** Whether some member has recorded another directory than the one that a replica has. */
  #isStuck(): boolean {
    if (this.#world.replicas.some(({ away }) => away)) return false
    return this.#world.replicas.some(({ directory }) =>
      this.#world.replicas.some((other) => {
        const known = directory.peers.get(other.id)
        return known !== undefined && !isSame(known.incarnation, other.directory.incarnation)
      }),
    )
  }

  #bootstrapAgain(): void {
    this.#stuckSinceMs = null
    this.#world.counters.add('bootstraps that never complete')
    this.#world.happened('bootstraps again')
    for (const replica of this.#world.replicas) replica.crash()
    for (const replica of this.#world.replicas) replica.bootstrapAgain()
  }

  #isMet(row: number, { incarnation }: Directory): boolean {
    return this.#world.replicas.some(
      ({ id, directory }) => id !== row && directory.met.has(row) && directory.knows(row, incarnation),
    )
  }
}

import { memberWith } from '../../src/consensus/node/checkpoints/epoch-start.ts'
import type { Membership } from '../../src/consensus/protocol/membership.ts'
import { type Directory, isSame } from './directory.ts'
import type { SimulatedReplica } from './simulated-replica.ts'
import { Violation } from './violation.ts'
import type { World } from './world.ts'

/** Between two looks. */
const POLL_MS = 250

/** A founding that cannot end begins again after this time. */
const TIMEOUT_MS = 1000

/**
 * What operators do with data directories, and what must hold for them (protocol.md §9). Founding needs all members, so
 * a member that loses its disk before may make it impossible. Then nothing was ever answered, and all begin again with
 * empty disks. Once a directory is founded, the members are those that it knows: the one of a replica's disks that
 * belongs to them comes back.
 */
export class Operator {
  readonly #world: World
  /** Those that found the cluster. */
  readonly #initialMembers: readonly SimulatedReplica[]
  /** The members' incarnations by row, once some directory is founded. */
  #members: readonly Uint8Array[] | null = null
  #stuckSinceMs: number | null = null
  /** By receiver and row: the latest start of the row from which the receiver took a message. */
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
    // One that joins has one true directory: its first, unless it was taken in with another one.
    const { epochs } = this.#world
    const latest = epochs.membersOf(epochs.latest) as Membership
    const taken = replica.kept.find(({ incarnation }) => memberWith(latest, incarnation) !== null)
    return taken ?? (replica.kept[0] as Directory)
  }

  /**
   * Whether every other member has recorded a start of the replica that is later than the given number. What counts is
   * the directory that belongs to the members: a member may be away, on a disk of another one. Who is just being taken
   * in may come while a copy is there.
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
   * A member takes a message of a life. Checks that everybody has recorded whose it is, that each row has one such
   * directory, and that the earlier of two starts is not heard after the later one.
   */
  accepts(receiver: number, row: number, directory: Directory, run: number): void {
    const start = directory.refresh().starts
    const key = `${receiver} ${row}`
    const before = this.#heard.get(key)
    if (before?.run === run) return
    if (before !== undefined && before.start >= start) {
      throw new Violation('Copies', `${receiver} hears start ${start} of ${row} after start ${before.start}`)
    }
    this.#heard.set(key, { start, run })
    // Later epochs name the directories of their members. Who has lost its disk founds a cluster only with others.
    if (this.#world.epochs.latest > 0 || directory.initialMember === null) return
    this.#detectBootstrap()
    if (this.#members === null) throw new Violation('Founding', `${row} speaks before any directory is founded`)
    if (!isSame(this.#members[row], directory.incarnation)) {
      throw new Violation('Founding', `${row} speaks with a directory that is none of the members'`)
    }
    for (const { id, kept } of this.#initialMembers) {
      const member = kept.filter(({ incarnation }) => isSame(this.#members?.[id], incarnation))
      if (id !== row && !member.some((other) => other.refresh().knows(row, directory.incarnation))) {
        throw new Violation('Founding', `${row} speaks, and ${id} has not written down its incarnation`)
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
    this.#world.counters.add('foundings that never end')
    this.#world.happened('begins again')
    for (const replica of this.#world.replicas) replica.crash()
    for (const replica of this.#world.replicas) replica.bootstrapAgain()
  }

  #isMet(row: number, { incarnation }: Directory): boolean {
    return this.#world.replicas.some(
      ({ id, directory }) => id !== row && directory.met.has(row) && directory.knows(row, incarnation),
    )
  }
}

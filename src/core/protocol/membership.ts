import { EpaxosError, ErrorCode } from '../base/errors.ts'
import { assert } from './assert.ts'
import { type ClusterVersion, isSameClusterVersion, OWN_CLUSTER_VERSION, supports } from './cluster-version.ts'
import { MAX_REPLICAS, type Quorums, quorums } from './quorums.ts'

/** The size of a member's incarnation, which is random so that it is unique and unguessable. */
export const INCARNATION_BYTES = 16

/** The highest epoch, and the highest id of a member: both are unsigned 32-bit numbers in messages. */
const MAX_UINT32 = 2 ** 32 - 1

/** The highest member id. It leaves room for `nextId`. */
export const MAX_MEMBER_ID = MAX_UINT32 - 1

/** One member of an epoch. */
export interface MemberInfo {
  /** The member's permanent id. No other replica gets it, in any epoch. */
  readonly id: number
  /** The `HOST:PORT` on which the member listens for its peers. */
  readonly address: string
  /** Identifies the member's data directory. Null in epoch 0, whose members learn it at bootstrap (protocol.md §9). */
  readonly incarnation: Uint8Array | null
}

/**
 * The members of an epoch, and the quorum sizes that follow from their number. Replicas with equal memberships count
 * the same votes, and read and write the same messages. Epochs share no instances and no quorums (protocol.md §11).
 */
export interface Membership {
  readonly epoch: number
  /**
   * The members by row. The **row** of a member is its index here; instances, vectors, votes and ballots refer to rows.
   * In epoch 0 ids and rows are equal; in later epochs they may differ.
   */
  readonly members: readonly MemberInfo[]
  /** The id of the next replica that joins. It is higher than every id that was ever used. */
  readonly nextId: number
  /**
   * Whether client writes are refused, so that a backup of this epoch is complete (protocol.md §11, Read-only epochs).
   */
  readonly isReadOnly: boolean
  /** The cluster version is never lower than that of the previous epoch. */
  readonly clusterVersion: ClusterVersion
  readonly quorums: Quorums
}

interface MembershipOptions {
  /** Default: the highest member id plus 1. */
  readonly nextId?: number
  /** Default: false. */
  readonly isReadOnly?: boolean
  /** Default: {@link OWN_CLUSTER_VERSION}. */
  readonly clusterVersion?: ClusterVersion
  /** See {@link quorums}. */
  readonly fastCrashes?: number | undefined
}

/**
 * Creates a membership. Throws a RangeError unless there are 1 to `MAX_REPLICAS` members; ids, addresses and
 * incarnations are unique; ids are below `nextId`; and incarnations are absent in epoch 0 and present in later epochs.
 */
export function membership(epoch: number, members: readonly MemberInfo[], options: MembershipOptions = {}): Membership {
  const {
    nextId = Math.max(...members.map(({ id }) => id)) + 1,
    isReadOnly = false,
    clusterVersion = OWN_CLUSTER_VERSION,
  } = options
  check(isUint32(epoch), `epoch must be an unsigned 32-bit integer, got ${epoch}`)
  const sizes = quorums(members.length, options.fastCrashes)
  check(isUint32(nextId), `next id must be an unsigned 32-bit integer, got ${nextId}`)
  for (const { id, address, incarnation } of members) {
    check(isUint32(id) && id < nextId, `id must be an integer below the next id ${nextId}, got ${id}`)
    check(address !== '', `replica ${id} has no address`)
    check((incarnation === null) === (epoch === 0), `replica ${id} must have an incarnation if and only if epoch > 0`)
    check(incarnation === null || isIncarnation(incarnation), `invalid incarnation of replica ${id}`)
  }
  check(isDistinct(members.map(({ id }) => id)), 'duplicate id')
  check(isDistinct(members.map(({ address }) => address)), 'duplicate address')
  const incarnations = members.flatMap(({ incarnation }) => (incarnation === null ? [] : [incarnation.join()]))
  check(isDistinct(incarnations), 'duplicate incarnation')
  return Object.freeze({
    epoch,
    members: Object.freeze([...members]),
    nextId,
    isReadOnly,
    clusterVersion,
    quorums: sizes,
  })
}

/**
 * Returns the membership that bootstraps a cluster: epoch 0, in which ids equal rows. Throws like {@link membership}.
 */
export function initialMembership(
  addresses: readonly string[],
  options: Pick<MembershipOptions, 'clusterVersion' | 'fastCrashes'> = {},
): Membership {
  const members = addresses.map((address, id) => ({ id, address, incarnation: null }))
  return membership(0, members, options)
}

/** The row of a member; -1 if no member has this id. */
export function rowOf({ members }: Membership, id: number): number {
  for (let row = 0; row < members.length; row++) if (members[row]?.id === id) return row
  return -1
}

/** Returns the address of each member, by id. */
export function addressesOf({ members }: Membership): ReadonlyMap<number, string> {
  return new Map(members.map(({ id, address }) => [id, address]))
}

/** Whether two memberships are of the same epoch, and have the same members in the same rows. */
export function isSameMembership(a: Membership, b: Membership): boolean {
  return (
    a.epoch === b.epoch &&
    a.nextId === b.nextId &&
    a.isReadOnly === b.isReadOnly &&
    isSameClusterVersion(a.clusterVersion, b.clusterVersion) &&
    a.quorums.fastCrashes === b.quorums.fastCrashes &&
    a.members.length === b.members.length &&
    a.members.every((member, row) => isSameMember(member, b.members[row] as MemberInfo))
  )
}

/** Whether both have the same members, in any epochs, which makes the later one a rollover (protocol.md §11). */
export function haveSameMembers(a: Membership, b: Membership): boolean {
  return a.members.map(({ id }) => id).join() === b.members.map(({ id }) => id).join()
}

function isSameMember(a: MemberInfo, b: MemberInfo): boolean {
  return a.id === b.id && a.address === b.address && a.incarnation?.join() === b.incarnation?.join()
}

/** Zeros stand for no incarnation in messages. */
function isIncarnation(bytes: Uint8Array): boolean {
  return bytes.length === INCARNATION_BYTES && bytes.some((byte) => byte !== 0)
}

function isUint32(value: number): boolean {
  return Number.isInteger(value) && value >= 0 && value <= MAX_UINT32
}

function isDistinct(values: readonly unknown[]): boolean {
  return new Set(values).size === values.length
}

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw new RangeError(`invalid membership: ${what}`)
}

/** A replica that is about to become a member, as it identified itself at its address. */
export interface Learner {
  readonly address: string
  /** 16 random bytes, generated when its data directory was created. */
  readonly incarnation: Uint8Array
}

/** A membership change. A replacement is a single step, so the cluster never shrinks in between (protocol.md §11). */
export type MembershipChange =
  | { readonly kind: 'add'; readonly learner: Learner }
  | { readonly kind: 'remove'; readonly id: number }
  | { readonly kind: 'replace'; readonly id: number; readonly learner: Learner }
  /** Keeps the members, and disables or enables client writes. */
  | { readonly kind: 'writes'; readonly isReadOnly: boolean }
  /** Keeps the members, and raises the cluster version. */
  | { readonly kind: 'upgrade'; readonly clusterVersion: ClusterVersion }

/** Returns the incarnation of a member, which the membership of epoch 0 does not contain. */
export type IncarnationOf = (member: MemberInfo) => Uint8Array

/**
 * Returns the membership of the next epoch. Remaining members keep their ids and their relative order; a learner gets
 * an id that was never used.
 *
 * Throws an `EpaxosError` with code `bad_change` if the member does not exist or is the last one, if there would be too
 * many members, or if the learner is already a member or has the address of a remaining one.
 */
export function applyChange(
  current: Membership,
  change: MembershipChange,
  incarnationOf: IncarnationOf = ({ incarnation }) => incarnation as Uint8Array,
): Membership {
  if (change.kind === 'writes' || change.kind === 'upgrade') return rolledOver(current, incarnationOf, change)
  const { isReadOnly, clusterVersion } = current
  const removedRow = change.kind === 'add' ? -1 : requireRow(current, change.id)
  const members = membersOf(current, incarnationOf)
  if (change.kind === 'remove') {
    if (members.length === 1) throw refused(`cannot remove replica ${change.id}: it is the last member`)
    members.splice(removedRow, 1)
    return membership(current.epoch + 1, members, { nextId: current.nextId, isReadOnly, clusterVersion })
  }
  const { address, incarnation } = change.learner
  const same = members.find((member) => isSameDirectory(member, incarnation))
  if (same !== undefined) throw refused(`the replica at ${address} is already a member: replica ${same.id}`)
  const addressOwner = members.find((member, row) => row !== removedRow && member.address === address)
  if (addressOwner !== undefined) throw refused(`address ${address} is in use by replica ${addressOwner.id}`)
  const joined = { id: current.nextId, address, incarnation }
  if (change.kind === 'replace') members[removedRow] = joined
  else if (members.length === MAX_REPLICAS) throw refused(`a cluster has at most ${MAX_REPLICAS} members`)
  else members.push(joined)
  return membership(current.epoch + 1, members, { nextId: current.nextId + 1, isReadOnly, clusterVersion })
}

/**
 * Returns the next epoch with the same members. That discards the backlog of the current epoch without removing the
 * member that caused it (protocol.md §11, Rollover).
 */
export function rolledOver(
  current: Membership,
  incarnationOf: IncarnationOf,
  {
    isReadOnly = current.isReadOnly,
    clusterVersion = current.clusterVersion,
  }: Partial<Pick<Membership, 'isReadOnly' | 'clusterVersion'>> = {},
): Membership {
  const { epoch, nextId } = current
  return membership(epoch + 1, membersOf(current, incarnationOf), { nextId, isReadOnly, clusterVersion })
}

/**
 * Whether `next` may follow `current`. Every replica checks this when a Reconfigure executes, with the same result. No
 * removed member returns and no id is reused. A second change in one epoch is void, because the first ended the epoch.
 */
export function mayFollow(current: Membership, next: Membership): boolean {
  // A change uses at most one id, so a faulty peer cannot exhaust them.
  const isNextId = next.nextId === current.nextId || next.nextId === current.nextId + 1
  if (next.epoch !== current.epoch + 1 || !isNextId || !supports(next.clusterVersion, current.clusterVersion))
    return false
  return next.members.every(({ id, incarnation }) => {
    const hasIncarnation = (member: MemberInfo) => isSameDirectory(member, incarnation)
    const known = current.members[rowOf(current, id)]
    if (known === undefined) return id >= current.nextId && !current.members.some(hasIncarnation)
    return known.incarnation === null || hasIncarnation(known)
  })
}

/**
 * Whether the members that are up form a quorum. A change that fails this check is refused unless it is forced, because
 * the cluster would be unavailable until more members come up.
 */
export function hasQuorumUp({ members, quorums }: Membership, isUp: (member: MemberInfo) => boolean): boolean {
  return members.filter(isUp).length >= quorums.slow
}

function membersOf({ members }: Membership, incarnationOf: IncarnationOf): MemberInfo[] {
  return members.map((member) => ({ ...member, incarnation: incarnationOf(member) }))
}

function requireRow(current: Membership, id: number): number {
  const row = rowOf(current, id)
  if (row >= 0) return row
  const ids = current.members.map((member) => member.id).join(', ')
  throw refused(`member ${id} not found: the members are ${ids}`)
}

function isSameDirectory(member: MemberInfo, incarnation: Uint8Array | null): boolean {
  return member.incarnation !== null && member.incarnation.join() === incarnation?.join()
}

function refused(why: string): EpaxosError {
  return new EpaxosError(ErrorCode.badChange, why)
}

/** How the epoch of a peer relates to that of this replica. */
type EpochRelation =
  /** Both are in the same epoch, so the peer's messages count. */
  | 'present'
  /** The peer is still in an earlier epoch. It gets a checkpoint, and counts in no quorum. */
  | 'past'
  /** This replica is behind, and needs a checkpoint of the later epoch. */
  | 'future'

/** @param present the epoch of this replica */
export function epochRelation(present: number, epoch: number): EpochRelation {
  if (epoch === present) return 'present'
  return epoch < present ? 'past' : 'future'
}

/**
 * The epoch rules of one member, as a state machine without time, disk or network (protocol.md §11):
 *
 * - The first valid Reconfigure that executes in an epoch closes it. After its component, nothing else of the epoch
 *   executes here, and all unexecuted instances are void. A later or invalid Reconfigure is itself void.
 * - The replica keeps voting in the closed epoch until the closing checkpoint is durable here, because others may need
 *   its votes to learn of the Reconfigure. It never votes there afterwards, because it has discarded its votes.
 * - A member of the next epoch votes there as soon as the closing checkpoint or a later one is durable here, whether it
 *   was written locally or fetched from a peer.
 * - A removed member serves the checkpoint until a quorum of the next epoch has one durably. Only then may it be shut
 *   down; otherwise acknowledged writes could be lost with it.
 */
export class Epochs {
  readonly #self: number
  #members: Membership
  #next: Membership | null = null
  /** The members of the current epoch that have a durable checkpoint of it. */
  #holders = new Set<number>()
  /** Whether some replica is known to be in a later epoch. */
  #isPast = false

  /**
   * @param members the membership of the latest durable checkpoint, or of epoch 0 if there is none
   * @param self the id of this replica
   */
  constructor(members: Membership, self: number) {
    this.#self = self
    this.#members = members
    this.#holders.add(self)
  }

  /** The membership of the current epoch, in which this replica votes if it is a member. */
  get members(): Membership {
    return this.#members
  }

  /** The row of this replica in the current epoch; -1 if it is no longer a member. */
  get row(): number {
    return rowOf(this.#members, this.#self)
  }

  /** The membership of the next epoch, from the Reconfigure until the closing checkpoint is durable; otherwise null. */
  get next(): Membership | null {
    return this.#next
  }

  /** Whether instances of the current epoch still execute here. */
  get isOpen(): boolean {
    return this.#next === null
  }

  /**
   * Handles an executed Reconfigure. Returns whether it closes the epoch; if not, it is void, and is reported as such.
   */
  executed(next: Membership): boolean {
    if (this.#next !== null || !mayFollow(this.#members, next)) return false
    this.#next = next
    return true
  }

  /**
   * Notes that a checkpoint is durable here: either the closing checkpoint of the current epoch, written locally or by
   * a peer, or a peer's checkpoint of any later epoch. Returns whether this replica enters a new epoch.
   */
  holds(members: Membership): boolean {
    if (members.epoch <= this.#members.epoch) return false
    const isOther = this.#next?.epoch === members.epoch && !isSameMembership(this.#next, members)
    assert(!isOther, 'an epoch has the same members everywhere', members.epoch)
    this.#members = members
    this.#next = null
    this.#holders = new Set([this.#self])
    this.#isPast = false
    return true
  }

  /** Notes that replica `id` is in this epoch, and so has a durable checkpoint of it or of a later one. */
  notePeerEpoch(id: number, epoch: number): void {
    // The end of the current epoch was decided by a quorum of its members, all of which have a checkpoint of it.
    if (epoch > this.#members.epoch) this.#isPast = true
    if (epoch >= this.#members.epoch && rowOf(this.#members, id) >= 0) this.#holders.add(id)
  }

  /** The members of the current epoch that have no checkpoint of it yet, as far as this replica knows. */
  get membersWithoutCheckpoint(): number[] {
    return this.#members.members.map(({ id }) => id).filter((id) => !this.#holders.has(id))
  }

  /** Whether this replica was removed and is no longer needed. */
  get mayLeave(): boolean {
    const { members, quorums } = this.#members
    return this.row < 0 && (this.#isPast || members.length - this.membersWithoutCheckpoint.length >= quorums.slow)
  }
}

import { EpaxosError, ErrorCode } from '../errors.ts'
import { assert } from './assert.ts'
import { type ClusterVersion, isSameClusterVersion, OWN_CLUSTER_VERSION, supports } from './cluster-version.ts'
import { MAX_REPLICAS, type Quorums, quorums } from './quorums.ts'

/** The incarnation of a member: random, so that nobody guesses it and no two are equal. */
export const INCARNATION_BYTES = 16

/** The highest epoch, and the highest id of a member: both are unsigned 32-bit numbers in messages. */
const MAX_UINT32 = 2 ** 32 - 1

/** The highest id of a member. There is always a next one. */
export const MAX_MEMBER_ID = MAX_UINT32 - 1

/** One member of an epoch. */
export interface MemberInfo {
  /** Its own for ever: no other replica gets this id, in any epoch. */
  readonly id: number
  /** Where it listens for the other members, `HOST:PORT`. */
  readonly address: string
  /** Names its data directory. Null in epoch 0: its members meet at the founding (protocol.md §9). */
  readonly incarnation: Uint8Array | null
}

/**
 * Who takes part in an epoch, and everything that follows from their number. Replicas with equal memberships count the
 * same votes, and read and write the same messages. Epochs share no instances and no quorums (protocol.md §11).
 */
export interface Membership {
  readonly epoch: number
  /**
   * By row. The **row** of a member is its position here: instances, vectors, votes and ballots name rows. In epoch 0
   * ids and rows are equal; in later epochs they differ.
   */
  readonly members: readonly MemberInfo[]
  /** The id of the next replica that joins: above every id that was ever used. */
  readonly nextId: number
  /** No client changes anything in this epoch, so a backup of it lacks nothing (protocol.md §11, Read-only epochs). */
  readonly isReadOnly: boolean
  /** Never lower than that of the epoch before. */
  readonly clusterVersion: ClusterVersion
  readonly quorums: Quorums
}

interface MembershipOptions {
  /** The smallest id above those of the members where absent. */
  readonly nextId?: number
  /** False where absent. */
  readonly isReadOnly?: boolean
  /** {@link OWN_CLUSTER_VERSION} where absent. */
  readonly clusterVersion?: ClusterVersion
  /** See {@link quorums}. */
  readonly fastCrashes?: number | undefined
}

/**
 * Makes a membership. Throws a RangeError unless there are 1 to `MAX_REPLICAS` members, ids, addresses and incarnations
 * occur once, ids are below `nextId`, and incarnations are absent in epoch 0 and known in every other one.
 */
export function membership(epoch: number, members: readonly MemberInfo[], options: MembershipOptions = {}): Membership {
  const {
    nextId = Math.max(...members.map(({ id }) => id)) + 1,
    isReadOnly = false,
    clusterVersion = OWN_CLUSTER_VERSION,
  } = options
  check(isUint32(epoch), `epoch ${epoch}`)
  const sizes = quorums(members.length, options.fastCrashes)
  check(isUint32(nextId), `next id ${nextId}`)
  for (const { id, address, incarnation } of members) {
    check(isUint32(id) && id < nextId, `id ${id}, the next one is ${nextId}`)
    check(address !== '', `replica ${id} has no address`)
    check((incarnation === null) === (epoch === 0), `the incarnation of replica ${id} in epoch ${epoch}`)
    check(incarnation === null || isIncarnation(incarnation), `the incarnation of replica ${id}`)
  }
  check(isDistinct(members.map(({ id }) => id)), 'an id occurs twice')
  check(isDistinct(members.map(({ address }) => address)), 'an address occurs twice')
  const incarnations = members.flatMap(({ incarnation }) => (incarnation === null ? [] : [incarnation.join()]))
  check(isDistinct(incarnations), 'an incarnation occurs twice')
  return Object.freeze({
    epoch,
    members: Object.freeze([...members]),
    nextId,
    isReadOnly,
    clusterVersion,
    quorums: sizes,
  })
}

/** The members that found a cluster: epoch 0, where ids are positions. Throws as {@link membership} does. */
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

/** Where each member listens, by its id. */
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

/** Whether both have the same members, in whichever epochs: the later one is a renewal (protocol.md §11). */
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
  if (!condition) throw new RangeError(`membership: ${what}`)
}

/** A replica that is to become a member, as it was found at its address. */
export interface Learner {
  readonly address: string
  /** 16 random bytes, made with its data directory. */
  readonly incarnation: Uint8Array
}

/** Replacing is one step: the cluster is never smaller in between (protocol.md §11). */
export type MembershipChange =
  | { readonly kind: 'add'; readonly learner: Learner }
  | { readonly kind: 'remove'; readonly id: number }
  | { readonly kind: 'replace'; readonly id: number; readonly learner: Learner }
  /** The same members take no writes of clients any more, or take them again. */
  | { readonly kind: 'writes'; readonly isReadOnly: boolean }
  /** The same members write and execute what this level has. */
  | { readonly kind: 'upgrade'; readonly clusterVersion: ClusterVersion }

/** Names the directory of a member: in epoch 0 its membership does not. */
export type IncarnationOf = (member: MemberInfo) => Uint8Array

/**
 * The membership after a change: that of the next epoch. Who stays keeps its id, and its place among those who stay; a
 * joiner gets an id that nobody ever had.
 *
 * Throws an `EpaxosError` with code `bad_change` for a change that cannot be: of a member that is not there, the
 * removal of the last one, more members than there may be, or a joiner that is a member already, or at the address of
 * one that stays.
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
    if (members.length === 1) throw refused(`replica ${change.id} is the last member: a cluster has at least one`)
    members.splice(removedRow, 1)
    return membership(current.epoch + 1, members, { nextId: current.nextId, isReadOnly, clusterVersion })
  }
  const { address, incarnation } = change.learner
  const same = members.find((member) => isSameDirectory(member, incarnation))
  if (same !== undefined) throw refused(`the replica at ${address} is a member already: replica ${same.id}`)
  const neighbour = members.find((member, row) => row !== removedRow && member.address === address)
  if (neighbour !== undefined) throw refused(`${address} is the address of replica ${neighbour.id}, which stays`)
  const joined = { id: current.nextId, address, incarnation }
  if (change.kind === 'replace') members[removedRow] = joined
  else if (members.length === MAX_REPLICAS) throw refused(`a cluster has at most ${MAX_REPLICAS} members`)
  else members.push(joined)
  return membership(current.epoch + 1, members, { nextId: current.nextId + 1, isReadOnly, clusterVersion })
}

/**
 * The same members in the next epoch: what the present one has kept goes with it, and nobody loses the seat
 * (protocol.md §11, Renewal).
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
 * Whether `next` may follow `current`: what every replica checks when a Reconfigure executes, with the same outcome.
 * Nobody comes back, or gets the id of somebody else; a second change in one epoch is void, because the first one ended
 * it.
 */
export function mayFollow(current: Membership, next: Membership): boolean {
  // One id at most is used by a change, so nobody can use them all up.
  const isNextId = next.nextId === current.nextId || next.nextId === current.nextId + 1
  if (next.epoch !== current.epoch + 1 || !isNextId || !supports(next.clusterVersion, current.clusterVersion))
    return false
  return next.members.every(({ id, incarnation }) => {
    const isIts = (member: MemberInfo) => isSameDirectory(member, incarnation)
    const known = current.members[rowOf(current, id)]
    if (known === undefined) return id >= current.nextId && !current.members.some(isIts)
    return known.incarnation === null || isIts(known)
  })
}

/**
 * Whether the members that are up could decide anything at once. A change without this is refused unless it is forced:
 * the cluster would stand still until others come.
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
  throw refused(`no member has the id ${id}: the members are ${ids}`)
}

function isSameDirectory(member: MemberInfo, incarnation: Uint8Array | null): boolean {
  return member.incarnation !== null && member.incarnation.join() === incarnation?.join()
}

function refused(why: string): EpaxosError {
  return new EpaxosError(ErrorCode.badChange, why)
}

/** How the epoch of a peer compares with that of a replica. */
type EpochRelation =
  /** Both are in the same epoch: what the peer says counts. */
  | 'present'
  /** The peer has not left its epoch yet: it gets a checkpoint, and counts in no quorum. */
  | 'past'
  /** This replica is behind: it needs a checkpoint of the later epoch. */
  | 'future'

/** @param present the epoch of the replica that meets the peer */
export function epochRelation(present: number, epoch: number): EpochRelation {
  if (epoch === present) return 'present'
  return epoch < present ? 'past' : 'future'
}

/**
 * The rules of epochs at one member, as a state machine without time, disk or network (protocol.md §11):
 *
 * - The first Reconfigure that executes in an epoch, and may follow it, closes the epoch: after its component nothing
 *   of the epoch executes here any more, and whatever has not executed is void. A later one, or one that may not
 *   follow, is void itself.
 * - The replica goes on voting in the closed epoch until the closing checkpoint is durable here: others may need its
 *   votes to learn of the Reconfigure. From then on it never votes there again, because its votes of that epoch are
 *   forgotten.
 * - A member of the next epoch votes there as soon as the closing checkpoint, or a later one, is durable here: made
 *   here or taken from a peer.
 * - A removed member serves the checkpoint until a quorum of the next epoch holds one durably; only then may it be
 *   switched off. Otherwise all that was answered could be lost with it.
 */
export class Epochs {
  readonly #self: number
  #members: Membership
  #next: Membership | null = null
  /** Members of the present epoch that hold a checkpoint of it durably. */
  #holders = new Set<number>()
  /** Somebody is in a later epoch. */
  #isPast = false

  /** `members`: of the epoch of the latest durable checkpoint; of epoch 0 without one. `self`: this replica's id. */
  constructor(members: Membership, self: number) {
    this.#self = self
    this.#members = members
    this.#holders.add(self)
  }

  /** The members of the present epoch: the one in which this replica votes, if it is among them. */
  get members(): Membership {
    return this.#members
  }

  /** The row of this replica in the present epoch; -1 if it is no member any more. */
  get row(): number {
    return rowOf(this.#members, this.#self)
  }

  /** The members of the next epoch, from the Reconfigure on until the closing checkpoint is durable; otherwise null. */
  get next(): Membership | null {
    return this.#next
  }

  /** Whether instances of the present epoch still execute here. */
  get isOpen(): boolean {
    return this.#next === null
  }

  /** A Reconfigure executes: returns whether it closes the epoch. Otherwise it is void, and its operator is told so. */
  executed(next: Membership): boolean {
    if (this.#next !== null || !mayFollow(this.#members, next)) return false
    this.#next = next
    return true
  }

  /**
   * A checkpoint is durable here: the closing checkpoint of the present epoch, made here or by a peer, or a checkpoint
   * of any later epoch, which a peer made. Returns whether a new epoch begins here.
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

  /** A replica has shown that it is in this epoch: it holds a checkpoint of it, or of a later one, durably. */
  heard(id: number, epoch: number): void {
    // The end of the present epoch was decided by a quorum of its members, who hold a checkpoint of it.
    if (epoch > this.#members.epoch) this.#isPast = true
    if (epoch >= this.#members.epoch && rowOf(this.#members, id) >= 0) this.#holders.add(id)
  }

  /** Members of the present epoch that do not hold a checkpoint of it yet, as far as this replica knows. */
  get membersWithoutCheckpoint(): number[] {
    return this.#members.members.map(({ id }) => id).filter((id) => !this.#holders.has(id))
  }

  /** Whether this replica was removed, and is not needed any more. */
  get mayLeave(): boolean {
    const { members, quorums } = this.#members
    return this.row < 0 && (this.#isPast || members.length - this.membersWithoutCheckpoint.length >= quorums.slow)
  }
}

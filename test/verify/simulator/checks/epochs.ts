import type { ChangeRequest } from '../../../../src/consensus/node/base/requests.ts'
import { memberWith } from '../../../../src/consensus/node/checkpoints/epoch-start.ts'
import type { Claim } from '../../../../src/consensus/transport/transport.ts'
import type { Lanes } from '../../../../src/core/base/chunks.ts'
import { isSameClusterVersion } from '../../../../src/core/protocol/cluster-version.ts'
import { haveSameMembers, isSameMembership, type Membership, rowOf } from '../../../../src/core/protocol/membership.ts'
import { type AnyMessage, MessageType } from '../../../../src/core/protocol/messages.ts'
import { Counters } from '../counters.ts'
import { Watcher } from '../observers/watcher.ts'

/** The messages by which a replica takes part in decisions. None of them may rely on discarded votes. */
const VOTES: ReadonlySet<number> = new Set([
  MessageType.preAccept,
  MessageType.preAcceptOk,
  MessageType.accept,
  MessageType.acceptOk,
  MessageType.recover,
  MessageType.recoverOk,
  MessageType.validate,
  MessageType.validateOk,
  MessageType.probeOk,
])

/** The epochs of a data directory. */
export interface DirectoryEpochs {
  readonly incarnation: Uint8Array
  /** The id of an initial member; otherwise null. */
  readonly initialMember: number | null
  /** The epoch of the newest complete checkpoint. */
  durableEpoch: number
  /** The latest epoch that a process on this directory has reached. */
  epoch: number
}

/** Counts the epochs whose cluster version is higher than that of the previous one. */
export const UPGRADED = 'epochs of a higher cluster version'

/** The invariants of membership changes, checked while the simulation runs (protocol.md §11). */
export class Epochs {
  readonly counters: Counters
  /** The latest epoch that has started anywhere. */
  latest = 0
  /** The hash of the data at the end of each epoch. */
  readonly #closingData = new Map<number, string>()
  /** Some keys may expire. */
  hasTtls = false
  /** Called with the members of an epoch when the next one has a higher cluster version. */
  onUpgraded: (before: Membership) => void = () => {}
  readonly #fail: (what: string) => void
  readonly #directories = new Map<string, DirectoryEpochs>()
  readonly #memberships = new Map<number, Membership>()
  /** By the epoch that they would start: whether the proposed changes are rollovers. */
  readonly #proposals = new Map<number, Set<boolean>>()
  /** By epoch: the state with which it ended. */
  readonly #closings = new Map<number, string>()
  /** The start nonces of replicas that no member may admit. */
  readonly #foreignReplicas = new Set<string>()
  /** By replica name and peer directory: the highest start number that the replica has admitted. */
  readonly #met = new Map<string, number>()
  /** The watchers, by epoch. */
  readonly #watchers = new Map<number, Watcher>()

  /** @param fail called with a description of the violation */
  constructor(fail: (what: string) => void, counters = new Counters()) {
    this.#fail = fail
    this.counters = counters
  }

  /** Returns the watcher of the instances of one epoch. */
  watcher({ epoch, quorums }: Membership): Watcher {
    const known = this.#watchers.get(epoch)
    if (known !== undefined) return known
    const watcher = new Watcher(quorums.replicas)
    this.#watchers.set(epoch, watcher)
    return watcher
  }

  /** The watchers of all epochs that have started anywhere. */
  get watchers(): readonly Watcher[] {
    return [...this.#watchers.values()]
  }

  add(directory: DirectoryEpochs): void {
    this.#directories.set(hex(directory.incarnation), directory)
  }

  /** Called when every disk of the cluster is lost, and a new cluster starts. */
  begin(): void {
    this.#watchers.clear()
  }

  /** Returns the members of an epoch, if it has started anywhere. */
  membersOf(epoch: number): Membership | null {
    return this.#memberships.get(epoch) ?? null
  }

  /** Whether the previous epoch has the same members. */
  isRollover(members: Membership): boolean {
    const before = this.#memberships.get(members.epoch - 1)
    return before !== undefined && haveSameMembers(before, members)
  }

  /** Called when a member proposes the next epoch. Returns whether it is a rollover. */
  proposed(next: Membership): boolean {
    const isRollover = this.isRollover(next)
    const proposals = this.#proposals.get(next.epoch) ?? new Set()
    this.#proposals.set(next.epoch, proposals.add(isRollover))
    if (proposals.size > 1) this.counters.add('a rollover while another change is proposed')
    return isRollover
  }

  /** A replica knows these members, from a process or a disk. */
  members(who: string, members: Membership): void {
    const known = this.#memberships.get(members.epoch)
    this.latest = Math.max(this.latest, members.epoch)
    if (known === undefined) {
      const before = this.#memberships.get(members.epoch - 1)
      this.#memberships.set(members.epoch, members)
      if (before === undefined || isSameClusterVersion(before.clusterVersion, members.clusterVersion)) return
      this.counters.add(UPGRADED)
      this.onUpgraded(before)
    } else if (known !== members && !isSameMembership(known, members))
      this.#fail(`members: ${who} has others in epoch ${members.epoch}: ${idsOf(members)}, not ${idsOf(known)}`)
  }

  /** A process on the directory is in this epoch. */
  isIn(who: string, directory: DirectoryEpochs, epoch: number): void {
    if (epoch < directory.epoch) this.#fail(`epochs: ${who} goes back from ${directory.epoch} to ${epoch}`)
    if (directory.epoch >= 0 && epoch > directory.epoch + 1) this.counters.add('epochs jumped over')
    directory.epoch = Math.max(directory.epoch, epoch)
  }

  /**
   * Called when the closing checkpoint that this replica made of its own state is complete.
   * @param scripts the part of the hash that covers the script cache, to which read-only scripts add
   */
  closed(who: string, epoch: number, state: string, scripts?: Lanes): void {
    const data = dataOf(state, scripts)
    this.#closingData.set(epoch, data)
    const known = this.#closings.get(epoch)
    if (known === undefined) this.#closings.set(epoch, state)
    else if (known !== state) this.#fail(`closing: ${who} ends epoch ${epoch} with ${state}, another one with ${known}`)
    // Keys expire even in a read-only epoch.
    const before = this.#closingData.get(epoch - 1)
    const [members, earlier] = [this.#memberships.get(epoch), this.#memberships.get(epoch - 1)]
    if (before === undefined || this.hasTtls || members?.isReadOnly !== true) return
    // Another cluster version may have different hashes.
    if (earlier !== undefined && !isSameClusterVersion(earlier.clusterVersion, members.clusterVersion)) return
    if (data !== before) this.#fail(`read-only: epoch ${epoch} ends with ${data}, and began with ${before}`)
  }

  /** Checks a change that was requested in epoch `asked` and reported as done: a later epoch must reflect it. */
  changed(who: string, asked: number, change: ChangeRequest): void {
    const isDone = ({ epoch, members, isReadOnly }: Membership) => {
      if (change.kind === 'writes') return epoch >= asked && isReadOnly === change.isReadOnly
      if (change.kind === 'upgrade') return epoch >= asked
      const hasCome =
        change.kind === 'remove' ||
        members.some(({ address }) => address === change.address || change.address === undefined)
      return epoch > asked && hasCome && (change.kind === 'add' || !members.some(({ id }) => id === change.id))
    }
    if ([...this.#memberships.values()].some(isDone)) return
    this.#fail(`changes: ${who} did ${JSON.stringify(change)} after epoch ${asked}, but no later epoch reflects it`)
  }

  /** Called when a frame is sent. */
  sent(
    who: string,
    { durableEpoch }: DirectoryEpochs,
    id: number,
    epoch: number,
    messages: readonly AnyMessage[],
  ): void {
    const vote = messages.find(({ type }) => VOTES.has(type))
    if (vote === undefined) return
    const how = `${who} sends type ${vote.type} in epoch ${epoch}`
    if (epoch < durableEpoch) this.#fail(`closed epoch: ${how}, and its directory is in ${durableEpoch}`)
    if (epoch > durableEpoch) this.#fail(`not durable: ${how}, and its directory is in ${durableEpoch}`)
    const members = this.#memberships.get(epoch)
    if (members !== undefined && rowOf(members, id) < 0) this.#fail(`members: ${how}, and is not a member`)
  }

  /** Called when the replica exits because it was removed. */
  left(who: string, { incarnation, initialMember }: DirectoryEpochs): void {
    const isIts = (members: Membership) =>
      members.epoch === 0 ? initialMember !== null : memberWith(members, incarnation) !== null
    const memberships = [...this.#memberships.values()]
    const last = Math.max(0, ...memberships.filter(isIts).map(({ epoch }) => epoch))
    const isHeld = ({ epoch, members, quorums }: Membership) =>
      members.filter((member) => this.#holds(member.incarnation as Uint8Array, epoch)).length >= quorums.slow
    if (memberships.some((members) => members.epoch > last && isHeld(members))) return
    this.#fail(`leaving: ${who} leaves after epoch ${last}, and no quorum of a later one has a checkpoint of it`)
  }

  #holds(incarnation: Uint8Array, epoch: number): boolean {
    return (this.#directories.get(hex(incarnation))?.durableEpoch ?? -1) >= epoch
  }

  /** Records that no member may admit the start with this nonce. */
  foreignReplica(nonce: Uint8Array): void {
    this.#foreignReplicas.add(hex(nonce))
  }

  /**
   * A copy of a directory is detected only by replicas that have met a later start of that directory (protocol.md §9).
   * This relaxation hides what a copy does among the other replicas. A different directory is detected by all.
   */
  admits(who: string, epoch: number, { id, incarnation, start, replicas }: Claim): void {
    const members = this.#memberships.get(epoch)
    const isMember = members !== undefined && rowOf(members, id) >= 0
    const directory = `${who} ${hex(incarnation)}`
    const met = this.#met.get(directory) ?? 0
    const isOwn = this.#directories.has(hex(incarnation))
    if (!this.#foreignReplicas.has(hex(start.nonce))) {
      // Messages from another epoch are ignored, so nothing about their sender is recorded.
      if (isMember) this.#met.set(directory, Math.max(met, start.number))
    } else if ((isMember && met >= start.number) || (!isOwn && !this.#mayJoin(id, replicas))) {
      this.#fail(`foreign: ${who} admits a replica that claims to be ${id}`)
    }
  }

  /** Whether a replica that belongs to no cluster may have this id, because no member is known to have it. */
  #mayJoin(id: number, replicas: number): boolean {
    const isNamed = ({ epoch, members }: Membership) => epoch > 0 && members.some((member) => member.id === id)
    return replicas === 0 && ![...this.#memberships.values()].some(isNamed)
  }
}

/** Returns the state machine's part of a state hash, less the script cache; the rest covers the sessions. */
function dataOf(state: string, scripts?: Lanes): string {
  if (scripts === undefined) return state.slice(0, state.indexOf('-'))
  const lane = (at: number, less: number) => ((Number.parseInt(state.slice(at, at + 8), 16) - less) >>> 0).toString(16)
  return `${lane(0, scripts.hi)}:${lane(8, scripts.lo)}`
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}

function idsOf({ members }: Membership): string {
  return members.map(({ id }) => id).join()
}

import { epochOf } from '../../../core/codec/frame.ts'
import type { ClusterVersion } from '../../../core/protocol/cluster-version.ts'
import { epochRelation, rowOf } from '../../../core/protocol/membership.ts'
import {
  type CheckpointMessage,
  type LogMessage,
  MessageType,
  Refuses,
  type VersionRequired,
} from '../../../core/protocol/messages.ts'
import { isLearner, isOtherCluster } from '../../transport/handshake-rules.ts'
import type {
  Announcement,
  Claim,
  HandshakeState,
  Identity,
  MemberTransport,
  Refusal,
  Transport,
  TransportHandlers,
  Verdict,
} from '../../transport/transport.ts'
import type { Logger } from '../base/logger.ts'
import { memberWith } from '../checkpoints/epoch-start.ts'
import { Refusals } from '../identity/handshakes.ts'
import type { Member } from '../member/member.ts'
import type { JoinProcess } from './join-process.ts'
import { GUEST_EPOCH, isForeign, type OtherEpochLinks } from './other-epoch-links.ts'
import type { Reconfiguration } from './reconfiguration.ts'
import type { RemovedMember } from './removed-member.ts'
import type { Upgrade } from './upgrade.ts'

/** A live view of the current role and parts of a replica. */
export interface NodeView {
  readonly identity: Identity
  /** Null for a learner. */
  readonly member: Member | null
  /** Set once this replica has been removed. */
  readonly leaving: RemovedMember | null
  /** Set while this replica is a learner. */
  readonly joining: JoinProcess | null
  readonly otherEpochs: OtherEpochLinks | null
  readonly reconfiguration: Reconfiguration
  readonly upgrade: Upgrade
  /** Resolves when this replica has started the current epoch. */
  readonly beginning: Promise<void>
  readonly isClosing: boolean
}

export interface EpochLinksOptions {
  readonly current: NodeView
  readonly startNonce: Uint8Array
  readonly transport: Transport
  readonly logger: Logger
  /** Called when a peer has connected. */
  readonly linked: (peer: number, identity: Announcement) => void
  /** Called when a member of a bootstrapped cluster dials this replica, which is in no cluster, under the id `as`. */
  readonly known: (claim: Claim, as: number) => void
}

/**
 * The peer links of a replica across all epochs: admits peers and routes their frames. Frames from members of the same
 * epoch go to the {@link Member}; all other links are cross-epoch links.
 */
export class EpochLinks {
  readonly #options: EpochLinksOptions
  /** The handshake claims of dialled peers, by id. */
  readonly #claims = new Map<number, Claim>()
  /** The connected peers by id, and whether each is a member of the same epoch. */
  readonly #linked = new Map<number, boolean>()
  /** Members with durability "memory", by id. */
  readonly #memoryOnly = new Set<number>()
  /** The highest id under which each peer has dialled this non-member, keyed by cluster and peer. */
  readonly #dialledAs = new Map<string, number>()
  /** Ids that are in use in later epochs, and can therefore no longer be given to a learner. */
  readonly #taken = new Set<number>()
  /** The refusals that this replica has received while it is not a member. */
  readonly #refusals = new Refusals(0)

  constructor(options: EpochLinksOptions) {
    this.#options = options
  }

  /** The callbacks for the transport. */
  readonly handlers: TransportHandlers = {
    frame: (from, bytes) => this.#receive(from, bytes),
    receiving: (from) => this.#linked.get(from) === true && this.#options.current.member?.receiving(from),
    handshakeState: () => this.#handshakeState,
    admit: (peer, claim, dialled, as) => this.#admit(peer, claim, dialled, as),
    refused: (...refusal) => this.#refused(...refusal),
    up: (peer, identity) => this.#up(peer, identity),
    down: (peer) => this.#down(peer),
    dropped: (reason, what) => this.#options.current.member?.drops.add(reason, what),
  }

  /**
   * The transport of the {@link Member}. It sends only to peers in the same epoch: others would drop the frames, and
   * their links are needed for a checkpoint.
   */
  readonly ofMember: MemberTransport = {
    send: (peer, frame) => this.#linked.get(peer) === true && this.#options.transport.send(peer, frame),
    buffered: (peer) => this.#options.transport.buffered(peer),
    sendBulk: (peer, frame) => this.#linked.get(peer) === true && this.#options.transport.sendBulk(peer, frame),
    bulkInFlight: (peer) => this.#options.transport.bulkInFlight(peer),
    drop: (peer) => this.#options.transport.drop(peer),
  }

  /** Whether the peer is up, as far as this replica knows. */
  isUp(id: number): boolean {
    const { identity, member, leaving } = this.#options.current
    if (identity.members === null || member === null || leaving !== null) return this.#linked.has(id)
    const row = rowIn(member, id)
    return row >= 0 && member.core.peers.alive(row)
  }

  /** Which client requests a member refuses (one of `Refuses`), as far as this replica knows. */
  refusesOf(id: number): number {
    const { identity, member, leaving } = this.#options.current
    const row = identity.members === null || member === null ? -1 : rowIn(member, id)
    if (row >= 0 && member !== null && leaving === null) return member.core.refuses(row)
    return this.isUp(id) ? Refuses.nothing : Refuses.everything
  }

  /** The address that the peer reports for itself; null if unknown. */
  addressOf(id: number): string | null {
    return this.#claims.get(id)?.address ?? null
  }

  /** The highest cluster version that the peer supports; null if this replica has not dialled it. */
  knownBy(id: number): ClusterVersion | null {
    return this.#claims.get(id)?.known ?? null
  }

  /** See `Identity.autoUpgrade`. */
  autoUpgrade(id: number): boolean {
    return this.#claims.get(id)?.autoUpgrade ?? true
  }

  /** False for a peer that is known to have durability "memory". */
  isDurable(id: number): boolean {
    return !this.#memoryOnly.has(id)
  }

  /** Whether any peer is connected. */
  get isLinked(): boolean {
    return this.#linked.size > 0
  }

  /** Discards the handshake state when a new epoch starts: peers identify themselves again. */
  reset(): void {
    this.#claims.clear()
    this.#dialledAs.clear()
    this.#taken.clear()
  }

  get #handshakeState(): HandshakeState {
    const { leaving, member } = this.#options.current
    const current = leaving?.handshakeState ?? member?.handshakes.handshakeState
    if (current !== undefined) return current
    const start = { number: 1, nonce: this.#options.startNonce }
    return { start, earlier: new Uint8Array(0), journal: 0, clusterId: null, bootstrapped: false }
  }

  async #admit(peer: number, claim: Claim, dialled: boolean, as: number): Promise<Verdict> {
    await this.#options.current.beginning
    if (!dialled && isOtherCluster(this.#handshakeState, claim)) {
      this.#options.known(claim, as)
      // This replica may now abandon its bootstrap, which closes this link.
      await this.#options.current.beginning
      if (this.#isOutdated(`${claim.clusterId} ${peer}`, as)) return 'row'
    }
    const { identity } = this.#options.current
    const verdict = this.#expects(claim) ? 'yes' : await this.#judge(peer, claim, dialled)
    if (verdict !== 'yes') return verdict
    if (claim.epoch > (identity.members?.epoch ?? claim.epoch)) this.#taken.add(peer)
    // Another replica has become the member with this id; the learner's links would displace its links.
    else if (isLearner(claim) && this.#taken.has(peer)) return 'row'
    if (claim.durable === false) this.#memoryOnly.add(peer)
    if (dialled) {
      this.#claims.set(peer, claim)
      this.#refusals.welcomed(peer)
    } else if (this.#isGuest(claim)) this.#options.transport.dial(peer, claim.address, as)
    return verdict
  }

  /**
   * Whether the peer is a learner that this replica feeds. Once it is a member, it is checked like any other peer,
   * because it may be a copy of the directory from before.
   */
  #expects(claim: Claim): boolean {
    const { identity, leaving, reconfiguration } = this.#options.current
    if (!reconfiguration.expects(claim)) return false
    return leaving !== null || identity.members === null || memberWith(identity.members, claim.incarnation) === null
  }

  /**
   * Whether a peer dials a learner under the id of the member that the learner replaces, after it has already dialled
   * it for the change. The later link would displace the one over which the learner receives the state.
   */
  #isOutdated(peer: string, as: number): boolean {
    const highest = Math.max(as, this.#dialledAs.get(peer) ?? as)
    this.#dialledAs.set(peer, highest)
    return as < highest
  }

  #judge(peer: number, claim: Claim, dialled: boolean): Promise<Verdict> {
    const { leaving, member } = this.#options.current
    if (leaving !== null) return leaving.admit(peer, claim, dialled)
    if (member !== null) return member.handshakes.admit(peer, claim, dialled)
    // A learner trusts any peer that knows the secret: the checkpoint that it fetches must list it as a member.
    return Promise.resolve(claim.bootstrapped && claim.clusterId !== null ? 'yes' : 'foreign')
  }

  /** Whether a connecting replica would not otherwise be dialled. One of the two needs a checkpoint from the other. */
  #isGuest({ id, bootstrapped, address }: Claim): boolean {
    const { members } = this.#options.current.identity
    return address !== '' && bootstrapped && (members === null || rowOf(members, id) < 0)
  }

  #refused(peer: number, reason: Refusal, clusterId: string | null, details = ''): void {
    const { leaving, member } = this.#options.current
    if (member !== null && leaving === null) member.handshakes.refused(peer, reason, clusterId, details)
    else if (this.#refusals.refused(peer, reason, clusterId)) {
      this.#options.logger.info({ peer, reason, clusterId }, 'connection refused by peer')
    }
  }

  #up(peer: number, identity: Announcement): void {
    const { member, otherEpochs, joining, reconfiguration } = this.#options.current
    const isPeer = identity.replicas > 0 && this.#isMember(peer, identity.epoch)
    this.#linked.set(peer, isPeer)
    this.#options.linked(peer, identity)
    this.#options.logger.info({ peer, epoch: identity.epoch }, 'connected to peer')
    if (isPeer) return member?.linkUp(peer)
    otherEpochs?.up(peer, this.#claims.get(peer) as Claim)
    joining?.up(peer)
    reconfiguration.up(peer)
  }

  /** Whether `epoch` is the current epoch, and both this replica and the peer are members of it. */
  #isMember(peer: number, epoch: number): boolean {
    const { members, id } = this.#options.current.identity
    if (members === null || epochRelation(members.epoch, epoch) !== 'present') return false
    return rowOf(members, id) >= 0 && rowOf(members, peer) >= 0
  }

  #down(peer: number): void {
    const { member, otherEpochs, joining, isClosing } = this.#options.current
    this.#options.logger[isClosing ? 'info' : 'warn']({ peer }, 'disconnected from peer')
    if (this.#linked.get(peer)) member?.linkDown(peer)
    else {
      otherEpochs?.down(peer)
      joining?.down(peer)
    }
    this.#linked.delete(peer)
  }

  #receive(from: number, bytes: Uint8Array): boolean {
    if (epochOf(bytes) === GUEST_EPOCH) return this.#receiveGuest(from, bytes)
    const { identity, member } = this.#options.current
    if (member === null || identity.members === null || rowOf(identity.members, from) < 0) return true
    return member.receive(from, bytes)
  }

  #receiveGuest(from: number, bytes: Uint8Array): boolean {
    const { otherEpochs, member } = this.#options.current
    try {
      return otherEpochs?.receive(from, bytes) ?? true
    } catch (error) {
      if (!isForeign(error)) throw error
      member?.drops.add('malformed', `from replica ${from}: ${error.message}`)
      return true
    }
  }

  /** Dispatches a cross-epoch message; see `OtherEpochLinksOptions.heard`. */
  heard(from: number, message: CheckpointMessage | LogMessage | VersionRequired): void {
    const { identity, reconfiguration, upgrade, joining } = this.#options.current
    const { type, epoch } = message
    if (type === MessageType.versionRequired)
      return upgrade.onVersionNeeded(from, { format: message.format, machine: message.machine })
    if (type === MessageType.logAsk || type === MessageType.checkpointAsk) reconfiguration.onRequest(from, message)
    else if (type === MessageType.notYet && epoch === identity.members?.epoch) reconfiguration.postpone()
    else if (type !== MessageType.checkpointChunk) joining?.receive(from, message)
  }
}

/** The row of a replica in the core of a member. While an epoch starts, that is still the core of the previous one. */
function rowIn(member: Member, id: number): number {
  return rowOf(member.options.identity.members, id)
}

import type { ClusterVersion } from '../../protocol/cluster-version.ts'
import { epochRelation, rowOf } from '../../protocol/membership.ts'
import {
  type CheckpointMessage,
  type LogMessage,
  MessageType,
  Refuses,
  type VersionRequired,
} from '../../protocol/messages.ts'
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
import { memberWith } from '../checkpoints/epoch-start.ts'
import { Refusals } from '../identity/handshakes.ts'
import type { Logger } from '../logger.ts'
import type { Member } from '../member/member.ts'
import type { JoinProcess } from './join-process.ts'
import { isForeign, OtherEpochLinks } from './other-epoch-links.ts'
import type { Reconfiguration } from './reconfiguration.ts'
import type { RemovedMember } from './removed-member.ts'
import type { Upgrade } from './upgrade.ts'

/** What a replica is at present: a view that changes with it. */
export interface NodeView {
  readonly identity: Identity
  /** Null at a joiner. */
  readonly member: Member | null
  /** Of a replica that was removed. */
  readonly leaving: RemovedMember | null
  /** Of a joiner. */
  readonly joining: JoinProcess | null
  readonly otherEpochs: OtherEpochLinks | null
  readonly reconfiguration: Reconfiguration
  readonly upgrade: Upgrade
  /** Resolves when the present epoch has begun here. */
  readonly beginning: Promise<void>
  readonly isClosing: boolean
}

export interface EpochLinksOptions {
  readonly current: NodeView
  readonly startNonce: Uint8Array
  readonly transport: Transport
  readonly logger: Logger
  /** A peer can be sent to. */
  readonly linked: (peer: number, identity: Announcement) => void
  /** A member of a founded cluster dials this replica, which belongs to none, as the one with this id. */
  readonly known: (claim: Claim, as: number) => void
}

/**
 * The links of a replica over all epochs: who may link, and which of its parts hears whom. Members of the same epoch
 * talk to each other's {@link Member}; all others are links across epochs.
 */
export class EpochLinks {
  readonly #options: EpochLinksOptions
  /** What peers said when they were dialled, by id. */
  readonly #claims = new Map<number, Claim>()
  /** Peers that can be sent to, by id: whether as members of the same epoch. */
  readonly #linked = new Map<number, boolean>()
  /** Members with durability "memory", by id. */
  readonly #memoryOnly = new Set<number>()
  /** The highest id under which a peer has dialled this replica, which is no member, by cluster and peer. */
  readonly #dialledAs = new Map<string, number>()
  /** Ids that replicas have in later epochs: whoever is to join here gets none of them any more. */
  readonly #taken = new Set<number>()
  /** Of this replica, while it is no member. */
  readonly #refusals = new Refusals(0)

  constructor(options: EpochLinksOptions) {
    this.#options = options
  }

  /** For the transport. */
  readonly handlers: TransportHandlers = {
    frame: (from, bytes) => this.#receive(from, bytes),
    handshakeState: () => this.#handshakeState,
    admit: (peer, claim, dialled, as) => this.#admit(peer, claim, dialled, as),
    refused: (...refusal) => this.#refused(...refusal),
    up: (peer, identity) => this.#up(peer, identity),
    down: (peer) => this.#down(peer),
    dropped: (reason, what) => this.#options.current.member?.drops.add(reason, what),
  }

  /**
   * For the {@link Member}: a peer that is in another epoch would drop what the member sends, and its link has to carry
   * a checkpoint.
   */
  readonly ofMember: MemberTransport = {
    send: (peer, frame) => this.#linked.get(peer) === true && this.#options.transport.send(peer, frame),
    buffered: (peer) => this.#options.transport.buffered(peer),
    drop: (peer) => this.#options.transport.drop(peer),
  }

  /** Whether the peer is up, as far as this replica knows. */
  isUp(id: number): boolean {
    const { identity, member, leaving } = this.#options.current
    if (identity.members === null || member === null || leaving !== null) return this.#linked.has(id)
    const row = rowOf(identity.members, id)
    return row >= 0 && member.core.alive(row)
  }

  /** What a member refuses its clients, one of `Refuses`, as far as this replica knows. */
  refusesOf(id: number): number {
    const { identity, member, leaving } = this.#options.current
    const row = identity.members === null ? -1 : rowOf(identity.members, id)
    if (row >= 0 && member !== null && leaving === null) return member.core.refuses(row)
    return this.isUp(id) ? Refuses.nothing : Refuses.everything
  }

  /** Where the peer says that it listens; null if it is not known. */
  addressOf(id: number): string | null {
    return this.#claims.get(id)?.address ?? null
  }

  /** The highest level that the program of the peer knows; null if this replica has not dialled it. */
  knownBy(id: number): ClusterVersion | null {
    return this.#claims.get(id)?.known ?? null
  }

  /** See `Identity.autoUpgrade`. */
  autoUpgrade(id: number): boolean {
    return this.#claims.get(id)?.autoUpgrade ?? true
  }

  /** False for a peer with durability "memory", as far as that is known. */
  isDurable(id: number): boolean {
    return !this.#memoryOnly.has(id)
  }

  /** Whether any peer can be sent to. */
  get isLinked(): boolean {
    return this.#linked.size > 0
  }

  /** Another epoch begins: peers say anew who they are. */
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
      // It may give way, which ends this link.
      await this.#options.current.beginning
      if (this.#isOutdated(`${claim.clusterId} ${peer}`, as)) return 'row'
    }
    const { identity } = this.#options.current
    const verdict = this.#expects(claim) ? 'yes' : await this.#judge(peer, claim, dialled)
    if (verdict !== 'yes') return verdict
    if (claim.epoch > (identity.members?.epoch ?? claim.epoch)) this.#taken.add(peer)
    // Another one has become this member: links of the joiner would take the place of those of the member.
    else if (isLearner(claim) && this.#taken.has(peer)) return 'row'
    if (claim.durable === false) this.#memoryOnly.add(peer)
    if (dialled) {
      this.#claims.set(peer, claim)
      this.#refusals.welcomed(peer)
    } else if (this.#isGuest(claim)) this.#options.transport.dial(peer, claim.address, as)
    return verdict
  }

  /** A joiner that this replica feeds. Once it is a member it is judged like all: it may be a copy from before. */
  #expects(claim: Claim): boolean {
    const { identity, leaving, reconfiguration } = this.#options.current
    if (!reconfiguration.expects(claim)) return false
    return leaving !== null || identity.members === null || memberWith(identity.members, claim.incarnation) === null
  }

  /**
   * Whether a peer dials a joiner as the member whose place that takes, although it has dialled it for the change
   * already: the later link would replace the one by which the joiner gets the state.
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
    // A joiner believes whoever knows the secret: what it fetches must name it.
    return Promise.resolve(claim.bootstrapped && claim.clusterId !== null ? 'yes' : 'foreign')
  }

  /** Whether a replica that links would not be dialled otherwise: one of the two needs a checkpoint of the other. */
  #isGuest({ id, bootstrapped: founded, address }: Claim): boolean {
    const { members } = this.#options.current.identity
    return address !== '' && founded && (members === null || rowOf(members, id) < 0)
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

  /** Whether both are members of this epoch, and it is the present one. */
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
    if (OtherEpochLinks.isFor(bytes)) return this.#receiveGuest(from, bytes)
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

  /** Something between epochs that may be about what executes: `OtherEpochLinksOptions.heard`. */
  heard(from: number, message: CheckpointMessage | LogMessage | VersionRequired): void {
    const { identity, reconfiguration, upgrade, joining } = this.#options.current
    const { type, epoch } = message
    if (type === MessageType.versionRequired)
      return upgrade.onVersionNeeded(from, { format: message.format, machine: message.machine })
    if (type === MessageType.logAsk || type === MessageType.checkpointAsk) reconfiguration.cluster(from, message)
    else if (type === MessageType.notYet && epoch === identity.members?.epoch) reconfiguration.postpone()
    else if (type !== MessageType.checkpointChunk) joining?.receive(from, message)
  }
}

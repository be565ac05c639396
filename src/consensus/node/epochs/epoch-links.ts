import { epochOf } from '../../../core/codec/frame.ts'
import { epochRelation, rowOf } from '../../../core/protocol/membership.ts'
import {
  type CheckpointMessage,
  type LogMessage,
  MessageType,
  type VersionRequired,
} from '../../../core/protocol/messages.ts'
import { isLearner, isOtherCluster } from '../../transport/handshake-rules.ts'
import type {
  Announcement,
  Claim,
  HandshakeState,
  MemberTransport,
  Refusal,
  TransportHandlers,
  Verdict,
} from '../../transport/transport.ts'
import { guarded } from '../base/guard.ts'
import type { Listeners } from '../base/listeners.ts'
import { memberWith } from '../checkpoints/epoch-start.ts'
import { Refusals } from '../identity/handshakes.ts'
import { isForeign } from '../member/peer-frames.ts'
import type { ClusterView } from './cluster-view.ts'
import type { EpochRunnerOptions } from './epoch-runner-options.ts'
import type { NodeState } from './node-state.ts'
import { GUEST_EPOCH } from './other-epoch-links.ts'
import type { Reconfiguration } from './reconfiguration.ts'
import type { Upgrade } from './upgrade.ts'

export interface EpochLinksOptions extends Pick<EpochRunnerOptions, 'startNonce' | 'transport' | 'logger'> {
  readonly node: NodeState
  readonly cluster: ClusterView
  readonly reconfiguration: Reconfiguration
  readonly upgrade: Upgrade
  readonly listeners: Listeners
  readonly memoryLimit: { readonly ownBytes: number }
}

/**
 * The peer links of a replica across all epochs: admits peers and routes their frames. Frames from members of the same
 * epoch go to the {@link Member}; all other links are cross-epoch links.
 */
export class EpochLinks {
  readonly #options: EpochLinksOptions
  readonly #node: NodeState
  /** While this replica is no member: the highest id under which each peer has dialled it, by cluster and peer. */
  readonly #dialledAs = new Map<string, number>()
  /** Ids that are in use in later epochs, and so cannot be given to a learner: a replica that is about to be added. */
  readonly #taken = new Set<number>()
  /** The refusals that this replica has received while it is not a member. */
  readonly #refusals = new Refusals(0)

  constructor(options: EpochLinksOptions) {
    this.#options = options
    this.#node = options.node
  }

  /**
   * Returns the callbacks for the transport. They pass exceptions to `fail`, except `handshakeState` and `admit`, whose
   * exceptions the transport handles itself.
   */
  handlers(fail: (error: Error) => void): TransportHandlers {
    return {
      frame: guarded(fail, this.#receive.bind(this)),
      receiving: guarded(
        fail,
        (from) => this.#node.linked.get(from) === true && this.#node.member?.peerInput.receiving(from),
      ),
      handshakeState: () => this.#handshakeState,
      admit: (peer, claim, dialled, as) => this.#admit(peer, claim, dialled, as),
      refused: guarded(fail, this.#refused.bind(this)),
      up: guarded(fail, this.#up.bind(this)),
      down: guarded(fail, this.#down.bind(this)),
      dropped: guarded(fail, (reason, what) => this.#node.member?.drops.add(reason, what)),
    }
  }

  /**
   * The transport that the member of the current epoch uses. It sends only to peers in the same epoch: other peers
   * would drop the frames, and need their links to fetch a checkpoint.
   */
  readonly ofMember: MemberTransport = {
    send: (peer, frame) => this.#node.linked.get(peer) === true && this.#options.transport.send(peer, frame),
    buffered: (peer) => this.#options.transport.buffered(peer),
    sendBulk: (peer, frame) => this.#node.linked.get(peer) === true && this.#options.transport.sendBulk(peer, frame),
    bulkInFlight: (peer) => this.#options.transport.bulkInFlight(peer),
    drop: (peer) => this.#options.transport.drop(peer),
  }

  /** Discards the handshake state when a new epoch starts: peers identify themselves again. */
  reset(): void {
    this.#options.cluster.claims.clear()
    this.#dialledAs.clear()
    this.#taken.clear()
  }

  get #handshakeState(): HandshakeState {
    const { leaving, member } = this.#node
    const current = leaving?.handshakeState ?? member?.handshakes.handshakeState
    if (current !== undefined) return current
    const start = { number: 1, nonce: this.#options.startNonce }
    const memoryLimit = this.#options.memoryLimit.ownBytes
    return { start, earlier: new Uint8Array(0), journal: 0, clusterId: null, bootstrapped: false, memoryLimit }
  }

  async #admit(peer: number, claim: Claim, dialled: boolean, as: number): Promise<Verdict> {
    await this.#node.beginning
    if (!dialled && isOtherCluster(this.#handshakeState, claim)) {
      this.#node.bootstrapGuard?.dialled({ claim, as })
      // This replica may now abandon its bootstrap, which closes this link.
      await this.#node.beginning
      if (this.#isOutdated(`${claim.clusterId} ${peer}`, as)) return 'row'
    }
    const { identity } = this.#node
    const verdict = this.#expects(claim) ? 'yes' : await this.#judge(peer, claim, dialled)
    if (verdict !== 'yes') return verdict
    if (claim.epoch > (identity.members?.epoch ?? claim.epoch)) this.#taken.add(peer)
    // Another replica has become the member with this id; the learner's links would displace that member's.
    else if (isLearner(claim) && this.#taken.has(peer)) return 'row'
    if (claim.durable === false) this.#options.cluster.memoryOnly.add(peer)
    if (dialled) {
      this.#options.cluster.claims.set(peer, claim)
      this.#refusals.welcomed(peer)
    } else if (this.#isGuest(claim)) this.#options.transport.dial(peer, claim.address, as)
    return verdict
  }

  /**
   * Whether the peer is the learner to which this replica sends the state, and so is admitted without checks. Once it
   * is a member, it is checked like any other peer: it might run on a copy of its directory from before it was added.
   */
  #expects(claim: Claim): boolean {
    const { role, members } = this.#node
    if (!this.#options.reconfiguration.expects(claim)) return false
    return role.kind !== 'member' || memberWith(members, claim.incarnation) === null
  }

  /**
   * Whether a peer dials this replica under a lower id than before. A replica that replaces a member at the same
   * address is dialled under its new id, and still under the id of the replaced member. A link with the old id would
   * displace the link over which it receives the state.
   */
  #isOutdated(peer: string, as: number): boolean {
    const highest = Math.max(as, this.#dialledAs.get(peer) ?? as)
    this.#dialledAs.set(peer, highest)
    return as < highest
  }

  #judge(peer: number, claim: Claim, dialled: boolean): Promise<Verdict> {
    const { leaving, member } = this.#node
    if (leaving !== null) return leaving.admit(peer, claim, dialled)
    if (member !== null) return member.handshakes.admit(peer, claim, dialled)
    // A learner trusts any peer that knows the secret: the checkpoint that it fetches must list it as a member.
    return Promise.resolve(claim.bootstrapped && claim.clusterId !== null ? 'yes' : 'foreign')
  }

  /**
   * Whether a replica that has connected must be dialled back, because it is not in the membership that this replica
   * knows. One of the two then needs a checkpoint from the other.
   */
  #isGuest({ id, bootstrapped, address }: Claim): boolean {
    const { members } = this.#node.identity
    return address !== '' && bootstrapped && (members === null || rowOf(members, id) < 0)
  }

  #refused(peer: number, reason: Refusal, clusterId: string | null, details = ''): void {
    const { role, member } = this.#node
    if (role.kind === 'member' && member !== null) member.handshakes.refused(peer, reason, clusterId, details)
    else if (this.#refusals.refused(peer, reason, clusterId)) {
      this.#options.logger.info({ peer, reason, clusterId }, 'connection refused by peer')
    }
  }

  #up(peer: number, identity: Announcement): void {
    const { member, otherEpochs, joining } = this.#node
    const isPeer = identity.replicas > 0 && this.#isMember(peer, identity.epoch)
    this.#node.linked.set(peer, isPeer)
    this.#options.listeners.link.emit(peer, identity)
    this.#options.logger.info({ peer, epoch: identity.epoch }, 'connected to peer')
    if (isPeer) return member?.peerInput.linkUp(peer)
    otherEpochs?.up(peer, this.#options.cluster.claims.get(peer) as Claim)
    joining?.up(peer)
    this.#options.reconfiguration.up(peer)
  }

  /** Whether `epoch` is the current epoch, and both this replica and the peer are members of it. */
  #isMember(peer: number, epoch: number): boolean {
    const { role, members } = this.#node
    return role.kind === 'member' && epochRelation(members.epoch, epoch) === 'present' && rowOf(members, peer) >= 0
  }

  #down(peer: number): void {
    const { member, otherEpochs, joining, isClosing } = this.#node
    this.#options.logger[isClosing ? 'info' : 'warn']({ peer }, 'disconnected from peer')
    if (this.#node.linked.get(peer)) member?.peerInput.linkDown(peer)
    else {
      otherEpochs?.down(peer)
      joining?.down(peer)
    }
    this.#node.linked.delete(peer)
  }

  #receive(from: number, bytes: Uint8Array): boolean {
    if (epochOf(bytes) === GUEST_EPOCH) return this.#receiveGuest(from, bytes)
    const { identity, member } = this.#node
    if (member === null || identity.members === null || rowOf(identity.members, from) < 0) return true
    return member.peerInput.receive(from, bytes)
  }

  #receiveGuest(from: number, bytes: Uint8Array): boolean {
    const { otherEpochs, member } = this.#node
    try {
      return otherEpochs?.receive(from, bytes) ?? true
    } catch (error) {
      if (!isForeign(error)) throw error
      member?.drops.add('malformed', `from replica ${from}: ${error.message}`)
      return true
    }
  }

  /** Passes a message of any epoch about a checkpoint, a join or an upgrade to the part that handles it. */
  heard(from: number, message: CheckpointMessage | LogMessage | VersionRequired): void {
    const { reconfiguration, upgrade } = this.#options
    const { identity, joining } = this.#node
    const { type, epoch } = message
    if (type === MessageType.versionRequired)
      return upgrade.onVersionNeeded(from, { format: message.format, machine: message.machine })
    if (type === MessageType.logAsk || type === MessageType.checkpointAsk) reconfiguration.onRequest(from, message)
    else if (type === MessageType.notYet && epoch === identity.members?.epoch) reconfiguration.postpone(from)
    else if (type !== MessageType.checkpointChunk) joining?.receive(from, message)
  }
}

import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { type Membership, rowOf } from '../../../core/protocol/membership.ts'
import type { Claim, HandshakeState, Refusal, Verdict } from '../../transport/transport.ts'
import type { NotReady } from '../base/not-ready.ts'
import type { MemberParts, PartOptions, TurnPart } from '../base/turn-part.ts'
import type { BootstrapRules } from './bootstrap-guard.ts'
import type { Incarnations } from './incarnations.ts'

interface HandshakesParts extends Pick<MemberParts, 'fail'> {
  readonly options: Pick<PartOptions, 'logger'> & {
    readonly identity: { readonly members: Membership }
    /** Set if the replica can wait to be added to a cluster. Refusals before the bootstrap then do not stop it. */
    readonly bootstrapGuard?: BootstrapRules
  }
  readonly incarnations: Incarnations
}

/** Admits peers, tracks their refusals of this replica, and reports both to the operator. */
export class Handshakes implements TurnPart {
  readonly #member: HandshakesParts
  readonly #refusals: Refusals
  /** The refusals by replicas that are not members. */
  readonly #others = new Refusals(0)
  #loggedBootstrap = ''

  constructor(member: HandshakesParts) {
    this.#member = member
    this.#refusals = new Refusals(member.options.identity.members.quorums.crashes)
  }

  /** Equal on all members and unique to the cluster; null until the bootstrap is complete. */
  get clusterId(): string | null {
    const { incarnations } = this.#member
    return incarnations.bootstrapped ? incarnations.clusterId : null
  }

  /** Null once the bootstrap is complete; otherwise the not-ready reason, which lists the missing members. */
  get notBootstrapped(): NotReady | null {
    const { incarnations } = this.#member
    if (incarnations.bootstrapped) return null
    const names = incarnations.missing.map((peer) => this.#nameOf(peer))
    const text = `bootstrap: waiting for ${names.join(', ')}: the first start needs all members`
    return { kind: 'bootstrapping', text }
  }

  /** Describes which peers refuse this replica and why; empty if none does. */
  get refusals(): string {
    return this.#refusals.describe((peer) => this.#nameOf(peer))
  }

  get handshakeState(): HandshakeState {
    return this.#member.incarnations.handshakeState
  }

  /** Decides whether to admit a peer. If this replica has `dialled`, the peer has welcomed it, which ends a refusal. */
  async admit(peer: number, claim: Claim, dialled: boolean): Promise<Verdict> {
    if (dialled) for (const refusals of [this.#refusals, this.#others]) refusals.welcomed(peer)
    return this.#member.incarnations.admit(peer, claim, dialled)
  }

  /**
   * Called when a peer refuses this replica. Logs a new reason, and stops the replica if it must not vote any more.
   *
   * @param clusterId the id of the peer's cluster; null if it has none
   */
  refused(peer: number, reason: Refusal, clusterId: string | null, details = ''): void {
    const { identity, logger, bootstrapGuard } = this.#member.options
    // A refusal by a removed replica or one of a later epoch is never fatal: it may not know this epoch's members.
    if (rowOf(identity.members, peer) < 0) {
      const isNew = this.#others.refused(peer, reason, clusterId)
      if (isNew)
        logger.info(
          { peer, reason, clusterId },
          'connection refused by a replica that is not in the current membership',
        )
      return
    }
    if (!this.#refusals.refused(peer, reason, clusterId, details)) return
    logger.warn({ peer, reason, clusterId }, `connection refused by peer: ${meaningOf(reason, clusterId, details)}`)
    const mayWait = bootstrapGuard !== undefined && !this.handshakeState.bootstrapped
    const why = mayWait ? null : this.#refusals.fatalReason(this.handshakeState)
    if (why !== null) this.#member.fail(new EpaxosError(ErrorCode.refusedByPeers, why))
  }

  poll(): void {
    const { clusterId, notBootstrapped } = this
    const text = notBootstrapped?.text ?? 'cluster bootstrapped: all members know each other'
    if (text === this.#loggedBootstrap) return
    this.#loggedBootstrap = text
    this.#member.options.logger.info(notBootstrapped === null ? { clusterId } : {}, text)
  }

  #nameOf(peer: number): string {
    const { members } = this.#member.options.identity
    const member = members.members[rowOf(members, peer)]
    return `replica ${peer}${member === undefined ? '' : ` (${member.address})`}`
  }
}

interface Refused {
  readonly reason: Refusal
  /** The cluster id of the refusing peer; null if it has none or did not send it. */
  readonly clusterId: string | null
  /** Additional details from the refusing peer; usually empty. */
  readonly details: string
}

/** The explanation of each refusal, as the refused replica logs it. */
const MEANINGS: { readonly [reason in Refusal]: string } = {
  version: 'incompatible protocol version',
  commands: 'state machine commands differ: new commands need `since`, and existing ones must not be removed',
  cluster: 'cluster name mismatch',
  replicas: 'cluster size mismatch',
  row: 'replica id mismatch: check that --id and the order of --peers agree on all members',
  origin: 'the data directories were not restored from the same backup and token floor',
  secret: 'secret mismatch',
  certificate: 'the certificate of this replica does not name the host at which its peers reach it',
  foreign: 'cluster id mismatch',
  unknown: 'no member has this id and data directory: add the replica with `epaxos members add` or `members replace`',
  amnesiac: 'this id is registered with a different data directory',
  copy: 'the peer has seen a later start of this data directory, so it may be an outdated copy',
}

const REPLACE = 'replace a member that lost its disk with `epaxos members replace`'

/**
 * Explains a peer's refusal of this replica, with a remedy if there is one.
 *
 * @param clusterId the peer's cluster id; null before the bootstrap, when there is no member to replace
 * @param details additional details from the peer
 */
export function meaningOf(reason: Refusal, clusterId: string | null, details = ''): string {
  if (details !== '') return `${MEANINGS[reason]} (${details})`
  return reason === 'amnesiac' && clusterId !== null ? `${MEANINGS[reason]}; ${REPLACE}` : MEANINGS[reason]
}

/**
 * The peers that currently refuse this replica, according to the latest handshake with each. A single peer never stops
 * a replica, because that peer may be the one that does not belong (protocol.md §9).
 */
export class Refusals {
  readonly #latest = new Map<number, Refused>()
  readonly #crashes: number

  /** @param crashes f, the number of crashes that the cluster survives */
  constructor(crashes: number) {
    this.#crashes = crashes
  }

  /** Records a refusal. Returns whether it differs from the peer's previous one. */
  refused(peer: number, reason: Refusal, clusterId: string | null, details = ''): boolean {
    const before = this.#latest.get(peer)
    this.#latest.set(peer, { reason, clusterId, details })
    return before?.reason !== reason || before.clusterId !== clusterId
  }

  welcomed(peer: number): void {
    this.#latest.delete(peer)
  }

  /** Returns why this replica must stop permanently; null if it need not. */
  fatalReason({ clusterId, bootstrapped }: HandshakeState): string | null {
    const refusers = bootstrapped ? this.#byOwn(clusterId) : this.#bySome()
    if (refusers === null) return null
    const reasons = refusers.map(([, { reason }]) => reason)
    const meaning = reasons.includes('amnesiac')
      ? `this id is registered with a different data directory; ${REPLACE}`
      : 'they have seen a later start of this data directory, so it is an outdated copy'
    const peers = refusers.map(([peer]) => peer).join(', ')
    return `replicas ${peers} refused this replica, which must not vote with its id: ${meaning}`
  }

  describe(nameOf: (peer: number) => string): string {
    if (this.#latest.size === 0) return ''
    const each = [...this.#latest].sort(([a], [b]) => a - b)
    return each
      .map(
        ([peer, { reason, clusterId, details }]) =>
          `refused by ${nameOf(peer)}: ${meaningOf(reason, clusterId, details)}`,
      )
      .join('; ')
  }

  /** Returns the refusing members of this replica's own cluster if there are more than f; otherwise null. */
  #byOwn(clusterId: string | null): [number, Refused][] | null {
    const refusers = [...this.#latest].filter(
      ([, { reason, clusterId: its }]) => its === clusterId && (reason === 'amnesiac' || reason === 'copy'),
    )
    return refusers.length > this.#crashes ? refusers : null
  }

  /**
   * Like {@link #byOwn}, before the bootstrap, when a replica has no cluster of its own. If more than f peers of one
   * cluster, and at least two, know this replica's id with a different directory, this replica is their member and has
   * lost its disk.
   */
  #bySome(): [number, Refused][] | null {
    for (const [, { clusterId }] of this.#latest) {
      const refusers = [...this.#latest].filter(
        ([, { reason, clusterId: its }]) => its !== null && its === clusterId && reason === 'amnesiac',
      )
      if (refusers.length > Math.max(1, this.#crashes)) return refusers
    }
    return null
  }
}

import { createHash } from 'node:crypto'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import { rowOf } from '../../../core/protocol/membership.ts'
import { type MemberRecord, type PeerRecord, RecordType, type Start } from '../../../core/protocol/records.ts'
import { CLUSTER_ID_BYTES, EARLIER_START_BYTES, MAX_EARLIER_STARTS } from '../../codec/limits.ts'
import { isLearner } from '../../transport/handshake-rules.ts'
import type { Claim, HandshakeState, MemberIdentity, Refusal, Verdict } from '../../transport/transport.ts'
import type { PartOptions } from '../base/turn-part.ts'

/** What this class needs of its member. A removed replica and an offline restore have no transport and no core. */
interface IncarnationsParts {
  readonly options: Pick<PartOptions, 'startNonce'> & {
    readonly identity: Pick<MemberIdentity, 'id' | 'members' | 'incarnation' | 'origin'>
    /** Null in epoch 0, where the cluster id is derived from the members. */
    readonly epochStart: { readonly clusterId: string } | null
    readonly transport?: { drop(peer: number): void }
  }
  readonly journal: {
    /** Writes records into one journal value; resolves with its number when it is durable. */
    write(records: readonly MemberRecord[]): Promise<number>
  }
  readonly core?: Pick<CoreHandle, 'markBootstrapped'> & {
    /** `journal` is the highest number of a durable journal value that the peer has reported since this start. */
    readonly peers: { of(row: number): { readonly journal: number } }
  }
}

/**
 * The durable record of the members: the incarnation (the random id) of each member's data directory, and its latest
 * start: the number and the nonce of the last process that ran on it. A member that has lost its votes, or runs on a
 * copy of a directory, is refused (protocol.md §9).
 *
 * - A PEER record is durable before the peer is admitted. The PEER records of all members determine the cluster id.
 * - A MET record means that a peer reported the same cluster id, so it has the same PEER records durably. With a MET
 *   for every member, the cluster is bootstrapped: every member that votes from then on is known to all. A replica that
 *   learns of the bootstrap from one member needs nothing from the others, because that member has met them all.
 *
 * Later epochs list the incarnations of all their members, so they need no MET records (protocol.md §11).
 */
export class Incarnations {
  readonly #member: IncarnationsParts
  readonly #identity: IncarnationsParts['options']['identity']
  readonly #known = new Map<number, PeerRecord>()
  /** Peers whose incarnation is durable here. */
  readonly #written = new Set<number>()
  readonly #met = new Set<number>()
  /** Peers whose MET has been passed to the journal, durable or not. */
  readonly #metRecorded = new Set<number>()
  /** The pending write of each peer's latest start. */
  readonly #pending = new Map<number, Promise<void>>()
  #start: Start
  /** The nonces of this directory's recent starts, oldest first; and their encoding for handshakes. */
  #nonces: Uint8Array[] = []
  #earlier: Uint8Array = new Uint8Array(0)
  #startedAt = 0
  #clusterId: string | null = null
  #bootstrapped = false
  /** Whether a peer's frame has shown that the bootstrap is complete, and that is being recorded. */
  #gossip = false

  constructor(member: IncarnationsParts) {
    const { identity, startNonce, epochStart } = member.options
    this.#member = member
    this.#identity = identity
    this.#start = { number: 1, nonce: startNonce }
    this.#clusterId = epochStart?.clusterId ?? null
  }

  /** Applies a record from a checkpoint or, after that, from the journal. */
  restore(record: MemberRecord): void {
    if (record.type === RecordType.start) {
      // The journal may repeat a start that the checkpoint has already restored.
      if (record.number < this.#start.number) return
      this.#start = { ...this.#start, number: record.number + 1 }
      this.#nonces.push(record.nonce)
      if (this.#nonces.length > MAX_EARLIER_STARTS) this.#nonces.shift()
    } else if (record.type === RecordType.met) {
      this.#met.add(record.id)
      this.#metRecorded.add(record.id)
    } else {
      this.#known.set(record.id, record)
      this.#written.add(record.id)
    }
  }

  /** Called after the journal is replayed. */
  restored(): void {
    const latest = [...this.#nonces].reverse()
    this.#earlier = Buffer.concat(latest.map((nonce) => nonce.subarray(0, EARLIER_START_BYTES)))
    this.#name()
    if (this.#isLater) this.#markBootstrapped()
    else this.#checkBootstrapped()
  }

  /** Records this start. Resolves when it is durable; no link may be opened before that. */
  async start(): Promise<void> {
    this.#startedAt = await this.#member.journal.write([{ type: RecordType.start, ...this.#start }])
  }

  /**
   * Returns the records from which {@link restore} rebuilds this state: everything passed to the journal so far,
   * durable or not, and the highest journal numbers that peers have reported.
   *
   * @param members the membership of the checkpoint; that of the next epoch for its first checkpoint
   */
  snapshot(members = this.#identity.members): MemberRecord[] {
    const nonces = [...this.#nonces, this.#start.nonce]
    const first = this.#start.number - this.#nonces.length
    const starts = nonces.map((nonce, i) => ({ type: RecordType.start, number: first + i, nonce }))
    const known = [...this.#known.values()].filter(({ id }) => rowOf(members, id) >= 0)
    const peers = known.map((record) => ({ ...record, heard: this.#heard(record) }))
    const met = members.epoch > 0 ? [] : [...this.#metRecorded].map((id) => ({ type: RecordType.met, id }))
    return [...starts, ...peers, ...met]
  }

  /** The cluster id; null until the incarnations of all members are durable here. */
  get clusterId(): string | null {
    return this.#clusterId
  }

  get bootstrapped(): boolean {
    return this.#bootstrapped
  }

  get handshakeState(): HandshakeState {
    return {
      start: this.#start,
      earlier: this.#earlier,
      journal: this.#startedAt,
      clusterId: this.#clusterId,
      bootstrapped: this.#bootstrapped,
    }
  }

  /** The peers that the bootstrap is waiting for. */
  get missing(): number[] {
    return this.#peers.filter((peer) => !this.#bootstrapped && !this.#met.has(peer))
  }

  /**
   * Decides whether to admit a peer, given what it claims in its handshake. Resolves once everything that must be
   * recorded about the peer is durable. `again` means that the handshake must be repeated later.
   *
   * @param dialled whether this replica has opened the connection
   */
  async admit(peer: number, claim: Claim, dialled: boolean): Promise<Verdict> {
    const refusal = this.#refusal(peer, claim)
    if (refusal !== null) return refusal
    if (this.#isGuest(peer, claim)) return 'yes'
    if (claim.start.number > (this.#known.get(peer)?.start.number ?? 0)) this.#learn(peer, claim)
    await this.#pending.get(peer)
    if (!this.#isLater) await this.#meetBy(peer, claim, dialled)
    // A later start of the peer may have connected during one of the writes.
    if (!isSame(this.#known.get(peer)?.start.nonce, claim.start.nonce)) return 'copy'
    return dialled && !this.#isLater && !this.#met.has(peer) ? 'again' : 'yes'
  }

  /**
   * Called for each frame from an admitted peer. Only a bootstrapped replica sends frames, so a frame from a peer that
   * was met completes the bootstrap here too.
   */
  onFrame(peer: number): void {
    if (this.#bootstrapped || this.#gossip || !this.#met.has(peer)) return
    this.#gossip = true
    // If the write fails, the journal stops the replica by itself.
    this.#meet(this.#peers).catch(() => {})
  }

  #refusal(peer: number, claim: Claim): Refusal | null {
    const { epoch } = this.#identity.members
    if (claim.epoch > epoch) return this.#refusalOfLater(peer, claim)
    if (epoch > 0) return this.#refusalInLater(peer, claim)
    // A learner (a replica that waits to be added) can only become a member of a later epoch.
    if (isLearner(claim)) return 'unknown'
    // A peer is bootstrapped only once every member of its cluster has the cluster id. So if this replica has no
    // cluster id, or a different one, it is not a member of the peer's cluster.
    if (claim.bootstrapped && claim.clusterId !== this.#clusterId) return 'foreign'
    const known = this.#known.get(peer)
    if (known === undefined) return null
    if (!isSame(known.incarnation, claim.incarnation)) return 'amnesiac'
    return this.#isOlder(known, claim) ? 'copy' : null
  }

  /** Checks a peer in a later epoch: it must belong to this cluster and must not contradict the local records. */
  #refusalOfLater(peer: number, claim: Claim): Refusal | null {
    if (!claim.bootstrapped || claim.clusterId === null || claim.clusterId !== this.#clusterId) return 'foreign'
    const incarnation = this.#incarnationOf(peer)
    if (incarnation !== null && !isSame(incarnation, claim.incarnation)) return 'amnesiac'
    const known = this.#known.get(peer)
    return known !== undefined && this.#isOlder(known, claim) ? 'copy' : null
  }

  /** Checks a peer in the same or an earlier epoch, when this replica is past epoch 0. */
  #refusalInLater(peer: number, claim: Claim): Refusal | null {
    const incarnation = this.#incarnationOf(peer)
    const isOurs = claim.bootstrapped && claim.clusterId === this.#clusterId
    if (claim.clusterId !== null && claim.clusterId !== this.#clusterId) return 'foreign'
    // A removed replica may fetch the checkpoint that shows its removal. No other non-member is admitted.
    if (incarnation === null) return isOurs && peer < this.#identity.members.nextId ? null : 'unknown'
    if (!isSame(incarnation, claim.incarnation)) return 'amnesiac'
    const known = this.#known.get(peer)
    // If this peer's directory has already started as a member, a learner with its incarnation is an outdated copy.
    if (isLearner(claim)) return known === undefined ? null : 'copy'
    if (!claim.bootstrapped && claim.epoch > 0) return 'foreign'
    return known !== undefined && this.#isOlder(known, claim) ? 'copy' : null
  }

  /** Whether the peer cannot vote in this epoch, so that nothing has to be recorded about it. */
  #isGuest(peer: number, claim: Claim): boolean {
    return isLearner(claim) || (this.#identity.members.epoch + claim.epoch > 0 && this.#incarnationOf(peer) === null)
  }

  /** The incarnation of a member; null for a non-member, or if it is not known yet. */
  #incarnationOf(peer: number): Uint8Array | null {
    const { members } = this.#identity.members
    const named = members.find(({ id }) => id === peer)?.incarnation ?? null
    return named ?? this.#known.get(peer)?.incarnation ?? null
  }

  get #isLater(): boolean {
    return this.#identity.members.epoch > 0
  }

  /** The incarnation of a member, if it is durably recorded here; otherwise null. */
  incarnationOf(id: number): Uint8Array | null {
    const { id: self, incarnation } = this.#identity
    if (id === self) return incarnation
    return this.#written.has(id) || this.#isLater ? this.#incarnationOf(id) : null
  }

  /**
   * Whether the peer runs on an outdated copy of its directory. A later start must list the nonce of the known start:
   * the start number alone proves nothing, because a copy that is restarted repeatedly also counts up. And the record
   * of a later start must have a higher journal number than any that the earlier starts reported as durable. Journal
   * numbers are not compared within one start, whose handshakes and heartbeats can be reordered.
   */
  #isOlder(known: PeerRecord, claim: Claim): boolean {
    const { start, journal } = claim
    if (start.number === known.start.number) return !isSame(known.start.nonce, start.nonce)
    if (start.number < known.start.number || !mayFollow(known.start, claim)) return true
    return journal <= this.#heard(known)
  }

  #learn(id: number, { incarnation, start, journal }: Claim): void {
    // Nothing from an earlier start of the peer may be handled any more.
    this.#member.options.transport?.drop(id)
    const record: PeerRecord = { type: RecordType.peer, id, incarnation, start, heard: journal }
    this.#known.set(id, record)
    const written = this.#member.journal.write([record]).then(() => {
      this.#written.add(id)
      this.#name()
    })
    this.#pending.set(id, written)
  }

  async #meetBy(peer: number, { bootstrapped, clusterId }: Claim, dialled: boolean): Promise<void> {
    if (bootstrapped) await this.#meet(this.#peers)
    else if (dialled && clusterId !== null && clusterId === this.#clusterId) await this.#meet([peer])
  }

  async #meet(peers: readonly number[]): Promise<void> {
    const ids = peers.filter((peer) => !this.#met.has(peer))
    if (ids.length === 0) return
    for (const id of ids) this.#metRecorded.add(id)
    await this.#member.journal.write(ids.map((id) => ({ type: RecordType.met, id })))
    for (const id of ids) this.#met.add(id)
    this.#checkBootstrapped()
  }

  /** Computes the cluster id once the incarnations of all members are durable. */
  #name(): void {
    if (this.#clusterId !== null || this.#written.size < this.#peers.length) return
    const { id: self, members, incarnation, origin = '' } = this.#identity
    // Members that start from different backups compute different ids, so they never complete the bootstrap.
    const hash = createHash('sha256').update(origin, 'hex')
    for (const { id } of members.members) {
      hash.update(id === self ? incarnation : (this.#known.get(id) as PeerRecord).incarnation)
    }
    this.#clusterId = hash.digest('hex').slice(0, 2 * CLUSTER_ID_BYTES)
  }

  #checkBootstrapped(): void {
    if (this.#bootstrapped || this.#met.size < this.#peers.length) return
    this.#markBootstrapped()
  }

  #markBootstrapped(): void {
    this.#bootstrapped = true
    this.#member.core?.markBootstrapped()
  }

  #heard({ id, heard }: PeerRecord): number {
    return Math.max(heard, this.#member.core?.peers.of(rowOf(this.#identity.members, id)).journal ?? 0)
  }

  get #peers(): number[] {
    const { id: self, members } = this.#identity
    return members.members.map(({ id }) => id).filter((id) => id !== self)
  }
}

function isSame(a: Uint8Array | undefined, b: Uint8Array): boolean {
  return a !== undefined && a.length === b.length && a.every((byte, i) => byte === b[i])
}

/** Whether the claim lists this earlier start of its directory. True if its list does not reach so far back. */
function mayFollow(earlier: Start, claim: Claim): boolean {
  const at = (claim.start.number - earlier.number - 1) * EARLIER_START_BYTES
  const named = claim.earlier.subarray(at, at + EARLIER_START_BYTES)
  return named.length === 0 || isSame(earlier.nonce.subarray(0, EARLIER_START_BYTES), named)
}

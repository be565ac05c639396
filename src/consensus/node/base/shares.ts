import type { Membership } from '../../../core/protocol/membership.ts'
import type { Shares } from '../../../core/protocol/messages.ts'

/**
 * The bounds of {@link ClusterShares.noticeBytes}. After notices (broadcasts outside the log) are lost, the Redis
 * server sends several at once. If those exceeded the minimum, they would be lost too, and so on for ever.
 */
const MIN_RETAINED_NOTICE_BYTES = 4 << 10
const MAX_RETAINED_NOTICE_BYTES = 32 << 20

/**
 * A share is the memory or disk space that a replica sets aside for one purpose; 0 means no limit. These are the
 * smallest shares among the members, as one replica knows them, across epochs. Every member holds all sessions and
 * retains the whole backlog (what lagging members still need), so the smallest share binds the cluster. A member that
 * is down counts until it is removed, or until this replica restarts.
 */
export class ClusterShares implements Shares {
  readonly own: Shares
  /** The smallest shares; infinite if no member has one. */
  peerBytes = Number.POSITIVE_INFINITY
  sessionBytes = Number.POSITIVE_INFINITY
  #peerJournalMib = Number.POSITIVE_INFINITY
  /** The shares of the other members, by id. */
  readonly #peers = new Map<number, Shares>()

  constructor(own: Shares) {
    this.own = own
    this.#update()
  }

  /** The smallest share for the journal. It is computed on each call, because this replica's grows with the disk. */
  get journalMib(): number {
    return Math.min(this.own.journalMib || Number.POSITIVE_INFINITY, this.#peerJournalMib)
  }

  /** One member's share for the journal. For a peer that has not reported its share, this replica's is returned. */
  journalMibOf(id: number): number {
    return (this.#peers.get(id) ?? this.own).journalMib || Number.POSITIVE_INFINITY
  }

  /** The memory for the backlog: the executed instances, and their entries in the index that finds conflicts. */
  get backlogBytes(): number {
    return this.peerBytes / 2
  }

  /** The memory for batches that wait: for the disk, for their execution, or for a replica that is joining. */
  get batchBytes(): number {
    return this.peerBytes / 4
  }

  /** The memory for notices (broadcasts outside the log) that a peer may lack. Its use reduces {@link batchBytes}. */
  get noticeBytes(): number {
    return Math.min(Math.max(this.batchBytes / 2, MIN_RETAINED_NOTICE_BYTES), MAX_RETAINED_NOTICE_BYTES)
  }

  /** The memory for the send queue of one link, in a cluster with this many members. */
  linkBytes(members: number): number {
    return this.peerBytes / 4 / Math.max(members - 1, 1)
  }

  /** Records the shares in a member's heartbeat. */
  heard(id: number, { peerBytes, sessionBytes, journalMib }: Shares): void {
    const known = this.#peers.get(id)
    if (known?.peerBytes === peerBytes && known.sessionBytes === sessionBytes && known.journalMib === journalMib) return
    this.#peers.set(id, { peerBytes, sessionBytes, journalMib })
    this.#update()
  }

  /** Forgets the shares of replicas that are no longer members. */
  keepOnly({ members }: Membership): void {
    for (const id of this.#peers.keys()) if (!members.some((member) => member.id === id)) this.#peers.delete(id)
    this.#update()
  }

  #update(): void {
    const all = [this.own, ...this.#peers.values()]
    const smallest = (name: keyof Shares, of = all) =>
      Math.min(...of.map((shares) => shares[name]).filter((bytes) => bytes > 0))
    this.peerBytes = smallest('peerBytes')
    this.sessionBytes = smallest('sessionBytes')
    this.#peerJournalMib = smallest('journalMib', all.slice(1))
  }
}

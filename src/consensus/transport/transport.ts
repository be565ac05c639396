import { type ClusterVersion, OWN_CLUSTER_VERSION } from '../../core/protocol/cluster-version.ts'
import type { Membership } from '../../core/protocol/membership.ts'
import type { Start } from '../../core/protocol/records.ts'

export { MAX_FRAME_BYTES } from '../../core/codec/primitives/limits.ts'

/**
 * Links between replicas: a frame goes to one peer, in order while the link is open, or not at all. What was in flight
 * when a link broke is lost silently; the protocol sends it again. Implementations: websocket.ts, and one in the tests
 * without sockets; both pass one compliance suite.
 */
export interface Identity {
  /** The name of the cluster: replicas of another cluster are refused. */
  readonly cluster: string
  /** The members of the epoch, including this replica; null for a learner, which belongs to no cluster yet. */
  readonly members: Membership | null
  /** -1 for a learner, which announces whichever id the other side knows it by. */
  readonly id: number
  /** 16 random bytes, generated when the data directory is created. */
  readonly incarnation: Uint8Array
  /** The `HOST:PORT` at which peers can dial this replica; empty if it must not be dialled. */
  readonly address: string
  /**
   * The URL at which clients reach this replica, e.g. `http://127.0.0.1:7001`: the peers learn it and report it to
   * clients.
   */
  readonly clientUrl: string
  /** The highest cluster version that the binary supports. Defaults to {@link OWN_CLUSTER_VERSION}. */
  readonly known?: ClusterVersion
  /** The commands of the replica's state machine: see `Versioning.names`. */
  readonly names?: Readonly<Record<string, number>>
  /** The major version of Node that runs the replica, and its platform. It serves only to warn the operator. */
  readonly runtime?: string
  /** False if the cluster is upgraded only on an operator's request. Defaults to true. */
  readonly autoUpgrade?: boolean
  /** False for durability "memory", where the membership can never change. Defaults to true. */
  readonly durable?: boolean
  /**
   * The digest of the backup that the directory was restored from, as 64 hexadecimal digits; absent if there was none.
   * All initial members of a cluster must start from the same state.
   */
  readonly origin?: string
}

export function knownTo({ known = OWN_CLUSTER_VERSION }: Identity): ClusterVersion {
  return known
}

export interface MemberIdentity extends Identity {
  readonly members: Membership
}

/** An {@link Identity} as sent to peers, with the member count instead of the members. A learner uses its given id. */
export interface Announcement extends Omit<Identity, 'members'> {
  readonly known: ClusterVersion
  /** 0 for a learner. */
  readonly epoch: number
  /** The number of members in the epoch; 0 for a learner. */
  readonly replicas: number
  /** The cluster version of the epoch; for a learner, the lowest one that its binary supports. */
  readonly clusterVersion: ClusterVersion
}

/** The part of a handshake that, unlike the {@link Identity}, can change while a replica runs. */
export interface HandshakeState {
  readonly start: Start
  /**
   * The nonce prefixes of earlier starts, latest first: `EARLIER_START_BYTES` each, for at most `MAX_EARLIER_STARTS`. A
   * directory and its copy go through the same start numbers, but with different nonces.
   */
  readonly earlier: Uint8Array
  /** The number of the journal value that records this start. All earlier values were found on disk. */
  readonly journal: number
  /** The hash of the incarnations of all members, 32 hexadecimal digits; null until all are durably known. */
  readonly clusterId: string | null
  /** Every member has recorded all members, so this replica participates (protocol.md §9). */
  readonly bootstrapped: boolean
  /** The memory limit of a learner, in bytes. */
  readonly memoryLimit?: number | undefined
}

/** Everything that a replica announces about itself in a handshake. */
export interface Claim extends Announcement, HandshakeState {}

/**
 * Why a peer refuses a link. These values are sent on the wire.
 * - `cluster`: the cluster names differ · `foreign`: the cluster ids differ
 * - `unknown`: no member has this id and this directory
 * - `amnesiac`: the peer knows this row with another incarnation, so this directory lacks votes
 * - `copy`: the peer knows of a later start of this directory, or of data that this directory lacks
 * - `commands`: the state machines have different commands
 * - `certificate`: the certificate is not valid for the host of the replica's address
 * - `origin`: the initial states differ, because the directories were not restored from the same backup
 */
export type Refusal =
  | 'version'
  | 'commands'
  | 'cluster'
  | 'replicas'
  | 'row'
  | 'origin'
  | 'secret'
  | 'certificate'
  | 'foreign'
  | 'unknown'
  | 'amnesiac'
  | 'copy'

/**
 * Whether a peer is admitted. `again` means that it is acceptable but not ready yet, and will be redialled. Only the
 * dialling side gets this verdict.
 */
export type Verdict = 'yes' | 'again' | Refusal

export interface TransportHandlers {
  /**
   * `bytes` are valid only until this returns, so copy what must be kept. Frames come only from admitted peers. Returns
   * false if the frame is corrupt; its link is then closed, so that the peer notices the gap and reconnects.
   */
  frame(from: number, bytes: Uint8Array): boolean
  /** A piece of a frame has arrived from an admitted peer. uWebSockets.js does not report pieces. */
  receiving(from: number): void
  /** Returns the current state that this replica announces in handshakes. */
  handshakeState(): HandshakeState
  /**
   * Decides whether to admit a peer that has passed the transport's own checks, in either direction. `dialled` means
   * that this side dialled, and the claim is from the peer's welcome. `as` is the id by which the peer knows this
   * replica: its own id, unless it is a learner. Resolves once everything that must be recorded about the peer is
   * durable (protocol.md §9).
   */
  admit(peer: number, claim: Claim, dialled: boolean, as: number): Promise<Verdict>
  /** From now on frames can be sent to the peer. */
  up(peer: number, identity: Announcement): void
  /** The link is closed: reported once for each `up`. */
  down(peer: number): void
  /**
   * The peer refused this replica, and sent its own cluster id. The transport keeps retrying with backoff. `details` is
   * human-readable and may be empty.
   */
  refused(peer: number, reason: Refusal, clusterId: string | null, details?: string): void
  /** Incoming data was dropped (malformed, too large or unauthenticated). For metrics and the log. */
  dropped(reason: LinkDrop, what: string): void
}

/**
 * Why the transport dropped something: a connection never became a link, a handshake failed, this replica refused the
 * peer, or an open link violated the protocol.
 */
export type LinkDrop = 'connection' | 'handshake' | 'refused' | 'link'

export interface Transport {
  /** Starts listening and dialling. Rejects if it cannot listen on the address. */
  start(handlers: TransportHandlers): Promise<void>
  /**
   * Sends one sealed frame, which has a multiple of 4 bytes; they must not change afterwards. Returns false if there is
   * no link, or if the link was closed because its send buffer was full or its peer was silent.
   */
  send(peer: number, frame: Uint8Array): boolean
  /** Bytes accepted by {@link send} and not yet handed to the operating system. */
  buffered(peer: number): number
  /**
   * Like {@link send}, on the bulk connection of the link, which opens and closes with the main one. Frames keep their
   * order within a connection, and do not wait for those of the other.
   */
  sendBulk(peer: number, frame: Uint8Array): boolean
  /** Bytes accepted by {@link sendBulk} on the open link that are not known to have arrived. */
  bulkInFlight(peer: number): number
  /**
   * Closes the open links with the peer in both directions; no further frame on them is handled. Links that are still
   * in their handshake are not affected.
   */
  drop(peer: number): void
  /**
   * Switches to another identity: that of a new epoch, or of the member that a learner has become. All links, including
   * those in their handshake, close at once in both directions. `down` is reported before this returns for those that
   * were up, and no frame or verdict of an old link is handled afterwards. Exactly the given peers (`HOST:PORT` by id)
   * are then dialled immediately. An entry with this replica's id is ignored, so callers can pass all members. The port
   * stays open. Throws an `EpaxosError` with code `configuration`, and changes nothing, for an invalid identity or
   * address. Has no effect on a closed transport.
   */
  become(identity: Identity, peers: ReadonlyMap<number, string>): void
  /**
   * Dials an additional peer until the next {@link become}. Has no effect if the peer is already dialled at this
   * address. If it is dialled at another address, that link closes first, and `down` is reported before this returns if
   * it was up. `as` is the id that a learner announces to this peer; a member announces its own. Throws an
   * `EpaxosError` with code `configuration` for an invalid address, for this replica's own id, and for a learner
   * without `as`.
   */
  dial(peer: number, address: string, as?: number): void
  /**
   * Identifies the replica at an address (`HOST:PORT`) with a single handshake that addresses it as replica `id`, and
   * resolves with its claim. The link is then closed; neither `admit` nor `up` is called on this side. Rejects within
   * 3 s with an `EpaxosError`: `unreachable` if there is no response or {@link become} closed the link;
   * `foreign_cluster`, `unauthorized` or `bad_change`, depending on the reason, if either side refuses the other;
   * `configuration` for an invalid address, for this replica's own id, and on a learner, which has no id; `closed` if
   * the transport is not running.
   */
  probe(address: string, id: number): Promise<Claim>
  close(): Promise<void>
}

/** The subset of the transport that a member uses. The epoch runner uses the rest. */
export type MemberTransport = Pick<Transport, 'send' | 'buffered' | 'sendBulk' | 'bulkInFlight' | 'drop'>

/** A link with this many unsent bytes is closed. The peer requests what it missed after reconnecting. */
export const MAX_BACKPRESSURE_BYTES = 64 << 20

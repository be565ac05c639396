import { EpaxosError, ErrorCode, type Outcome } from '../../../core/base/errors.ts'
import type { InstanceId } from '../../../core/engine/engine.ts'
import type { ClusterVersion } from '../../../core/protocol/cluster-version.ts'
import type { NoticeId } from '../../../core/protocol/messages.ts'
import type { Consistency } from '../../codec/client-messages.ts'
import type { StreamPlace } from '../../execution/allowance.ts'
import type { StateMachine } from '../../execution/machine.ts'
import type { Account, MemoryBudget } from '../../flow/memory-budget.ts'
import type { Metrics, StatusMetrics } from '../../metrics/metrics.ts'
import type { JournalKind } from '../../storage/journal.ts'
import type { InstanceEvent, InstanceReport, KeyCoverage } from '../../trace/events.ts'
import type { ServerKind } from '../../transport/server.ts'
import type { Drain } from './drain.ts'
import type { MaxAllowances } from './max-allowances.ts'
import type { NotReady } from './not-ready.ts'
import type { Security } from './security.ts'

export { MAX_NOTICE_BYTES } from '../../../core/codec/primitives/limits.ts'
export { MAX_MEMBER_ID } from '../../../core/protocol/membership.ts'

/** The default limit of the instances that a replica retains for members that are down: 1 GiB. */
export const BACKLOG_LIMIT_BYTES = 1 << 30

/** The default delay of an automatic upgrade after all members support a newer version: a day. */
export const UPGRADE_AFTER_MS = 86_400_000

/** The default session TTL: a day. Clients must not retry a request for longer. */
export const SESSION_TTL_MS = 86_400_000

/** The minimum session TTL. A duplicate of a request may be in transit for many times the request timeout. */
export const MIN_SESSION_TTL_MS = 60_000

/**
 * The response to a group: the commands of one request. `results` has the status and the reply of each command, in
 * order, and is only valid until the callback returns.
 */
export type GroupResponse =
  | {
      readonly outcome: 'done'
      readonly results: Uint8Array
      /**
       * For `ordered` reads across regions: true if the reads of this group took effect before any read that was
       * submitted after them. Otherwise, a later read that the client has in flight may have seen an older state.
       */
      readonly precedesLaterReads?: boolean
      /** For a watch: the {@link Progress.ageMs} of the state; null if the response lacks the latest change. */
      readonly ageMs?: number | null
    }
  | {
      readonly outcome: Outcome
      readonly code: ErrorCode
      readonly message: string
      /** Present if the group was refused because of {@link Requests.notReady}, unless it is an empty stale read. */
      readonly notReady?: NotReady['kind']
      /**
       * Present if the outcome is unknown and this replica may still execute the group. Call it before the callback
       * that got this response returns. `listener` then gets the final response, once the group has executed or never
       * can. If that outcome is unknown too, this replica will learn no more.
       */
      readonly onSettled?: (listener: Respond) => void
      /** The outcome is unknown, but the group has either executed on other replicas or never will. */
      readonly isSettled?: boolean
      /**
       * Set if the group waited beyond the request timeout, and was refused because it would overwrite a newer write.
       * The server may resend only those of its writes that arrived at or after this time, in ms.
       */
      readonly lateMs?: number
    }

/**
 * Receives a notice: a message that another member has broadcast outside the log. `from` is that member's id. `ageMs`
 * is how long the notice has waited at its sender and at relays, without transit.
 */
export type BroadcastListener = (from: number, notice: Uint8Array, ageMs: number) => void

/**
 * `from` is the id of the member whose notices may have been lost. `hasEnded` means that its process has ended, by a
 * restart or a removal: the loss is at most its last notices.
 */
export type LossListener = (from: number, hasEnded: boolean) => void

/** Ends a wait for a change of epoch: with null if the request may proceed, otherwise with the reason to refuse it. */
export type Resume = (refusal: NotReady | null) => void

export type Respond = (response: GroupResponse) => void

/** Calls `listener` with the final response to a group: `response` itself, unless the group may still execute here. */
export function whenSettled(response: GroupResponse, listener: Respond): void {
  if (response.outcome === 'unknown' && response.onSettled !== undefined) response.onSettled(listener)
  else listener(response)
}

/**
 * Whether the client's writes outside a session keep waiting beyond the request timeout while the replica is ready.
 * They do for a client with a connection and for the embedding application, because no retry could get their results.
 */
export function awaitsWrites({ account, origin }: Requester): boolean {
  return account !== undefined || origin === 'application'
}

/** What a front end, or port, such as the Redis server, tells the replica about the client that sent a group. */
export interface Requester {
  /** Whether replies may be as large as `maxReplyBytes`. Otherwise they are also limited to 8 MiB. */
  readonly acceptsLargeReplies: boolean
  /**
   * The client's part of the memory budget. Clients take turns to get memory for large replies, and no large reply is
   * built once the account is closed.
   */
  readonly account?: Account
  /** Whether the port undoes the group, such as a pop, if the client gets no results. The write may then time out. */
  readonly putsBack?: boolean
  /** When the group arrived, in ms, if it may have waited in the port or is sent again. By default it is new. */
  readonly arrivedMs?: number | undefined
  /**
   * Who waits for the group, if not a remote client. The embedding `application` cannot fail over, so it keeps waiting
   * while the replica is cut off. A group that the `replica` itself sends is never withdrawn.
   */
  readonly origin?: 'application' | 'replica'
  /** Whether a group that may write is refused with `bad_command`, instead of going through the log. */
  readonly onlyReads?: boolean
  /** Whether a read is `ordered`, instead of `linearizable`, if the local state is too old for its staleness bound. */
  readonly isOrdered?: boolean
  /**
   * Lets the client exceed the memory limit by a small fraction, the reserve. The replica records in `owedBytes`,
   * initially 0, how much of the reserve the client uses. `unlimited` is for writes that restore what was just removed.
   */
  readonly credit?: { owedBytes: number } | 'unlimited' | undefined
  /**
   * The place of the group in a {@link Stream}, or `session` if the request numbers of its session order it. By default
   * the group is not ordered against others in flight.
   */
  readonly stream?: StreamPlace | undefined
  /** `aborted` means that the client is gone. If a resource limit then halts the group, the rest of it is dropped. */
  readonly signal?: { readonly aborted: boolean }
  /**
   * Receives the diagnostics that each command reports, at its index in the group, before the response. A command that
   * executes several times leaves the diagnostics of its last attempt. Writes of a session report no diagnostics.
   */
  readonly profiles?: unknown[]
  /** Set by the replica if the group waits for a change of epoch: its arrival in ms, from which its timeout runs. */
  readonly sinceMs?: number
  /**
   * Set by the replica when it repeats, through the log, a read that has found expired entries. The repeat keeps the
   * timestamp of the first attempt.
   */
  readonly isRepeat?: boolean
  /** On a follower (a non-voting replica): the client's login, without which no request is forwarded to a member. */
  readonly login?: Login
}

/** The credentials that a client has proved to a follower, which logs in to a member with them; empty if none. */
export interface Login {
  /** The clients with the same id have proved the same credential, and share a connection to the member. */
  readonly id: object
  readonly secret?: Uint8Array
  readonly user?: string
  /** A user has a password, or the keys that are known after a SCRAM exchange. */
  readonly password?: string
  readonly keys?: { readonly clientKey: Uint8Array; readonly serverKey: Uint8Array }
}

export const ANONYMOUS: Login = { id: {} }

export interface FollowerPort {
  /** The client URL of the member that this follower follows; null if there is none. */
  readonly source: string | null
  /** Null if the local state, with its users, may be read; otherwise the reason. */
  readonly notReadable: NotReady | null
  /** Whether the members need no authentication. */
  readonly isOpen: boolean
  /** Set by the ports while no credentials exist that they would accept, as {@link ONLY_USERS} explains. */
  admitsNoClient: boolean
  /** The login of the application that embeds the follower. */
  readonly ownLogin: Login
  /** Whether the members accept this secret as the cluster secret; undefined until a member has been asked. */
  verdictOn(secret: Uint8Array): boolean | undefined
  /** Resolves when the state has every write that was acknowledged before the call, or the follower is not ready. */
  catchUp(): Promise<void>
  /** Returns the `read_only` error for a request that only members serve. Its message names a member to use instead. */
  refusal(what: string): EpaxosError
}

/** What an operator must know if a follower has a follower secret, but not the cluster secret. */
export const ONLY_USERS: string =
  'this follower has no cluster secret, so it admits only users: add one at a member with `epaxos users add`, or ' +
  'give it that secret (--secret-file); if the members need no login, start it without the follower secret'

/** A follower, as a member sees it. */
export interface FollowerStatus {
  /** Its advertised URL, or else its host name. */
  readonly name: string
  /** The highest cluster version that it supports. */
  readonly known: ClusterVersion
  /** Its lag: the age of its state in ms, as it last reported. Null while it loads. */
  readonly ageMs: number | null
  /** Whether it currently follows this member, rather than another. */
  readonly isStreaming: boolean
  readonly isConnected: boolean
  /** The time since its last report, in ms. It reports once a second. */
  readonly lastSeenMs: number
}

/**
 * Orders the groups that one client of this replica has in flight, by numbering their commands. Streams are borrowed
 * from a pool. If a group does not run to its end, the groups that are in flight behind it have no effect, and get the
 * status `deferred`. A group is settled once it has executed or never can.
 */
export interface Stream {
  /** Adds a group of `count` commands. Submit it at once, through the log, with the returned place and callback. */
  add(count: number, respond: Respond): { readonly place: StreamPlace; readonly respond: Respond }
  /** Gives up all groups so far, which must be settled. The next group does not wait for them, and they never run. */
  abandon(): void
  /** Returns the stream to the pool once its groups are settled. Call it once, after the last {@link add}. */
  close(): void
}

export { OUTAGE_SILENCE_MS } from '../../../core/protocol/timing.ts'

export const ANY_REQUESTER: Requester = { acceptsLargeReplies: false }

export const REPLICA_ITSELF: Requester = { acceptsLargeReplies: false, origin: 'replica' }

/** Converts an `EpaxosError` to a refusal for the client. Rethrows any other error. */
export function refusalBy(error: unknown): Exclude<GroupResponse, { outcome: 'done' }> {
  if (!(error instanceof EpaxosError)) throw error
  return { outcome: 'refused', code: error.code, message: error.message }
}

export function notReadyRefusal({ kind, text }: NotReady): GroupResponse {
  return { outcome: 'refused', code: ErrorCode.notReady, message: text, notReady: kind }
}

/**
 * The consistency level of a read.
 *
 * - `linearizable`: sees every write that any replica acknowledged before the read was submitted. It is a quorum read.
 *   A read of several keys goes through the log across regions, or if one of them is being written.
 * - `log`: linearizable, and always goes through the log.
 * - `stale`: reads the local state, which may lack writes that other replicas have acknowledged.
 * - `min`: reads the local state once it is at least as new as a token.
 */
export type { Consistency }

/**
 * `ordered` is `linearizable` for a pipeline: each read of the group behaves as if it had been submitted after the
 * response to the one before. That holds up to the first read without a result, as when the results of the group grow
 * too large; the caller must repeat that read and all later ones.
 *
 * `local` reads the local state of a ready replica, which may lack the writes that other replicas have acknowledged in
 * the last {@link MAX_LOCAL_AGE_MS}. If the state may be older, or a key may have expired, the group is `ordered`.
 */
export type NamedMode = Consistency | 'ordered' | 'local'

/**
 * A number is a bound in ms. The group reads the local state if that is within the bound and no key may have expired,
 * even on a replica that is not ready. Otherwise it is `linearizable`. It is refused if it may write. For a watch, the
 * replica responds often enough that the client's view is never older than the bound.
 */
export type ReadMode = NamedMode | number

/** The staleness bound of `local` reads. It exceeds the age that the state of an idle, healthy replica reaches. */
export const MAX_LOCAL_AGE_MS = 2000

export interface EpochInstance extends InstanceId {
  readonly epoch: number
}

/** The contents of a backup file. */
export interface Backup {
  /** The size of the file. */
  readonly bytes: number
  /**
   * The file contents in order. Iterate once; each step reads one chunk. Throws an `EpaxosError` with code `corrupt` or
   * `closed`, after which the file is unusable.
   */
  readonly pieces: Iterable<Uint8Array>
  /** Releases the backup, whether or not it was read. Idempotent. */
  close(): void
}

/** The membership of the current epoch, as one replica sees it. */
export interface Members {
  readonly epoch: number
  /** The id of the next replica that joins. Ids are never reused. */
  readonly nextId: number
  /** The members, ordered by row: the index of the part of the log in which a member proposes. */
  readonly members: readonly {
    readonly id: number
    /** The peer address, `HOST:PORT`. */
    readonly address: string
    /** The URL for clients; empty if unknown. */
    readonly client: string
    readonly up: boolean
  }[]
  /** Whether this replica was removed. It keeps running until the remaining members no longer need its state. */
  readonly leaving: boolean
  /** Whether all replicas refuse client writes because of a final backup. */
  readonly readOnly: boolean
  /** The cluster version: the format that all members write and the commands they execute, whatever their binary. */
  readonly clusterVersion: ClusterVersion
}

/** One membership change. Addresses are peer addresses, `HOST:PORT`. */
export type ChangeRequest =
  | { readonly kind: 'add'; readonly address: string }
  | { readonly kind: 'remove'; readonly id: number }
  /** Atomically replaces the member `id` with the replica at `address`, which defaults to the member's address. */
  | { readonly kind: 'replace'; readonly id: number; readonly address?: string }
  /** Makes the cluster read-only for clients, or writable again. */
  | { readonly kind: 'writes'; readonly isReadOnly: boolean }
  /** Upgrades the cluster to the highest version that all members support. */
  | { readonly kind: 'upgrade' }

export type Durability = 'fsync' | 'memory'
export type EngineKind = 'wasm' | 'reference'

/** The response to `GET /status`. */
export interface Status extends StatusMetrics {
  /** The member id; null until the replica has joined a cluster. */
  readonly id: number | null
  readonly cluster: string
  /** Equal on all members and unique to the cluster; null until the bootstrap is complete. */
  readonly clusterId: string | null
  /** The package version of the binary, and the newest format that it supports. */
  readonly version: string
  readonly format: number
  /** The format that all members write, and the version of the state machine, whatever their binaries support. */
  readonly clusterVersion: ClusterVersion
  readonly ready: boolean
  /** Why the replica is not ready; empty if it is ready. */
  readonly reason: string
  /** The members, ordered by row like the vectors `committed` and `executed`. */
  readonly replicas: readonly Pick<Members['members'][number], 'id' | 'client' | 'up'>[]
  readonly durability: Durability
  readonly engine: EngineKind
  /** The server of the peer port. */
  readonly server: ServerKind
  /** The journal of the data directory; null without one. */
  readonly journal: JournalKind | null
  /** The measured round-trip time by peer id; 0 if it is unknown or the peer is down. */
  readonly roundTripMs: Readonly<Record<string, number>>
  /**
   * Equal on replicas that have executed the same commands. Empty means unknown, as for a machine without `checksums`
   * whose snapshot is incremental or larger than 256 KiB.
   */
  readonly stateHash: string
  /** The expiry time of the certificate, in ISO 8601; null without TLS. */
  readonly certificateUntil: string | null
  /** A fingerprint of each secret that was loaded from the secret file, in its order; empty without such a file. */
  readonly secrets: readonly string[]
  /** Human-readable warnings for the operator. */
  readonly warnings: readonly string[]
  /** The followers that have reported to this member in the last 10 minutes, and have not stopped cleanly. */
  readonly followers: readonly FollowerStatus[]
  /** On a follower: the URL of its source, the age of its state in ms, and how often it has loaded a checkpoint. */
  readonly following: { readonly source: string | null; readonly ageMs: number | null; readonly loads: number } | null
}

/** The fields of {@link Status} that are cheap to compute. */
export type QuickStatus = Omit<Status, 'stateHash'>

/** Diagnostic access to the consensus instances of a replica. */
export interface Instances {
  /**
   * Calls `observer` for each phase that an instance reaches from now on. At most 1,000 instances per second are
   * sampled, each with all of its phases. `observer` must not throw. Returns a function that unsubscribes.
   */
  observe(observer: (event: InstanceEvent) => void): () => void
  /** The number of instances that executed while there was an observer, but were not sampled. */
  readonly skipped: number
  /** Returns what is known about an instance of the current epoch; null if the replica is not a member. */
  account(row: number, slot: number): InstanceReport | null
  /** Returns up to `max` recent instances that touch the key, newest first. A few thousand instances are retained. */
  touching(key: Uint8Array, max: number): readonly InstanceId[]
  /** How far back the history of {@link touching} reaches. */
  readonly reach: KeyCoverage
}

/** How far the local state has come. */
export interface Progress {
  /**
   * A token for everything that has executed on this replica, including the commands whose responses are being sent. A
   * `min` read with this token sees all of it, on any replica. Empty before the bootstrap.
   */
  readonly token: string

  /** The instance whose command the state machine is applying; null outside of one. */
  readonly executing: EpochInstance | null

  /** Whether the local state includes an instance. It includes all that have executed in earlier epochs. */
  hasExecuted(instance: EpochInstance): boolean

  /** Whether heartbeats show that every member has executed a {@link token} of this replica. False after its epoch. */
  isExecutedByAll(token: string): boolean

  /**
   * The staleness bound: the local state may lack writes that were acknowledged in the last `ageMs` ms. Null if
   * unknown. It includes the time for which the host was suspended, and a margin for clock error.
   */
  readonly ageMs: number | null
}

/** How far the notices of {@link Requests.broadcast} have come. */
export interface NoticeProgress {
  /** The last notice that this replica has broadcast; null if it has none, or may not send yet. */
  readonly last: NoticeId | null

  /** Whether a notice is no longer awaited here: it was delivered, it is lost, or this member has sent it. */
  has(id: NoticeId): boolean

  /** Whether a member has shut down cleanly, and all its notices have arrived here. */
  hasLast(member: number): boolean
}

/** What a server can subscribe to. A listener must not throw, and `add` returns a function that unsubscribes. */
export interface ReplicaEvents {
  /** A turn, one pass of the replica's work on the event loop, has ended: a server should flush its responses. */
  readonly turn: { add(listener: () => void): () => void }
  /**
   * Clients may have failed over (architecture.md, Outages): the process was paused or busy, or the replica lags, or it
   * `isCutOff` from every quorum or from its disk. Directly afterwards, the open writes of remote clients end as
   * unknown.
   */
  readonly outage: { add(listener: (isCutOff: boolean) => void): () => void }
}

/** The interface through which front ends (HTTP, the client WebSocket, the library) use a replica. */
export interface Requests {
  /**
   * The state machine, whose local state may be read as a hint only, because it may lag. Commands must go through
   * {@link submit} or {@link read}.
   */
  readonly machine: StateMachine
  /** The TLS configuration of all servers of the replica. Each server registers its listen address here. */
  readonly security: Security
  /** Absent on a member. */
  readonly follower?: FollowerPort
  /** The memory budget, from which every port reserves what it holds for its clients. */
  readonly budget: MemoryBudget
  /** The time after which a request gets a response, whether or not it has completed. */
  readonly requestTimeoutMs: number
  /** The limits on the commands that this replica accepts. */
  readonly maxAllowances: Pick<MaxAllowances, 'limits' | 'set'>
  /** Moves the clients to other replicas before a shutdown. Every port registers with it while it is open. */
  readonly drain: Drain
  readonly progress: Progress
  readonly notices: NoticeProgress
  readonly events: ReplicaEvents
  /** The member id; null until the replica has joined a cluster. */
  readonly id: number | null
  /** Equal on all members and unique to the cluster; null until the bootstrap is complete. */
  readonly clusterId: string | null
  /** The URL at which clients reach this replica; empty if it advertises none. */
  readonly clientUrl: string
  /**
   * The client URL of each member, by row; empty if unknown. The same array is returned until a URL, the membership or
   * {@link Members.leaving} changes. Servers push a new array to all clients.
   */
  readonly clientUrls: readonly string[]
  /** Why the replica is not ready; null if it is. One that is not ready serves only `stale` and `min` reads. */
  readonly notReady: NotReady | null
  /**
   * Whether the replica is only briefly not ready, so that requests should wait: the cluster is changing its epoch, or
   * the replica has just begun to repair its files. It turns false after `OUTAGE_SILENCE_MS`, when clients may have
   * failed over, and at an outage or a shutdown.
   */
  readonly isChanging: boolean

  /**
   * Calls `resume` once, in a later turn, when {@link isChanging} has become false. `resume` gets a refusal if the
   * replica is not ready, if the change has lasted `limitMs`, or if the client of `account` has ended its input. It
   * must not throw. {@link submit} and {@link read} wait by themselves.
   *
   * @param limitMs by default the lesser of 1 s and half of the request timeout, or 0 if this replica is being removed
   */
  awaitChange(resume: Resume, account?: Account, limitMs?: number): void

  /**
   * Submits a group of commands and copies its bytes. `respond` is called exactly once, synchronously if the group is
   * refused. The views that it receives are only valid until it returns. The caller must submit the commands with the
   * status `deferred` again, before any later ones.
   */
  submit(group: Uint8Array, respond: Respond, requester?: Requester): void

  /** Handles an encoded request of a follower, which the port has authorized. Responds once. */
  serveFollower(group: Uint8Array, respond: Respond, account: Account): void

  /** Borrows a stream. Returns null if too many are in use, or if the replica has never been a member. */
  openStream(): Stream | null

  /** Whether the nearest majority is in another region, so that a client should not wait for each response. */
  readonly isWideArea: boolean

  /**
   * Runs a group of read-only commands. `respond` is called as for {@link submit}, and for a stale read usually
   * synchronously. An empty stale group succeeds if the replica is ready. `min` is the token of a `min` read, whose
   * commands must each read 1 to 512 keys.
   */
  read(group: Uint8Array, mode: ReadMode, respond: Respond, min?: string, requester?: Requester): void

  /**
   * Takes a point-in-time backup that contains every write that any replica acknowledged before this call. It writes a
   * checkpoint. Rejects with an `EpaxosError`: `not_ready`, `not_found` for durability "memory", `disk_full`,
   * `storage`, or `closed`.
   */
  backup(): Promise<Backup>

  /** Returns the membership, even if the replica is not ready. */
  members(): Members

  /**
   * The ids of the members that accept client writes, as far as this replica knows: a member whose disk is nearly full
   * only serves reads, and one that drains wants no clients. If there are none, the ids of all ready members.
   */
  readonly forWrites: readonly number[]
  /** Whether this replica accepts client writes now. */
  readonly acceptsWrites: boolean

  /**
   * Changes the membership (protocol.md §11). Resolves with the new membership once its epoch is decided and durable on
   * this replica.
   *
   * Rejects with an `EpaxosError` if nothing was changed: `bad_change` for an invalid change, `busy` if another change
   * came first, `not_ready`, `no_quorum`. Rejects with a `CommandError` with outcome `unknown` if the change may have
   * been applied.
   * @param force apply the change even if fewer than a quorum of the new members are up
   */
  change(change: ChangeRequest, force: boolean): Promise<Members>

  /**
   * Sets the memory limit of this replica until it restarts, or with null restores the configured one. The smallest
   * limit among the members applies to the cluster. Values above 8 GiB count as 8 GiB. Throws an `EpaxosError` with
   * code `configuration` unless `bytes` is null or a positive integer.
   */
  setMemoryLimit(bytes: number | null): void

  status(): Status

  /** Like {@link status}, without the state hash, which may take a snapshot unless the machine has `checksums`. */
  quickStatus(): QuickStatus

  readonly instances: Instances

  /** Returns the current metrics, as served by `GET /metrics`. */
  metrics(): Metrics

  /**
   * Sends a notice to the same front end on all other members, after the protocol messages of this turn. Each member
   * gets it once and in order, through a third member if necessary, or learns of the loss. The limit is
   * {@link MAX_NOTICE_BYTES}; the first byte identifies the front end. Returns false, and sends nothing, once a closing
   * or removed replica has announced its last notice.
   */
  broadcast(notice: Uint8Array): boolean

  /**
   * Calls `listener` with each notice that other members {@link broadcast}. The bytes are read-only. Calls `onLoss`
   * if notices may have been lost, before any later one of their sender. Neither may throw. Returns a function that
   * unsubscribes.
   */
  onBroadcast(listener: BroadcastListener, onLoss?: LossListener): () => void
}

/** All that the public class `Replica` needs of a member or a follower. */
export interface Service extends Requests {
  /** Set once the state machine has released its resources, and must not be called any more. */
  isMachineClosed: boolean
  /** Whether this replica was removed from the cluster, and runs only until the others no longer need its state. */
  readonly isLeaving: boolean
  /** If it rejects, it has released what it had opened. */
  start(): Promise<void>
  readStale(command: Uint8Array): Uint8Array
  /** @param isRunning whether the replica has neither failed nor begun to close */
  drainClients(timeoutMs: number, isRunning: () => boolean): Promise<void>
  close(): Promise<void>
}

/** The key under which a `Replica` has its {@link Requests}. It is a symbol, because they are not a public API. */
export const REQUESTS = Symbol('requests')

/**
 * Returns the requests of a `Replica`. An implementation of {@link Requests} is returned as it is. Throws an
 * `EpaxosError` with code `configuration` for anything else.
 */
export function requestsOf(replica: Requests | { readonly [REQUESTS]: Requests | undefined }): Requests {
  const requests = (replica as { [REQUESTS]?: Requests } | null)?.[REQUESTS] ?? (replica as Requests | null)
  if (typeof requests?.submit === 'function') return requests
  const got = replica instanceof Promise ? 'a Promise; await it' : typeof replica
  throw new EpaxosError(ErrorCode.configuration, `invalid replica: must be the result of Replica.open, got ${got}`)
}

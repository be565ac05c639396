import type { Consistency } from '../codec/client-messages.ts'
import type { InstanceId } from '../engine/engine.ts'
import { EpaxosError, type ErrorCode, type Outcome } from '../errors.ts'
import type { Metrics, StatusMetrics } from '../metrics/metrics.ts'
import type { ClusterVersion } from '../protocol/cluster-version.ts'
import type { InstanceEvent, InstanceReport, KeyCoverage } from '../trace/events.ts'
import type { ServerKind } from '../transport/server.ts'
import type { Security } from './security.ts'

export { MAX_NOTICE_BYTES } from '../codec/limits.ts'
export { MAX_MEMBER_ID } from '../protocol/membership.ts'

/** By default, what is kept for members that are away: 1 GiB. */
export const BACKLOG_LIMIT_BYTES = 1 << 30

/** By default, how long all members know a higher level before the cluster rises to it by itself: a day. */
export const UPGRADE_AFTER_MS = 86_400_000

/** By default, how long a session is remembered: a day. No client should repeat a request for longer. */
export const SESSION_TTL_MS = 86_400_000

/** A duplicate of a request may be on its way for many times the request timeout. */
export const MIN_SESSION_TTL_MS = 60_000

/**
 * How a group of commands ended. results.ts describes the layout of `results`; they are valid until the callback
 * returns.
 */
export type GroupResponse =
  | { readonly outcome: 'done'; readonly results: Uint8Array }
  | {
      readonly outcome: Outcome
      readonly code: ErrorCode
      readonly message: string
      /**
       * Present if the outcome is unknown and this replica may still execute the group. Call it before the callback
       * returns: `listener` then gets the results if that happens. They are valid until it returns.
       */
      readonly onLateResults?: (listener: LateListener) => void
    }

export type LateListener = (results: Uint8Array) => void

export type BroadcastListener = (from: number, notice: Uint8Array) => void

export type Respond = (response: GroupResponse) => void

/** What a client hears of an error that refuses its request. Throws any other error. */
export function refusalBy(error: unknown): Exclude<GroupResponse, { outcome: 'done' }> {
  if (!(error instanceof EpaxosError)) throw error
  return { outcome: 'refused', code: error.code, message: error.message }
}

/**
 * What a read may return. `linearizable`: the state after everything that was answered, by any replica, before the read
 * was submitted. It asks a quorum, or goes through the log if a command reads anything but one key. `log`: the same,
 * always through the log. `stale`: the state of this replica, which may lack what was answered elsewhere. `min`: that
 * state as soon as it is at least as new as a token.
 */
export type { Consistency }

/**
 * `ordered` is `linearizable` for a pipeline: each read of the group behaves as if it had been submitted after the
 * response to the one before. That holds up to the first read without a result (`crowded`, for example); the caller
 * must repeat that read and all later ones.
 */
export type ReadMode = Consistency | 'ordered'

/** A backup as a file's bytes. */
export interface Backup {
  /** Of the whole file. */
  readonly bytes: number
  /**
   * The file from its beginning, iterated once; each step reads one chunk. Throws an `EpaxosError` with code `corrupt`
   * or `closed`: then the file is of no use.
   */
  readonly pieces: Iterable<Uint8Array>
  /** It was read, or will not be. Closing twice is closing. */
  close(): void
}

/** Who takes part in the current epoch, as one replica sees it. */
export interface Members {
  readonly epoch: number
  /** The id of the next replica that joins. Ids are never used twice. */
  readonly nextId: number
  /** By row. */
  readonly members: readonly {
    readonly id: number
    /** Where it listens for the other members, `HOST:PORT`. */
    readonly address: string
    /** Where clients reach it; empty if unknown. */
    readonly client: string
    readonly up: boolean
  }[]
  /** Whether this replica was removed, and still serves what the others need of it. */
  readonly leaving: boolean
  /** Whether writes of clients are refused, at every replica, since a final backup. */
  readonly readOnly: boolean
  /** What all members write and execute, whichever programs they run. */
  readonly clusterVersion: ClusterVersion
}

/** One change of the members. Addresses are where a replica listens for the members, `HOST:PORT`. */
export type ChangeRequest =
  | { readonly kind: 'add'; readonly address: string }
  | { readonly kind: 'remove'; readonly id: number }
  /** One step: the member `id` goes, the replica at the address comes; without one, that at the member's address. */
  | { readonly kind: 'replace'; readonly id: number; readonly address?: string }
  /** From now on the cluster takes no writes of clients, or takes them again. */
  | { readonly kind: 'writes'; readonly isReadOnly: boolean }
  /** The cluster rises to the highest level that the programs of all members know. */
  | { readonly kind: 'upgrade' }

export type Durability = 'fsync' | 'memory'
export type EngineKind = 'wasm' | 'reference'

/** The answer of a replica to `GET /status`. */
export interface Status extends StatusMetrics {
  /** Null while it belongs to no cluster: a joiner. */
  readonly id: number | null
  readonly cluster: string
  /** The same at all members, and different at every other cluster; null until all members know each other. */
  readonly clusterId: string | null
  /** The version of its package, and the newest format that it knows. */
  readonly version: string
  readonly format: number
  /** See {@link Members.clusterVersion}. */
  readonly clusterVersion: ClusterVersion
  readonly ready: boolean
  /** Why it is not ready; empty if it is ready. */
  readonly reason: string
  /** The members, by row: as vectors are. */
  readonly replicas: readonly Pick<Members['members'][number], 'id' | 'client' | 'up'>[]
  readonly durability: Durability
  readonly engine: EngineKind
  /** The server of the peer port. */
  readonly server: ServerKind
  /** By the id of the peer: the measured round trip; 0 if it is not known. */
  readonly roundTripMs: Readonly<Record<string, number>>
  /** Equal at replicas that have executed the same; empty if the state machine cannot give its state. */
  readonly stateHash: string
  /** When its certificate expires, as ISO 8601; null without TLS. */
  readonly certificateUntil: string | null
  /** What an operator should change, for people; empty if nothing. */
  readonly warnings: readonly string[]
}

/** What of {@link Status} costs nothing to ask. */
export type QuickStatus = Omit<Status, 'stateHash'>

/** The instances of a replica, for those who look at the protocol. */
export interface Instances {
  /**
   * Calls `seen` for the steps of instances from now on: of 1,000 instances a second at most, and for each of them all
   * steps. It must not throw. Returns a function that ends this.
   */
  observe(observer: (event: InstanceEvent) => void): () => void
  /** How many instances have executed while somebody looked, and were not among them. */
  readonly skipped: number
  /** What is known of an instance of the present epoch; null at a replica that takes no part. */
  account(row: number, slot: number): InstanceReport | null
  /** The last instances that touch the key, the newest first: at most `most`, of some thousand that are remembered. */
  touching(key: Uint8Array, max: number): readonly InstanceId[]
  /** How far {@link touching} looks back. */
  readonly reach: KeyCoverage
}

/** What a front end (HTTP, the WebSocket of clients, the library) needs of a replica: it sees nothing else of it. */
export interface Requests {
  /** The TLS of every server of the replica; a server says here where it listens. */
  readonly security: Security
  /** Null while it belongs to no cluster: a joiner. */
  readonly id: number | null
  /** The same at all members of a cluster, different at every other cluster; null until all members know each other. */
  readonly clusterId: string | null
  /** The URL at which clients reach this replica; empty if it advertises none. */
  readonly clientUrl: string
  /**
   * The URLs at which clients reach each member, by row; empty if unknown. The same list until something changes: a
   * URL, the members, or that this replica is {@link Members.leaving}. Another list is told to all clients.
   */
  readonly clientUrls: readonly string[]
  /** Null if the replica takes requests; otherwise why it does not. Only stale and min reads are answered then. */
  readonly notReady: string | null

  /**
   * Submits a group of commands (groups.ts); its bytes are copied. `respond` is called exactly once: at once if the
   * group is refused; with views that are valid until it returns.
   */
  submit(group: Uint8Array, respond: Respond): void

  /**
   * Answers a group of commands that only read. `respond` is called as for {@link submit}; for a stale read mostly
   * before this returns. An empty stale group is answered if the replica is ready. `min` is the token of a `min` read,
   * whose commands each read one key.
   */
  read(group: Uint8Array, mode: ReadMode, respond: Respond, min?: string): void

  /**
   * Names everything that has executed here so far, what is being answered included: a `min` read with this token sees
   * all that, at any replica. Empty before the cluster is founded.
   */
  readonly token: string

  /** The state of this replica may lack what was answered elsewhere in so many last ms; null if that is not known. */
  readonly ageMs: number | null

  /**
   * The state as of one point, after everything that was answered by any replica before this call; `pieces` are the
   * bytes of a file. A checkpoint is taken for it. Rejects with an `EpaxosError`: `not_ready`, `configuration` for
   * durability "memory", `disk_full`, `storage`, or `closed`.
   */
  backup(): Promise<Backup>

  /** Who takes part. Also told by a replica that is not ready. */
  members(): Members

  /**
   * The ids of the members that take writes of clients, as far as is known here: a replica whose disk is nearly full
   * only reads. If none does, of all that are ready.
   */
  readonly forWrites: readonly number[]

  /**
   * Changes the members (protocol.md §11). Resolves with the new ones when their epoch is decided and durable here.
   *
   * Rejects with an `EpaxosError`, and nothing was changed: `bad_change` for a change that cannot be, `busy` if another
   * one comes first, `not_ready`, `no_quorum`. Rejects with a `CommandError` whose outcome is unknown if the change may
   * be done.
   * @param force also if fewer than a quorum of the new members are up
   */
  change(change: ChangeRequest, force: boolean): Promise<Members>

  status(): Status

  /** The same, but for the hash of the state: a machine without one of its own must read all of its state for that. */
  quickStatus(): QuickStatus

  readonly instances: Instances

  /** For `GET /metrics`. */
  metrics(): Metrics

  /**
   * Tells something to the same front end at all other members that are linked, after everything that the replicas have
   * to say. It may be lost, and waits for nobody: a member that is behind gets nothing. At most {@link
   * MAX_NOTICE_BYTES}; the first byte says which front end it is for.
   */
  broadcast(notice: Uint8Array): void

  /**
   * Calls `listener` with what others {@link broadcast}, and the id of the member; the bytes are valid until it returns. It
   * must not throw. Returns a function that ends this.
   */
  onBroadcast(listener: BroadcastListener): () => void

  /** Calls `listener` when a server should send the answers that it gathered. Returns a function that ends this. */
  onTurn(listener: () => void): () => void
}

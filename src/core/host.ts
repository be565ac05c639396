import type { Outcome } from './base/errors.ts'
import type { Engine } from './engine/engine.ts'
import type { Key } from './engine/footprint.ts'

export interface RawNodeOptions {
  /** The name of the cluster. Messages and records of another cluster are refused. */
  readonly cluster: string
  /** This member, from 0 to `engine.replicas - 1`. */
  readonly id: number
  /** It determines the number of members. The node resets it, and a node that used it before stops. */
  readonly engine: Engine
  /** The bytes of all durable records that are not truncated, in order; none at the first start. */
  readonly records: Iterable<Uint8Array>
  /**
   * Declares that this member has never stored a record, because the cluster is new. A member without records needs
   * either this or {@link rejoin}, and one with records refuses it. Never derive it from an empty log: a member that
   * has lost its records would vote again, and can lose acknowledged commands.
   */
  readonly bootstrap?: boolean | undefined
  /**
   * Set it from the first start after a loss of records, until `status.isRejoining` is false. A member without
   * records then counts as down until a majority has admitted it. A member with any records ignores the option.
   */
  readonly rejoin?: boolean | undefined
  /** Returns monotonic time in ms, such as `performance.now()`. Safety does not depend on it. */
  readonly clock: () => number
  /** Returns a number in [0, 1), for the jitter of retries and snapshots. Default: `Math.random`. */
  readonly random?: (() => number) | undefined
  /** A snapshot is due when the records after the last one exceed about both its size and this. Default: 4 MiB. */
  readonly logBytes?: number | undefined
  /**
   * The memory for commands that some member has not applied, in addition to the size of the state. Beyond it, that
   * member needs a snapshot. Default: 32 MiB.
   */
  readonly backlogBytes?: number | undefined
  /** A proposal that cannot start for this long is refused; one that cannot commit is withdrawn. Default: 2,500. */
  readonly outageMs?: number | undefined
}

/** The keys that a command may access. Two commands interfere if one writes a key that the other reads or writes. */
export interface Keys {
  readonly reads?: readonly Key[] | undefined
  readonly writes?: readonly Key[] | undefined
}

/** Something that the host must do. The host owns all bytes, and may keep, change or transfer them. */
export type Effect =
  /** Append a record to the log, and call `durable(number)` once it and all earlier ones are durable. */
  | { readonly type: 'persist'; readonly number: number; readonly bytes: Uint8Array }
  /** Delete the records whose numbers are below `before`, now or later. */
  | { readonly type: 'truncate'; readonly before: number }
  /** Send a message, for `receive` at the member `to`. It may be lost, delayed, reordered or duplicated. */
  | { readonly type: 'send'; readonly to: number; readonly bytes: Uint8Array }
  /** Apply a command to the state. `request` is what `propose` returned, or null if another node proposed it. */
  | { readonly type: 'apply'; readonly command: Uint8Array; readonly request: number | null }
  /** Serve a read from the state. `request` is what `read` returned. */
  | { readonly type: 'read'; readonly request: number }
  /**
   * A proposal has ended without an `apply`. If it is `refused`, no member applies it, and it may be proposed again.
   */
  | { readonly type: 'fail'; readonly request: number; readonly outcome: Outcome }
  /** Serialize the state, and pass it to `snapshot`. No `apply` or `restore` follows until then. */
  | { readonly type: 'snapshot' }
  /** Replace the state with one that this member or a peer has passed to `snapshot`. */
  | { readonly type: 'restore'; readonly state: Uint8Array }

export interface RawNodeStatus {
  /** Whether a majority is up, as far as this member knows. Without one, no request starts. */
  readonly hasQuorum: boolean
  /** The number of proposals and reads that have not ended. */
  readonly pending: number
  /** The estimated memory of the commands that some member has not applied. */
  readonly backlogBytes: number
  /** How often the cluster has discarded its backlog, as far as this member knows. */
  readonly epoch: number
  /** Whether the member has started with `rejoin` and without records, and does not vote yet. */
  readonly isRejoining: boolean
  /** The time on the host's clock at which to iterate `effects()` again, if no other method is called before. */
  readonly dueMs: number
}

import type { ErrorCode } from '../core/base/errors.ts'

/**
 * How an error code maps to an HTTP status and to the exit codes of a CLI command and of a replica. Command results map
 * to error codes in `errorOf` (consensus/execution/results.ts) and `failureOf` (store/encoding/command-results.ts).
 */
export interface ErrorMapping {
  /** The HTTP status if the request was definitely not applied; otherwise it is {@link UNKNOWN_STATUS}. */
  readonly status: number
  /** The exit code of a command, such as `epaxos put`; see `CommandExit`. */
  readonly command: number
  /** The exit code of a replica that stops with this error; see `ReplicaExit`. */
  readonly replica: number
}

/** The exit codes of `put`, `get`, `del`, `incr` and `cas`. */
export const CommandExit = {
  /** The command succeeded. */
  done: 0,
  /** Not found, or a condition was not met. */
  unmet: 1,
  /** Invalid usage, or a request that no replica would accept. */
  usage: 2,
  /** The outcome is unknown: the command may have been applied, or may still be. */
  unknown: 3,
  /** The command was definitely not applied. */
  refused: 4,
} as const

/** The exit codes of a replica. */
export const ReplicaExit = {
  /** The replica was asked to stop. */
  stopped: 0,
  /** An invariant was violated, which is a bug. */
  internal: 1,
  /** The configuration is invalid, a port is in use, or system resources are insufficient. */
  configuration: 2,
  /** The data directory is locked, belongs to another replica, or needs another release. */
  directory: 3,
  /** The disk is failing or full, or its data is corrupt. */
  storage: 4,
  /** The peers reject the replica, or it was removed from the cluster. */
  refusedByPeers: 5,
  /** The replica's state contradicts that of its peers. */
  contradiction: 6,
  /** The replica was asked to stop, and its drain has ended before it had put back all undelivered pops. */
  unfinishedDrain: 7,
} as const

/** The HTTP status of a request whose outcome is unknown, whatever the error code. */
export const UNKNOWN_STATUS = 504

const { refused, unmet, usage } = CommandExit
const { internal, configuration, directory, storage, refusedByPeers, contradiction } = ReplicaExit

export const ERROR_MAPPINGS: { readonly [code in ErrorCode]: ErrorMapping } = {
  configuration: { status: 500, command: refused, replica: configuration },
  foreign_directory: { status: 500, command: refused, replica: directory },
  exists: { status: 500, command: refused, replica: directory },
  not_a_backup: { status: 500, command: refused, replica: directory },
  wrong_format: { status: 500, command: refused, replica: directory },
  locked: { status: 500, command: refused, replica: directory },
  disk_full: { status: 503, command: refused, replica: storage },
  // Not 503: all replicas are equally full, and they still serve reads and deletions.
  memory_full: { status: 507, command: refused, replica: internal },
  storage: { status: 500, command: refused, replica: storage },
  resources: { status: 500, command: refused, replica: configuration },
  corrupt: { status: 500, command: refused, replica: storage },
  malformed: { status: 400, command: usage, replica: internal },
  refused_by_peers: { status: 500, command: refused, replica: refusedByPeers },
  contradiction: { status: 500, command: refused, replica: contradiction },
  unfinished_drain: { status: 500, command: refused, replica: ReplicaExit.unfinishedDrain },
  replay_mismatch: { status: 500, command: refused, replica: directory },
  bad_command: { status: 400, command: usage, replica: internal },
  command_failed: { status: 409, command: unmet, replica: internal },
  not_counter: { status: 409, command: unmet, replica: internal },
  wrong_type: { status: 409, command: unmet, replica: internal },
  changed: { status: 412, command: unmet, replica: internal },
  held: { status: 409, command: unmet, replica: internal },
  lost: { status: 409, command: unmet, replica: internal },
  released: { status: 409, command: unmet, replica: internal },
  feed_trimmed: { status: 409, command: unmet, replica: internal },
  feed_replaced: { status: 409, command: unmet, replica: internal },
  not_found: { status: 404, command: unmet, replica: internal },
  method_not_allowed: { status: 405, command: refused, replica: internal },
  forbidden: { status: 403, command: refused, replica: internal },
  too_large: { status: 413, command: usage, replica: internal },
  busy: { status: 429, command: refused, replica: internal },
  not_ready: { status: 503, command: refused, replica: internal },
  // Not 503: proxies would try every replica, and mark them all as down.
  read_only: { status: 403, command: refused, replica: internal },
  clock: { status: 503, command: refused, replica: internal },
  timeout: { status: 500, command: refused, replica: internal },
  aborted: { status: 500, command: refused, replica: internal },
  session_expired: { status: 500, command: refused, replica: internal },
  result_gone: { status: 500, command: refused, replica: internal },
  closed: { status: 503, command: refused, replica: internal },
  unreachable: { status: 503, command: refused, replica: internal },
  foreign_cluster: { status: 500, command: refused, replica: configuration },
  wrong_shard: { status: 421, command: refused, replica: internal },
  unauthorized: { status: 401, command: refused, replica: internal },
  bad_change: { status: 409, command: unmet, replica: internal },
  no_quorum: { status: 503, command: refused, replica: internal },
  removed: { status: 503, command: refused, replica: refusedByPeers },
  outdated: { status: 503, command: refused, replica: directory },
  misuse: { status: 500, command: refused, replica: internal },
  broken_rule: { status: 500, command: refused, replica: internal },
  unsupported_platform: { status: 500, command: refused, replica: configuration },
}

/** The exit code of a CLI command whose HTTP request failed with this status. */
export function commandExit(status: number): number {
  if (status === UNKNOWN_STATUS) return CommandExit.unknown
  return Object.values(ERROR_MAPPINGS).find((mapping) => mapping.status === status)?.command ?? CommandExit.refused
}

/** The exit code for the error that stopped a replica. */
export function replicaExit(error: unknown): number {
  const { code } = error as { code?: string }
  // The port is in use or privileged, or the address does not belong to this machine.
  if (code === 'EADDRINUSE' || code === 'EADDRNOTAVAIL' || code === 'EACCES') return ReplicaExit.configuration
  return ERROR_MAPPINGS[code as ErrorCode]?.replica ?? ReplicaExit.internal
}

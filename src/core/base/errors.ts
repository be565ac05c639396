/** Every error that this package throws or sends has a stable `code`. Match on the code: messages may change. */
export const ErrorCode = {
  /** A flag, environment variable, configuration file or option is invalid. */
  configuration: 'configuration',
  /** The data directory belongs to another cluster, replica or backup, or has an incompatible format. */
  foreignDirectory: 'foreign_directory',
  /** The target file or directory already exists and is not empty. It was left unchanged. */
  exists: 'exists',
  /** The file is not a backup. */
  notBackup: 'not_a_backup',
  /** The backup was written by another version, in a format that this version cannot read. */
  wrongFormat: 'wrong_format',
  /** The data directory is locked by another process. */
  locked: 'locked',
  /** The disk is full or nearly full. Writes are refused until space is freed. */
  diskFull: 'disk_full',
  /** The write would grow the state beyond the memory limit of the cluster. Nothing was changed. */
  memoryFull: 'memory_full',
  /** A disk read or write failed. The replica stops; no acknowledged write is lost. */
  storage: 'storage',
  /** The process has run out of memory, address space or file descriptors (`ulimit`). */
  resources: 'resources',
  /** The journal, a checkpoint or a backup is corrupt. */
  corrupt: 'corrupt',
  /** Data read from a socket or from disk cannot be decoded. */
  malformed: 'malformed',
  /**
   * More than f members of the cluster reject this replica, because they know it with a different data directory or a
   * higher start number.
   */
  refusedByPeers: 'refused_by_peers',
  /** The state of the peers, or an instance that they committed, contradicts this replica. The replica stops. */
  contradiction: 'contradiction',
  /** The replica has stopped before it could put back popped elements that no client has received. */
  unfinishedDrain: 'unfinished_drain',
  /** The state machine replays the journal to another state than before. The replica does not start. */
  replayMismatch: 'replay_mismatch',
  /** The state machine cannot parse the command. */
  badCommand: 'bad_command',
  /** The command's function threw an error without a code, or returned an invalid value. Nothing was changed. */
  commandFailed: 'command_failed',
  /** The value is not a counter, or the result would be out of range. Nothing was changed. */
  notCounter: 'not_counter',
  /**
   * The key holds what the command is not for: a Redis collection, text that is not JSON, or a number that a JSON call
   * would round. Nothing was changed.
   */
  wrongType: 'wrong_type',
  /** The `If-Match` or `If-None-Match` precondition failed. Nothing was changed. */
  changed: 'changed',
  /** Another client holds the lock or the leadership, and the wait for it timed out. */
  held: 'held',
  /** The lock or leadership was lost, because it was not renewed in time or its key was deleted. */
  lost: 'lost',
  /** The application has released the lock, leadership or ephemeral key. It is the reason of their `signal`. */
  released: 'released',
  /** The next event of a feed was trimmed or deleted before the consumer read it. */
  feedTrimmed: 'feed_trimmed',
  /** A feed no longer has the history up to a position: it was deleted, or restored from an older backup. */
  feedReplaced: 'feed_replaced',
  /** The key or path does not exist, or a backup was requested from a replica that stores nothing on disk. */
  notFound: 'not_found',
  /** The path does not support this HTTP method. */
  methodNotAllowed: 'method_not_allowed',
  /** The request comes from a web page of another origin, or the user's roles do not permit it. */
  forbidden: 'forbidden',
  /** A size limit was exceeded. */
  tooLarge: 'too_large',
  /** Backpressure: too many requests are queued, or unacknowledged in a session. Check the outcome before a retry. */
  busy: 'busy',
  /** The replica is still replaying its journal, or has no quorum. The request was not applied. */
  notReady: 'not_ready',
  /** The cluster is read-only since its final backup (`epaxos backup --final`). The request was not applied. */
  readOnly: 'read_only',
  /** The command needs the agreed time, which this replica does not know. The request was not applied. */
  clock: 'clock',
  /** No response arrived in time. The request may have been applied, or may still be. */
  timeout: 'timeout',
  /** The caller's `AbortSignal` was aborted. Check the outcome: a write that was already sent may still be applied. */
  aborted: 'aborted',
  /**
   * The request number was already acknowledged, or its session was closed. This attempt was not applied, but an
   * earlier one may have been.
   */
  sessionExpired: 'session_expired',
  /** The request was already applied, and its result is no longer retained. */
  resultGone: 'result_gone',
  /** The replica or the client is shutting down. */
  closed: 'closed',
  /** No replica could be reached. */
  unreachable: 'unreachable',
  /** The replica does not belong to the client's cluster. Nothing was sent to it. */
  foreignCluster: 'foreign_cluster',
  /** The key, lock or election belongs to another shard, which the message names. The request was not applied. */
  wrongShard: 'wrong_shard',
  /** The secret or the user's password is missing or wrong. */
  unauthorized: 'unauthorized',
  /** The membership change or user change is invalid. Nothing was changed. */
  badChange: 'bad_change',
  /** Fewer than a quorum of the new membership would be up. Nothing was changed. */
  noQuorum: 'no_quorum',
  /** This binary does not support the cluster version. The replica stops, and a newer binary can resume it. */
  outdated: 'outdated',
  /** This replica was removed from its cluster, and stops. */
  removed: 'removed',
  /** A native dependency does not load, or the runtime refuses to compile WebAssembly. */
  unsupportedPlatform: 'unsupported_platform',
  /** `checkMachine` has found that a state machine breaks a rule on which replication depends. */
  brokenRule: 'broken_rule',
  /** A method of `RawNode` was called out of order, or with an invalid argument. Nothing was changed. */
  misuse: 'misuse',
} as const
export type ErrorCode = (typeof ErrorCode)[keyof typeof ErrorCode]

/**
 * Describes why a connection failed. Node's own messages are often of no help: the error for a host with several
 * addresses is empty and wraps one error per address, and a wrong port, scheme or CA yields parser or OpenSSL jargon.
 */
export function reasonOf(error: Error & { readonly code?: string }): string {
  if (error instanceof AggregateError) return error.errors.map(reasonOf).join(', ')
  const { message, code = '' } = error
  if (/wrong version number|packet length too long/.test(message)) return 'the server does not use TLS'
  if (/^(SELF_SIGNED|DEPTH_ZERO|UNABLE_TO)_/.test(code)) {
    return `${message}: the certificate is not signed by a trusted CA (set --tls-ca, or tls.ca in the library)`
  }
  if (code.startsWith('HPE_')) return 'the response is not HTTP'
  if (code === 'ECONNREFUSED') return `${message}: no server is listening on that address`
  return message === 'socket hang up' ? 'connection closed without a response (the port may require TLS)' : message
}

/** Returns what was thrown if it is an error, from any realm; otherwise an error that has it as its cause. */
export function asError(thrown: unknown): Error {
  if (thrown instanceof Error || Object.prototype.toString.call(thrown) === '[object Error]') return thrown as Error
  // `String` throws for an object without a prototype.
  const isObject = typeof thrown === 'object' && thrown !== null
  const text = isObject ? (thrown as { readonly message?: unknown }).message : String(thrown)
  return new Error(typeof text === 'string' ? text : 'an object that is not an Error was thrown', { cause: thrown })
}

/** V8's complete messages. A part of a message proves nothing, because messages may quote the input of a client. */
const OUT_OF_MEMORY: ReadonlySet<string> = new Set([
  'Maximum call stack size exceeded',
  'Array buffer allocation failed',
])

/**
 * Returns whether the error, from any realm, reports a stack overflow or a failed allocation. Other replicas may not
 * have that error, so it must stop a replica that executes a write: as a result it would make the replicas diverge.
 */
export function isOutOfMemory(error: unknown): boolean {
  if (Object.prototype.toString.call(error) !== '[object Error]') return false
  const { message, code } = error as Error & { readonly code?: unknown }
  const className = Object.getPrototypeOf(error)?.constructor?.name
  if (className === 'RangeError') return OUT_OF_MEMORY.has(message)
  return className === 'Error' && code === 'ERR_MEMORY_ALLOCATION_FAILED'
}

/**
 * The outcome of a failed request. `refused`: it was not applied. `unknown`: it may have been applied, or may still be.
 */
export type Outcome = 'refused' | 'unknown'

export class EpaxosError extends Error {
  override readonly name: string = 'EpaxosError'
  readonly code: ErrorCode

  constructor(code: ErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options)
    this.code = code
  }
}

/** A command failed to return a result. `outcome` tells whether it may have been applied. */
export class CommandError extends EpaxosError {
  override readonly name = 'CommandError'
  readonly outcome: Outcome
  /** The name of the JSON command, if its function has run and failed. */
  declare readonly command?: string

  constructor(code: ErrorCode, outcome: Outcome, message: string, options?: { cause?: unknown }) {
    super(code, message, options)
    this.outcome = outcome
  }
}

/**
 * The function of a JSON command threw, or returned an invalid value. Nothing was changed, and the call is never
 * retried, whatever the code.
 */
export class CallError extends CommandError {
  /** The `code` of the thrown error if that is 1 to 64 printable ASCII characters, and `command_failed` otherwise. */
  // biome-ignore lint/suspicious/noExplicitAny: it is any string, which the type of the inherited property excludes.
  declare readonly code: any

  constructor(code: string, message: string) {
    super(code as ErrorCode, 'refused', message)
  }
}

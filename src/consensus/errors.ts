/**
 * Every error that leaves this package has a stable `code`: programs match on the code, people read the message.
 */
export const ErrorCode = {
  /** A flag, an environment variable, a configuration file or an option is wrong. */
  configuration: 'configuration',
  /** The data directory belongs to another cluster or replica, or has another format. */
  foreignDirectory: 'foreign_directory',
  /** A file or a directory that is to be made is there already, and is not empty: it is left as it is. */
  exists: 'exists',
  /** A file is not a backup. */
  notBackup: 'not_a_backup',
  /** A backup was written by another version, whose format this one does not read. */
  wrongFormat: 'wrong_format',
  /** Another process uses the data directory. */
  locked: 'locked',
  /** The disk is full, or nearly full: updates are certainly not done until there is space again. */
  diskFull: 'disk_full',
  /** The disk cannot be read or written. A replica stops then, and nothing that was answered is lost. */
  storage: 'storage',
  /** The system gives this process too little memory, addresses or file descriptors (`ulimit`). */
  resources: 'resources',
  /** The journal, a checkpoint or a backup is corrupt. */
  corrupt: 'corrupt',
  /** Bytes from a socket or a disk are not what they should be. */
  malformed: 'malformed',
  /**
   * More than f members of its cluster refuse this replica: they know it with another data directory, or with a later
   * start.
   */
  refusedByPeers: 'refused_by_peers',
  /** The state of the peers, or what they committed, contradicts this replica: it stops. */
  contradiction: 'contradiction',
  /** The state machine cannot read the command. */
  badCommand: 'bad_command',
  /** The function of the command threw an error, or returned what is no JSON: nothing was changed. */
  commandFailed: 'command_failed',
  /** The value is not a counter, or the sum is out of its range: nothing was changed. */
  notCounter: 'not_counter',
  /** The key has a collection of Redis, and the command is for another type: nothing was changed. */
  wrongType: 'wrong_type',
  /** The key is not as `If-Match` or `If-None-Match` say: nothing was changed. */
  changed: 'changed',
  /** Somebody else has the lock, or leads, and the time to wait for that is over. */
  held: 'held',
  /** A lock or a leadership is over, because it was not renewed in time, or somebody deleted its key. */
  lost: 'lost',
  /** There is no such key, no such path, or no backup of a replica that keeps nothing on a disk. */
  notFound: 'not_found',
  /** The path has other HTTP methods. */
  methodNotAllowed: 'method_not_allowed',
  /** The request comes from a page of another origin, or the roles of the user do not allow it. */
  forbidden: 'forbidden',
  /** Larger than a limit. */
  tooLarge: 'too_large',
  /** Too much is waiting, or is not acknowledged in a session. The outcome says whether it is certainly not done. */
  busy: 'busy',
  /** Not replayed yet, or no quorum: certainly not done. */
  notReady: 'not_ready',
  /** The cluster takes no writes since its final backup (`epaxos backup --final`): certainly not done. */
  readOnly: 'read_only',
  /** The command needs the time, and this replica does not know it: certainly not done. */
  clock: 'clock',
  /** Not answered in time: it may be done, now or later. */
  timeout: 'timeout',
  /**
   * The request number was acknowledged before, or its session was closed: it was not done again, but may have been
   * done before.
   */
  sessionExpired: 'session_expired',
  /** The request was done before, and its result is no longer kept. */
  resultGone: 'result_gone',
  /** The replica or the client is being closed. */
  closed: 'closed',
  /** No replica could be reached. */
  unreachable: 'unreachable',
  /** The replica does not belong to the client's cluster: nothing was sent to it. */
  foreignCluster: 'foreign_cluster',
  /** The secret, or the password of a user, is missing or wrong. */
  unauthorized: 'unauthorized',
  /** A change of the members, or of the users, that cannot be: nothing was changed. */
  badChange: 'bad_change',
  /** Fewer than a quorum of the members that a change would leave are up: nothing was changed. */
  noQuorum: 'no_quorum',
  /** The cluster has a level that this program does not know: the replica stops, and a newer version goes on. */
  outdated: 'outdated',
  /** This replica was removed from its cluster: it stops. */
  removed: 'removed',
  /** A native dependency has no binary for this platform. */
  unsupportedPlatform: 'unsupported_platform',
} as const
export type ErrorCode = (typeof ErrorCode)[keyof typeof ErrorCode]

/**
 * Why a connection failed. The error of a host with several addresses says nothing itself, but has an error for each
 * address. Those of a wrong port, scheme or authority speak of the parser, or of OpenSSL.
 */
export function reasonOf(error: Error & { readonly code?: string }): string {
  if (error instanceof AggregateError) return error.errors.map(reasonOf).join(', ')
  const { message, code = '' } = error
  if (/wrong version number|packet length too long/.test(message)) return 'it speaks no TLS'
  if (/^(SELF_SIGNED|DEPTH_ZERO|UNABLE_TO)_/.test(code)) {
    return `${message}: none of its authorities is known here (--tls-ca, or tls.ca in the library)`
  }
  if (code.startsWith('HPE_')) return 'it speaks no HTTP'
  if (code === 'ECONNREFUSED') return `${message}: nothing listens there`
  return message === 'socket hang up' ? 'it closed the connection without a word, as a port with TLS does' : message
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
export function isLackOfMemory(error: unknown): boolean {
  if (Object.prototype.toString.call(error) !== '[object Error]') return false
  const { message, code } = error as Error & { readonly code?: unknown }
  const className = Object.getPrototypeOf(error)?.constructor?.name
  if (className === 'RangeError') return OUT_OF_MEMORY.has(message)
  return className === 'Error' && code === 'ERR_MEMORY_ALLOCATION_FAILED'
}

/** For clients: `refused` is certainly not done, `unknown` may be done. */
export type Outcome = 'refused' | 'unknown'

export class EpaxosError extends Error {
  override readonly name: string = 'EpaxosError'
  readonly code: ErrorCode

  constructor(code: ErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options)
    this.code = code
  }
}

/** A command that got no result. */
export class CommandError extends EpaxosError {
  override readonly name = 'CommandError'
  readonly outcome: Outcome

  constructor(code: ErrorCode, outcome: Outcome, message: string, options?: { cause?: unknown }) {
    super(code, message, options)
    this.outcome = outcome
  }
}

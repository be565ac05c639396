import type { Signals } from '../../consensus/base/abort.ts'
import type { Consistency } from '../../consensus/codec/client-messages.ts'
import { encodeGroup, MAX_GROUP_COMMANDS } from '../../consensus/execution/groups.ts'
import { errorOf, ResultReader, Status } from '../../consensus/execution/results.ts'
import { type CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { Connection } from './connection.ts'
import { TransientError } from './retries.ts'

/** The consistency mode of a command, with the token of a `min` read. */
export interface RequestMode {
  readonly consistency: Consistency
  readonly min: string
  /** Lets a linearizable read miss the writes that were acknowledged within this many ms before it. */
  readonly maxAgeMs?: number
  /** Marks a command sent as a read without being declared read-only. With `maxAgeMs`, it is refused if it writes. */
  readonly mayWrite?: boolean
  /** Marks a query, such as a page of keys. Queries never share a group with other commands. */
  readonly query?: true
  /** Marks a read of several keys. It may need the log, so it is not grouped with reads of a single key. */
  readonly transaction?: true
}

export const LOG: RequestMode = { consistency: 'log', min: '' }

/**
 * The mode of a pop: a write whose result is the only copy of what it removes. Once it may have run, its caller waits
 * for the result even beyond the deadline.
 */
export const POP: RequestMode = { ...LOG }

/** One command, and its caller. */
export interface PendingCommand {
  readonly command: Uint8Array
  /** Whether the command is read-only, and so safe to retry. */
  readonly reads: boolean
  /** Modes other than `log` apply only to reads. */
  readonly mode: RequestMode
  /** The sequence number of the call. */
  readonly order: number
  readonly deadlineMs: number
  readonly signals?: Signals
  /** Whether a caller waits for the result. A command that may have run is still retried after its call has failed. */
  isAwaited: boolean
  /** When the caller of a {@link POP} stops waiting, after an abort or a close. Until then there is no limit. */
  endMs?: number
  /** The signal that a {@link POP} has outlasted. */
  outlasted?: AbortSignal | undefined
  /** Called with the result as a view that is valid until this returns. */
  readonly done: (result: Uint8Array) => void
  readonly fail: (error: CommandError) => void
}

/** Commands that are sent together. Once they may have run, a retry has the same request numbers. */
export class RequestGroup {
  /** All entries have the same consistency mode. */
  readonly entries: readonly PendingCommand[]
  readonly mode: RequestMode
  /** Null if the commands have no request numbers, so that a retry would apply a write again. */
  readonly session: string | Uint8Array | null
  /** The request number of the first command, if there is a session. */
  first: number
  readonly bytes: Uint8Array
  /** The sequence number of the first command. */
  readonly order: number
  readonly deadlineMs: number
  /** The connection on which the group is in flight. */
  connection: Connection | null = null
  sentMs = 0
  /** The position of its last attempt among all attempts of its session. */
  attempt = 0
  /** Whether the replica returned the last attempt unexecuted, because an earlier request number had not run yet. */
  isDeferred = false
  /** Whether a replica received the group and may have applied it. */
  mayBeApplied = false
  /** The last connection on which the group timed out. */
  lateAt: Connection | null = null
  /** Why the group was last refused. */
  refusal: { readonly code: ErrorCode; readonly message: string } | null = null
  /** Whether the group has `maxAgeMs`, and is not yet known to only read. */
  mayWrite: boolean
  settled = false

  /** @param bytes by default a group of the commands */
  constructor(
    entries: readonly PendingCommand[],
    session: string | Uint8Array | null = null,
    first = 0,
    bytes?: Uint8Array,
  ) {
    this.entries = entries
    this.session = session
    this.first = first
    const commands = entries.map(({ command }) => command)
    this.bytes = bytes ?? encodeGroup(commands, session === null ? undefined : { session, first, acknowledged: 0 })
    // The first command stands for the group, because all were called at about the same time.
    const [{ mode, order, deadlineMs }] = entries as readonly [PendingCommand]
    this.mode = mode
    this.mayWrite = mode.maxAgeMs !== undefined && entries.some((entry) => entry.mode.mayWrite)
    this.order = order
    this.deadlineMs = deadlineMs
  }

  /** The request number after that of the last command. */
  get end(): number {
    return this.first + this.entries.length
  }

  /** Whether the group is in flight, or an earlier attempt may have been applied. */
  get mayHaveRun(): boolean {
    return this.mayBeApplied || this.connection !== null
  }

  get writes(): boolean {
    return this.entries.some(({ reads }) => !reads)
  }

  /** Whether the group contains only writes, and certainly has not been applied. */
  get isNew(): boolean {
    return !this.mayBeApplied && !this.entries.some(({ reads }) => reads)
  }

  /** A sub-group with the same request numbers and retry state. */
  part(from: number, to: number, mayBeApplied = this.mayBeApplied): RequestGroup {
    const part = new RequestGroup(this.entries.slice(from, to), this.session, this.first + from)
    part.attempt = this.attempt
    part.mayBeApplied = mayBeApplied
    part.refusal = this.refusal
    return part
  }

  /** The parts that remain without some commands, with the same request numbers. */
  without(isLeftOut: (entry: PendingCommand) => boolean): RequestGroup[] {
    const parts: RequestGroup[] = []
    let from = 0
    for (let to = 0; to <= this.entries.length; to++) {
      const entry = this.entries[to]
      if (entry !== undefined && !isLeftOut(entry)) continue
      if (to > from) parts.push(this.part(from, to))
      from = to + 1
    }
    return parts
  }
}

/** A group is closed when it holds this much. */
const GROUP_BYTES = 256 << 10

const COMMAND_HEADER_BYTES = 4

/** A group times out as a whole, so commands whose deadlines differ by more than this are not grouped. */
const MAX_DEADLINE_SPREAD_MS = 50

/** Splits commands into groups by size, count and deadline. */
export function* inGroups(entries: readonly PendingCommand[]): Iterable<readonly PendingCommand[]> {
  let first = 0
  let size = 0
  for (const [i, { command, deadlineMs }] of entries.entries()) {
    const full = size + command.length > GROUP_BYTES || i - first === MAX_GROUP_COMMANDS
    const isApart = deadlineMs - (entries[first] as PendingCommand).deadlineMs > MAX_DEADLINE_SPREAD_MS
    if (i > first && (full || isApart)) {
      yield entries.slice(first, i)
      first = i
      size = 0
    }
    size += command.length + COMMAND_HEADER_BYTES
  }
  if (first < entries.length) yield first === 0 ? entries : entries.slice(first)
}

export function byConsistency(entries: readonly PendingCommand[]): Iterable<readonly PendingCommand[]> {
  const found = new Map<string, PendingCommand[]>()
  for (const entry of entries) {
    const { consistency, min, maxAgeMs, query, transaction } = entry.mode
    const key = `${consistency} ${min} ${maxAgeMs} ${query} ${transaction}`
    const alike = found.get(key)
    if (alike === undefined) found.set(key, [entry])
    else alike.push(entry)
  }
  return found.values()
}

/** Returns a reader for the results of `count` commands, or an error if they are malformed. */
export function readerOf(results: Uint8Array, count: number): ResultReader | EpaxosError {
  try {
    const reader = new ResultReader(results)
    if (reader.count === count) return reader
    return new EpaxosError(ErrorCode.malformed, `${reader.count} results for ${count} commands`)
  } catch (error) {
    if (error instanceof EpaxosError) return error
    throw error
  }
}

/**
 * Completes a command with the reader's current result.
 * @param mayHaveBeenApplied whether an earlier attempt may have been applied
 * @param renewsSession whether the client replaces a session that has expired
 */
export function complete(
  entry: PendingCommand,
  { status, result }: ResultReader,
  mayHaveBeenApplied: boolean,
  renewsSession: boolean,
): void {
  const error = errorOf(status, { onlyReads: entry.reads, once: !mayHaveBeenApplied, result })
  if (error === null) entry.done(result)
  else if (status === Status.expired && renewsSession)
    entry.fail(new TransientError(error.code, error.outcome, error.message))
  else entry.fail(error)
}

import { EpaxosError, ErrorCode } from '../base/errors.ts'
import type { FootprintBuilder } from '../engine/footprint.ts'
import { MAX_FOOTPRINT_KEYS } from '../engine/footprint.ts'
import type { GroupAllowance } from './allowance.ts'
import { latin1, readU16, readU32, readU64, writeU16, writeU32, writeU64 } from './bytes.ts'
import { ALLOWANCE_SIZES, areAllowanceFlags, GROUP_FLAGS_AT, ReusedAllowance } from './group-allowance.ts'
import type { StateMachine } from './machine.ts'
import { refusalOf } from './machine.ts'

/**
 * A group is what a client sends at once: commands of one session, or without a session. `Batch.commands` is a
 * concatenation of groups, each with the bytes of its client and an allowance. Little-endian, no padding:
 *
 * | at | |
 * |---|---|
 * | 0 | u32 size of the whole group |
 * | 4 | u8 kind: {@link GroupKind} |
 * | 5 | u8 length of the session id, 0 for no session |
 * | 6 | u16 flags of the allowance; 0 in the group of a client |
 * | 8 | u32 count of commands |
 * | 12 | u64 request number of the first command, 0 without a session; of a sweep: the generation that it ends; of a
 *        tick: its number |
 * | 20 | u64 acknowledged: the client has the results of its requests up to here; of a tick: the epoch |
 * | 28 | session id, then per command u32 length with bit 31 = {@link ONLY_READS}, and its bytes |
 * | at the end | the allowance (group-allowance.ts), unless the flags are 0 |
 *
 * A group of the kind `forwarded` is a header without commands, which chains.ts describes.
 */
export const GroupKind = {
  commands: 1,
  expire: 2,
  sweep: 3,
  open: 4,
  tick: 5,
  reconfigure: 6,
  hashKey: 7,
  forwarded: 8,
} as const
export type GroupKind = (typeof GroupKind)[keyof typeof GroupKind]

export const GROUP_HEADER_BYTES = 28

export const GROUP_KIND_AT = 4

/**
 * The largest group that a client may send: half the largest batch (codec/limits.ts), so that any group fits into a
 * batch that is less than half full.
 */
export const MAX_GROUP_BYTES = 4 << 20

export const MAX_GROUP_COMMANDS = 1 << 16

/** A footprint must have room for the keys of two chains: that of a connection, and that of a forwarder. */
export const MAX_GROUP_KEYS: number = MAX_FOOTPRINT_KEYS - 2

export const MAX_SESSION_ID_BYTES = 64

/** The header of a forwarded batch has two u64 in the place of a session id. */
export const FORWARDED_ID_BYTES = 16

/** Marks a command that writes no key. The replica that received the group sets it, whatever the client sent. */
export const ONLY_READS = 0x8000_0000

export interface GroupOptions {
  /** The session id: 1 to 64 bytes. A string is encoded as UTF-8. */
  readonly session: string | Uint8Array
  /** Request number of the first command, from 1. */
  readonly first: number
  /** The client has received, or permanently abandoned, the result of every request up to here. Below `first`. */
  readonly acknowledged: number
}

/**
 * Encodes a group of commands, for a client. Throws an {@link EpaxosError} for a group whose layout replicas would
 * refuse.
 */
export function encodeGroup(commands: readonly Uint8Array[], options?: GroupOptions): Uint8Array {
  let size = 0
  for (const command of commands) size += 4 + command.length
  const group = encodeHeader(GroupKind.commands, size, commands.length, options)
  const count = commands.length
  if (count > MAX_GROUP_COMMANDS) throw tooManyCommands()
  if (options !== undefined && !areValidRequestNumbers(options.first, options.acknowledged, count)) {
    throw malformed('invalid request numbers')
  }
  let at = group.length - size
  for (const command of commands) {
    writeU32(group, at, command.length)
    group.set(command, at + 4)
    at += 4 + command.length
  }
  return group
}

/** Encodes the expiry of a session: none of its requests is applied afterwards. */
export function encodeExpire(session: string | Uint8Array): Uint8Array {
  return encodeHeader(GroupKind.expire, 0, 0, { session })
}

/**
 * The size of a session name that a replica assigns. The name consists of: 0, the row of the replica that received the
 * open command, the last slot of that row at the time (6 bytes), the number of sessions that the process opened before
 * (4 bytes), the epoch (4 bytes), and 8 bytes derived from all of these, the cluster id and random bytes of the
 * replica. Slots are never reused, so a name is unique within a cluster. A cluster restored from a backup keeps the
 * names of the old cluster, and never assigns a name that the old one assigned, before or after the backup. A client
 * cannot guess the session of another client.
 */
export const OPENED_NAME_BYTES = 24

/** The first byte of an assigned name. Such a session exists only between its open command and its expiry. */
export const OPENED_MARK = 0

/** The fields of an assigned name ({@link OPENED_NAME_BYTES}). */
export interface NameParts {
  readonly row: number
  readonly slot: number
  readonly count: number
  readonly epoch: number
  /** 8 unguessable bytes that differ between clusters. */
  readonly tail: Uint8Array
}

/** Encodes the command that opens a session. The receiving replica assigns the name, which is also the result. */
export function encodeOpen(): Uint8Array {
  const session = new Uint8Array(OPENED_NAME_BYTES)
  return encodeHeader(GroupKind.open, 0, 0, { session })
}

/** Writes the name into a group that opens a session, in place. Any other group stays as it is. */
export function assignSessionName(group: Uint8Array, { row, slot, count, epoch, tail }: NameParts): void {
  if (group.length !== GROUP_HEADER_BYTES + OPENED_NAME_BYTES) return
  group[GROUP_HEADER_BYTES] = OPENED_MARK
  group[GROUP_HEADER_BYTES + 1] = row
  writeU16(group, GROUP_HEADER_BYTES + 2, Math.floor(slot / 0x1_0000_0000))
  writeU32(group, GROUP_HEADER_BYTES + 4, slot % 0x1_0000_0000)
  writeU32(group, GROUP_HEADER_BYTES + 8, count)
  writeU32(group, GROUP_HEADER_BYTES + 12, epoch)
  group.set(tail, GROUP_HEADER_BYTES + 16)
}

/**
 * Encodes a sweep of all sessions (sweep.ts). Only replicas propose it, in a batch of its own that interferes with
 * everything.
 */
export function encodeSweep(generation: number): Uint8Array {
  return encodeHeader(GroupKind.sweep, 0, 0, { first: generation })
}

/** Encodes the claim that a tick of the session clock has ended (age.ts). It is proposed like a sweep. */
export function encodeTick(tick: number, epoch: number): Uint8Array {
  return encodeHeader(GroupKind.tick, 0, 0, { first: tick, acknowledged: epoch })
}

/**
 * Encodes a candidate for the key of `StateMachine.hashing`: its two 32-bit words replace the request numbers. It is
 * proposed like a sweep, so all replicas execute the same candidate first, and ignore the others.
 */
export function encodeHashKey(lo: number, hi: number): Uint8Array {
  return encodeHeader(GroupKind.hashKey, 0, 0, { first: lo, acknowledged: hi })
}

/**
 * Encodes a membership change (protocol.md §11). It is proposed like a sweep.
 *
 * @param membership the encoded membership of the next epoch
 */
export function encodeReconfigure(membership: Uint8Array): Uint8Array {
  const group = encodeHeader(GroupKind.reconfigure, 4 + membership.length, 1)
  writeU32(group, GROUP_HEADER_BYTES, membership.length)
  group.set(membership, GROUP_HEADER_BYTES + 4)
  return group
}

/** Returns a group with its header, and `size` bytes of room for its commands. */
export function encodeHeader(
  kind: GroupKind,
  size: number,
  count: number,
  { session, first = 0, acknowledged = 0 }: Partial<GroupOptions> = {},
): Uint8Array {
  const id = session === undefined ? new Uint8Array(0) : sessionBytes(session)
  const totalBytes = GROUP_HEADER_BYTES + id.length + size
  if (totalBytes > MAX_GROUP_BYTES) throw tooLarge(totalBytes)
  if (!Number.isSafeInteger(first) || !Number.isSafeInteger(acknowledged) || first < 0 || acknowledged < 0) {
    throw new EpaxosError(
      ErrorCode.badCommand,
      `invalid request numbers: must be integers from 0 to 2⁵³ - 1, got ${first} and ${acknowledged}`,
    )
  }
  const group = new Uint8Array(totalBytes)
  writeU32(group, 0, group.length)
  group[4] = kind
  group[5] = id.length
  writeU32(group, 8, count)
  writeU64(group, 12, first)
  writeU64(group, 20, acknowledged)
  group.set(id, GROUP_HEADER_BYTES)
  return group
}

function sessionBytes(session: string | Uint8Array): Uint8Array {
  const id = typeof session === 'string' ? new TextEncoder().encode(session) : session
  if (id.length > 0 && id.length <= MAX_SESSION_ID_BYTES) return id
  throw new EpaxosError(
    ErrorCode.badCommand,
    `invalid session id: must be 1 to ${MAX_SESSION_ID_BYTES} bytes, got ${id.length}`,
  )
}

/**
 * Iterates over the groups of a batch and their commands without allocating: {@link open} a group, then call
 * {@link next} repeatedly.
 */
export class GroupReader {
  kind: GroupKind = GroupKind.commands
  count = 0
  /** Request number of the first command. */
  first = 0
  acknowledged = 0
  /** Where the session id is; an empty range if there is none. */
  sessionStart = 0
  sessionEnd = 0
  hasSession = false
  /** Where the group ends and the next one begins. */
  end = 0

  /** The command that {@link next} found: its bytes are `bytes[commandStart, commandEnd)`. */
  commandStart = 0
  commandEnd = 0
  onlyReads = false
  /** The index of that command in the group, from 0. */
  index = -1

  #flags = 0
  /** Where the allowance begins, or else the next group. */
  #commandsEnd = 0
  #bytes: Uint8Array = new Uint8Array(0)
  readonly #allowance = new ReusedAllowance()

  /**
   * Opens the group at `at`. Throws an {@link EpaxosError} with code `malformed` or `too_large` unless its whole layout
   * is valid, including the lengths of all its commands, so that {@link next} needs no checks.
   */
  open(bytes: Uint8Array, at: number): void {
    const size = at + GROUP_HEADER_BYTES <= bytes.length ? readU32(bytes, at) : 0
    if (size < GROUP_HEADER_BYTES || at + size > bytes.length) throw malformed('invalid size')
    this.reopen(bytes, at)
    if (this.#commandsEnd - at > MAX_GROUP_BYTES) throw tooLarge(size)
    const hasAllowance = areAllowanceFlags(this.#flags) && this.kind === GroupKind.commands
    if (this.#flags !== 0 && !hasAllowance) throw malformed('invalid flags')
    if (this.sessionEnd - this.sessionStart > MAX_SESSION_ID_BYTES || this.sessionEnd > this.#commandsEnd) {
      throw malformed('invalid session id')
    }
    if (this.count > MAX_GROUP_COMMANDS) throw tooManyCommands()
    const step = hasAllowance ? this.readAllowance()?.step : undefined
    if (step !== undefined && !areValidRequestNumbers(step.number, step.after, 0)) throw malformed('invalid chain step')
    this.#checkNumbers()
    this.#checkCommands()
  }

  /** Like {@link open}, for the group of a client, which must not choose its own allowance. */
  openFromClient(bytes: Uint8Array): void {
    this.open(bytes, 0)
    if (this.#flags !== 0) throw malformed('invalid flags')
  }

  /** Opens a group that {@link open} has accepted before, without checking it again. */
  reopen(bytes: Uint8Array, at: number): void {
    this.#bytes = bytes
    this.end = at + readU32(bytes, at)
    this.kind = bytes[at + 4] as GroupKind
    this.#flags = readU16(bytes, at + GROUP_FLAGS_AT)
    this.#commandsEnd = this.end - (ALLOWANCE_SIZES[this.#flags] ?? 0)
    this.count = readU32(bytes, at + 8)
    this.first = readU64(bytes, at + 12)
    this.acknowledged = readU64(bytes, at + 20)
    this.sessionStart = at + GROUP_HEADER_BYTES
    this.sessionEnd = this.sessionStart + (bytes[at + 5] as number)
    this.hasSession = this.sessionEnd > this.sessionStart
    this.index = -1
    this.commandStart = this.commandEnd = this.sessionEnd
  }

  /** Advances to the next command of the group. Returns false after the last one. */
  next(): boolean {
    if (++this.index >= this.count) return false
    const word = readU32(this.#bytes, this.commandEnd)
    this.onlyReads = word >= ONLY_READS
    this.commandStart = this.commandEnd + 4
    this.commandEnd = this.commandStart + (word % ONLY_READS)
    return true
  }

  /**
   * Advances over the next commands and stores their start and end offsets in `ranges`, from entry `count` on, up to
   * `max` entries in total. Returns the new number of entries.
   */
  collect(ranges: Int32Array, count: number, max: number): number {
    const bytes = this.#bytes
    const last = Math.min(max, count + this.count - this.index - 1)
    let end = this.commandEnd
    for (let i = count; i < last; i++) {
      const start = end + 4
      end = start + (readU32(bytes, end) & ~ONLY_READS)
      ranges[2 * i] = start
      ranges[2 * i + 1] = end
    }
    this.index += last - count
    this.commandEnd = end
    return last
  }

  /** Returns the allowance of the group, which is valid until the next call; null if it has none. */
  readAllowance(): GroupAllowance | null {
    return this.#flags === 0 ? null : this.#allowance.read(this.#bytes, this.end, this.#flags)
  }

  /** The session id, one character per byte; empty for none. */
  session(): string {
    return latin1(this.#bytes, this.sessionStart, this.sessionEnd)
  }

  /** Request numbers of a session count from 1, all below 2⁵³; without a session, and in an expiry, there are none. */
  #checkNumbers(): void {
    const { first, acknowledged, count } = this
    if (this.kind === GroupKind.commands && this.hasSession) {
      if (!areValidRequestNumbers(first, acknowledged, count)) throw malformed('invalid request numbers')
    } else if (this.kind === GroupKind.forwarded) {
      const hasId = this.sessionEnd - this.sessionStart === FORWARDED_ID_BYTES
      if (!hasId || count !== 0 || !areValidRequestNumbers(first, acknowledged, 0))
        throw malformed('invalid chain step')
    } else if (this.kind === GroupKind.sweep) {
      if (this.hasSession || count !== 0 || acknowledged !== 0 || !Number.isSafeInteger(first))
        throw malformed('invalid sweep')
    } else if (this.kind === GroupKind.tick) {
      const areIntegers = Number.isSafeInteger(first) && Number.isSafeInteger(acknowledged)
      if (this.hasSession || count !== 0 || !areIntegers) throw malformed('invalid tick')
    } else if (this.kind === GroupKind.hashKey) {
      if (this.hasSession || count !== 0 || Math.max(first, acknowledged) >= 2 ** 32)
        throw malformed('invalid hash key')
    } else if (this.kind === GroupKind.reconfigure) {
      if (this.hasSession || count !== 1 || first !== 0 || acknowledged !== 0)
        throw malformed('invalid membership change')
    } else if (this.kind === GroupKind.open) {
      const isName =
        this.sessionEnd - this.sessionStart === OPENED_NAME_BYTES && this.#bytes[this.sessionStart] === OPENED_MARK
      if (!isName || count !== 0 || first !== 0 || acknowledged !== 0)
        throw malformed('invalid request to open a session')
    } else if (this.kind === GroupKind.commands || (this.kind === GroupKind.expire && this.hasSession && count === 0)) {
      if (first !== 0 || acknowledged !== 0) throw malformed('invalid request numbers')
    } else {
      throw malformed('invalid kind')
    }
  }

  #checkCommands(): void {
    const end = this.#commandsEnd
    let at = this.sessionEnd
    for (let i = 0; i < this.count; i++) {
      if (at + 4 > end) throw malformed('invalid command lengths')
      at += 4 + (readU32(this.#bytes, at) % ONLY_READS)
    }
    if (at !== end) throw malformed('invalid command lengths')
  }
}

/** Whether `count` commands of a session may have these request numbers, which start at 1 and are below 2⁵³. */
function areValidRequestNumbers(first: number, acknowledged: number, count: number): boolean {
  return first >= 1 && acknowledged < first && Number.isSafeInteger(first + count)
}

function tooLarge(bytes: number): EpaxosError {
  return new EpaxosError(ErrorCode.tooLarge, `command group too large: at most ${MAX_GROUP_BYTES} bytes, got ${bytes}`)
}

function tooManyCommands(): EpaxosError {
  return new EpaxosError(ErrorCode.tooLarge, `too many commands in a group: at most ${MAX_GROUP_COMMANDS}`)
}

/** Returns the size in bytes of the validated group at `at`. */
export function groupSize(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at)
}

function malformed(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, `malformed command group: ${what}`)
}

/**
 * Whether `commands` is a concatenation of well-formed groups. A membership change must be alone in its batch. The
 * state of `reader` is overwritten.
 */
export function areGroups(commands: Uint8Array, reader: GroupReader): boolean {
  try {
    for (let at = 0; at < commands.length; at = reader.end) {
      reader.open(commands, at)
      const isAlone = at === 0 && reader.end === commands.length
      if (reader.kind === GroupKind.reconfigure && !isAlone) return false
    }
    return true
  } catch (error) {
    if (error instanceof EpaxosError) return false
    throw error
  }
}

export interface PreparedGroup {
  readonly kind: GroupKind
  readonly count: number
  /** How many of the commands may write. */
  readonly writeCommands: number
  /** How many of those may modify the state. A read-only script counts as a write, but only for ordering. */
  readonly changes: number
  /** The session id, one character per byte; empty for none. */
  readonly session: string
  /** Request number of the first command; 0 without a session. */
  readonly first: number
}

const prepareReader = new GroupReader()

/** Only replicas create groups of the other kinds. */
const CLIENT_KINDS: ReadonlySet<GroupKind> = new Set([GroupKind.commands, GroupKind.expire, GroupKind.open])

/**
 * Prepares a group for proposal, on the replica that received it: validates the group, marks its read-only commands in
 * place, and adds its footprint to `keys`. If the group writes within a session, the pseudo-key of the session is added
 * as a written key, so that the writes of one session execute in the same order everywhere (protocol.md §8).
 *
 * @param group the bytes of exactly one group
 * @param now see `StateMachine.stamp`; null if the group is already stamped and keeps that time
 * @throws EpaxosError with code `malformed`, `too_large`, or what the machine's `footprint` throws; `keys` is then
 *   unchanged
 */
export function prepareGroup(
  group: Uint8Array,
  machine: StateMachine,
  keys: FootprintBuilder,
  now: (() => number | null) | null = () => null,
): PreparedGroup {
  const reader = prepareReader
  const mark = keys.mark()
  try {
    reader.openFromClient(group)
    if (reader.end !== group.length) throw malformed('invalid size')
    if (!CLIENT_KINDS.has(reader.kind)) throw malformed('invalid kind')
    const [writeCommands, changes] = prepareCommands(group, reader, machine, keys, now)
    if (reader.hasSession && (writeCommands > 0 || reader.kind !== GroupKind.commands))
      writeSessionKey(group, reader, keys)
    if (keys.keys > MAX_GROUP_KEYS) {
      throw new EpaxosError(ErrorCode.tooLarge, `too many keys in a command group: at most ${MAX_GROUP_KEYS}`)
    }
    return {
      kind: reader.kind,
      count: reader.count,
      writeCommands,
      changes,
      session: reader.session(),
      first: reader.first,
    }
  } catch (error) {
    keys.rewind(mark)
    throw refusalOf(error)
  }
}

function prepareCommands(
  group: Uint8Array,
  reader: GroupReader,
  machine: StateMachine,
  keys: FootprintBuilder,
  now: (() => number | null) | null,
): readonly [writeCommands: number, changes: number] {
  let [writeCommands, changes] = [0, 0]
  while (reader.next()) {
    const { commandStart, commandEnd } = reader
    const { writes, unchanging } = keys
    machine.footprint(group, commandStart, commandEnd, keys)
    if (now !== null) machine.stamp?.(group, commandStart, commandEnd, now)
    const onlyReads = keys.writes === writes
    if (!onlyReads) writeCommands++
    if (keys.writes - writes > keys.unchanging - unchanging) changes++
    writeU32(group, commandStart - 4, commandEnd - commandStart + (onlyReads ? ONLY_READS : 0))
  }
  return [writeCommands, changes]
}

const SESSION_KEY_PREFIX = new TextEncoder().encode('session:')
const sessionKey = new Uint8Array(SESSION_KEY_PREFIX.length + MAX_SESSION_ID_BYTES)
sessionKey.set(SESSION_KEY_PREFIX)

/** A machine key with the same bytes only adds interference. */
function writeSessionKey(group: Uint8Array, reader: GroupReader, keys: FootprintBuilder): void {
  const { sessionStart, sessionEnd } = reader
  sessionKey.set(group.subarray(sessionStart, sessionEnd), SESSION_KEY_PREFIX.length)
  keys.write(sessionKey, 0, SESSION_KEY_PREFIX.length + sessionEnd - sessionStart)
}

import { readU32, writeU16, writeU32, writeU64 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { MAX_FOOTPRINT_KEYS } from '../../core/engine/footprint.ts'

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
 * | 20 | u64 acknowledged: the client has the results of its requests up to here; of a tick: the epoch; of a
 *        sweep: the share of memory |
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
  tickKeepingNames: 9,
} as const
export type GroupKind = (typeof GroupKind)[keyof typeof GroupKind]

export const GROUP_HEADER_BYTES = 28

export const GROUP_KIND_AT = 4
export const GROUP_COUNT_AT = 8

/**
 * The largest group that a client may send: half the largest batch (see the codec), so that any group fits into a
 * batch that is less than half full.
 */
export const MAX_GROUP_BYTES = 4 << 20

export const MAX_GROUP_COMMANDS = 1 << 16

/** A footprint must have room for the pseudo-keys of a stream and of a forwarder's chain. */
export const MAX_GROUP_KEYS: number = MAX_FOOTPRINT_KEYS - 2

export const MAX_SESSION_ID_BYTES = 64

/** The header of a forwarded batch has two u64 in the place of a session id. */
export const FORWARDED_ID_BYTES = 16

/** Marks a command that only reads. The replica that received the group sets it, whatever the client sent. */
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

/** Changes the request numbers of a session's group, in place. */
export function renumber(group: Uint8Array, first: number, acknowledged: number): void {
  writeU64(group, 12, first)
  writeU64(group, 20, acknowledged)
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
 *
 * @param shareBytes the memory for sessions, from which every replica derives the same limits; 0 for no limit
 */
export function encodeSweep(generation: number, shareBytes = 0): Uint8Array {
  return encodeHeader(GroupKind.sweep, 0, 0, { first: generation, acknowledged: shareBytes })
}

/**
 * Encodes the claim that a tick of the session clock has ended (age.ts). It is proposed like a sweep.
 *
 * @param keepsNames see `SessionRegistry.tick`; it needs format 17
 */
export function encodeTick(tick: number, epoch: number, keepsNames = false): Uint8Array {
  const kind = keepsNames ? GroupKind.tickKeepingNames : GroupKind.tick
  return encodeHeader(kind, 0, 0, { first: tick, acknowledged: epoch })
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

const NO_SESSION = new Uint8Array(0)

/** Returns a group with its header, and `size` bytes of room for its commands. */
export function encodeHeader(
  kind: GroupKind,
  size: number,
  count: number,
  { session, first = 0, acknowledged = 0 }: Partial<GroupOptions> = {},
): Uint8Array {
  const id = session === undefined ? NO_SESSION : sessionBytes(session)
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

/** Whether `count` commands of a session may have these request numbers, which start at 1 and are below 2⁵³. */
export function areValidRequestNumbers(first: number, acknowledged: number, count: number): boolean {
  return first >= 1 && acknowledged < first && Number.isSafeInteger(first + count)
}

export function tooLarge(bytes: number): EpaxosError {
  return new EpaxosError(ErrorCode.tooLarge, `command group too large: at most ${MAX_GROUP_BYTES} bytes, got ${bytes}`)
}

export function tooManyCommands(): EpaxosError {
  return new EpaxosError(ErrorCode.tooLarge, `too many commands in a group: at most ${MAX_GROUP_COMMANDS}`)
}

/** Returns the size in bytes of the validated group at `at`. */
export function groupSize(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at)
}

export function malformed(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, `malformed command group: ${what}`)
}

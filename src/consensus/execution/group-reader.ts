import { latin1, readU16, readU32, readU64 } from '../../core/base/bytes.ts'
import { EpaxosError } from '../../core/base/errors.ts'
import type { GroupAllowance } from './allowance.ts'
import { ALLOWANCE_SIZES, areAllowanceFlags, GROUP_FLAGS_AT, ReusedAllowance } from './group-allowance.ts'
import {
  areValidRequestNumbers,
  FORWARDED_ID_BYTES,
  GROUP_HEADER_BYTES,
  GroupKind,
  MAX_GROUP_BYTES,
  MAX_GROUP_COMMANDS,
  MAX_SESSION_ID_BYTES,
  malformed,
  ONLY_READS,
  OPENED_MARK,
  OPENED_NAME_BYTES,
  tooLarge,
  tooManyCommands,
} from './groups.ts'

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
    if (hasAllowance) this.#checkStream()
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
    this.commandEnd = this.commandStart + (word & ~ONLY_READS)
    return true
  }

  /** Returns the index of the last command of the group that writes; -1 if there is none. */
  lastWrite(): number {
    let last = -1
    for (let index = 0, at = this.sessionEnd; index < this.count; index++) {
      const word = readU32(this.#bytes, at)
      if (word < ONLY_READS) last = index
      at += 4 + (word & ~ONLY_READS)
    }
    return last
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

  #checkStream(): void {
    const stream = this.readAllowance()?.stream
    if (stream === undefined) return
    const isValid =
      stream === 'session' ? this.hasSession : areValidRequestNumbers(stream.number, stream.after, this.count)
    if (!isValid) throw malformed('invalid place in a stream')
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
      if (this.hasSession || count !== 0 || !Number.isSafeInteger(acknowledged) || !Number.isSafeInteger(first))
        throw malformed('invalid sweep')
    } else if (this.kind === GroupKind.tick || this.kind === GroupKind.tickKeepingNames) {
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
      at += 4 + (readU32(this.#bytes, at) & ~ONLY_READS)
    }
    if (at !== end) throw malformed('invalid command lengths')
  }
}

/**
 * Whether `commands` is a concatenation of well-formed groups. A membership change must be alone in its batch. The
 * state of `reader` is overwritten.
 *
 * Only a faulty replica proposes any other batch, and every replica then skips it as a whole.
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

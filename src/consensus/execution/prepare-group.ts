import { writeU32 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { FootprintBuilder } from '../../core/engine/footprint.ts'
import { GroupReader } from './group-reader.ts'
import { GroupKind, MAX_GROUP_KEYS, MAX_SESSION_ID_BYTES, malformed, ONLY_READS } from './groups.ts'
import type { StateMachine } from './machine.ts'
import { addFootprint, addTime, refusalOf } from './user-code.ts'

export interface PreparedGroup {
  readonly kind: GroupKind
  readonly count: number
  /** How many of the commands may write. */
  readonly writeCommands: number
  /** How many of those may modify the state. The others are declared as writes only to order them. */
  readonly changes: number
  /** The size of the values that the writes would return in the current state, as far as that is cheap to know. */
  readonly returnedBytes: number
  /** The highest `ExpiryChecks.sees` of its commands. Above 0, the group needs an `ExpiryCheck`. */
  readonly seenEntries: number
  /** The session id, one character per byte; empty for none. */
  readonly session: string
  /** Request number of the first command; 0 without a session. */
  readonly first: number
  /** See `GroupOptions.acknowledged`. */
  readonly acknowledged: number
}

const prepareReader = new GroupReader()

/** Only replicas create groups of the other kinds. */
const CLIENT_KINDS: ReadonlySet<GroupKind> = new Set([GroupKind.commands, GroupKind.expire, GroupKind.open])

/**
 * Prepares a group for proposal, on the replica that received it: validates the group, marks its read-only commands in
 * place, and adds its footprint to `keys`. If the group writes within a session, the pseudo-key of the session is added
 * as a written key, so that the writes of one session execute in the same order everywhere (architecture.md, Sessions).
 *
 * @param group the bytes of exactly one group
 * @param now see `Timestamps.stamp`; null if the group is already stamped and keeps that time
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
    const [writeCommands, changes, returnedBytes, seenEntries] = prepareCommands(group, reader, machine, keys, now)
    const session = reader.session()
    if (reader.hasSession && (writeCommands > 0 || reader.kind !== GroupKind.commands)) writeSessionKey(session, keys)
    if (keys.keys > MAX_GROUP_KEYS) {
      throw new EpaxosError(ErrorCode.tooLarge, `too many keys in a command group: at most ${MAX_GROUP_KEYS}`)
    }
    return {
      kind: reader.kind,
      count: reader.count,
      writeCommands,
      changes,
      returnedBytes,
      seenEntries,
      session,
      first: reader.first,
      acknowledged: reader.acknowledged,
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
): readonly [writeCommands: number, changes: number, returnedBytes: number, seenEntries: number] {
  let [writeCommands, changes, returnedBytes, seenEntries] = [0, 0, 0, 0]
  const checks = machine.timestamps?.expiries?.checks
  while (reader.next()) {
    const { commandStart, commandEnd } = reader
    const { writes, unchanging, reading } = keys
    addFootprint(machine, group, commandStart, commandEnd, keys)
    if (now !== null) addTime(machine, group, commandStart, commandEnd, now)
    if (checks && seenEntries < 2) seenEntries = Math.max(seenEntries, checks.sees(group, commandStart, commandEnd))
    const onlyReads = keys.writes - writes === keys.reading - reading
    if (!onlyReads) {
      writeCommands++
      returnedBytes += machine.keyspace?.returnedBytes(group, commandStart, commandEnd) ?? 0
    }
    if (keys.writes - writes > keys.unchanging - unchanging) changes++
    writeU32(group, commandStart - 4, commandEnd - commandStart + (onlyReads ? ONLY_READS : 0))
  }
  return [writeCommands, changes, returnedBytes, seenEntries]
}

const SESSION_KEY_PREFIX = new TextEncoder().encode('session:')
const sessionKey = new Uint8Array(SESSION_KEY_PREFIX.length + MAX_SESSION_ID_BYTES)
sessionKey.set(SESSION_KEY_PREFIX)

/** Adds the pseudo-key of a session to a footprint. A machine key with the same bytes only adds interference. */
export function writeSessionKey(session: string, keys: FootprintBuilder): void {
  for (let i = 0; i < session.length; i++) sessionKey[SESSION_KEY_PREFIX.length + i] = session.charCodeAt(i)
  keys.write(sessionKey, 0, SESSION_KEY_PREFIX.length + session.length)
}

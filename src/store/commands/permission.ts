import { latin1, readU16 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { LATEST_FORMAT } from '../base/format.ts'
import { Code, EXPECTED_BYTES, isCall, isUserCommand, type NamedKey } from '../encoding/commands.ts'
import { PAGE_HEADER_BYTES, Query, SCAN_HEADER_BYTES } from '../encoding/queries.ts'
import { reservedPrefixOf } from '../encoding/reserved-keys.ts'
import { EVERYTHING, type Grant, Role, type Roles } from '../encoding/roles.ts'
import { readScript, TextForm } from '../encoding/script-command.ts'
import { isCheckedFor, readUser, type Users } from '../users/users.ts'
import { readDataCommand } from './decoding.ts'
import { readStep } from './handler/counters.ts'
import type { CommandDefinition, DataCommand } from './handler/definition.ts'
import type { BoundArguments } from './handler/key-specs.ts'
import { type CheckedItem, checkCommand, itemsOf, keysOf } from './operations.ts'

type Access = Pick<Roles, 'has' | 'manages'>

type Calls = { keysOf(bytes: Uint8Array, start: number, end: number): readonly NamedKey[] }

/**
 * Whether a user with these roles may run the command or query `bytes[start, end)`. All authorization of store commands
 * is decided here. Unknown commands require unrestricted access.
 *
 * The keys are parsed from the command, because its footprint has only their hashes.
 *
 * @param users the current users: changing a user requires managing all of that user's roles
 * @param calls the JSON commands of the store, which compute the keys of a call
 * @throws EpaxosError with code `bad_command` or `too_large` for an invalid command, or `forbidden` if the roles cover
 * the key of a fencing token, but do not permit this change of it
 */
export function mayDo(
  roles: Access,
  bytes: Uint8Array,
  start: number,
  end: number,
  users: Users | null,
  calls?: Calls,
): boolean {
  const code = bytes[start] as number
  if (code >= Query.page) return mayQuery(roles, bytes, start, end)
  if (calls !== undefined && isCall(bytes, start, end)) return mayUse(roles, calls.keysOf(bytes, start, end))
  checkCommand(bytes, start, end, null, LATEST_FORMAT)
  for (const item of itemsOf(bytes, start, end)) if (!mayDoItem(roles, item, users)) return false
  return true
}

/** For a command that {@link mayDo} refuses: a role that it needs, with the key as its prefix, or null. */
export function lackingGrant(roles: Roles, command: Uint8Array, users: Users | null, calls?: Calls): Grant | null {
  let lacking: Grant | null = null
  const has: Roles['has'] = (role, bytes = EVERYTHING, start, end) => {
    const isGranted = roles.has(role, bytes, start, end)
    if (!isGranted) lacking = { role, prefix: bytes.subarray(start, end) }
    return isGranted
  }
  mayDo({ has, manages: (others) => roles.manages(others) }, command, 0, command.length, users, calls)
  return lacking
}

/** A page or a scan step returns only keys with its prefix. The sizes query covers all keys. */
function mayQuery(roles: Access, bytes: Uint8Array, start: number, end: number): boolean {
  if (bytes[start] === Query.timers && bytes[start + 1] === Query.page) return mayQuery(roles, bytes, start + 1, end)
  const code = bytes[start]
  const from = start + (code === Query.page ? PAGE_HEADER_BYTES : SCAN_HEADER_BYTES)
  const to = from + readU16(bytes, start + 2)
  const hasPrefix = (code === Query.page || code === Query.scan) && to <= end
  return hasPrefix ? roles.has(Role.read, bytes, from, to) : roles.has(Role.read)
}

function mayDoItem(roles: Access, item: CheckedItem, users: Users | null): boolean {
  const { code, bytes, keyStart, keyEnd, end } = item
  if (code === Code.script) {
    const script = readScript(bytes, keyEnd, end)
    return script?.form === TextForm.onlyKept || mayRun(roles, script?.roles ?? null)
  }
  if (isUserCommand(code)) {
    // If the users have changed by the time the command executes, this check is stale, and the command has no effect.
    if (!roles.has(Role.admin) && !(users !== null && isCheckedFor(users.hash, bytes, keyEnd))) return false
    const present = users?.find(latin1(bytes, keyStart, keyEnd))
    const given = code === Code.putUser ? readUser(bytes, keyEnd + EXPECTED_BYTES, end)?.roles : undefined
    return [present?.roles, given].every((others) => others === undefined || roles.manages(others))
  }
  if (code === Code.data) {
    const command = readDataCommand(bytes, keyStart, keyEnd, end, LATEST_FORMAT) as DataCommand
    return mayAccess(roles, command.definition, command)
  }
  const keys = keysOf(item)
  if (!mayUse(roles, keys)) return false
  if (!keys[0]?.isWritten || !forgesToken(item) || roles.has(Role.write)) return true
  const rule = 'without the global write role, a user may only add 1 to a fencing token, and not write their floor'
  throw new EpaxosError(ErrorCode.forbidden, `permission denied: ${rule}`)
}

/**
 * Whether a write changes the token floor, or a token other than by adding 1. The token of an unused lock becomes the
 * floor of all locks (unused-tokens.ts). Data commands, scripts and JSON commands cannot write reserved keys at all.
 */
function forgesToken({ code, bytes, keyStart, keyEnd }: CheckedItem): boolean {
  const prefix = reservedPrefixOf(bytes, keyStart, keyEnd)
  if (prefix === null || code === Code.publish) return false
  if (!latin1(bytes, keyStart, keyEnd).endsWith('/token')) return keyEnd - keyStart === prefix.length
  return code !== Code.increment || readStep(bytes, keyEnd) !== 1
}

function mayUse(roles: Access, keys: readonly NamedKey[]): boolean {
  return keys.every(({ key, isWritten }) => roles.has(isWritten ? Role.write : Role.read, key))
}

/** Whether a user with these roles may access the keys of a data command. */
export function mayAccess(roles: Access, definition: CommandDefinition, { keys, isWide }: BoundArguments): boolean {
  if (isWide && !roles.has(definition.keys.all === 'writes' ? Role.write : Role.read)) return false
  return keys.every((key, at) => roles.has(definition.keys.isWritten(at, keys.length) ? Role.write : Role.read, key))
}

/** A script is authorized while it runs, against the roles that it carries. The user must hold those roles. */
function mayRun(roles: Access, own: Roles | null): boolean {
  if (roles.has(Role.write)) return true
  return own?.grants.every(({ role, prefix }) => roles.has(role, prefix)) ?? false
}

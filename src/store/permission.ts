import { latin1, readU16 } from '../consensus/execution/bytes.ts'
import { readCollectionCommand } from './collection-command.ts'
import { Code, EXPECTED_BYTES, isOfUsers } from './commands.ts'
import { type CheckedItem, checkCommand, itemsOf, keysOf } from './operations.ts'
import { PAGE_HEADER_BYTES, Query, SCAN_HEADER_BYTES } from './queries.ts'
import { Role, type Roles } from './roles.ts'
import { readScript } from './script-command.ts'
import { isCheckedFor, readUser, type Users } from './users.ts'

/**
 * Whether somebody with these roles may do the command `bytes[start, end)` of the key-value store, or ask the query. It
 * is the one place that decides this. What it does not know is for those who may do everything.
 *
 * @param users who there is: only whoever manages all roles of a user may change him
 * @throws EpaxosError with code `bad_command` or `too_large` for what is no command
 */
export function mayDo(roles: Roles, bytes: Uint8Array, start: number, end: number, users: Users | null): boolean {
  const code = bytes[start] as number
  if (code >= Query.page) return mayAsk(roles, bytes, start, end)
  checkCommand(bytes, start, end, null)
  for (const item of itemsOf(bytes, start, end)) if (!mayDoItem(roles, item, users)) return false
  return true
}

/** A page, or a step of a scan, has only keys that begin with its prefix. The number of keys is about all of them. */
function mayAsk(roles: Roles, bytes: Uint8Array, start: number, end: number): boolean {
  const code = bytes[start]
  const from = start + (code === Query.page ? PAGE_HEADER_BYTES : SCAN_HEADER_BYTES)
  const to = from + readU16(bytes, start + 2)
  const hasPrefix = (code === Query.page || code === Query.scan) && to <= end
  return hasPrefix ? roles.has(Role.read, bytes, from, to) : roles.has(Role.read)
}

function mayDoItem(roles: Roles, item: CheckedItem, users: Users | null): boolean {
  const { code, bytes, keyStart, keyEnd, end } = item
  if (code === Code.script) return mayRun(roles, readScript(bytes, keyEnd, end)?.roles ?? null)
  if (isOfUsers(code)) {
    // If there are other users when it is executed, this was decided for nothing, and nothing is done.
    if (!roles.has(Role.admin) && !(users !== null && isCheckedFor(users.hash, bytes, keyEnd))) return false
    const present = users?.find(latin1(bytes, keyStart, keyEnd))
    const given = code === Code.putUser ? readUser(bytes, keyEnd + EXPECTED_BYTES, end)?.roles : undefined
    return [present?.roles, given].every((others) => others === undefined || roles.manages(others))
  }
  const isWide = code === Code.collection && readCollectionCommand(bytes, keyEnd, end)?.isWide
  if (isWide && !roles.has(Role.read)) return false
  return keysOf(item).every(({ key, isWritten }) => roles.has(isWritten ? Role.write : Role.read, key))
}

/** A script is checked while it runs: it carries the roles with which it does. */
function mayRun(roles: Roles, own: Roles | null): boolean {
  if (roles.has(Role.write)) return true
  return own?.grants.every(({ role, prefix }) => roles.has(role, prefix)) ?? false
}

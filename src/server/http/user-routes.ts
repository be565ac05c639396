import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import type { Lanes } from '../../consensus/execution/chunks.ts'
import { encodeGroup } from '../../consensus/execution/groups.ts'
import type { Logger } from '../../consensus/node/logger.ts'
import { Outcome, readResult } from '../../store/command-results.ts'
import { type Credentials, ITERATIONS, KEY_BYTES, SALT_BYTES } from '../../store/credentials.ts'
import { sizesCommand } from '../../store/queries.ts'
import { grantText, parseGrant, Roles } from '../../store/roles.ts'
import { deleteUserCommand, MAX_USERS, putUserCommand, type User } from '../../store/users.ts'
import type { Accounts } from '../auth/accounts.ts'
import { type Fields, parseJson, record } from './json.ts'
import { type Call, responding, submit } from './key-routes.ts'
import { malformed } from './request.ts'

/** A user in JSON: as many roles as he may have. */
const MAX_USER_BYTES = 64 << 10

/** Calls back when everything that was answered before now, by any replica, is in the state. */
function whenNew(call: Call, done: () => void): void {
  call.replica.read(encodeGroup([sizesCommand()]), 'linearizable', responding(call, true, done))
}

export function listUsers(call: Call): void {
  const { replica, principal, reply } = call
  if (!principal.isAdmin)
    throw new EpaxosError(ErrorCode.forbidden, 'permission denied: listing users requires the admin role')
  whenNew(call, () => {
    const users = [...(replica.users?.all.values() ?? [])]
    reply.json(usersJson(users.filter((user) => principal.roles.manages(user.roles))))
  })
}

export function changeUser(name: string, call: Call, accounts: Accounts, logger: Logger): void {
  const { replica, reply, principal, head } = call
  if (!principal.isAdmin)
    throw new EpaxosError(ErrorCode.forbidden, 'permission denied: changing users requires the admin role')
  /**
   * The rules are checked for all users that there are now, and the command names them: if somebody else changes one at
   * this moment, nothing is done. `roles` are those that the user gets; null if he is removed.
   */
  const change = (roles: Roles | null, command: (expected?: Lanes) => Uint8Array) =>
    whenNew(call, () => {
      accounts.checkChange(name, roles)
      submit(command(replica.users?.hash), call, (result) => {
        const { outcome } = readResult(result)
        if (outcome === Outcome.done) {
          const about = { user: name, by: principal.name, method: head.method.toUpperCase() }
          logger.info(about, 'user change applied for client')
          reply.noContent()
        } else if (outcome === Outcome.unmet)
          reply.refuse(ErrorCode.badChange, 'users were changed concurrently; retry')
        else if (outcome === Outcome.tooLarge)
          reply.refuse(ErrorCode.tooLarge, `too many users: the limit is ${MAX_USERS}`)
        else reply.refuse(ErrorCode.notFound, 'user not found')
      })
    })
  if (head.method === 'delete') return change(null, (expected) => deleteUserCommand(name, expected))
  reply.read(MAX_USER_BYTES, async (body) => {
    try {
      const { roles, credentials } = parseUser(body)
      // Whoever may not do it has no password hashed.
      principal.demandCommand(putUserCommand(name, null, roles, replica.users?.hash))
      const { remoteAddress = '' } = reply.request.socket
      const kept = await credentials((password) => accounts.hash(password, remoteAddress))
      change(roles, (expected) => putUserCommand(name, kept, roles, expected))
    } catch (error) {
      reply.fail(error)
    }
  })
}

/** What is kept of a password, for those who do not send the password itself. */
const KEPT = ['salt', 'iterations', 'storedKey', 'serverKey'] as const

const MAX_PASSWORD_LENGTH = 1024

/** What a body says about a user. */
interface AskedUser {
  readonly roles: Roles
  /** Null if he keeps his password. `hash` gives what is kept of one. */
  readonly credentials: (hash: (password: string) => Promise<Credentials>) => Promise<Credentials | null>
}

/**
 * `{"roles": ["ROLE:PREFIX", …]}` with `"password"`, or with what is kept of one (`"salt"`, `"iterations"`,
 * `"storedKey"`, `"serverKey"`; bytes in base64), or with neither. Throws an `EpaxosError` with code `malformed` or
 * `too_large`.
 */
function parseUser(body: Uint8Array): AskedUser {
  const fields = record(parseJson(body), 'the user', ['roles', 'password', ...KEPT])
  const { roles, password } = fields
  if (!Array.isArray(roles) || !roles.every((role) => typeof role === 'string')) {
    throw malformed('"roles" must be an array of strings of the form ROLE or ROLE:PREFIX')
  }
  return { roles: new Roles(roles.map(parseGrant)), credentials: credentialsIn(fields, password) }
}

function credentialsIn(fields: Fields, password: unknown): AskedUser['credentials'] {
  const kept = KEPT.filter((name) => name in fields)
  if (password === undefined && kept.length === 0) return async () => null
  if (password === undefined && kept.length === KEPT.length) {
    const credentials = {
      ...{ salt: bytesOf(fields, 'salt', SALT_BYTES), iterations: iterationsOf(fields.iterations) },
      ...{ storedKey: bytesOf(fields, 'storedKey', KEY_BYTES), serverKey: bytesOf(fields, 'serverKey', KEY_BYTES) },
    }
    return async () => credentials
  }
  const isPassword = typeof password === 'string' && password.length > 0 && password.length <= MAX_PASSWORD_LENGTH
  if (isPassword && kept.length === 0) return (hash) => hash(password)
  throw malformed(
    `invalid credentials: must be "password" (1 to ${MAX_PASSWORD_LENGTH} characters) or all of ${KEPT.join(', ')}`,
  )
}

function bytesOf(fields: Fields, name: string, length: number): Uint8Array {
  const text = fields[name]
  const bytes = typeof text === 'string' ? Buffer.from(text, 'base64') : null
  if (bytes?.length === length && bytes.toString('base64') === text) return bytes
  throw malformed(`"${name}" must be ${length} bytes in base64`)
}

/** The same for all: before it proves anything, a client learns the number of any name. */
function iterationsOf(given: unknown): number {
  if (given === ITERATIONS) return ITERATIONS
  throw malformed(`"iterations" must be ${ITERATIONS}`)
}

function usersJson(users: readonly User[]): object {
  const sorted = [...users].sort((a, b) => (a.name < b.name ? -1 : 1))
  return { users: sorted.map(({ name, roles }) => ({ name, roles: roles.grants.map(grantText) })) }
}

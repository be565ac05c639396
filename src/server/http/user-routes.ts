import { setTimeout as pause } from 'node:timers/promises'
import { encodeGroup } from '../../consensus/execution/groups.ts'
import type { Logger } from '../../consensus/node/base/logger.ts'
import { OUTAGE_SILENCE_MS } from '../../consensus/node/base/requests.ts'
import type { Lanes } from '../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { ResultOutcome, readResult } from '../../store/encoding/command-results.ts'
import { sizesCommand } from '../../store/encoding/queries.ts'
import { grantText, parseGrant, Roles } from '../../store/encoding/roles.ts'
import { localUsers } from '../../store/requests.ts'
import { type Credentials, ITERATIONS, KEY_BYTES, SALT_BYTES } from '../../store/users/credentials.ts'
import { deleteUserCommand, MAX_USERS, putUserCommand, type User } from '../../store/users/users.ts'
import type { Accounts } from '../auth/accounts.ts'
import { type Fields, parseJson, record } from './json.ts'
import { type HttpCall, responding, submit } from './key-routes.ts'
import { malformed } from './request.ts'

/** The size limit for a user in JSON: enough for the maximum number of roles. */
const MAX_USER_BYTES = 64 << 10

/** Calls `done` once the local state includes every write acknowledged so far by any replica. */
function afterReadBarrier(call: HttpCall, done: () => void): void {
  call.replica.read(encodeGroup([sizesCommand()]), 'linearizable', responding(call, true, done))
}

const POLL_MS = 20

/**
 * Replies once every member has executed a change, because each authorizes its clients from its own state. One that
 * seems down may still serve them, through another peer. By the limit, it has the change, or has given up its clients.
 */
async function replyOnceEverywhere({ replica, reply }: HttpCall): Promise<void> {
  const [{ token }, endMs] = [replica.progress, performance.now() + OUTAGE_SILENCE_MS]
  while (reply.open && !replica.progress.isExecutedByAll(token) && performance.now() < endMs)
    await pause(Math.min(POLL_MS, endMs - performance.now()))
  reply.noContent()
}

export function listUsers(call: HttpCall): void {
  const { replica, principal, reply } = call
  if (!principal.isAdmin)
    throw new EpaxosError(ErrorCode.forbidden, 'permission denied: listing users requires the admin role')
  afterReadBarrier(call, () => {
    const users = [...(localUsers(replica)?.all.values() ?? [])]
    reply.json(usersJson(users.filter((user) => principal.roles.manages(user.roles))))
  })
}

export function changeUser(name: string, call: HttpCall, accounts: Accounts, logger: Logger): void {
  const { replica, reply, principal, head } = call
  if (!principal.isAdmin)
    throw new EpaxosError(ErrorCode.forbidden, 'permission denied: changing users requires the admin role')
  /**
   * Checks the change against the current users, and makes the command conditional on their hash: after a concurrent
   * change it has no effect. `roles` are the user's new roles; null if the user is removed.
   */
  const change = (roles: Roles | null, command: (expected?: Lanes) => Uint8Array) =>
    afterReadBarrier(call, () => {
      accounts.checkChange(name, roles)
      // The first user of an open cluster ends the access without a password.
      const revokes = roles === null || accounts.isOpen || localUsers(replica)?.find(name) !== undefined
      submit(command(localUsers(replica)?.hash), call, (result) => {
        const { outcome } = readResult(result)
        if (outcome === ResultOutcome.done) {
          const about = { user: name, by: principal.name, method: head.method.toUpperCase() }
          logger.info(about, 'user change requested by a client was applied')
          if (revokes) void replyOnceEverywhere(call)
          else reply.noContent()
        } else if (outcome === ResultOutcome.unmet)
          reply.refuse(ErrorCode.badChange, 'users were changed concurrently; retry')
        else if (outcome === ResultOutcome.tooLarge)
          reply.refuse(ErrorCode.tooLarge, `too many users: the limit is ${MAX_USERS}`)
        else reply.refuse(ErrorCode.notFound, 'user not found')
      })
    })
  if (head.method === 'delete') return change(null, (expected) => deleteUserCommand(name, expected))
  reply.read(MAX_USER_BYTES, async (body) => {
    try {
      const { roles, credentials } = parseUser(body)
      // Authorize first, so that an unauthorized client cannot make the replica hash a password.
      principal.requireCommand(putUserCommand(name, null, roles, localUsers(replica)?.hash))
      const { remoteAddress = '' } = reply.request.socket
      const kept = await credentials((password) => accounts.hash(password, remoteAddress))
      change(roles, (expected) => putUserCommand(name, kept, roles, expected))
    } catch (error) {
      reply.fail(error)
    }
  })
}

/** The fields of stored credentials, for clients that hash the password themselves. */
const CREDENTIAL_FIELDS = ['salt', 'iterations', 'storedKey', 'serverKey'] as const

const MAX_PASSWORD_LENGTH = 1024

/** The parsed body of `PUT /users/NAME`. */
interface UserRequest {
  readonly roles: Roles
  /** Resolves to null if the password is unchanged. `hash` derives the credentials from a password. */
  readonly credentials: (hash: (password: string) => Promise<Credentials>) => Promise<Credentials | null>
}

/**
 * Parses `{"roles": ["ROLE:PREFIX", …]}` with `"password"`, or with stored credentials (`"salt"`, `"iterations"`,
 * `"storedKey"`, `"serverKey"`; bytes in base64), or with neither. Throws an `EpaxosError` with code `malformed` or
 * `too_large`.
 */
function parseUser(body: Uint8Array): UserRequest {
  const fields = record(parseJson(body), 'the user', ['roles', 'password', ...CREDENTIAL_FIELDS])
  const { roles, password } = fields
  if (!Array.isArray(roles) || !roles.every((role) => typeof role === 'string')) {
    throw malformed('"roles" must be an array of strings of the form ROLE or ROLE:PREFIX')
  }
  return { roles: new Roles(roles.map(parseGrant)), credentials: credentialsIn(fields, password) }
}

function credentialsIn(fields: Fields, password: unknown): UserRequest['credentials'] {
  const kept = CREDENTIAL_FIELDS.filter((name) => name in fields)
  if (password === undefined && kept.length === 0) return async () => null
  if (password === undefined && kept.length === CREDENTIAL_FIELDS.length) {
    const credentials = {
      salt: bytesOf(fields, 'salt', SALT_BYTES),
      iterations: iterationsOf(fields.iterations),
      storedKey: bytesOf(fields, 'storedKey', KEY_BYTES),
      serverKey: bytesOf(fields, 'serverKey', KEY_BYTES),
    }
    return async () => credentials
  }
  const isPassword = typeof password === 'string' && password.length > 0 && password.length <= MAX_PASSWORD_LENGTH
  if (isPassword && kept.length === 0) return (hash) => hash(password)
  const all = CREDENTIAL_FIELDS.join(', ')
  throw malformed(`invalid credentials: must be "password" (1 to ${MAX_PASSWORD_LENGTH} characters) or all of ${all}`)
}

function bytesOf(fields: Fields, name: string, length: number): Uint8Array {
  const text = fields[name]
  const bytes = typeof text === 'string' ? Buffer.from(text, 'base64') : null
  if (bytes?.length === length && bytes.toString('base64') === text) return bytes
  throw malformed(`"${name}" must be ${length} bytes in base64`)
}

/**
 * All users must have the same count: unauthenticated clients can see it, so another would reveal that a user exists.
 */
function iterationsOf(input: unknown): number {
  if (input === ITERATIONS) return ITERATIONS
  throw malformed(`"iterations" must be ${ITERATIONS}`)
}

function usersJson(users: readonly User[]): object {
  const sorted = [...users].sort((a, b) => (a.name < b.name ? -1 : 1))
  return { users: sorted.map(({ name, roles }) => ({ name, roles: roles.grants.map(grantText) })) }
}

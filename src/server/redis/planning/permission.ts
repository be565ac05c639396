import { ALL_ROLES, Role, type Roles } from '../../../store/encoding/roles.ts'
import { KEYSPACE_PREFIX, SWITCHED } from '../pubsub/channels.ts'
import { RedisError } from '../resp/errors.ts'
import type { RedisSession } from '../state/session.ts'
import type { RedisCommand } from './call.ts'
import { commandOf } from './group.ts'
import type { Plan } from './plan.ts'

const REFUSED = 'NOPERM this user has no permissions to'

/** A permission error. Between `MULTI` and `EXEC`, it aborts the whole transaction. */
export class Forbidden extends RedisError {}

/**
 * Throws a {@link Forbidden} if the client may not run the command at all. Reads and writes are authorized later, by
 * their keys. Any other command requires the admin role, unless it has the flag `any_user`.
 */
export function checkRun({ name, flags }: RedisCommand, roles: Roles): void {
  if (roles === ALL_ROLES || flags.includes('any_user') || flags.includes('no_auth')) return
  if (flags.includes('readonly') || flags.includes('write') || flags.includes('denyoom')) return
  if (!roles.has(Role.admin)) throw new Forbidden(`${REFUSED} run the '${name}' command`)
}

/** Throws a {@link Forbidden} if the client may not use the keys of a plan. */
export function checkKeys(plan: Plan, { principal }: RedisSession): void {
  if (principal.roles === ALL_ROLES || plan.isFiltered === true) return
  const asked = plan.command === undefined ? plan.operations : [commandOf(plan) as Uint8Array]
  for (const command of asked) {
    if (!principal.may(command)) throw new Forbidden(`${REFUSED} access one of the keys used as arguments`)
  }
}

/** Throws a {@link Forbidden} if the client may not subscribe or publish to a channel. Channels count as keys. */
export function checkChannel(role: Role, channel: Uint8Array, roles: Roles): void {
  if (roles.has(role, channel)) return
  const name = Buffer.from(channel).toString('latin1')
  if (role === Role.read && (name.startsWith(KEYSPACE_PREFIX) || name === SWITCHED)) return
  throw new Forbidden(`${REFUSED} access one of the channels used as arguments`)
}

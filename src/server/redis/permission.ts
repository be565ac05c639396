import { ALL_ROLES, Role } from '../../store/roles.ts'
import type { RedisCommand } from './call.ts'
import { KEYSPACE_PREFIX, SWITCHED } from './channels.ts'
import { commandOf } from './group.ts'
import { type Plan, RedisError } from './plan.ts'
import type { RedisSession } from './session.ts'

const REFUSED = 'NOPERM this user has no permissions to'

/** A permission error. Between `MULTI` and `EXEC`, it aborts the whole transaction. */
export class Forbidden extends RedisError {}

/** Commands that every user may run: they reveal nothing secret, or affect only the client's own connection. */
const FREE: ReadonlySet<string> = new Set([
  'ping',
  'echo',
  'hello',
  'auth',
  'select',
  'reset',
  'quit',
  'acl|whoami',
  'client|id',
  'client|getname',
  'client|setname',
  'client|setinfo',
  'client|info',
  'client|no-evict',
  'client|unblock',
  'multi',
  'exec',
  'discard',
  'watch',
  'unwatch',
  'script|load',
  'script|exists',
  'info',
  'time',
  'role',
  'wait',
  'save',
  'bgsave',
  'lastsave',
  'config|get',
  'command',
  'command|count',
  'command|list',
  'command|info',
  'command|docs',
  'command|getkeys',
  'function|list',
  'slowlog|get',
  'slowlog|len',
  'eval',
  'evalsha',
  'sentinel|get-master-addr-by-name',
  'sentinel|master',
  'sentinel|masters',
  'sentinel|sentinels',
  'sentinel|replicas',
  'sentinel|slaves',
  'sentinel|myid',
  'sentinel|ckquorum',
  // Their channels are checked.
  'subscribe',
  'psubscribe',
  'ssubscribe',
  'unsubscribe',
  'punsubscribe',
  'sunsubscribe',
  'publish',
  'spublish',
])

/**
 * Throws a {@link Forbidden} if the client may not run the command at all. Reads and writes are authorized later, by
 * their keys. Any other command that is not listed above requires the admin role.
 */
export function checkRun({ name, flags }: RedisCommand, { principal }: RedisSession): void {
  const { roles } = principal
  if (roles === ALL_ROLES || FREE.has(name) || name.endsWith('|help') || flags.includes('no_auth')) return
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
export function checkChannel(role: Role, channel: Uint8Array, { principal }: RedisSession): void {
  if (principal.roles.has(role, channel)) return
  const name = Buffer.from(channel).toString('latin1')
  if (role === Role.read && (name.startsWith(KEYSPACE_PREFIX) || name === SWITCHED)) return
  throw new Forbidden(`${REFUSED} access one of the channels used as arguments`)
}

import { escaped } from '../../../store/base/escape.ts'
import { Role } from '../../../store/encoding/roles.ts'
import { localUsers } from '../../../store/requests.ts'
import { DEFAULT_USER, type User } from '../../../store/users/users.ts'
import type { CommandGroup, Port, RedisCall } from '../planning/call.ts'
import { type Plan, replying } from '../planning/plan.ts'
import { container, define } from '../planning/table.ts'

/** Users are changed by `epaxos users`, not here. */
export const ACL: CommandGroup = {
  name: 'server',
  commands: [
    container('acl', 'Inspects users.', [
      define(['whoami', 1, 'any_user'], ['', 'Returns the user of this connection.'], whoAmI),
      define(['users', 1], ['', 'Lists all usernames.'], ({ port }) =>
        replying((out) => out.texts([DEFAULT_USER, ...names(port)])),
      ),
      define(['list', 1], ['', 'Lists all users and their permissions.'], list),
    ]),
  ],
}

function names({ replica }: Port): string[] {
  return [...(localUsers(replica)?.all.keys() ?? [])].sort()
}

function whoAmI({ session }: RedisCall): Plan {
  return replying((out) => out.text(session.principal.name))
}

/** Lists the users in Redis ACL syntax, as far as it can express their roles. */
function list({ port }: RedisCall): Plan {
  return replying((out) => {
    const { accounts, replica } = port
    const state = accounts.isOpen ? 'on nopass' : accounts.secrets === null ? 'off' : 'on'
    const users = names(port).map((name) => lineOf(localUsers(replica)?.find(name) as User))
    out.texts([`user ${DEFAULT_USER} ${state} ~* &* +@all`, ...users])
  })
}

function lineOf({ name, roles }: User): string {
  const patterns = roles.grants.flatMap(({ role, prefix }) => {
    const pattern = `${Buffer.from(prefix)
      .toString()
      .replace(/[*?[\]\\]/g, '\\$&')
      .replace(/[\p{C}\s]/gu, escaped)}*`
    return role === Role.read ? [`%R~${pattern}`, `&${pattern}`] : [`~${pattern}`, `&${pattern}`]
  })
  return ['user', name, 'on', ...patterns, roles.has(Role.admin) ? '+@all' : '+@all -@admin'].join(' ')
}

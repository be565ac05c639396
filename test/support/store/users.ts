import type { Replica } from '../../../src/embedded/replica.ts'
import { parseGrant, Roles } from '../../../src/store/encoding/roles.ts'
import { type Credentials, credentialsOf } from '../../../src/store/users/credentials.ts'
import { deleteUserCommand, putUserCommand } from '../../../src/store/users/users.ts'

/** Each password is hashed once. */
const hashed = new Map<string, Promise<Credentials>>()

/** Makes or changes a user. Resolves when the replica has executed it. */
export async function addUser(replica: Replica, name: string, password: string, ...roles: string[]): Promise<void> {
  const hashing = hashed.get(password) ?? credentialsOf(password)
  hashed.set(password, hashing)
  await replica.propose(putUserCommand(name, await hashing, new Roles(roles.map(parseGrant))))
}

export async function removeUser(replica: Replica, name: string): Promise<void> {
  await replica.propose(deleteUserCommand(name))
}

/** Returns the request headers that authenticate this user. */
export function basic(name: string, password: string): { readonly Authorization: string } {
  return { Authorization: `Basic ${Buffer.from(`${name}:${password}`).toString('base64')}` }
}

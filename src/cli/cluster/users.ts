import { randomBytes } from 'node:crypto'
import { CommandExit } from '../../server/outcomes.ts'
import { credentialsOf } from '../../store/users/credentials.ts'
import { ask, clientFlags, refused, reported, requestAndPrint, targetOf } from '../base/http.ts'
import { aligned } from '../base/output.ts'
import type { ParsedInput } from '../base/settings.ts'
import { configurationError, list, readText, text, toggle } from '../base/settings.ts'

export const users = {
  name: 'users',
  args: ['[list|add|remove]', '[NAME]'],
  usage: '[list | add NAME --roles ROLE[:PREFIX],… | remove NAME] [options]',
  summary: 'Lists, adds, updates or removes users, cluster-wide.',
  flags: {
    ...clientFlags,
    roles: list('ROLE[:PREFIX],…', 'roles of the user: read, write or admin, optionally limited to a key prefix'),
    passwordFile: text('FILE', 'read the password from the first line of FILE; - is standard input'),
    keepPassword: toggle('change only the roles'),
    json: toggle('print the JSON response of GET /users'),
  },
  notes: [
    'write includes read, and admin includes write. `add` also updates an existing user. Without --password-file, it',
    'generates a password and prints it, even if the outcome is unknown. The password itself is never sent or',
    'stored. See docs/security.md.',
    'Exit codes: 0 success, 1 user not found, no admin would remain, or the users were changed concurrently, 2 usage',
    'error, 3 outcome unknown (may have been applied), 4 no replica reachable, or request refused (not applied).',
  ].join('\n'),
  examples: [
    ['epaxos users add root --roles admin', 'the first user: all clients must now authenticate'],
    ['epaxos users add shop --roles write:shop/,read:prices/ --password-file shop.txt', 'for an application'],
    ['epaxos users add shop --roles read:shop/ --keep-password', 'change the roles'],
    ['EPAXOS_SECRET=… epaxos users list --user root', 'authenticate as a user: the secret is the password'],
  ],
} as const

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if an argument is wrong. */
export async function runUsers(given: ParsedInput<typeof users.flags>): Promise<number> {
  const [change = 'list', name] = given.positionals
  if (!['list', 'add', 'remove'].includes(change))
    throw configurationError(`invalid subcommand: must be list, add or remove, got ${change}`)
  if ((change === 'list') !== (name === undefined)) {
    throw configurationError(name === undefined ? 'the NAME of the user is missing' : 'too many arguments')
  }
  if (change === 'list') return requestAndPrint('users', given, ['GET', '/users'], usersTable)
  const target = targetOf(given)
  let generated = ''
  const code = await reported(true, async () => {
    const asked = change === 'add' ? await userOf(given) : null
    generated = asked?.generated ?? ''
    const path = `/users/${encodeURIComponent(name ?? '')}`
    const response = await ask(target, asked === null ? 'DELETE' : 'PUT', path, asked?.body)
    return response.status === 204 ? CommandExit.done : refused('users', response, true)
  })
  // If the outcome is unknown, the user may exist, and this is the only copy of the password.
  const mayBe = code === CommandExit.done || code === CommandExit.unknown
  if (mayBe && generated !== '') process.stdout.write(`${generated}\n`)
  return code
}

/** The body for `PUT /users/NAME`, and the password if it was generated here. */
async function userOf({
  settings: { roles, passwordFile, keepPassword },
}: ParsedInput<typeof users.flags>): Promise<{ readonly body: string; readonly generated: string }> {
  if (roles.length === 0) throw configurationError('--roles is missing: pass read, write or admin')
  if (keepPassword && passwordFile !== undefined)
    throw configurationError('--keep-password and --password-file are mutually exclusive')
  if (keepPassword) return { body: JSON.stringify({ roles }), generated: '' }
  const generated = passwordFile === undefined ? randomBytes(24).toString('base64url') : ''
  const { iterations, ...hashed } = await credentialsOf(generated || readPassword(passwordFile as string))
  const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64')
  const [salt, storedKey, serverKey] = [base64(hashed.salt), base64(hashed.storedKey), base64(hashed.serverKey)]
  return { body: JSON.stringify({ roles, salt, iterations, storedKey, serverKey }), generated }
}

function readPassword(file: string): string {
  const [line = ''] = readText(file, '--password-file', true).split(/\r?\n/)
  if (line !== '' && line.trim() === line) return line
  const why = line === '' ? 'the first line is empty' : 'the password starts or ends with whitespace'
  throw configurationError(`--password-file ${file}: ${why}`)
}

interface Listed {
  readonly users: readonly { readonly name: string; readonly roles: readonly string[] }[]
}

function usersTable({ users }: Listed): string {
  const rows = users.map(({ name, roles }) => [name, roles.join(' ') || '-'])
  return `${aligned([['name', 'roles'], ...rows]).join('\n')}\n`
}

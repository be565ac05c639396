import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { serveRedis } from '../../../src/server/redis/index.ts'
import { ALL_ROLES, Role, Roles } from '../../../src/store/encoding/roles.ts'
import { credentialsOf } from '../../../src/store/users/credentials.ts'
import { putUserCommand } from '../../../src/store/users/users.ts'
import { ask } from '../../server/http/ask.ts'
import { type CliResult, killAllCli, runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { basic } from '../../support/store/users.ts'

const test = suite('epaxos users')
let replicas: Replicas
let folder: string

test.before(async () => {
  replicas = await Replicas.open({ count: 1 })
  folder = await mkdtemp(join(tmpdir(), 'epaxos-users-'))
})
test.after(async () => {
  killAllCli()
  await replicas.close()
  await rm(folder, { recursive: true })
})

const users = (args: readonly string[], password?: string): Promise<CliResult> => {
  const env: Record<string, string> = password === undefined ? {} : { EPAXOS_USER: 'root', EPAXOS_SECRET: password }
  return runCli(['users', ...args, '--url', replicas.url(0)], { env })
}

test('makes the first user with a password that it prints, and then others with one from a file', async () => {
  const first = await users(['add', 'root', '--roles', 'admin'])
  assert.equal([first.code, first.stderr], [0, ''])
  const password = first.stdout.trim()
  assert.match(password, /^[\w-]{32}$/)
  assert.is((await users(['list'])).code, 4, 'now it needs a password')
  const file = join(folder, 'password')
  await writeFile(file, 'correct horse\nmore\n')
  const add = ['add', 'ann', '--roles', 'read:a/,write:b/']
  const second = await users([...add, '--password-file', file], password)
  assert.equal([second.code, second.stdout, second.stderr], [0, '', ''])
  assert.is((await ask(replicas.url(0), 'PUT', '/kv/b/1', 'v', basic('ann', 'correct horse'))).status, 204)
  assert.is((await users(['list'], password)).stdout, 'name  roles\nann   read:a/ write:b/\nroot  admin\n')
  assert.is((await users(['add', 'ann', '--roles', 'read', '--keep-password'], password)).stdout, '')
  assert.is((await ask(replicas.url(0), 'PUT', '/kv/b/1', 'v', basic('ann', 'correct horse'))).status, 403)
  assert.equal((await users(['remove', 'ann'], password)).code, 0)
  assert.equal((await users(['remove', 'ann'], password)).code, 1)
  assert.is((await users(['remove', 'root'], password)).code, 0)
  assert.equal(JSON.parse((await users(['--json'])).stdout), { users: [] })
})

test('reports an invalid command line', async () => {
  const lines: readonly (readonly [args: readonly string[], why: RegExp])[] = [
    [['add'], /NAME/],
    [['add', 'ann'], /--roles/],
    [['list', 'ann'], /too many arguments$/m],
    [['rename', 'ann'], /list, add or remove/],
    [['add', 'ann', '--roles', 'read', '--password-file', join(folder, 'none')], /--password-file/],
    [['list', '--user', 'ann'], /--user needs a password/],
  ]
  const results = await Promise.all(lines.map(([args]) => users(args)))
  for (const [i, [, why]] of lines.entries()) {
    assert.is(results[i]?.code, 2)
    assert.match(results[i]?.stderr ?? '', why)
  }
  assert.is((await users(['add', 'ann', '--roles', 'root'])).code, 2)
})

test('refuses a role that does not mean what it looks like, over HTTP too', async () => {
  const roles: readonly (readonly [role: string, why: RegExp])[] = [
    ['write:', /prefix is empty/],
    ['admin:""', /prefix is empty/],
    ['read:a\u001b[2J', /control character/],
    ['read:a\u009bb', /control character/],
    ['write:shop/*', /no wildcard/],
    ['write:*', /no wildcard/],
    ['write:shop/*/cart', /no wildcard/],
    ['write:a/ read:b/', /several roles/],
    ['write:a/;read', /several roles/],
    ['write: a/', /whitespace/],
    ["write:'a/'", /quotation mark/],
    ['write:$PREFIX', /variable/],
    ['write:a/ b/', /one prefix/],
    ['write:"a/', /JSON string/],
  ]
  for (const [role, why] of roles) {
    const { code, stderr } = await users(['add', 'ann', '--roles', `admin,${role}`])
    assert.equal([code, why.test(stderr), /[^\n -~]/.test(stderr)], [2, true, false], stderr)
  }
  for (const [role, why] of [...roles, ['write:a/,read:b/', /several roles/], ['write:a/ ', /whitespace/]] as const) {
    const response = await fetch(`${replicas.url(0)}/users/ann`, {
      method: 'PUT',
      body: JSON.stringify({ roles: ['admin', role], password: 'correct horse' }),
    })
    const { error } = (await response.json()) as { error: { code: string; message: string } }
    assert.equal([error.code, why.test(error.message)], ['malformed', true], role)
  }
})

test('stored roles stay, and the listing quotes them in a form that it accepts', async () => {
  const prefixes = ['shop/*', 'a/ read:b/', 'a,b', '\u001b\u009b\n', '\ufeffa', '"a"', 'my app/', 'ä/read:']
  const grants = prefixes.map((prefix) => ({ role: Role.write, prefix: new TextEncoder().encode(prefix) }))
  const roles = new Roles([...grants, ...ALL_ROLES.grants])
  await replicas.replica(0).propose(putUserCommand('root', await credentialsOf('correct horse'), roles))
  const shown = [
    ...['"shop/*"', '"a/ read:b/"', '"a\\u002cb"', '"\\u001b\\u009b\\n"', '"\\ufeffa"', '"\\"a\\""', '"my app/"'],
    'ä/read:',
  ].map((prefix) => `write:${prefix}`)
  const listing = `name  roles\nroot  ${shown.join(' ')} admin\n`
  assert.is((await users(['list'], 'correct horse')).stdout, listing)
  assert.is((await users(['add', 'root', '--roles', `${shown},admin`, '--keep-password'], 'correct horse')).code, 0)
  assert.is((await users(['list'], 'correct horse')).stdout, listing)

  const server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
  const socket = connect(server.port, '127.0.0.1')
  socket.write('AUTH root "correct horse"\r\nACL LIST\r\nQUIT\r\n')
  const reply = await text(socket)
  await server.close()
  assert.match(reply, '~\\u001b\\u009b\\u000a* ')
  assert.match(reply, '~my\\u0020app/* ')
})

test.run()

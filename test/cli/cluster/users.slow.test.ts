import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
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
    [['list', 'ann'], /unexpected argument ann/],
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

test.run()

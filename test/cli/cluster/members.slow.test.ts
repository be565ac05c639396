import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Members } from '../../../src/consensus/node/base/requests.ts'
import { CommandError, EpaxosError } from '../../../src/core/base/errors.ts'
import { type ClientServer, serveClients } from '../../../src/server/http/server.ts'
import { type CliResult, killAllCli, runCli } from '../../support/cli.ts'
import { FakeRequests, fakeMember } from '../../support/clusters/fake-requests.ts'
import { freePorts } from '../../support/ports.ts'
import { some } from '../../support/volumes.ts'

const test = suite('epaxos members')

let fake: FakeRequests
let server: ClientServer
let url: string

test.before.each(async () => {
  fake = new FakeRequests(2)
  server = await serveClients(fake, { host: '127.0.0.1', port: 0 })
  url = `http://127.0.0.1:${server.port}`
  fake.nextId = 8
  fake.enter(3, [fakeMember(2, url), { ...fakeMember(7), up: false }])
})
test.after.each(() => server.close())
test.after(killAllCli)

const members = (...args: string[]): Promise<CliResult> => runCli(['members', ...args, '--url', url])

test('prints the epoch, and the id, the address, the URL of each member, and whether it is up', async () => {
  const { code, stdout, stderr } = await members()
  assert.equal([code, stderr], [0, ''])
  const pad = (text: string) => text.padEnd(url.length)
  assert.is(
    stdout,
    [
      'epoch 3, the next id is 8',
      `id  address         ${pad('client')}  up`,
      `2   127.0.0.1:7102  ${pad(url)}  yes`,
      `7   127.0.0.1:7107  ${pad('-')}  no`,
      '',
    ].join('\n'),
  )
  fake.enter(4, [fakeMember(7)], true)
  const removed = await members()
  assert.match(removed.stdout, /^epoch 4, [\s\S]*\nthe queried replica is no longer a member\n$/)
  const json = await members('--json')
  assert.equal(JSON.parse(json.stdout), fake.members())
})

test('asks for each change, and prints the new members', async () => {
  fake.onChange = async () => fake.enter(fake.epoch + 1, [fakeMember(9)])
  const results = [
    await members('add', '127.0.0.1:07105'),
    await members('remove', '07', '--force'),
    await members('replace', '2', '[::1]:7105', '--json'),
    await members('replace', '2'),
  ]
  assert.equal(
    results.map(({ code, stderr }) => [code, stderr]),
    [
      [0, ''],
      [0, ''],
      [0, ''],
      [0, ''],
    ],
  )
  assert.match((results[0] as CliResult).stdout, /^epoch 4, .*\n.*\n9 {3}127/)
  assert.is((JSON.parse((results[2] as CliResult).stdout) as Members).epoch, 6)
  assert.equal(fake.changes, [
    { change: { kind: 'add', address: '127.0.0.1:7105' }, force: false },
    { change: { kind: 'remove', id: 7 }, force: true },
    { change: { kind: 'replace', id: 2, address: '[::1]:7105' }, force: false },
    { change: { kind: 'replace', id: 2 }, force: false },
  ])
})

test('remove and replace take the address of a member', async () => {
  assert.is((await members('remove', '127.0.0.1:7107')).code, 0)
  assert.is((await members('replace', '127.0.0.1:07102', 'd:7100')).code, 0)
  const { code, stderr } = await members('remove', '127.0.0.1:7')
  assert.equal([code, stderr], [1, 'epaxos: members: no member has the address 127.0.0.1:7 (bad_change)\n'])
  assert.equal(
    fake.changes.map(({ change }) => change),
    [
      { kind: 'remove', id: 7 },
      { kind: 'replace', id: 2, address: 'd:7100' },
    ],
  )
})

test('add waits for an unreachable replica until its time limit, but never repeats an unknown outcome', async () => {
  const unreachable = new EpaxosError('unreachable', 'no replica responded at d:7100')
  const errors = [unreachable, null, unreachable, new CommandError('timeout', 'unknown', 'not decided')]
  fake.onChange = async () => {
    const error = errors.shift()
    if (error) throw error
  }
  assert.is((await members('add', 'd:7100')).code, 0)
  assert.is((await members('add', 'd:7100', '--join-timeout-ms', '0')).code, 4)
  assert.is((await members('add', 'd:7100')).code, 3)
})

test('a usage error is 2, and sends no request', async () => {
  const all: [args: string[], why: RegExp][] = [
    [['ad', 'a:1'], /add, remove or replace, got ad/],
    [['add'], /the address HOST:PORT of a new member is missing/],
    [['add', 'a'], /invalid address: must be HOST:PORT, got a/],
    [['add', 'a:0'], /port must not be 0/],
    [['add', '0.0.0.0:1'], /must not be a wildcard address/],
    [['add', 'a:1', 'b:1'], /too many arguments$/m],
    [['remove'], /the address or ID of the member is missing/],
    [['remove', '-1'], /an integer from 0 to 4294967294, got -1/],
    [['remove', '1.5'], /an integer/],
    [['remove', '4294967295'], /an integer/],
    [['remove', '1', '2'], /too many arguments$/m],
    [['replace', 'a:1', '1'], /must be HOST:PORT, got 1/],
    [['replace', '1', 'a:1', 'x'], /too many arguments/],
    [['--force'], /--force requires add/],
  ]
  const cases = some('wrong command lines of members', all, 4)
  const results = await Promise.all(cases.map(([args]) => members(...args)))
  for (const [i, [args, why]] of cases.entries()) {
    const { code, stdout, stderr } = results[i] as CliResult
    assert.equal([code, stdout], [2, ''], args.join(' '))
    assert.match(stderr, why)
  }
  assert.equal(fake.changes, [])
})

test('each refusal has its exit code, and an unknown outcome is 3', async () => {
  const cases: [error: Error, code: number][] = [
    [new EpaxosError('bad_change', 'the last member stays'), 1],
    [new EpaxosError('busy', 'another change is under way'), 4],
    [new EpaxosError('no_quorum', '1 of 2 would be up'), 4],
    [new EpaxosError('unreachable', 'a:1 is unreachable'), 4],
    [new CommandError('timeout', 'unknown', 'not decided in 2000 ms'), 3],
  ]
  for (const [error, exit] of cases) {
    fake.onChange = () => Promise.reject(error)
    const { code, stdout, stderr } = await members('remove', '7')
    assert.equal(
      [code, stdout, stderr],
      [exit, '', `epaxos: members: ${error.message} (${(error as EpaxosError).code})\n`],
    )
  }
  const [port] = await freePorts(1)
  assert.is((await runCli(['members', '--url', `http://127.0.0.1:${port}`])).code, 4)
})

test('a change is waited for as long as the replica lives, whatever the time limit', async () => {
  const limit = ['--timeout-ms', '1000']
  fake.onChange = async () => {
    await pause(3000)
    fake.enter(4, [fakeMember(7)])
  }
  assert.is((await members('remove', '2', ...limit)).code, 0)
  const silent = createServer((request) => request.resume())
  await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve))
  const at = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`
  const { code, stderr } = await runCli(['members', 'remove', '2', ...limit, '--url', at])
  silent.closeAllConnections()
  silent.close()
  assert.is(code, 3)
  assert.match(stderr, /no response within 1000 ms/)
})

test('a change is waited for behind a proxy that does not forward /livez', async () => {
  const proxy = createServer(({ url: path }, response) => {
    if (path === '/livez') response.writeHead(404).end()
    else setTimeout(() => response.end(JSON.stringify(fake.members())), 3000)
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  const at = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  assert.is((await runCli(['members', 'remove', '2', '--url', at])).code, 0)
  proxy.close()
})

test('a change is waited for while the replica refuses liveness probes as busy, or one probe is lost', async () => {
  const busy = JSON.stringify({ error: { code: 'busy', message: 'too many open connections' } })
  let probes = 0
  const full = createServer(({ url: path }, response) => {
    if (path !== '/livez') setTimeout(() => response.end(JSON.stringify(fake.members())), 7000)
    else if (++probes === 2) response.destroy()
    else response.writeHead(503).end(busy)
  })
  await new Promise<void>((resolve) => full.listen(0, '127.0.0.1', resolve))
  const at = `http://127.0.0.1:${(full.address() as AddressInfo).port}`
  const { code, stderr } = await runCli(['members', 'remove', '2', '--url', at])
  assert.is(code, 0, stderr)
  assert.ok(probes > 2)
  full.close()
})

test('a change that something else than a replica refuses is unknown: a proxy may have forwarded it', async () => {
  const proxy = createServer((request, response) => request.resume().once('end', () => response.writeHead(502).end()))
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  const at = ['--url', `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`]
  const results = await Promise.all([runCli(['members', ...at]), runCli(['members', 'add', 'a:1', ...at])])
  proxy.closeAllConnections()
  proxy.close()
  assert.equal(
    results.map(({ code }) => code),
    [4, 3],
  )
})

test('a response that is not JSON is reported, and makes the outcome of a change unknown', async () => {
  const other = createServer((request, response) => request.resume().once('end', () => response.end('<html>')))
  await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve))
  const at = ['--url', `http://127.0.0.1:${(other.address() as AddressInfo).port}`]
  const results = await Promise.all([
    runCli(['members', ...at]),
    runCli(['members', 'remove', '7', ...at]),
    runCli(['status', ...at]),
  ])
  other.closeAllConnections()
  other.close()
  assert.equal(
    results.map(({ code }) => code),
    [4, 3, 4],
  )
  for (const { stderr } of results) assert.match(stderr, /^epaxos: http:.* returned a response that is not JSON\n$/)
})

test('waits for a change for as long as the replica reports it as in progress', async () => {
  fake.onChange = () => pause(3500)
  const { code, stderr } = await members('remove', '7', '--timeout-ms', '2000')
  assert.equal([code, stderr], [0, ''])
})

test.run()

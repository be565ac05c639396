import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { serveClients } from '../../../src/server/http/server.ts'
import { runCli, withFolder } from '../../support/cli.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'

const test = suite('backup and restore, without a cluster')

const NOWHERE = ['--url', 'http://127.0.0.1:1']

test('an unusable path is reported with the reason', () =>
  withFolder(async (folder) => {
    const [file, backup] = [join(folder, 'file'), join(folder, 'backup')]
    writeFileSync(file, 'text')
    mkdirSync(join(folder, 'empty'))
    symlinkSync('nothing', join(folder, 'link'))
    const before = readdirSync(folder)
    const member = ['--id', '0', '--replicas', '1']
    const cases: [args: string[], code: number, why: RegExp][] = [
      [['backup', join(file, 'x'), ...NOWHERE], 4, /failed to write .*file\/x: ENOTDIR: not a directory \(storage\)$/],
      [['backup', join(folder, 'no', 'x'), ...NOWHERE], 4, /failed to write .*x: ENOENT: no such .* \(storage\)$/],
      [['backup', join(folder, 'link'), ...NOWHERE], 3, /link already exists and was not overwritten \(exists\)$/],
      [['backup', file, ...NOWHERE], 3, /file already exists and was not overwritten \(exists\)$/],
      [['restore', join(file, 'x'), '--data', 'data', ...member], 4, /failed to read .*: ENOTDIR.* \(storage\)$/],
      [['restore', backup, '--from-survivor', file], 4, /failed to read .*file: ENOTDIR.* \(storage\)$/],
      [
        ['restore', backup, '--from-survivor', join(folder, 'empty')],
        3,
        /is not a replica's data .* \(foreign_directory\)$/,
      ],
    ]
    for (const [args, code, why] of cases) {
      const result = await runCli(args)
      assert.is(result.code, code, result.stderr)
      assert.match(result.stderr.trimEnd(), why)
      assert.is(result.stderr.trimEnd().split('\n').length, 1, result.stderr)
    }
    assert.equal(readdirSync(folder), before)
  }))

test('a backup is not final if writes were re-enabled before it was taken', () =>
  withFolder(async (folder) => {
    const fake = new FakeRequests(0)
    const server = await serveClients(fake, { host: '127.0.0.1', port: 0 })
    const url = `http://127.0.0.1:${server.port}`
    const { code, stderr } = await runCli(['backup', join(folder, 'backup'), '--final', '--url', url])
    await server.close()
    assert.equal(fake.changes, [{ change: { kind: 'writes', isReadOnly: true }, force: false }])
    assert.is(code, 4)
    assert.is(stderr, 'epaxos: writes were re-enabled concurrently; no backup was taken\n')
    assert.equal(readdirSync(folder), [])
  }))

test('a stalled response is reported with its timeout, and leaves no partial backup', () =>
  withFolder(async (folder) => {
    const server = createServer(({ url }, response) => {
      if (url === '/livez') response.end()
      else response.writeHead(200, { 'Content-Length': 1000 }).write('the beginning')
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const asked = ['--url', url, '--timeout-ms', '300']
    const backup = await runCli(['backup', join(folder, 'backup'), ...asked])
    const value = await runCli(['get', 'key', ...asked])
    server.closeAllConnections()
    server.close()
    assert.match(backup.stderr, /: no data received for 300 ms\n$/)
    assert.is(backup.code, 4)
    assert.equal(readdirSync(folder), [])
    assert.match(value.stderr, / did not respond: no response within 300 ms/)
  }))

test('a final backup waits while its replica catches up in the read-only epoch', async () => {
  let refusals = 3
  const server = createServer(({ url }, response) => {
    if (url === '/members') return void response.end(JSON.stringify({ epoch: 1, readOnly: true }))
    if (refusals-- <= 0) return void response.end('bytes')
    response.writeHead(503).end(JSON.stringify({ error: { code: 'not_ready', message: 'catching up' } }))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  try {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const { code, stdout, stderr } = await runCli(['backup', '-', '--final', '--url', url])
    assert.equal([code, stdout], [0, 'bytes'], stderr)
  } finally {
    server.close()
  }
})

test.run()

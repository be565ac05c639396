import { readFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseServer, loadUWebSockets } from '../../../src/consensus/transport/server.ts'
import type { EpaxosError } from '../../../src/core/base/errors.ts'
import { serversFor } from '../../support/servers.ts'
import { rejects } from '../../support/throws.ts'

const test = suite('choice of the server')

const noBinary = () => loadUWebSockets(() => Promise.reject(new Error('no such binary')))
const missing: string = 'a-package-that-is-not-installed'
const notInstalled = () => loadUWebSockets(() => import(missing))

test('without a binary of uWebSockets.js the server is node, and reports why', async () => {
  const { kind, reason } = await chooseServer(null, noBinary)
  assert.is(kind, 'node')
  assert.match(reason, /uWebSockets\.js has no working binary for this platform/)
})

test('without uWebSockets.js, which is optional, the server is node, and reports why', async () => {
  const { kind, reason } = await chooseServer(null, notInstalled)
  assert.is(kind, 'node')
  assert.match(reason, 'uWebSockets.js, which is optional, is not installed')
})

test('a uWebSockets.js that lacks a file is not reported as absent, and the reason names the file', async () => {
  const lacking = new URL('./lacking.js', import.meta.url).href
  const entries = [`import '${lacking}'`, `export { default } from '${lacking}'`, `await import('${lacking}')`]
  for (const entry of [lacking, ...entries.map((text) => `data:text/javascript,${text}`)]) {
    const load = () => loadUWebSockets(() => import(entry))
    const { kind, reason } = await chooseServer(null, load)
    assert.is(kind, 'node')
    assert.match(reason, /^uWebSockets\.js is installed, but is incomplete: .*lacking\.js.*npm run uws/)
    await rejects(chooseServer('uws', load), ['unsupported_platform', /is incomplete/])
  }
})

test('uws that is asked for and is not installed names the documented command that installs it', async () => {
  const page = readFileSync(new URL('../../../docs/deploy.md', import.meta.url), 'utf8')
  const [, rest] = /^npm install (\S+ \S*uWebSockets\S*)$/m.exec(page) ?? []
  await rejects(chooseServer('uws', notInstalled), ['unsupported_platform', new RegExp(`npm run uws.*${rest}`)])
})

test('uws that is asked for and does not load is a clear error', async () => {
  try {
    await chooseServer('uws', noBinary)
    assert.unreachable()
  } catch (error) {
    assert.is((error as EpaxosError).code, 'unsupported_platform')
  }
})

test('node that is asked for does not even load the other', async () => {
  const { kind, reason } = await chooseServer('node', () => assert.unreachable() as never)
  assert.equal([kind, reason], ['node', ''])
})

test('where the binary loads, uws is the first choice', async () => {
  const kinds = serversFor('the default server').map(({ kind }) => kind)
  assert.is((await chooseServer(null)).kind, kinds[0])
  assert.is((await chooseServer('node')).kind, 'node')
})

test('uws, whose timeout fires up to 4 s early, gets 4 s more', async () => {
  const timeouts: number[] = []
  const ws = (_: string, { idleTimeout }: { idleTimeout: number }) => timeouts.push(idleTimeout)
  const { open } = await chooseServer('uws', async () => ({ App: () => ({ ws, filter() {}, any() {}, close() {} }) }))
  const limits = { maxMessageBytes: 1, maxUnsentBytes: 1, maxUnauthenticated: 1, requestMs: 1, silentMs: 8000 }
  open({ ...limits, path: '/', pings: false, tls: null }, { opened: assert.unreachable as never, dropped() {} }).close()
  assert.equal(timeouts, [12])
})

test.run()

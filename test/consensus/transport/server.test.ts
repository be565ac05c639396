import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseServer, loadUWebSockets } from '../../../src/consensus/transport/server.ts'
import type { EpaxosError } from '../../../src/core/base/errors.ts'
import { serversFor } from '../../support/servers.ts'

const test = suite('choice of the server')

const noBinary = () => loadUWebSockets(() => Promise.reject(new Error('no such binary')))

test('without a binary of uWebSockets.js the server is node, and reports why', async () => {
  const { kind, reason } = await chooseServer(null, noBinary)
  assert.is(kind, 'node')
  assert.match(reason, /uWebSockets\.js has no working binary for this platform/)
})

test('without uWebSockets.js, which is optional, the server is node, and reports why', async () => {
  const missing: string = 'a-package-that-is-not-installed'
  const { kind, reason } = await chooseServer(null, () => loadUWebSockets(() => import(missing)))
  assert.equal([kind, reason], ['node', 'uWebSockets.js, which is optional, is not installed'])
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
  assert.ok(kinds.includes('node'))
})

test.run()

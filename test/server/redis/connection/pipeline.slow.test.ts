import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Respond } from '../../../../src/consensus/node/base/requests.ts'
import { ErrorCode } from '../../../../src/core/base/errors.ts'
import { type Site, withSites } from '../../../support/sites/sites.ts'
import { brief, send, times } from './pipelines.ts'

const test = suite('the groups that a Redis connection has in flight, in virtual time')

const LAN = times(3, (from) => times(3, (to) => (from === to ? 0 : 1)))
const UNKNOWN = { outcome: 'unknown', code: ErrorCode.timeout, message: 'request timed out' } as const

/** Keeps the next group of writes from the replica. Resolves with its callback, and a function that submits it. */
function intercept({ runner: { requests } }: Site): Promise<{ respond: Respond; submit(respond: Respond): void }> {
  const { submit } = requests
  return new Promise((resolve) => {
    requests.submit = (group, respond, requester) => {
      requests.submit = submit
      resolve({ respond, submit: (late) => requests.submit(group, late, requester) })
    }
  })
}

for (const [where, options] of [
  ['across regions', {}],
  ['on a LAN', { roundTripMs: LAN }],
] as const) {
  test(`after UNKNOWN ${where}, writes are refused until the group has executed`, () =>
    withSites(async ({ sites: [site], sleep }) => {
      const [connection, intercepted] = [site.redis(), intercept(site)]
      const first = connection.call('APPEND', 'k', 'a')
      const { respond, submit } = await intercepted
      const listeners: Respond[] = []
      respond({ ...UNKNOWN, onSettled: (listener) => listeners.push(listener) })
      assert.is(brief(await first), 'UNKNOWN')
      assert.is(brief(await connection.call('APPEND', 'k', 'b')), 'TRYAGAIN')
      assert.is(await connection.call('GET', 'k'), null)
      submit((response) => listeners.map((listener) => listener(response)))
      await sleep(200)
      assert.equal(
        await connection.pipeline([
          ['APPEND', 'k', 'c'],
          ['GET', 'k'],
        ]),
        [2, 'ac'],
      )
    }, options))
}

test('a client is disconnected after UNKNOWN if the replica cannot learn the outcome', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const [connection, intercepted] = [site.redis(), intercept(site)]
    const first = connection.call('SET', 'k', 'a')
    const { respond } = await intercepted
    const second = connection.call('SET', 'k', 'b')
    respond(UNKNOWN)
    assert.equal([await first, await second].map(brief), ['UNKNOWN', 'TRYAGAIN'])
    await sleep(10)
    assert.not.ok(connection.isOpen)
    assert.is(await site.redis().call('GET', 'k'), null)
  }))

test('the writes behind a refused one take effect once, in order', () =>
  withSites(async (cluster) => {
    const [site] = cluster.sites
    const intercepted = intercept(site)
    const replies = send(
      cluster,
      site.redis(),
      times(10, () => [['INCR', 'n']]),
      10,
    )
    await cluster.sleep(45)
    const { respond } = await intercepted
    respond({ outcome: 'refused', code: ErrorCode.busy, message: 'overloaded' })
    assert.equal((await replies).map(brief), ['TRYAGAIN', ...times(9, (at) => at + 1)])
  }))

test('a write that has executed only on other replicas is UNKNOWN, and the connection goes on', () =>
  withSites(async ({ sites: [site] }) => {
    const [connection, intercepted] = [site.redis(), intercept(site)]
    const first = connection.call('APPEND', 'k', 'a')
    const { respond } = await intercepted
    respond({ ...UNKNOWN, isSettled: true })
    await first
    assert.is(await connection.call('APPEND', 'k', 'b'), 1)
  }))

test.run()

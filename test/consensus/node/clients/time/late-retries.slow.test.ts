import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect, incrementCommand, KeyValueStore } from '../../../../../src/index.ts'
import { testCluster } from '../../../../../src/testing/index.ts'
import { rejects } from '../../../../support/throws.ts'

const test = suite('a retry after the TTL of its named session')

const TTL_MS = 60_000

test('is unknown and has no effect, also after a restart, and the session goes on with its next number', async () => {
  await using cluster = await testCluster({ machine: () => new KeyValueStore(), sessionTtlMs: TTL_MS })
  const send = (id: number, first: number, acknowledged = 0) =>
    cluster.replica(id).propose(incrementCommand('n'), { session: 'worker', first, acknowledged })
  await send(0, 1)
  await send(0, 2, 1)
  await cluster.advance(1.5 * TTL_MS)
  await rejects(send(1, 2, 1), 'session_expired')
  await cluster.restart(2)
  await rejects(send(2, 1), 'session_expired')
  await using db = await connect(cluster.replica(2), { session: 'worker', firstRequest: 2 })
  assert.is(await db.increment('n').catch(({ outcome }) => outcome), 'unknown')
  assert.is(await db.increment('n'), 3)
})

test.run()

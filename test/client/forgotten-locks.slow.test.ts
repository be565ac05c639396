// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { KeysPage } from '../../src/client/calls/reads.ts'
import { type Client, connect } from '../../src/client/index.ts'
import { KeyValueStore } from '../../src/index.ts'
import { testCluster } from '../../src/testing/index.ts'

const test = suite('the keys of unused locks')

/** The documented number of reserved keys, from which those of unused locks are deleted. */
const MAX_KEYS = 10_000

/** With this TTL, no renewal is in flight while the states are compared. */
const HOUR_MS = 3_600_000

/** Leaves the keys that these locks have after one holder each. */
async function useOrders(db: Client, from: number, to: number): Promise<void> {
  for (let first = from; first < to; first += 100)
    await db.transaction({ then: Array.from({ length: 100 }, (_, i) => ({ increment: `locks/${first + i}/token` })) })
}

test('are bounded; tokens keep rising and stay small, and a holder keeps its key', async () => {
  await using cluster = await testCluster({ machine: () => new KeyValueStore() })
  await using db = await connect(cluster.replica(1))
  await db.put('locks/hot/token', `${2 ** 40}`)
  await using held = await db.lock('held', { ttlMs: HOUR_MS })
  await using leader = await db.elect('scheduler', { ttlMs: HOUR_MS })
  await useOrders(db, 0, 2 * MAX_KEYS)
  await cluster.advance(10_000)
  let count = 0
  for (let after: string | null = ''; after !== null;) {
    const page: KeysPage = await db.keys({ prefix: 'locks/', after })
    count += page.keys.length
    after = page.next
  }
  assert.ok(count > MAX_KEYS / 2 && count <= MAX_KEYS, `${count} keys`)
  assert.is(new Set(cluster.replicas.map((replica) => replica.status().stateHash)).size, 1)
  assert.is(await db.get('locks/held/token'), `${held.token}`)
  assert.is(await db.get('leaders/scheduler/token'), `${leader.term}`)
  const floor = Number(await db.get('locks/'))
  const tokens = await Promise.all(Array.from({ length: 100 }, (_, name) => db.get(`locks/${name}/token`)))
  assert.ok(floor >= 1 && floor < 100, `floor ${floor}`)
  await using forgotten = await db.lock(`${tokens.indexOf(null)}`)
  await using hot = await db.lock('hot')
  assert.equal([tokens.includes(null), forgotten.token, hot.token], [true, floor + 1, 2 ** 40 + 1])
})

test.run()

import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RedisClient } from '../../../../bench/comparisons/drivers/redis.ts'
import { type Client, connect } from '../../../../src/client/index.ts'
import { setCommand } from '../../../../src/store/encoding/string-commands.ts'
import { quantile } from '../../../../src/tools/planner/quantile.ts'
import { canRun } from '../../../support/requirements.ts'
import { assertWithin } from '../../../support/time-limits.ts'
import { volume } from '../../../support/volumes.ts'
import { LiveCluster } from '../cluster.ts'

const test = suite('live cluster, keys that expire together')

/**
 * The number of keys. The test measures latency, so nothing else may run on the machine.
 * `test/consensus/node/clients/time/expiries.slow.test.ts` covers the same on virtual time.
 */
const KEYS = 200_000

/** The TTL of each key: long enough to set all keys and measure the baseline latency. */
const TTL_MS = 6000 + KEYS / 20

const MAX_SLOWDOWN = 5

/** The delays of the last expiry and of the lock, as shares of the time that it took to set the keys. */
const MAX_GONE_SHARE = 2
const MAX_LOCKED_SHARE = 0.2

/** Measures the 99th percentile latency of sequential increments, in ms. */
async function latency(client: Client, isOver: () => boolean): Promise<number> {
  const times: number[] = []
  while (!isOver()) {
    const sinceMs = performance.now()
    await client.increment('n')
    times.push(performance.now() - sinceMs)
  }
  return quantile(times, 0.99)
}

for (const [kind, ttl] of [
  ['one deadline', (endMs: number) => ({ atMs: endMs })],
  ['sessions and limits that were made together', () => ({ inMs: TTL_MS })],
] as const) {
  test(`${kind}: other writes continue, a lock among them is soon free, and each key expires once`, () =>
    LiveCluster.use({}, async (cluster) => {
      const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id))))
      const [writer, other, waiter] = clients as [Client, Client, Client]
      const redis = await RedisClient.open(cluster.redisPort(1), false)
      const endMs = Date.now() + TTL_MS
      for (let left = KEYS; left > 0; left -= 5000) {
        const keys = Array.from({ length: Math.min(left, 5000) }, (_, i) => `herd${left - i}`)
        await Promise.all(keys.map((key) => writer.execute(setCommand(key, 'v', { ttl: ttl(endMs) }))))
      }
      const setMs = Date.now() - (endMs - TTL_MS)
      // With equal TTLs, the last key expires later by as much as it was set later.
      const lastMs = kind === 'one deadline' ? endMs : Date.now() + TTL_MS
      const lockMs = Math.floor((endMs + lastMs) / 2)
      await writer.execute(setCommand('locks/job/holder', 'is dead', { ttl: { atMs: lockMs } }))
      const lock = waiter.lock('job').then(() => Date.now() - lockMs)
      const { counts } = await cluster.status(1)
      const usualMs = await latency(other, () => Date.now() >= endMs)
      let isGone = false
      const herd = latency(other, () => isGone)
      // Only the counter and the keys of the lock remain.
      while (Number((await redis.line('dbsize\r\n')).slice(1)) > 4) await pause(50)
      const goneMs = Date.now() - lastMs
      isGone = true
      const [herdMs, lockedMs] = [await herd, await lock]
      const increments = Number(await writer.get('n'))
      const ended = (await cluster.status(1)).counts.commands - counts.commands - increments
      console.log(kind, { setMs, usualMs, herdMs, goneMs, lockedMs, ended })
      if (canRun(`${kind}: the limit on the 99th percentile`, 'four cores'))
        assertWithin(herdMs, MAX_SLOWDOWN * usualMs, 'the 99th percentile of increments')
      assertWithin(goneMs, MAX_GONE_SHARE * setMs, 'the delay of the last expiry')
      assertWithin(lockedMs, MAX_LOCKED_SHARE * setMs, 'the delay until the lock is free')
      assert.ok(ended < 1.01 * KEYS + 100, `${ended} expiries for ${KEYS} keys`)
      volume('keys that expired', KEYS)
      redis.close()
      await Promise.all(clients.map((client) => client.close()))
    }))
}

test.run()

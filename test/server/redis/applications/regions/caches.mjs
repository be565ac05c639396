/**
 * Fills and reads a cache through ioredis, node-redis, and cache-manager with keyv. Prints, as JSON, the fastest cache
 * hit of each in ms. Fails if a client misses one of its own writes.
 *
 * The argument is JSON: `{ ports, readonly }`.
 */
import assert from 'node:assert/strict'
import KeyvRedis from '@keyv/redis'
import { createCache } from 'cache-manager'
import { Redis } from 'ioredis'
import { Keyv } from 'keyv'
import { createClient } from 'redis'

const ROUNDS = 5
const { ports, readonly } = JSON.parse(process.argv[2])

async function fastestHitMs(cache) {
  const times = []
  for (let round = 0; round < ROUNDS; round++) {
    await cache.set('user', `version ${round}`)
    const startMs = performance.now()
    assert.equal(await cache.get('user'), `version ${round}`)
    times.push(performance.now() - startMs)
  }
  await cache.del('user')
  assert.equal((await cache.get('user')) ?? null, null)
  return Math.min(...times)
}

const options = { url: `redis://127.0.0.1:${ports[0]}`, readonly }
const ioredis = new Redis(options.url, { readOnly: readonly })
const nodeRedis = await createClient(options).connect()
const keyv = new Keyv({ store: new KeyvRedis(options, { throwOnErrors: true }), throwOnErrors: true })
const cacheManager = createCache({ stores: [keyv], ttl: 60_000 })

const hitMs = {}
for (const [name, cache] of Object.entries({ ioredis, nodeRedis, cacheManager }))
  hitMs[name] = await fastestHitMs(cache)
console.log(JSON.stringify(hitMs))
await Promise.all([ioredis.quit(), nodeRedis.close(), cacheManager.disconnect()])

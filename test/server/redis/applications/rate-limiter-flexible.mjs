import assert from 'node:assert/strict'
import { Redis } from 'ioredis'
import { RateLimiterRedis, RateLimiterRes } from 'rate-limiter-flexible'
import { replicas, usually } from './usual.mjs'

const storeClient = new Redis({ name: 'mymaster', sentinels: replicas, autoResendUnfulfilledCommands: false })
storeClient.on('error', () => {})
const limiter = new RateLimiterRedis({ storeClient, keyPrefix: 'flexible', points: 3, duration: 600 })

let [user, first] = [0, '']

await usually(async () => {
  const name = `user-${++user}`
  for (const remaining of [2, 1, 0]) assert.equal((await limiter.consume(name)).remainingPoints, remaining)
  const refused = await limiter.consume(name).catch((result) => result)
  if (refused instanceof Error) throw refused
  assert.ok(refused instanceof RateLimiterRes)
  assert.ok(refused.msBeforeNext > 0 && refused.msBeforeNext <= 600_000)
  // The first one stays at its limit.
  first ||= name
  assert.equal((await limiter.get(first)).remainingPoints, 0)
})

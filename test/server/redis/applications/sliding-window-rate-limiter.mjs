import assert from 'node:assert/strict'
import { Redis } from 'ioredis'
import { SlidingWindowRateLimiter } from 'sliding-window-rate-limiter'
import { replicas, usually } from './usual.mjs'

const redis = new Redis({ name: 'mymaster', sentinels: replicas, autoResendUnfulfilledCommands: false })
redis.on('error', () => {})
const limiter = SlidingWindowRateLimiter.createLimiter({ redis, interval: 600_000 })

let user = 0

// The limiter names each request by TIME, so requests with equal times would count as one.
await usually(async () => {
  const key = `sliding:user-${++user}`
  const results = await Promise.all(Array.from({ length: 30 }, () => limiter.reserve(key, 10)))
  assert.equal(results.filter(({ token }) => token !== undefined).length, 10)
})

import assert from 'node:assert/strict'
import { Redis } from 'ioredis'
import Redlock from 'redlock'
import { replicas, usually } from './usual.mjs'

const redis = new Redis({ name: 'mymaster', sentinels: replicas, autoResendUnfulfilledCommands: false })
redis.on('error', () => {})
const patient = new Redlock([redis], { retryCount: 20, retryDelay: 50 })
const hasty = new Redlock([redis], { retryCount: 0 })

await usually(async () => {
  const sinceMs = performance.now()
  const lock = await patient.lock(['lock:a', 'lock:b'], 1000)
  const other = await hasty.lock('lock:b', 1000).catch((error) => error)
  // On a busy machine the lock may have expired.
  assert.ok(other instanceof Error || performance.now() - sinceMs > 800, 'the lock has two holders')
  const longer = await lock.extend(1000)
  await longer.unlock()
})

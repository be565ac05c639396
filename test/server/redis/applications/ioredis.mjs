import assert from 'node:assert/strict'
import { Redis } from 'ioredis'
import { replicas, usually } from './usual.mjs'

const redis = new Redis({ name: 'mymaster', sentinels: replicas, autoResendUnfulfilledCommands: false })
redis.on('error', () => {})

let [tried, acknowledged] = [0, 0]

await usually(async () => {
  tried++
  const visits = await redis.incr('ioredis:visits')
  // No acknowledged write is lost, and none is applied twice.
  assert.ok(++acknowledged <= visits && visits <= tried, `${acknowledged} <= ${visits} <= ${tried}`)
  await redis.set('ioredis:last', visits, 'EX', 60)
  const [[, last], [, ttl]] = await redis.multi().get('ioredis:last').ttl('ioredis:last').exec()
  assert.equal(last, `${visits}`)
  assert.ok(ttl > 0 && ttl <= 60)
})

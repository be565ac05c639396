import assert from 'node:assert/strict'
import { Redis } from 'ioredis'
import { replicas, usually } from './usual.mjs'

const redis = new Redis({ name: 'mymaster', sentinels: replicas, autoResendUnfulfilledCommands: false })
redis.on('error', () => {})

let [tried, answered] = [0, 0]

await usually(async () => {
  tried++
  const visits = await redis.incr('ioredis:visits')
  // Nothing that was answered is lost, and nothing counts twice.
  assert.ok(++answered <= visits && visits <= tried, `${answered} <= ${visits} <= ${tried}`)
  await redis.set('ioredis:last', visits, 'EX', 60)
  const [[, last], [, ttl]] = await redis.multi().get('ioredis:last').ttl('ioredis:last').exec()
  assert.equal(last, `${visits}`)
  assert.ok(ttl > 0 && ttl <= 60)
})

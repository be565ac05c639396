import assert from 'node:assert/strict'
import { createSentinel } from 'redis'
import { replicas, usually } from './usual.mjs'

// By default the client resends commands that got no reply, so an increment may count twice.
const redis = createSentinel({ name: 'mymaster', sentinelRootNodes: replicas, maxCommandRediscovers: 0 })
redis.on('error', () => {})
await redis.connect()

let [tried, acknowledged] = [0, 0]

await usually(async () => {
  tried++
  const visits = await redis.incr('node-redis:visits')
  // No acknowledged write is lost, and none is applied twice.
  assert.ok(++acknowledged <= visits && visits <= tried, `${acknowledged} <= ${visits} <= ${tried}`)
  const results = await redis.multi().set('node-redis:last', visits, { EX: 60 }).get('node-redis:last').exec()
  assert.deepEqual(results, ['OK', `${visits}`])
  assert.deepEqual(await redis.mGet(['node-redis:last', 'node-redis:none']), [`${visits}`, null])
  const found = []
  for await (const keys of redis.scanIterator({ MATCH: 'node-redis:*', COUNT: 1000 })) found.push(...keys)
  assert.deepEqual(found.sort(), ['node-redis:last', 'node-redis:visits'])
})

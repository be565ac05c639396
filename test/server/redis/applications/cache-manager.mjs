import assert from 'node:assert/strict'
import KeyvRedis from '@keyv/redis'
import { createCache } from 'cache-manager'
import { Keyv } from 'keyv'
import { replicas, usually } from './usual.mjs'

const store = new KeyvRedis({ name: 'mymaster', sentinelRootNodes: replicas }, { throwOnErrors: true })
store.on('error', () => {})
const keyv = new Keyv({ store, namespace: 'cache-manager', throwOnErrors: true })
const cache = createCache({ stores: [keyv], ttl: 60_000 })

let round = 0

await usually(async () => {
  const key = `user-${++round}`
  let made = 0
  const load = () => cache.wrap(key, async () => ({ id: round, made: ++made }))
  assert.deepEqual(await load(), { id: round, made: 1 })
  // It takes an error for a value that is not there.
  if ((await load()).made > 1) throw new Error('made again')
  await cache.del(key)
  assert.equal(await cache.get(key), undefined)
})

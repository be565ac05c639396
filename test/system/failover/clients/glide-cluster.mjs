import { ClusterBatch, ClusterScanCursor, GlideClusterClient, Script } from '@valkey/valkey-glide'
import { key, password, writeForever } from './calls.mjs'
import { SCRIPT, tour } from './tour.mjs'

// The recipe goes here.
const increment = ([one, other], isAtomic) => redis.exec(new ClusterBatch(isAtomic).incr(one).incr(other), true)

await tour({
  eval: (counter) => redis.customCommand(['EVAL', SCRIPT, '1', counter]),
  evalSha: (counter) => redis.invokeScript(new Script(SCRIPT), { keys: [counter] }),
  incrementTwiceInMulti: (counter) => increment([counter, counter], true),
  async addAndRead(stream, id) {
    await redis.xadd(stream, [['field', 'value']], { id })
    return Object.keys((await redis.xread({ [stream]: '0' }))[0].value)[0]
  },
  async subscribeAndPublish(channel, message, receive) {
    await redis.ssubscribe([channel], 0)
    await redis.publish(message, channel, true)
    receive((await redis.getPubSubMessage()).message)
  },
  incrementInPipeline: (counters) => increment(counters, false),
  async scan(match) {
    const found = []
    for (let cursor = new ClusterScanCursor(); !cursor.isFinished();) {
      const [next, keys] = await redis.scan(cursor, { match })
      found.push(...keys)
      cursor = next
    }
    return found
  },
})
await writeForever('@valkey/valkey-glide', (id) => redis.rpush(key, [`${id}`]))

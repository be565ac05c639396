import { Cluster } from 'ioredis'
import { key, password, writeForever } from './calls.mjs'
import { SCRIPT, tour } from './tour.mjs'

// The recipe goes here.
const redis = connection.on('error', console.error)
const atAll = (call) => Promise.all(redis.nodes('master').map(call))

await tour({
  eval: (counter) => redis.eval(SCRIPT, 1, counter),
  evalSha: async (counter) => redis.evalsha(await redis.script('LOAD', SCRIPT), 1, counter),
  incrementTwiceInMulti: async (counter) => (await redis.multi().incr(counter).incr(counter).exec()).map(([, n]) => n),
  async addAndRead(stream, id) {
    await redis.xadd(stream, id, 'field', 'value')
    return (await redis.xread('STREAMS', stream, 0))[0][1][0][0]
  },
  async subscribeAndPublish(channel, message, receive) {
    const subscriber = redis.duplicate([], { shardedSubscribers: true, lazyConnect: true })
    await subscriber.connect()
    subscriber.on('smessage', (_, text) => {
      subscriber.disconnect()
      receive(text)
    })
    await subscriber.ssubscribe(channel)
    await redis.spublish(channel, message)
  },
  // An explicit pipeline of ioredis cannot span shards.
  incrementInPipeline: (counters) => Promise.all(counters.map((counter) => redis.incr(counter))),
  scan: async (match) => (await atAll((node) => node.scanStream({ match }).toArray())).flat(2),
})
await writeForever('ioredis', (id) => redis.rpush(key, id))

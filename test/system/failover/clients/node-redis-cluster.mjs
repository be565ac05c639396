import { createCluster } from 'redis'
import { key, password, writeForever } from './calls.mjs'
import { SCRIPT, tour } from './tour.mjs'

// The recipe goes here.
await redis.on('error', console.error).connect()

await tour({
  eval: (counter) => redis.eval(SCRIPT, { keys: [counter] }),
  evalSha: async (counter) => redis.evalSha(await redis.scriptLoad(SCRIPT), { keys: [counter] }),
  incrementTwiceInMulti: (counter) => redis.multi().incr(counter).incr(counter).exec(),
  async addAndRead(stream, id) {
    await redis.xAdd(stream, id, { field: 'value' })
    return (await redis.xRead({ key: stream, id: '0' }))[0].messages[0].id
  },
  async subscribeAndPublish(channel, message, receive) {
    await redis.sSubscribe(channel, receive)
    await redis.sPublish(channel, message)
  },
  // node-redis pipelines the commands of one turn.
  incrementInPipeline: (counters) => Promise.all(counters.map((counter) => redis.incr(counter))),
  async scan(MATCH) {
    const found = []
    for (const master of redis.masters) {
      for await (const keys of (await redis.nodeClient(master)).scanIterator({ MATCH })) found.push(...keys)
    }
    return found
  },
})
await writeForever('redis', (id) => redis.rPush(key, `${id}`))

/** These steps of test/system/backlogs write large sets of UUIDs through ioredis. See ../bulk/steps.mjs. */
import { randomUUID } from 'node:crypto'
import { Redis } from 'ioredis'
import { batches, runSteps, server } from '../bulk/steps.mjs'
import { report } from './jobs.mjs'

const redis = new Redis(server).on('error', report)
const SOURCES = ['first', 'second']

/** Adds half of the members to each source. */
async function fill(command, count, argumentsOf) {
  for (const [at, batch] of batches(count).entries()) await redis[command](SOURCES[at % 2], batch.flatMap(argumentsOf))
}

await runSteps({
  fillSets: (count) => fill('sadd', count, () => randomUUID()),
  fillSortedSets: (count) => fill('zadd', count, (score) => [score, randomUUID()]),
  async fillResult(count) {
    for (const batch of batches(count)) await redis.zadd('result', ...batch.flatMap((score) => [score, randomUUID()]))
  },
  sunionstore: () => redis.sunionstore('result', SOURCES),
  zunionstore: () => redis.zunionstore('result', SOURCES.length, SOURCES),
  /** The transaction removes the oldest 60 % of the members, so that the store rebuilds the set from the others. */
  async zremrangebyscore(count) {
    const replies = await redis
      .multi()
      .zremrangebyscore('result', 0, `(${0.6 * count}`)
      .zcard('result')
      .exec()
    return replies.at(-1)[1]
  },
  inspect: async () => ((await redis.type('result')) === 'set' ? redis.scard('result') : redis.zcard('result')),
})

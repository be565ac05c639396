import { Violation } from '../checks/violation.ts'
import { Failure, RedisClient } from './redis-client.ts'
import { APP, type Scenario } from './scenario.ts'

const ROUNDS = 3
const MAX_READS = 8

/** This script does not declare its key, so a read finds it only as a writer of the namespace. */
const INCREMENT = "return redis.call('incr', ARGV[1])"

/**
 * A writer increments `data`, waits for the reply, and then copies it to `flag`. So `flag` is never ahead of `data`,
 * and a pipeline that reads `flag` first must not see it ahead. Pipelines go to any replica while the writer works.
 */
export class ReadOrder implements Scenario {
  async redis(writer: RedisClient): Promise<void> {
    const { host } = writer
    const { world, random, name } = host
    const keys = { data: `${APP}data:${name}`, flag: `${APP}flag:${name}` }
    /** The last acknowledged value of `data`. */
    let written = 0
    let isWriting = true
    const write = async () => {
      // A reader may learn of the second write first if the two have different coordinators.
      const other = new RedisClient(host, random.pick(world.members), world.options.requestTimeoutMs)
      for (let round = 0; round < ROUNDS; round++) {
        const reply = await (random.chance(0.3)
          ? writer.call('EVAL', INCREMENT, 0, keys.data)
          : writer.call('INCR', keys.data))
        if (typeof reply !== 'number') break
        written = reply
        await other.call('SET', keys.flag, written)
      }
      other.close()
      isWriting = false
    }
    const read = async () => {
      const reader = new RedisClient(host, random.pick(world.members), world.options.requestTimeoutMs)
      for (let count = 0; isWriting && count < MAX_READS; count++) {
        const before = written
        const [flag, data] = await reader.overlap([
          ['GET', keys.flag],
          ['GET', keys.data],
        ])
        if (flag instanceof Failure || data instanceof Failure) break
        if (Number(data) < Math.max(Number(flag), before)) {
          throw new Violation('Order', `${name} reads flag ${flag}, then data ${data}, after it has written ${before}`)
        }
        if (before > 0 && Number(flag) > before) world.counters.add('pipelined reads that overlap both writes')
      }
      reader.close()
    }
    await Promise.all([write(), read(), read()])
  }
}

/**
 * Measures the memory per entry of a collection with a million small entries, and per hash of 100,000 jobs: `npm run
 * bench -- memory`. For epaxos this is the store's heap and off-heap memory; for Redis it is `used_memory`.
 */

import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { LocalClient } from '../../test/server/redis/local-client.ts'
import { RealRedis, redisBinary } from '../../test/server/redis/real-redis.ts'
import { runPart, sized } from '../harness/part.ts'
import { type Row, round } from '../harness/result.ts'

const COUNT = sized(1_000_000, 10_000)
const AT_ONCE = 1000

type Add = (i: number) => readonly string[]

const ADDS: Readonly<Record<string, Add>> = {
  list: (i) => ['rpush', 'key', `element:${i}`],
  hash: (i) => ['hset', 'key', `field:${i}`, `value:${i}`],
  set: (i) => ['sadd', 'key', `member:${i}`],
  'sorted set': (i) => ['zadd', 'key', `${(i * 7919) % 1_000_003}`, `member:${i}`],
  stream: (i) => ['xadd', 'key', `${1_700_000_000_000 + i}-0`, 'field', `value:${i}`],
}

/** Hashes like those of a queue library. */
const JOBS = sized(100_000, 1000)
const job = (dataBytes: number) => (i: number) => {
  const fields = {
    name: 'send',
    data: `${i}`.padEnd(dataBytes),
    opts: '{"attempts":3}',
    timestamp: 1.7e12 + i,
    delay: 0,
  }
  return ['hset', `bull:mail:${i}`, ...Object.entries(fields).flat().map(String)]
}

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

await runPart('memory', async ({ steps }) => {
  const rows: Row[] = []
  const measure = async (type: string, add: Add, count: number) => {
    const [here, atRedis] = [await bytesHere(add, count), await bytesAtRedis(add, count)]
    const [ours, logical, redis] = [round(here.held / count), round(here.logical / count), round(atRedis / count)]
    rows.push({ type, bytesPerEntry: ours, logical, atRedis: redis, ratio: round(here.held / atRedis) })
  }
  const step = (name: string, add: Add, count: number) => ({ name, seconds: 20, run: () => measure(name, add, count) })
  await steps([
    ...Object.entries(ADDS).map(([name, add]) => step(name, add, COUNT)),
    ...[40, 1000, 4000].map((bytes) => step(`job with ${bytes} bytes of data`, job(bytes), JOBS)),
  ])
  return { memory: rows }
})

async function bytesHere(add: Add, count: number): Promise<{ held: number; logical: number }> {
  const before = await heldBytes()
  const client = new LocalClient()
  for (let i = 0; i < count; i++) client.ask(add(i))
  return { held: (await heldBytes()) - before, logical: client.store.liveBytes }
}

async function heldBytes(): Promise<number> {
  // Arrays are freed a moment after a collection.
  for (let i = 0; i < 3; i++) {
    collect()
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

async function bytesAtRedis(add: Add, count: number): Promise<number> {
  const redis = await RealRedis.start(redisBinary() ?? 'redis-server')
  const used = async () => Number(/used_memory:(\d+)/.exec(String(await redis.ask([['info', 'memory']])))?.[1])
  try {
    const before = await used()
    for (let i = 0; i < count; i += AT_ONCE) await redis.ask(Array.from({ length: AT_ONCE }, (_, n) => add(i + n)))
    return (await used()) - before
  } finally {
    redis.stop()
  }
}

/**
 * Measures the memory per entry of a collection with a million small entries, added one by one: `npm run bench --
 * memory`. For epaxos this is the store's heap and off-heap memory; for Redis it is `used_memory`.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { Alone } from '../test/server/redis/alone.ts'
import { RealRedis, redisBinary } from '../test/server/redis/real-redis.ts'
import { runPart } from './part.ts'
import { type Row, round } from './result.ts'

const COUNT = 1_000_000
const AT_ONCE = 1000

const ADDS: Readonly<Record<string, (i: number) => readonly string[]>> = {
  list: (i) => ['rpush', 'key', `element:${i}`],
  hash: (i) => ['hset', 'key', `field:${i}`, `value:${i}`],
  set: (i) => ['sadd', 'key', `member:${i}`],
  'sorted set': (i) => ['zadd', 'key', `${(i * 7919) % 1_000_003}`, `member:${i}`],
  stream: (i) => ['xadd', 'key', `${1_700_000_000_000 + i}-0`, 'field', `value:${i}`],
}

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

await runPart('memory', async ({ steps }) => {
  const rows: Row[] = []
  const measure = async (type: string, add: (typeof ADDS)[string]) => {
    const [ours, redis] = [(await bytesHere(add)) / COUNT, (await bytesAtRedis(add)) / COUNT]
    rows.push({ type, bytesPerEntry: round(ours), atRedis: round(redis), ratio: round(ours / redis) })
  }
  await steps(Object.entries(ADDS).map(([name, add]) => ({ name, seconds: 20, run: () => measure(name, add) })))
  return { memory: rows }
})

async function bytesHere(add: (typeof ADDS)[string]): Promise<number> {
  const before = await heldBytes()
  const alone = new Alone()
  for (let i = 0; i < COUNT; i++) alone.ask(add(i))
  const bytes = (await heldBytes()) - before
  // Keep the store alive until here.
  alone.ask(['exists', 'key'])
  return bytes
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

async function bytesAtRedis(add: (typeof ADDS)[string]): Promise<number> {
  const redis = await RealRedis.start(redisBinary() ?? 'redis-server')
  const used = async () => Number(/used_memory:(\d+)/.exec(String(await redis.ask([['info', 'memory']])))?.[1])
  try {
    const before = await used()
    for (let i = 0; i < COUNT; i += AT_ONCE) await redis.ask(Array.from({ length: AT_ONCE }, (_, n) => add(i + n)))
    return (await used()) - before
  } finally {
    redis.stop()
  }
}

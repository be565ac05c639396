/**
 * Compares the busiest replica of one cluster with that of two shards, under the same load from the cluster client of
 * ioredis: `npm run bench -- shards`. The two take turns, so that a drift in the speed of the machine cancels out. The
 * client uses the first replica of each cluster, as it would behind HAProxy.
 */
import { randomInt } from 'node:crypto'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { freePortRange } from '../../src/cli/base/ports.ts'
import { cpuMicros } from '../../src/cli/bench/run.ts'
import { installPackages } from '../../test/support/npm.ts'
import { APPLICATIONS } from '../comparisons/drivers/redis.ts'
import { sized } from '../harness/part.ts'
import { type Replicas, startReplicas } from '../harness/replicas.ts'
import { MedianRows, ROOT } from '../harness/result.ts'
import { printTable } from '../harness/table.ts'

/** The part of ioredis that is used here. It is not a dependency of the project, so its own types may be absent. */
interface ClusterClient {
  set(key: string, value: string): Promise<unknown>
  nodes(): { info(section: string): Promise<string> }[]
  disconnect(): void
}

interface System {
  readonly client: ClusterClient
  readonly pids: readonly number[]
}

const KEYS = sized(50_000, 500)
const VALUE = 'v'.repeat(100)
/** The loads, in commands per second. */
const RATES = sized([200, 2000], [100])
const PAIRS = sized(5, 1)
const TURN_SECONDS = sized(4, 1)
const FILLERS = 20
/** Each of three replicas has three ports, and the Redis ports come last. */
const PORTS = 9
const FIRST_REDIS_PORT = 6

installPackages(APPLICATIONS)
const { Cluster } = createRequire(join(ROOT, APPLICATIONS, 'package.json'))('ioredis')
const clusters: Replicas[] = []
const clients: ClusterClient[] = []

/** Starts a cluster for each range of slots, and writes all keys. */
async function start(ranges: readonly string[]): Promise<System> {
  const port = await freePortRange(PORTS * ranges.length)
  const addresses = ranges.map((_, i) => `127.0.0.1:${port + PORTS * i + FIRST_REDIS_PORT}`)
  const map = ranges.map((range, i) => `${range}=${addresses[i]}`).join()
  const pids: number[] = []
  for (const [i, range] of ranges.entries()) {
    const cluster = ranges.length === 1 ? 'bench' : `bench.slots-${range}`
    const environment = () => ({ EPAXOS_REDIS_SHARDS: map })
    const replicas = await startReplicas({ cluster }, { redis: true, firstPort: port + PORTS * i, environment })
    clusters.push(replicas)
    pids.push(...replicas.pids())
  }
  const client: ClusterClient = new Cluster(addresses)
  clients.push(client)
  let filled = 0
  const fill = async () => {
    while (filled < KEYS) await client.set(`key:${filled++}`, VALUE)
  }
  await Promise.all(Array.from({ length: FILLERS }, fill))
  return { client, pids }
}

/** Writes at a fixed rate, without waiting for replies. Returns the CPU time of each replica, in ms per second. */
async function measure({ client, pids }: System, rate: number): Promise<number[]> {
  const before = pids.map((pid) => cpuMicros([pid]))
  const startMs = performance.now()
  const writes: Promise<unknown>[] = []
  const errors: unknown[] = []
  while (writes.length < rate * TURN_SECONDS) {
    const earlyMs = startMs + (1000 * writes.length) / rate - performance.now()
    if (earlyMs > 0) await pause(earlyMs)
    writes.push(client.set(`key:${randomInt(KEYS)}`, VALUE).catch((error) => errors.push(error)))
  }
  await Promise.all(writes)
  if (errors.length > 0) throw errors[0]
  return pids.map((pid, i) => (cpuMicros([pid]) - (before[i] as number)) / 1000 / TURN_SECONDS)
}

/** Returns the size of the data in the fullest cluster, each of whose replicas holds all of it. */
async function dataMb({ client }: System): Promise<number> {
  const infos = await Promise.all(client.nodes().map((node) => node.info('memory')))
  return Math.max(...infos.map((info) => Number(/used_memory:(\d+)/.exec(info)?.[1]))) / 1e6
}

try {
  const whole = await start(['0-16383'])
  const split = await start(['0-8191', '8192-16383'])
  const table = new MedianRows()
  const add = (figure: string, oneCluster: number, twoShards: number) =>
    table.add({ figure }, { oneCluster, twoShards, ratio: twoShards / oneCluster })
  const sum = (values: readonly number[]) => values.reduce((a, b) => a + b)
  for (const rate of RATES) {
    for (const system of [whole, split]) await measure(system, rate)
    for (let i = 0; i < PAIRS; i++) {
      const [one, two] = [await measure(whole, rate), await measure(split, rate)]
      add(`${rate} SET/s: CPU ms/s of the busiest replica`, Math.max(...one), Math.max(...two))
      add(`${rate} SET/s: CPU ms/s of all replicas`, sum(one), sum(two))
    }
  }
  add('MB of data in the fullest replica', await dataMb(whole), await dataMb(split))
  printTable(table.rows)
  console.log(`- Durable writes of ${VALUE.length} bytes to ${KEYS} random keys, on three replicas per cluster.`)
  console.log(`- CPU figures are medians of ${PAIRS} pairs of turns of ${TURN_SECONDS} s, after one pair for warm-up.`)
} finally {
  for (const client of clients) client.disconnect()
  await Promise.all(clusters.map((cluster) => cluster.end()))
}

/**
 * Bulk loads through one Redis port. Each loader sends a pipeline of `SET`s and awaits it, beside a small client that
 * writes every 5 ms. It is a check too: it fails if this build refuses a write, or lacks a key.
 *
 * `CASES` is a regular expression for the titles, and `ROUNDS` repeats each case. With `BENCH_PROGRAM`, the two builds
 * alternate. The cases with half a core per replica need the right to create cgroups.
 */

import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises'
import { quantile } from '../../src/tools/planner/quantile.ts'
import { TcpProxy } from '../../test/support/tcp-proxy.ts'
import { Cgroup } from '../../test/system/flood/cgroups.ts'
import { RedisClient } from '../../test/system/flood/small-clients.ts'
import { LiveCluster } from '../../test/system/live/cluster.ts'
import { Loader, pipelineOf } from '../harness/loader.ts'
import { sized } from '../harness/part.ts'
import { PROGRAM, THIS_BUILD } from '../harness/replicas.ts'

/** A case ends at the first of these amounts, but each loader sends at least one pipeline. */
const KEYS = sized(300_000, 1000)
const BYTES = sized(150e6, 1e6)

const ROUND_TRIP_MS = 70

type Setting = 'loopback' | 'half a core' | 'regions'
type Load = readonly [loaders: number, depth: number, valueBytes: number]

const LOADS: readonly Load[] = [
  [4, 64, 30_000],
  [1, 500, 1000],
  [1, 14_000, 100],
  [4, 14_000, 100],
  [32, 500, 1000],
  [100, 64, 30_000],
  [100, 1900, 1000],
  [100, 14_000, 100],
]

/**
 * The loaders build their pipelines in separate iterations of the event loop. This process also carries the links
 * between regions, and 100 pipelines at once would cut those for longer than the replicas wait for a heartbeat.
 */
let lastTurn = Promise.resolve()

/** Resolves with the number of errors. */
async function runLoader(port: number, id: number, pipelines: number, [, depth, valueBytes]: Load): Promise<number> {
  const loader = await Loader.open(port)
  for (let sent = 0; sent < pipelines * depth; sent += depth) {
    lastTurn = lastTurn.then(() => turn())
    await lastTurn
    await loader.send(pipelineOf(id, sent, depth, valueBytes), depth)
  }
  loader.close()
  return loader.replies - loader.stored
}

/** Returns whether every write was stored. */
async function measure(title: string, port: number, load: Load): Promise<boolean> {
  const [loaders, depth, valueBytes] = load
  const pipelines = Math.ceil(Math.min(KEYS, BYTES / valueBytes) / loaders / depth)
  const [small, latencies, startMs] = [new RedisClient(port), [] as number[], performance.now()]
  const loading = Promise.all(Array.from({ length: loaders }, (_, id) => runLoader(port, id, pipelines, load)))
  let smallErrors = 0
  do {
    const sentMs = performance.now()
    if ((await small.ask(['set', 'small', 'x'])) !== '+OK') smallErrors++
    latencies.push(performance.now() - sentMs)
  } while ((await Promise.race([loading, pause(5, null)])) === null)
  const errors = (await loading).reduce((sum, count) => sum + count)
  const keys = loaders * pipelines * depth
  const rate = Math.round((1000 * (keys - errors)) / (performance.now() - startMs))
  const missing = keys + 1 - Number((await small.ask(['dbsize'])).slice(1))
  small.close()
  const p99 = quantile(latencies, 0.99).toFixed(0)
  console.log(
    `${title}: ${rate} keys/s, ${errors} errors, ${missing} missing; small: ${smallErrors} errors, p99 ${p99} ms`,
  )
  return errors + missing + smallErrors === 0
}

async function runCase(title: string, setting: Setting, load: Load, program: string): Promise<void> {
  const halfCore = (id: number) => Cgroup.withCores(`epaxos-loaders-${process.pid}-${id}`, 0.5)
  const cgroups = setting === 'half a core' ? [0, 1, 2].map(halfCore) : []
  if (cgroups.includes(null)) return console.log(`${title}: skipped, because no cgroup can be created`)
  const proxies: TcpProxy[] = []
  const via = async (_from: number, _to: number, port: number) => {
    if (setting !== 'regions') return port
    const proxy = Object.assign(await TcpProxy.open(port), { delayMs: ROUND_TRIP_MS / 2 })
    proxies.push(proxy)
    return proxy.port
  }
  const before = (_: string, id: number) => cgroups[id]?.prefix ?? []
  try {
    await LiveCluster.use({ via, before, program: () => [process.execPath, program] }, async (cluster) => {
      const isOwn = program === THIS_BUILD
      const isStored = await measure(isOwn ? title : `${title}, other build`, cluster.redisPort(0), load)
      if (isOwn && !isStored) process.exitCode = 1
      await Promise.all(cluster.ids.map((id) => cluster.stop(id)))
    })
  } finally {
    for (const cgroup of cgroups) cgroup?.remove()
    await Promise.all(proxies.map((proxy) => proxy.close()))
  }
}

for (const setting of ['loopback', 'half a core', 'regions'] as const) {
  for (const load of sized(LOADS, LOADS.slice(0, 1))) {
    const title = `${setting}, ${load.join(' x ')} B`
    if (!new RegExp(process.env.CASES ?? '').test(title)) continue
    for (let round = 0; round < Number(process.env.ROUNDS ?? 1); round++) {
      for (const program of new Set([THIS_BUILD, PROGRAM])) await runCase(title, setting, load, program)
    }
  }
}

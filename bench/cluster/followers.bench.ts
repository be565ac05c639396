/**
 * Measures followers, as processes: `npm run bench -- followers`. It needs Linux.
 *
 * The first table has members in Virginia, Ohio and Ireland, and a follower in Sydney. It shows Virginia's writes with
 * and without the follower, the lag of a keyspace event behind the source, local reads, and how long after `kill -9` of
 * its source the follower has a later write. The second has three members on a LAN under a fixed rate, and shows what
 * followers cost their source. They run at the lowest priority, because they share its cores.
 */
import { readFileSync } from 'node:fs'
import { connect as dial } from 'node:net'
import { setPriority } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import { Latencies } from '../../src/cli/bench/load.ts'
import { connect } from '../../src/client/index.ts'
import { Cli, killAllCli } from '../../test/support/cli.ts'
import { freePorts } from '../../test/support/ports.ts'
import { TcpProxy } from '../../test/support/tcp-proxy.ts'
import { allReadyAt, LiveCluster, statusAt } from '../../test/system/live/cluster.ts'
import { sized } from '../harness/part.ts'
import { MedianRows } from '../harness/result.ts'
import { SteadyLoad } from '../harness/steady-load.ts'
import { printFigures, printTable } from '../harness/table.ts'

/** The round trips between the members, and from Sydney to each, in ms. */
const ROUND_TRIPS_MS = [
  [0, 12, 68],
  [12, 0, 78],
  [68, 78, 0],
]
const FROM_SYDNEY_MS = [200, 190, 256]

const SAMPLES = sized(300, 10)
const ROUNDS = sized(3, 1)
const SECONDS = sized(4, 0.3)
const WARM_SECONDS = sized(8, 0.3)
/** Writes per second at each member. */
const RATE = sized(2000, 200)

const FLAGS = sized([], ['--warm-up-ms', '0', '--request-timeout-ms', '20000'])

const proxies: TcpProxy[] = []

async function proxyTo(port: number, roundTripMs: number): Promise<TcpProxy> {
  const proxy = await TcpProxy.open(port)
  proxy.delayMs = roundTripMs / 2
  proxies.push(proxy)
  return proxy
}

const portOf = (url: string) => Number(new URL(url).port)
const urlOf = ({ port }: TcpProxy) => `http://127.0.0.1:${port}`
const median = (values: readonly number[]) => values.toSorted((a, b) => a - b)[values.length >> 1] as number

async function startFollower(sources: readonly string[]) {
  const [port, redisPort = 0] = await freePorts(2)
  const ports = ['--client', `127.0.0.1:${port}`, '--redis', `127.0.0.1:${redisPort}`]
  const cli = new Cli(['replica', '--follow', sources.join(','), ...ports, ...FLAGS])
  const url = `http://127.0.0.1:${port}`
  await allReadyAt([url])
  return { cli, url, redisPort }
}

async function medianMs(call: () => Promise<unknown>): Promise<number> {
  const times: number[] = []
  while (times.length < SAMPLES) {
    const sinceMs = performance.now()
    await call()
    times.push(performance.now() - sinceMs)
  }
  return median(times)
}

/** Records when each write of the key `n` is announced on a Redis port. */
async function eventsAt(port: number): Promise<number[]> {
  const times: number[] = []
  const socket = dial(port, '127.0.0.1').on('error', () => {})
  socket.write('SUBSCRIBE __keyspace@0__:n\r\n')
  await new Promise((subscribed) => socket.unref().once('data', subscribed))
  socket.on('data', (bytes) => {
    for (const _ of String(bytes).matchAll(/message/g)) times.push(performance.now())
  })
  return times
}

async function acrossRegions(cluster: LiveCluster): Promise<void> {
  await using virginia = await connect(cluster.urls(0))
  const write = () => virginia.increment('unwatched')
  await medianMs(write)
  const writeAloneMs = await medianMs(write)
  const links = await Promise.all(FROM_SYDNEY_MS.map((tripMs, id) => proxyTo(portOf(cluster.url(id)), tripMs)))
  const sydney = await startFollower(links.map(urlOf))
  const { following } = await statusAt(sydney.url)
  const source = links.findIndex((link) => urlOf(link) === following?.source)
  if (source < 0) throw new Error(`the follower has bypassed the delays: ${following?.source}`)
  // The new process compiles its code on the cores of the members.
  await medianMs(write)
  const writeMs = await medianMs(write)
  const [atSource, atFollower] = [await eventsAt(cluster.redisPort(source)), await eventsAt(sydney.redisPort)]
  await medianMs(() => virginia.increment('n'))
  while (atFollower.length < SAMPLES) await pause(10)
  await using local = await connect(sydney.url, { learn: false })
  const readMs = await medianMs(() => local.get('n', { consistency: 'stale' }))
  await using survivor = await connect(cluster.url((source + 1) % 3), { learn: false })
  const killedMs = performance.now()
  await cluster.stop(source, 'SIGKILL')
  await survivor.put('after', 'kill')
  while ((await local.get('after', { consistency: 'stale' })) === null) await pause(2)
  printFigures({
    writeAloneMs,
    writeMs,
    oneWayMs: (FROM_SYDNEY_MS[source] as number) / 2,
    lagMs: median(atFollower.map((atMs, i) => atMs - (atSource[i] as number))),
    readMs,
    currentAfterKillMs: performance.now() - killedMs,
    loads: (await statusAt(sydney.url)).following?.loads ?? 0,
  })
  await sydney.cli.kill()
}

const CASES = { none: 0, one: 1, eight: 8, frozen: 1, slow: 1 }

async function cost(cluster: LiveCluster): Promise<void> {
  const latencies = new Latencies()
  const loads = cluster.ids.map((id) => new SteadyLoad(cluster.url(id), RATE, { keys: 10_000, latencies }))
  const cpuMicros = () => Number.parseInt(readFileSync(`/proc/${cluster.pid(0)}/schedstat`, 'latin1'), 10) / 1000
  const results = new MedianRows()
  await pause(1000 * WARM_SECONDS)
  for (let round = 0; round < ROUNDS; round++) {
    for (const [name, count] of Object.entries(CASES)) {
      const slowLink = name === 'slow' ? await proxyTo(portOf(cluster.url(0)), 0) : null
      const sources = [slowLink === null ? cluster.url(0) : urlOf(slowLink)]
      const followers = await Promise.all(
        Array.from({ length: sized(count, Math.min(count, 2)) }, () => startFollower(sources)),
      )
      for (const { cli } of followers) setPriority(cli.pid, 19)
      if (name === 'frozen') followers[0]?.cli.process.kill('SIGSTOP')
      if (slowLink !== null) slowLink.bytesPerSecond = 50 * RATE
      await pause(250 * SECONDS)
      latencies.clear()
      const before = { micros: cpuMicros(), ...(await statusAt(cluster.url(0))).counts }
      await pause(1000 * SECONDS)
      const { counts, followers: known } = await statusAt(cluster.url(0))
      results.add(
        { followers: name },
        {
          streams: known.filter(({ isStreaming }) => isStreaming).length,
          sourceMicrosPerWrite: (cpuMicros() - before.micros) / (counts.commands - before.commands),
          p50Ms: latencies.quantile(0.5) / 1000,
          p99Ms: latencies.quantile(0.99) / 1000,
        },
      )
      await Promise.all(followers.map(({ cli }) => cli.kill()))
    }
  }
  await Promise.all(loads.map((load) => load.stop()))
  printTable(results.rows)
}

try {
  const via = async (from: number, to: number, port: number) =>
    (await proxyTo(port, ROUND_TRIPS_MS[from]?.[to] as number)).port
  const flags = [...FLAGS, '--drain-timeout-ms', '0']
  await LiveCluster.use({ via, flags }, acrossRegions)
  await LiveCluster.use({ flags }, cost)
} finally {
  await killAllCli()
  await Promise.all(proxies.map((proxy) => proxy.close()))
}

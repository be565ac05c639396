/**
 * Compares this build with the last release: ordinary applications on a normal and a slow disk, and the CPU time per
 * `SET`. It is a check too: it fails if an application keeps less than 0.8 times its throughput, if an open loop falls
 * behind, or if a lock is lost.
 *
 * `BENCH_PROGRAM` names another build to compare with, and `BENCH_SUBJECT` another one to judge. Each is the path of a
 * `dist/cli/main.js`; the same one twice shows the noise. `CASES` is a regular expression for the titles.
 */

import { pathToFileURL } from 'node:url'
import { quantile } from '../../src/tools/planner/quantile.ts'
import { installPackages } from '../../test/support/npm.ts'
import { buildOf } from '../../test/system/upgrade/builds.ts'
import { RELEASE_COMMITS } from '../../test/system/upgrade/commits.ts'
import { APPLICATIONS, RedisClient } from '../comparisons/drivers/redis.ts'
import { measureClients } from '../comparisons/drivers/server.ts'
import { sized } from '../harness/part.ts'
import { type Replicas, startReplicas, THIS_BUILD } from '../harness/replicas.ts'
import { median, ROOT } from '../harness/result.ts'
import type { ClosedLoop, Lag, OpenLoop, Throughput } from './applications.ts'
import { callers, http, ioredis, library, loaders, runClosed, runOpen, workers } from './applications.ts'

const RUNS = sized(3, 1)
const CLOSED_MS = sized(1200, 100)
const OPEN_MS = sized(4000, 100)
const MIN_RATIO = 0.8

/** Single runs vary by 15 % and more, so a case that is below the limit is judged by this many. */
const CONFIRMING_RUNS = sized(7, 1)

/** A smoke run is too short for a verdict, and needs no other build. */
const IS_JUDGED = sized(true, false)

const DISKS = { 'normal disk': 0, 'slow disk': 10 }
const SLOW_DISK = pathToFileURL(`${ROOT}/bench/harness/slow-disk.mjs`)

/** The applications, each with the number of loaders beside it. */
const CLOSED_LOOPS: Readonly<Record<string, readonly [ClosedLoop, number]>> = {
  'one worker': [workers(1, 50), 0],
  'six workers': [workers(6, 20), 0],
  'six workers beside 20 loaders': [workers(6, 20), 20],
  'four large loaders': [loaders(4, 14_000), 0],
  '32 loaders': [loaders(32, 500), 0],
  '50 small loaders': [loaders(50, 64), 0],
  '16 HTTP callers with 20 kB beside 40 loaders': [callers(http, 16, 20_000), 40],
  '16 library callers with 20 kB beside 40 loaders': [callers(library, 16, 20_000), 40],
}
const OPEN_LOOPS: Readonly<Record<string, readonly [OpenLoop, number]>> = {
  'ioredis at 2,500/s beside 40 loaders': [{ open: ioredis(), perSecond: 2500, valueBytes: 100 }, 40],
  'ioredis in batches at 2,500/s beside 40 loaders': [{ open: ioredis(true), perSecond: 2500, valueBytes: 100 }, 40],
  'ioredis with 20 kB at 600/s beside 40 loaders': [{ open: ioredis(), perSecond: 600, valueBytes: 20_000 }, 40],
  'the library at 2,000/s beside 20 loaders': [{ open: library, perSecond: 2000, valueBytes: 100 }, 20],
}

const CPU_CLIENTS = 50
const CPU_PAIRS = sized(41, 5)
const CPU_WARM_UP_SECONDS = sized(12, 0.5)
const CPU_PAIR_SECONDS = sized(1, 0.3)

const lastRelease = () => buildOf(Object.values(RELEASE_COMMITS).at(-1) as string).program[1] as string
const programs = [
  process.env.BENCH_SUBJECT ?? THIS_BUILD,
  process.env.BENCH_PROGRAM ?? (IS_JUDGED ? lastRelease() : THIS_BUILD),
]
const isSelected = (title: string) => new RegExp(process.env.CASES ?? '').test(title)
const medianOf = <Run>(runs: readonly Run[], figure: (run: Run) => number) => median(runs.map(figure)) as number

/** Runs `body` with a cluster of the build that is judged, and one of the other build. */
async function withClusters(syncMs: number, body: (own: Replicas, other: Replicas) => Promise<void>): Promise<void> {
  const NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} --import ${SLOW_DISK}`
  const environment = () => (syncMs === 0 ? {} : { NODE_OPTIONS, BENCH_SYNC_MS: `${syncMs}` })
  const clusters: Replicas[] = []
  try {
    for (const program of programs) clusters.push(await startReplicas({}, { program, redis: true, environment }))
    await body(...(clusters as [Replicas, Replicas]))
  } finally {
    await Promise.all(clusters.map((cluster) => cluster.end()))
  }
}

function report(title: string, figures: string, problem: string | false): void {
  console.log(`${title}: ${figures}${problem && IS_JUDGED ? `. FAILED: ${problem}` : ''}`)
  if (problem && IS_JUDGED) process.exitCode = 1
}

/** The builds run in pairs, and take turns to go first, so that a drift in the speed of the machine affects both. */
async function compareClosed(title: string, clusters: Replicas[], loop: ClosedLoop, beside: number): Promise<void> {
  const pairs: [own: Throughput, other: Throughput][] = []
  const ratio = () => medianOf(pairs, ([own, other]) => own.perSecond / Math.max(other.perSecond, 1))
  for (let runs = RUNS; pairs.length < runs;) {
    const pair: Throughput[] = []
    for (const at of pairs.length % 2 === 0 ? [0, 1] : [1, 0])
      pair[at] = await runClosed(clusters[at] as Replicas, loop, beside, CLOSED_MS)
    pairs.push(pair as [Throughput, Throughput])
    if (pairs.length === RUNS && ratio() < MIN_RATIO) runs = CONFIRMING_RUNS
  }
  const rate = Math.round(medianOf(pairs, ([own]) => own.perSecond))
  const failed = ([0, 1] as const).map((at) => pairs.reduce((sum, pair) => sum + pair[at].failed, 0))
  const figures = `${rate}/s, ${ratio().toFixed(2)} times the other; ${pairs.length} runs, ${failed.join('/')} errors`
  report(title, figures, ratio() < MIN_RATIO && `below ${MIN_RATIO} times the throughput`)
}

async function checkOpen(title: string, cluster: Replicas, loop: OpenLoop, beside: number): Promise<void> {
  const runs: Lag[] = []
  while (runs.length < RUNS) runs.push(await runOpen(cluster, loop, beside, OPEN_MS))
  const [lastMs, missing] = [medianOf(runs, ({ lastMs }) => lastMs), medianOf(runs, ({ missing }) => missing)]
  const problem = runs.some(({ isLockLost }) => isLockLost) ? 'the lock was lost' : missing > 0 && 'it falls behind'
  report(title, `a median of ${Math.round(lastMs)} ms at the end, ${missing} calls without a result`, problem)
}

/** Returns the CPU time of all replicas per command, in µs. */
async function measureCpu({ redisPorts, pids }: Replicas, pipeline: number, seconds: number): Promise<number> {
  const open = (_: unknown, at: number) => RedisClient.open(redisPorts[at % redisPorts.length] as number, false)
  const clients = await Promise.all(Array.from({ length: CPU_CLIENTS }, open))
  const figures = await measureClients(clients, pids(), { groups: [pipeline], warmup: 0.1, seconds })
  for (const client of clients) client.close()
  return figures.cpuMicrosPerCommand
}

/** Both clusters are under load at the same time, so that a drift in the speed of the machine cancels out. */
async function compareCpu(...clusters: Replicas[]): Promise<void> {
  for (const pipeline of [1, 16]) {
    const measureBoth = (seconds: number) => Promise.all(clusters.map((one) => measureCpu(one, pipeline, seconds)))
    await measureBoth(CPU_WARM_UP_SECONDS)
    const ratios: number[] = []
    while (ratios.length < CPU_PAIRS) {
      const [own, other] = await measureBoth(CPU_PAIR_SECONDS)
      ratios.push((own as number) / (other as number))
    }
    const [low, middle, high] = [0.25, 0.5, 0.75].map((share) => quantile(ratios, share).toFixed(3))
    console.log(`pipelines of ${pipeline}: ${middle} times the CPU time (quartiles ${low} and ${high})`)
  }
}

installPackages(APPLICATIONS)
for (const [disk, syncMs] of Object.entries(DISKS)) {
  const selected = <Case>(cases: Readonly<Record<string, Case>>) =>
    Object.entries(cases)
      .map(([name, one]) => [`${disk}, ${name}`, one] as const)
      .filter(([title]) => isSelected(title))
  const [closed, open] = [selected(CLOSED_LOOPS), selected(OPEN_LOOPS)]
  if (closed.length + open.length === 0) continue
  await withClusters(syncMs, async (own, other) => {
    for (const cluster of [own, other]) await runClosed(cluster, workers(12, 20), 2, 3 * CLOSED_MS)
    for (const [title, [loop, beside]] of closed) await compareClosed(title, [own, other], loop, beside)
    for (const [title, [loop, beside]] of open) await checkOpen(title, own, loop, beside)
  })
}
if (isSelected('CPU time')) await withClusters(0, compareCpu)

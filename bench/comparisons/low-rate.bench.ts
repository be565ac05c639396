/**
 * Measures single durable writes at the low rates typical of coordination services, compared with etcd: `npm run bench
 * -- low-rate`. Each cluster has three servers. It measures right after startup, then at a higher rate, and both again
 * after an idle period. The writes are paired: one goes to each cluster in turn, so that all meet the same noise. The
 * samples of all rounds are pooled.
 *
 * `ROUNDS` (5) and `REST_MINUTES` (10) shorten it; `BENCH_PROGRAM` adds another build. It needs `apt-get install
 * golang-go golang-etcd-server-dev etcd-server`.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { PROGRAM, THIS_BUILD } from '../harness/replicas.ts'
import { type Row, round } from '../harness/result.ts'
import { epaxos } from './drivers/epaxos.ts'
import { etcd } from './drivers/etcd.ts'
import { buildLoad, runPaired } from './drivers/load.ts'
import type { Peer, PeerSystem } from './drivers/server.ts'

const rounds = Number(process.env.ROUNDS ?? 5)
const restMinutes = Number(process.env.REST_MINUTES ?? 10)

const SYSTEMS: readonly (readonly [name: string, protocol: 'epaxos' | 'etcd', system: PeerSystem])[] = [
  ['epaxos', 'epaxos', epaxos(THIS_BUILD)],
  ...(PROGRAM === THIS_BUILD ? [] : [['other build', 'epaxos', epaxos(PROGRAM)] as const]),
  ['etcd', 'etcd', etcd],
]

/** `gap` is the rest between two writes to the same cluster, in ms. */
const LOW = { gap: 66, seconds: 10 }
const HIGHER = { gap: 2, seconds: 10 }

buildLoad()

interface Subject {
  readonly name: string
  readonly protocol: 'epaxos' | 'etcd'
  readonly peer: Peer
}

/** The latencies in ms, by load and system. */
const samples = new Map<string, Map<string, number[]>>()

for (let i = 0; i < rounds; i++) {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-low-rate-'))
  const subjects: Subject[] = []
  try {
    // The system that starts first is idle for longer.
    for (const [name, protocol, { start }] of i % 2 === 0 ? SYSTEMS : SYSTEMS.toReversed()) {
      subjects.push({ name, protocol, peer: await start(join(folder, name), 'fsync') })
    }
    await measure(subjects, 'after startup: 15/s', LOW)
    await measure(subjects, 'after startup: 2 ms apart', HIGHER)
    if (restMinutes > 0) {
      await pause(restMinutes * 60_000)
      await measure(subjects, 'after idling: 15/s', LOW)
      await measure(subjects, 'after idling: 2 ms apart', HIGHER)
    }
  } finally {
    for (const { peer } of subjects) await peer.end()
    rmSync(folder, { recursive: true, force: true })
  }
  console.error(`round ${i + 1} of ${rounds}`)
  console.table(rows())
}

async function measure(subjects: readonly Subject[], load: string, flags: typeof LOW): Promise<void> {
  const clusters = subjects.map(({ protocol, peer }) => ({ system: protocol, at: peer.at }))
  const found = await runPaired(clusters, flags)
  const ofLoad = samples.get(load) ?? new Map<string, number[]>()
  samples.set(load, ofLoad)
  for (const [i, { name }] of subjects.entries()) ofLoad.set(name, [...(ofLoad.get(name) ?? []), ...(found[i] ?? [])])
}

/** The quantiles of all samples so far. */
function rows(): Row[] {
  return [...samples].map(([load, bySystem]) => {
    const figures = [...bySystem].flatMap(([name, all]): [string, number][] => {
      const sorted = all.toSorted((a, b) => a - b)
      const quantile = (part: number) => round(sorted[Math.floor(part * (sorted.length - 1))] ?? Number.NaN)
      return [
        [`${name} p50 ms`, quantile(0.5)],
        [`${name} p99 ms`, quantile(0.99)],
      ]
    })
    return { load, ...Object.fromEntries(figures) }
  })
}

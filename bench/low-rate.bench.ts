/**
 * Measures single durable writes at the low rates typical of coordination services, compared with etcd: `npm run bench
 * -- low-rate`. There are three servers with one writer each. It measures right after startup, then at up to 300 writes
 * per second, and both again after an idle period. The systems alternate, and the samples of all rounds are pooled.
 *
 * `ROUNDS` (5) and `REST_MINUTES` (10) shorten it; `BENCH_PROGRAM` adds another build. It needs `apt-get install
 * golang-go golang-etcd-server-dev etcd-server`.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { buildLoad, runLoad } from './load/load.ts'
import { epaxos } from './peers/epaxos.ts'
import { etcd } from './peers/etcd.ts'
import type { Peer, PeerSystem } from './peers/server.ts'
import { PROGRAM, THIS_BUILD } from './replicas.ts'
import { type Row, round } from './result.ts'

const rounds = Number(process.env.ROUNDS ?? 5)
const restMinutes = Number(process.env.REST_MINUTES ?? 10)

const SYSTEMS: readonly (readonly [name: string, protocol: 'epaxos' | 'etcd', system: PeerSystem])[] = [
  ['epaxos', 'epaxos', epaxos(THIS_BUILD)],
  ...(PROGRAM === THIS_BUILD ? [] : [['other build', 'epaxos', epaxos(PROGRAM)] as const]),
  ['etcd', 'etcd', etcd],
]

/** `gap` is a writer's pause between a response and its next write, in ms. */
const LOW = { gap: 200, seconds: 10 }
const HIGHER = { gap: 7, seconds: 10 }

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
    // The system that goes first gets a machine that has been idle.
    for (const [name, protocol, { start }] of i % 2 === 0 ? SYSTEMS : SYSTEMS.toReversed()) {
      const subject = { name, protocol, peer: await start(join(folder, name), 'fsync') }
      subjects.push(subject)
      await measure(subject, 'after startup: 15/s', LOW)
      await measure(subject, 'after startup: up to 300/s', HIGHER)
    }
    if (restMinutes > 0) {
      await pause(restMinutes * 60_000)
      for (const subject of subjects) await measure(subject, 'after idling: 15/s', LOW)
      for (const subject of subjects) await measure(subject, 'after idling: up to 300/s', HIGHER)
    }
  } finally {
    for (const { peer } of subjects) await peer.end()
    rmSync(folder, { recursive: true, force: true })
  }
  console.error(`round ${i + 1} of ${rounds}`)
  console.table(rows())
}

async function measure(subject: Subject, load: string, flags: Readonly<Record<string, number>>): Promise<void> {
  const { name, protocol, peer } = subject
  const found = await runLoad(protocol, peer.at, flags)
  const ofLoad = samples.get(load) ?? new Map<string, number[]>()
  samples.set(load, ofLoad)
  ofLoad.set(name, [...(ofLoad.get(name) ?? []), ...found])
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

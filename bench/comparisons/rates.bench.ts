/**
 * Measures single durable writes across request rates: `npm run bench -- rates`. Each write is a separate message, sent
 * at a random time in an open loop. The highest rate is the closed-loop throughput of the same connections; the others
 * are fractions of it, plus some rates typical of coordination services. `ROUNDS` (3) shortens it.
 */

import { type Run, runPart, type Step } from '../harness/part.ts'
import { PROGRAM } from '../harness/replicas.ts'
import { median, type Row, round, type Tables } from '../harness/result.ts'
import { epaxos } from './drivers/epaxos.ts'
import { etcd } from './drivers/etcd.ts'
import { buildLoad, COMPILER, canBuildLoad, runLoad } from './drivers/load.ts'
import { isInstalled, missingRow, type PeerSystem, withServers } from './drivers/server.ts'

const RUNS = Number(process.env.ROUNDS ?? 3)
/** Each connection has one write in flight. */
const CONNECTIONS = 192
const LOW = [15, 100, 300]
const PARTS = [0.1, 0.3, 0.5, 0.7, 1]

interface Measured {
  readonly rate: number
  readonly latencies: readonly number[]
}

interface System {
  readonly system: 'epaxos' | 'etcd'
  readonly replicas: number
  readonly servers: PeerSystem
}

const SYSTEMS: readonly System[] = [
  { system: 'epaxos', replicas: 3, servers: epaxos(PROGRAM) },
  { system: 'epaxos', replicas: 5, servers: epaxos(PROGRAM, 5) },
  { system: 'etcd', replicas: 3, servers: etcd },
]

await runPart('rates', measure)

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const missing: Row[] = []
  if (!canBuildLoad()) return { rates: [], missing: [missingRow('rates', 'all', COMPILER)] }
  buildLoad()
  const seconds = smoke ? 0.3 : 8
  /** The highest rate and the latencies of all runs, by parameters. */
  const found = new Map<string, { readonly about: Row; readonly runs: Measured[] }>()
  const turns: Step[] = []
  for (const { system, replicas, servers } of SYSTEMS) {
    if (servers.needs !== null && !isInstalled(servers.needs.program)) {
      missing.push(missingRow('rates', system, servers.needs))
      continue
    }
    const run = (folder: string) => servers.start(folder, 'fsync')
    const load = async ({ at }: { readonly at: readonly string[] }) => {
      const measured = async (flags: Readonly<Record<string, number>>) =>
        await runLoad(system, at, { connections: CONNECTIONS, seconds, ...flags })
      const keep = async (load: string, rate: number) => {
        const latencies = await measured({ rate })
        const about = { system, replicas, load }
        const all = found.get(JSON.stringify(about)) ?? { about, runs: [] as Measured[] }
        found.set(JSON.stringify(about), all)
        all.runs.push({ rate, latencies })
      }
      for (const rate of LOW) await keep(`${rate}/s`, rate)
      await measured({})
      const max = (await measured({})).length / seconds
      for (const part of PARTS) await keep(`${100 * part} %`, part * max)
    }
    turns.push({
      name: `${system}, ${replicas} replicas`,
      seconds: seconds * (LOW.length + 2 + PARTS.length),
      run: () => withServers(run, load),
    })
  }
  await steps(Array.from({ length: smoke ? 1 : RUNS }, () => turns).flat())
  const rates = [...found.values()].map(({ about, runs }) => {
    const latencies = runs.flatMap((run) => run.latencies).sort((a, b) => a - b)
    const quantile = (part: number) => round(latencies[Math.floor(part * (latencies.length - 1))] ?? 0)
    const writesPerSecond = round(median(runs.map(({ rate }) => rate)) ?? 0)
    return { ...about, writesPerSecond, p50Ms: quantile(0.5), p99Ms: quantile(0.99) }
  })
  return { rates, missing }
}

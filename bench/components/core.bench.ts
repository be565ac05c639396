/**
 * Measures the cost of a command without sockets and disks: `npm run bench -- core`. Three complete replicas in one
 * process, on virtual time, handle puts in a closed loop. The CPU time includes all three and the load generator.
 */
import { CommandMaker } from '../../src/cli/bench/load.ts'
import { type Run, runPart } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'
import { VirtualCluster } from '../harness/virtual-cluster.ts'

/** Puts that were acknowledged in one step are replaced in the next. */
const STEP_MS = 1

const cases = [
  { outstanding: 1, conflictsPercent: 0 },
  { outstanding: 1000, conflictsPercent: 0 },
  { outstanding: 1000, conflictsPercent: 2 },
  { outstanding: 1000, conflictsPercent: 100 },
]

await runPart('core', measure)

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const rows: Row[] = []
  const cpuMs = smoke ? 50 : 4000
  await steps(
    cases.map((work) => ({
      name: `${work.outstanding} outstanding, ${work.conflictsPercent} % conflicts`,
      seconds: (1.5 * cpuMs) / 1000,
      run: async () => void rows.push({ ...work, ...(await costOf(work, cpuMs)) }),
    })),
  )
  return { core: rows }
}

async function costOf({ outstanding, conflictsPercent }: (typeof cases)[number], cpuMs: number): Promise<Row> {
  const cluster = new VirtualCluster()
  await cluster.start()
  const { time, replicas } = cluster
  const shape = { keySize: 8, valueSize: 8, conflicts: conflictsPercent / 100, lanes: replicas.length }
  const makers = replicas.map((_, lane) => new CommandMaker({ ...shape, lane }))
  const waiting = replicas.map(() => outstanding)
  let done = 0
  const runFor = async (limitMs: number) => {
    const startedAt = cpuMicros()
    for (let now = startedAt; now - startedAt < limitMs * 1000; now = cpuMicros()) {
      for (const [id, replica] of replicas.entries()) {
        const count = waiting[id] as number
        if (count === 0) continue
        waiting[id] = 0
        replica.submit((makers[id] as CommandMaker).group(count, undefined), ({ outcome }) => {
          if (outcome !== 'done') throw new Error(`puts failed with outcome ${outcome}`)
          waiting[id] = (waiting[id] as number) + count
          done += count
        })
      }
      await time.run(time.now + STEP_MS)
    }
    return cpuMicros() - startedAt
  }
  // Warm up the JIT compiler.
  await runFor(cpuMs / 2)
  const paths = () => replicas.map(({ member }) => member.member.core.counts)
  const before = paths().map(({ fast, slow }) => ({ fast, slow }))
  done = 0
  const micros = await runFor(cpuMs)
  const grown = (path: 'fast' | 'slow') =>
    paths().reduce((sum, counts, id) => sum + counts[path] - (before[id]?.[path] ?? 0), 0)
  const [fast, slow] = [grown('fast'), grown('slow')]
  return { cpuMicrosPerCommand: round(micros / done), fastPathRatio: round(fast / (fast + slow)) }
}

function cpuMicros(): number {
  const { user, system } = process.cpuUsage()
  return user + system
}

/**
 * Throughput against latency, as in the EPaxos paper (SOSP'13): `npm run bench -- curves` raises the number of writes
 * in flight, for some cases of the part `cluster`.
 */
import { type Run, runPart } from '../harness/part.ts'
import type { Row, Tables } from '../harness/result.ts'
import { durations, figuresOf, SATURATION, withCluster } from './cases.ts'

const NAMES = ['base', '2 % conflicts', '25 % conflicts', '100 % conflicts', '5 replicas', '7 replicas']
const OUTSTANDING = [1, 10, 100, SATURATION]

await runPart('curves', measure, [
  'Replica processes with fsync, and puts of 8 bytes. Outstanding is the number of writes in flight at each replica.',
  'The replicas and the load generator share this machine, so a larger cluster has less CPU time per replica.',
  'Each point is a single run.',
])

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const { span, warmSeconds } = durations(smoke)
  const curves: Row[] = []
  const run = (name: string) =>
    withCluster(name, warmSeconds, async (load) => {
      for (const outstanding of OUTSTANDING) {
        const figures = figuresOf([await load({ ...span, outstanding })])
        const { commandsPerSecond, p50Ms, p99Ms, fastPathRatio, machineCpuPercent, failed } = figures
        curves.push({
          case: name,
          outstanding,
          commandsPerSecond,
          p50Ms,
          p99Ms,
          fastPathRatio,
          machineCpuPercent,
          failed,
        })
      }
    })
  await steps((smoke ? ['base'] : NAMES).map((name) => ({ name, seconds: 40, run: () => run(name) })))
  return { curves }
}

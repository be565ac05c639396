/**
 * Runs the same writes and reads on other replicated stores: `npm run bench -- peers`. Each has three servers on this
 * machine and one client per server; keys and values have 8 bytes, and keys are drawn from a million. The systems
 * alternate, and the results are medians. All are warmed up first; see `WARM_SECONDS` in `part.ts`. Systems that are
 * not installed are reported. `BENCH_PROGRAM` adds another build of this project.
 */
import type { Durability } from '../../src/consensus/node/base/requests.ts'
import { type Run, runPart, type Step, WARM_SECONDS } from '../harness/part.ts'
import { PROGRAM, THIS_BUILD } from '../harness/replicas.ts'
import { MedianRows, type Tables } from '../harness/result.ts'
import { epaxos } from './drivers/epaxos.ts'
import { etcd } from './drivers/etcd.ts'
import { redis } from './drivers/redis.ts'
import { installedOf, type PeerSystem, type Workload, withServers } from './drivers/server.ts'

const SYSTEMS: Readonly<Record<string, PeerSystem>> = {
  epaxos: epaxos(THIS_BUILD),
  ...(PROGRAM !== THIS_BUILD && { 'epaxos, other build': epaxos(PROGRAM) }),
  etcd,
  redis,
}
const RUNS = 5
const IN_FLIGHT = [1000, 1]
const START_SECONDS = 2

await runPart('peers', measure)

interface Case {
  readonly system: string
  readonly durability: Durability
  readonly work: Workload
  readonly inFlight: number
}

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const span = smoke ? { warmup: 0.1, seconds: 0.3 } : { warmup: 1, seconds: 3 }
  // One command at a time exercises code that larger batches do not, and at a low rate.
  const warmupOf = ({ inFlight }: Case) => (inFlight === 1 ? WARM_SECONDS : span.warmup)
  const results = new MedianRows()
  const { installed, missing } = installedOf('peers', SYSTEMS)
  const turns: Step[] = []
  for (const [system, { durabilities, work: kinds, start }] of installed) {
    for (const durability of smoke ? durabilities.slice(0, 1) : durabilities) {
      const cases = kinds.flatMap((work) =>
        (smoke ? [100] : IN_FLIGHT).map((inFlight): Case => ({ system, durability, work, inFlight })),
      )
      const run = () =>
        withServers(
          (folder) => start(folder, durability),
          async (peer) => {
            if (!smoke) await peer.measure('writes', 1000, { warmup: 0, seconds: WARM_SECONDS })
            for (const one of cases) {
              const figures = await peer.measure(one.work, one.inFlight, { ...span, warmup: warmupOf(one) })
              results.add({ ...one }, { ...figures })
            }
          },
        )
      const load = cases.reduce((sum, one) => sum + warmupOf(one) + span.seconds, 0)
      const seconds = START_SECONDS + WARM_SECONDS + load
      turns.push({ name: `${system}, ${durability}`, seconds, run })
    }
  }
  await steps(Array.from({ length: smoke ? 1 : RUNS }, () => turns).flat())
  return { peers: results.rows, missing }
}

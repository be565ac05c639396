import { loadOn, startReplicas } from '../../harness/replicas.ts'
import type { PeerSystem } from './server.ts'

/** A build of this project, loaded by its own `epaxos bench`. */
export function epaxos(program: string, members = 3): PeerSystem {
  return {
    needs: null,
    durabilities: ['fsync', 'memory'],
    work: ['writes', 'reads'],
    async start(_, durability) {
      const replicas = await startReplicas({ durability, requestTimeoutMs: 10_000 }, { program, replicas: members })
      return {
        at: replicas.urls.map((url) => new URL(url).host),
        pids: replicas.pids(),
        async measure(work, inFlight, span) {
          const load = { outstanding: inFlight, reads: work === 'reads' ? 100 : 0, ...span }
          const { commandsPerSecond, latencyMs, cpuMicrosPerCommand, fastPathRatio } = await loadOn(replicas, load)
          const { p50, p99 } = latencyMs
          return { commandsPerSecond, p50Ms: p50, p99Ms: p99, cpuMicrosPerCommand, fastPathRatio }
        },
        end: () => replicas.end(),
      }
    },
  }
}

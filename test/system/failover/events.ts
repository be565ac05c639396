/** What happens to the first machine, which all clients use. Each event ends when the machine is back. */
import { setTimeout as pause } from 'node:timers/promises'
import type { Cluster } from './clusters.ts'
import { APPLICATION_HOST, HOSTS, partition } from './network.ts'
import { OUTAGE_MS, PLANNED } from './outcome.ts'

const [FIRST, ...PEERS] = HOSTS

async function isolate(others: readonly string[]): Promise<void> {
  const heal = partition(FIRST, others)
  await pause(OUTAGE_MS)
  heal()
}

export const EVENTS: Readonly<Record<string, (cluster: Cluster) => Promise<void>>> = {
  async kill(cluster) {
    cluster.signal(FIRST, 'SIGKILL')
    await pause(OUTAGE_MS)
    cluster.start(FIRST)
  },
  async freeze(cluster) {
    cluster.signal(FIRST, 'SIGSTOP')
    await pause(OUTAGE_MS)
    cluster.signal(FIRST, 'SIGCONT')
  },
  'lost machine': () => isolate([...PEERS, APPLICATION_HOST]),
  'cut from peers': () => isolate(PEERS),
  [PLANNED]: (cluster) => cluster.rollingRestart(),
}

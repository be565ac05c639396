import type { Cluster } from '../../../support/clusters/cluster.ts'
import type { TestReplica } from '../../../support/clusters/test-replica.ts'
import type { Random } from '../../../support/random.ts'

/** The replicas that are up, always a quorum, must decide every instance that they know. Then all replicas must. */
export function finish(cluster: Cluster, random: Random): void {
  cluster.linkAll()
  for (const replica of cluster.replicas) {
    for (const other of cluster.replicas) if (replica.up && !other.up) replica.core.linkDown(other.id)
  }
  if (random.chance(0.3)) cluster.messages = []
  settle(cluster)
  for (const replica of cluster.replicas) if (!replica.up) cluster.restart(replica.id)
  cluster.linkAll()
  settle(cluster)
}

/** Far longer than any pause between two tries. */
const TIMEOUT_MS = 1000

function settle(cluster: Cluster): void {
  const live = cluster.replicas.filter((replica) => replica.up)
  const end = cluster.nowMs + TIMEOUT_MS
  deliverAndSync(cluster, live)
  while (!live.every((replica) => isDecided(cluster, replica))) {
    if (cluster.nowMs > end) throw new Error(`undecided: ${undecided(cluster, live)}`)
    cluster.nowMs += 5
    for (const replica of live) replica.tick()
    deliverAndSync(cluster, live)
  }
}

function deliverAndSync(cluster: Cluster, live: readonly TestReplica[]): void {
  cluster.deliverAll()
  while (live.some((replica) => replica.unsynced > 0)) {
    for (const replica of live) if (replica.unsynced > 0) replica.sync()
    cluster.deliverAll()
  }
}

function undecided(cluster: Cluster, live: readonly TestReplica[]): string {
  return live
    .filter((replica) => !isDecided(cluster, replica))
    .map((replica) => `at ${replica.id}`)
    .join(', ')
}

function isDecided(cluster: Cluster, replica: TestReplica): boolean {
  return (
    replica.engine.pending === 0 &&
    cluster.replicas.every(({ core }, row) => {
      for (let slot = 1; slot <= core.slot; slot++) {
        const instance = replica.core.instance(row, slot)
        if (instance !== undefined && !instance.committed) return false
      }
      return true
    })
  )
}

import * as assert from 'uvu/assert'
import { Cluster } from '../../../support/clusters/cluster.ts'
import { engineMakers } from '../../../support/clusters/engine-makers.ts'
import type { TestReplica } from '../../../support/clusters/test-replica.ts'
import { batch } from '../../../support/formats/batches.ts'
import { conformingSuite } from '../../../verify/proof/conformance/consensus/conforming.ts'

/** A batch leaves memory once it has executed: only here if it can be read back, everywhere if it cannot. */
const test = conformingSuite('payloads in memory')

const INSTANCES = 20

function retained({ core }: TestReplica, rows: number): number {
  let count = 0
  for (let row = 0; row < rows; row++) {
    for (let slot = 1; slot <= INSTANCES; slot++) if (core.instance(row, slot)?.batch) count++
  }
  return count
}

function proposeAll(cluster: Cluster): void {
  for (let i = 0; i < INSTANCES; i++) {
    for (const replica of cluster.replicas) if (replica.up) replica.propose(batch(`${replica.id}:${i}`, 'k'))
  }
}

for (const { kind, make } of engineMakers) {
  for (const replicas of [1, 2, 3]) {
    test(`with a journal, payloads are released once executed, n = ${replicas} (${kind})`, () => {
      const cluster = new Cluster({ replicas, makeEngine: make })
      proposeAll(cluster)
      cluster.run(() => cluster.replicas.every(({ executed }) => executed.length === replicas * INSTANCES), 5000)
      for (const replica of cluster.replicas) assert.is(retained(replica, replicas), 0)
    })

    test(`without a journal, payloads are released once all have executed them, n = ${replicas} (${kind})`, () => {
      const cluster = new Cluster({ replicas, makeEngine: make, memory: true })
      proposeAll(cluster)
      cluster.run(() => cluster.replicas.every((replica) => retained(replica, replicas) === 0), 5000)
      for (const { executed } of cluster.replicas) assert.is(executed.length, replicas * INSTANCES)
    })
  }

  test(`without a journal, payloads are retained while a member has not executed them (${kind})`, () => {
    const cluster = new Cluster({ replicas: 3, makeEngine: make, memory: true })
    cluster.crash(2)
    proposeAll(cluster)
    cluster.run(() => cluster.replica(0).executed.length === 2 * INSTANCES, 5000)
    const end = cluster.nowMs + 1000
    cluster.run(() => cluster.nowMs >= end, 2000)
    assert.is(retained(cluster.replica(0), 3), 2 * INSTANCES)
  })
}

test.run()

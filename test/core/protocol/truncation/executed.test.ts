import * as assert from 'uvu/assert'
import { DurablyExecuted, ExecutedSet } from '../../../../src/core/protocol/executed.ts'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { DEFAULT_TIMING } from '../../../../src/core/protocol/timing.ts'
import { Cluster } from '../../../support/clusters/cluster.ts'
import { engineMakers } from '../../../support/clusters/engine-makers.ts'
import { batch } from '../../../support/formats/batches.ts'
import { conformingSuite } from '../../../verify/proof/conformance/consensus/conforming.ts'

const test = conformingSuite('executed')

/** What the replica announces in its next heartbeat. */
function announced(cluster: Cluster, id: number): readonly number[] {
  cluster.nowMs += DEFAULT_TIMING.heartbeatMs
  cluster.replica(id).tick()
  const [heartbeat] = cluster.find({ from: id, type: MessageType.heartbeat })
  assert.ok(heartbeat?.message.type === MessageType.heartbeat)
  for (const sent of cluster.find({ from: id, type: MessageType.heartbeat })) cluster.drop(sent)
  return heartbeat.message.executed
}

for (const { kind, make } of engineMakers) {
  test(`a heartbeat announces what has executed when its COM is durable, not before (${kind})`, () => {
    const cluster = new Cluster({ replicas: 3, makeEngine: make, autoSync: false })
    const [proposer, follower] = [cluster.replica(0), cluster.replica(1)]
    proposer.propose(batch('γ', 'a'))
    for (let round = 0; round < 4; round++) {
      proposer.sync()
      if (proposer.executed.length === 0) follower.sync()
      cluster.deliverAll(({ from, to, message }) => from + to === 1 && message.type !== MessageType.heartbeat)
    }
    assert.equal(follower.executed, ['γ'])
    assert.ok(follower.unsynced > 0)
    assert.equal(announced(cluster, 1), [0, 0, 0])
    follower.sync()
    assert.equal(announced(cluster, 1), [1, 0, 0])
    assert.equal(announced(cluster, 0), [1, 0, 0])
  })
}

test('the announced set is closed under dependencies: it grows in execution order', () => {
  const durably = new DurablyExecuted(2)
  durably.executed(0, 1, 3)
  durably.executed(1, 1, 1)
  durably.durable(1)
  assert.equal(durably.set.vector, [0, 0], '1.1 is durable, and may depend on 0.1')
  durably.durable(2)
  assert.equal(durably.set.vector, [0, 0])
  durably.durable(3)
  assert.equal(durably.set.vector, [1, 1])
  durably.executed(0, 2, 2)
  assert.equal(durably.set.vector, [2, 1], 'durable before it executed')
})

test('the frontier names the highest slot that has executed, also after a gap', () => {
  const executed = new ExecutedSet(3)
  for (const slot of [1, 2, 7, 5]) executed.add(1, slot)
  executed.add(2, 3)
  assert.equal(executed.frontier, [0, 7, 3])
  assert.equal(executed.vector, [0, 2, 0])
})

test.run()

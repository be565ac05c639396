import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import { rollOver, uniformCluster } from './pause.ts'
import { type Replica, reached } from './steps.ts'

const test = suite('an epoch that has closed')

test('begins no ordinary checkpoint, even one that is due in the turn that closes it', async () => {
  const world = await uniformCluster(3, { roundTripMs: 1, syncMs: 1 })
  const [zero, one] = world.replicas as [Replica, Replica]
  const { member } = (one.run as ReplicaRun).runner
  const { core, executor, checkpointer, peerInput } = member
  const [receive, snapshot, [before]] = [peerInput.receive.bind(peerInput), core.snapshot.bind(core), core.committed]
  let lateSnapshots = 0
  peerInput.receive = (...frame) => {
    const isIntact = receive(...frame)
    if (core.committed[0] !== before) checkpointer?.take().catch(() => {})
    return isIntact
  }
  Object.assign(core, {
    snapshot() {
      if (executor.closed) lateSnapshots++
      return snapshot()
    },
  })
  rollOver(zero)
  await reached(world, () => one.epoch === 1 && one.ready, 'the next epoch')
  assert.is(lateSnapshots, 0)
})

test.run()

import * as assert from 'uvu/assert'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { Cluster } from '../../../support/clusters/cluster.ts'
import { type EngineMaker, engineMakers } from '../../../support/clusters/engine-makers.ts'
import type { TestReplica } from '../../../support/clusters/test-replica.ts'
import { batch } from '../../../support/formats/batches.ts'
import { conformingSuite } from '../../../verify/proof/conformance/consensus/conforming.ts'

/** Members that were down install checkpoints of their peers, and then those peers crash. */
const test = conformingSuite('payloads that only a member that was down has')

const { preAccept, preAcceptOk } = MessageType

function each(title: string, body: (maker: EngineMaker) => void): void {
  for (const maker of engineMakers) test(`${title} (${maker.kind})`, () => body(maker))
}

/** The proposer commits with the votes of `others`, and no peer learns of the commit. */
function commitAlone(cluster: Cluster, from: number, name: string, others: readonly number[]): void {
  cluster.replica(from).propose(batch(name, name))
  const isAmong = (id: number) => id === from || others.includes(id)
  cluster.deliverAll(({ message, ...sent }) => {
    return (message.type === preAccept || message.type === preAcceptOk) && isAmong(sent.from) && isAmong(sent.to)
  })
  cluster.messages = []
  assert.ok(cluster.replica(from).executed.includes(name))
}

/** Replaces the journal with a local checkpoint, as the node does. */
function keepCheckpoint(replica: TestReplica): void {
  replica.checkpoint().write()
  replica.settle()
  replica.trim()
}

/**
 * Each replica that needs a checkpoint requests one from its peers, and installs it if it contains its executed set.
 */
function transferCheckpoints(cluster: Cluster): void {
  for (const receiver of cluster.replicas.filter(({ up }) => up)) {
    for (const sender of receiver.core.peersWithCheckpoint.map((id) => cluster.replica(id))) {
      if (!sender.up || receiver.core.lackingFrom(sender.id) === null) continue
      const snapshot = sender.snapshot()
      if (!receiver.mayInstall(snapshot)) sender.core.refusedCheckpoint(receiver.id, true)
      else {
        receiver.installSnapshot(snapshot)
        keepCheckpoint(receiver)
      }
    }
  }
}

each('two take the checkpoints of two others, which crash: what each has voted for is still there', (maker) => {
  const cluster = new Cluster({ replicas: 5, makeEngine: maker.make })
  const [a, b, c, d, e] = cluster.replicas as [TestReplica, TestReplica, TestReplica, TestReplica, TestReplica]
  // 2 and 3 are down; the others commit, and replace their journals with checkpoints.
  a.propose(batch('w', 'w'))
  cluster.deliverAll(({ from, to }) => ![from, to].some((id) => id === 2 || id === 3))
  cluster.messages = []
  for (const replica of [a, b, e]) keepCheckpoint(replica)
  commitAlone(cluster, 0, 'z', [1, 2])
  commitAlone(cluster, 1, 'y', [0, 3])
  for (const [receiver, sender] of [
    [c, a],
    [d, b],
  ] as const) {
    receiver.install(sender)
    keepCheckpoint(receiver)
  }
  assert.equal(
    [c.executed, d.executed],
    [
      ['w', 'z'],
      ['w', 'y'],
    ],
  )
  cluster.messages = []
  cluster.crash(0)
  cluster.crash(1)
  const end = cluster.nowMs + 60_000
  const isDone = () => [c, d, e].every(({ executed }) => executed.length === 3)
  while (!isDone() && cluster.nowMs < end) {
    const until = cluster.nowMs + 500
    cluster.run(() => cluster.nowMs >= until, 1000)
    transferCheckpoints(cluster)
  }
  assert.equal(
    [c, d, e].map(({ executed }) => [...executed].sort().join()),
    ['w,y,z', 'w,y,z', 'w,y,z'],
  )
  cluster.check()
})

test.run()

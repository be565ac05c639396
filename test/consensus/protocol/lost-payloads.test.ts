import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MessageType } from '../../../src/consensus/protocol/messages.ts'
import { batch } from '../../support/batches.ts'
import { Cluster } from '../../support/cluster.ts'
import { type EngineMaker, engineMakers } from '../../support/engine-makers.ts'
import type { TestReplica } from '../../support/test-replica.ts'

/** Members that were away take checkpoints of their peers instead of what they missed, and then those peers crash. */
const test = suite('payloads that only a member has that was away')

const { preAccept, preAcceptOk } = MessageType

function each(title: string, body: (maker: EngineMaker) => void): void {
  for (const maker of engineMakers) test(`${title} (${maker.kind})`, () => body(maker))
}

/** The proposal is committed at its proposer with these, and nobody hears of the commit. */
function commitAlone(cluster: Cluster, from: number, name: string, others: readonly number[]): void {
  cluster.replica(from).propose(batch(name, name))
  const isAmong = (id: number) => id === from || others.includes(id)
  cluster.deliverAll(({ message, ...sent }) => {
    return (message.type === preAccept || message.type === preAcceptOk) && isAmong(sent.from) && isAmong(sent.to)
  })
  cluster.messages = []
  assert.ok(cluster.replica(from).executed.includes(name))
}

/** As the node does it: a checkpoint of its own takes the place of the journal. */
function keepCheckpoint(replica: TestReplica): void {
  replica.checkpoint().write()
  replica.settle()
  replica.trim()
}

/** Who needs a checkpoint asks those that may have one, and installs it if it contains what has executed here. */
function giveCheckpoints(cluster: Cluster): void {
  for (const asker of cluster.replicas.filter(({ up }) => up)) {
    for (const giver of asker.core.peersWithCheckpoint.map((id) => cluster.replica(id))) {
      if (!giver.up || asker.core.lackingFrom(giver.id) === null) continue
      const image = giver.image()
      if (!asker.mayInstall(image)) giver.core.refusedCheckpoint(asker.id, true)
      else {
        asker.installImage(image)
        keepCheckpoint(asker)
      }
    }
  }
}

each('two take the checkpoints of two others, which crash: what each has voted for is still there', (maker) => {
  const cluster = new Cluster({ replicas: 5, makeEngine: maker.make })
  const [a, b, c, d, e] = cluster.replicas as [TestReplica, TestReplica, TestReplica, TestReplica, TestReplica]
  // 2 and 3 are away; the others commit, and keep checkpoints instead of their journals.
  a.propose(batch('w', 'w'))
  cluster.deliverAll(({ from, to }) => ![from, to].some((id) => id === 2 || id === 3))
  cluster.messages = []
  for (const replica of [a, b, e]) keepCheckpoint(replica)
  commitAlone(cluster, 0, 'z', [1, 2])
  commitAlone(cluster, 1, 'y', [0, 3])
  for (const [asker, giver] of [
    [c, a],
    [d, b],
  ] as const) {
    asker.install(giver)
    keepCheckpoint(asker)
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
    giveCheckpoints(cluster)
  }
  assert.equal(
    [c, d, e].map(({ executed }) => [...executed].sort().join()),
    ['w,y,z', 'w,y,z', 'w,y,z'],
  )
  cluster.check()
})

test.run()

import * as assert from 'uvu/assert'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { Cluster } from '../../../support/clusters/cluster.ts'
import { type EngineMaker, engineMakers } from '../../../support/clusters/engine-makers.ts'
import { batch } from '../../../support/formats/batches.ts'
import { conformingSuite } from '../../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from '../story.ts'

/** Scripted regression runs in which truncation or an install lost data. */
const test = conformingSuite('scenarios of truncation and installs')

const { commit, preAccept, preAcceptOk } = MessageType

function each(title: string, body: (maker: EngineMaker) => void): void {
  for (const maker of engineMakers) test(`${title} (${maker.kind})`, () => body(maker))
}

function pass(cluster: Cluster, ms: number): void {
  const end = cluster.nowMs + ms
  cluster.run(() => cluster.nowMs >= end, ms + 100)
}

/** Both executed the no-op 2.1 of which 2 and 3 know the payload; 0 and 1 have never seen it. */
function noopOfWhichTwoKnowThePayload(maker: EngineMaker): Story {
  const story = new Story(5, maker)
  story.propose(2, 'a')
  story.preAccept(2, [3])
  story.lose()
  story.recover(2, 1, [0, 4])
  story.accept(2, 1, [0, 4])
  story.deliver({ type: commit, row: 2, to: 0 })
  story.deliver({ type: commit, row: 2, to: 4 })
  return story
}

/** 0.1 is decided with 1 and 2, if that is possible without a slow path, and recovered by 3 with 1 and 4. */
function decideTwice(story: Story): void {
  story.propose(0, 'a')
  story.preAccept(0, [1, 2])
  story.preAcceptOk(0, [1, 2])
  story.lose()
  if (story.at(0).core.counts.fast === 0) return
  story.recover(0, 3, [1, 4])
  story.validate(0, 3, [1, 4])
  story.accept(0, 3, [1, 4])
}

each('a no-op whose payload is known here stays in the index, if it arrives in a Commit', (maker) => {
  const story = noopOfWhichTwoKnowThePayload(maker)
  story.deliver({ type: commit, row: 2, to: 2 })
  story.lose()
  decideTwice(story)
  assert.is(story.at(0).core.counts.fast, 0)
})

each('a no-op also stays if it arrives in the checkpoint of a replica that has never seen the payload', (maker) => {
  const story = noopOfWhichTwoKnowThePayload(maker)
  story.at(2).install(story.at(0))
  story.lose()
  assert.ok(story.at(2).core.executed.has(2, 1))
  assert.not(story.at(2).engine.footprint(2, 1) === null)
  decideTwice(story)
  assert.is(story.at(0).core.counts.fast, 0)
})

each('a replica that installs a checkpoint keeps what it has pre-accepted', (maker) => {
  const story = new Story(3, maker)
  story.propose(1, 'a')
  story.preAccept(1, [2])
  story.preAcceptOk(1, [2])
  assert.is(story.outcome('1.1'), '[0,0,0]')
  story.lose()
  story.cluster.crash(1)
  story.at(2).install(story.at(0))
  story.recover(1, 0, [2])
  story.settle()
  assert.is(story.outcome('1.1'), '[0,0,0]')
})

/** 0 and 1 continue without 2, and replace their journals with checkpoints. */
function without2(cluster: Cluster, names: readonly string[]): void {
  for (const id of [0, 1]) {
    cluster.replica(id).core.linkDown(2)
    cluster.replica(2).core.linkDown(id)
  }
  for (const name of names) {
    cluster.replica(0).propose(batch(name, 'a'))
    cluster.deliverAll(({ from, to }) => from !== 2 && to !== 2)
    cluster.messages = []
  }
  for (const id of [0, 1]) {
    cluster.replica(id).checkpoint().write()
    cluster.replica(id).trim()
  }
  cluster.linkAll()
  pass(cluster, 500)
  assert.ok(cluster.replica(2).core.peersWithCheckpoint.length > 0)
}

each('a checkpoint that started before a second install does not make that install durable', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  const [sender, , replica] = cluster.replicas
  if (sender === undefined || replica === undefined) throw new Error('there are three')
  without2(cluster, ['p', 'q'])
  replica.install(sender)
  const first = replica.checkpoint()
  const snapshot = replica.core.snapshot()
  snapshot.release()
  first.write()
  without2(cluster, ['r', 's'])
  replica.install(sender)
  replica.core.settled(snapshot.head)
  assert.ok(replica.core.durably.isBlocked)
  cluster.replica(1).propose(batch('z', 'a'))
  pass(cluster, 2000)
  // After a crash it still has what it announced, and installs the rest again.
  cluster.crash(2)
  cluster.restart(2)
  pass(cluster, 2000)
  replica.install(sender)
  pass(cluster, 2000)
  assert.equal(replica.executed.at(-1), 'z')
})

each('two replicas without journals exchange the commits of batches that both have', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  const [a, b] = cluster.replicas
  if (a === undefined || b === undefined) throw new Error('there are three')
  cluster.crash(2)
  a.propose(batch('w', 'k'))
  b.propose(batch('x', 'l'))
  cluster.deliverAll(({ message }) => message.type === preAccept || message.type === preAcceptOk)
  assert.equal([a.executed, b.executed], [['w'], ['x']])
  cluster.messages = []
  a.core.linkDown(1)
  b.core.linkDown(0)
  for (const replica of [a, b]) {
    replica.checkpoint().write()
    replica.trim()
  }
  cluster.linkAll()
  cluster.run(() => [a, b].every(({ executed }) => executed.length === 2), 5000)
  assert.equal([a.core.peersWithCheckpoint, b.core.peersWithCheckpoint], [[], []])
})

each('an instance that was open at a checkpoint is sent to peers as long as its batch is known', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  const [a, b] = cluster.replicas
  if (a === undefined || b === undefined) throw new Error('there are three')
  cluster.crash(2)
  a.propose(batch('w', 'k'))
  cluster.deliverAll(({ message }) => message.type === preAccept)
  a.checkpoint().write()
  a.trim()
  cluster.deliverAll(({ message }) => message.type === preAcceptOk)
  assert.equal(a.executed, ['w'])
  cluster.messages = []
  cluster.run(() => b.executed.length === 1, 5000)
})

test.run()

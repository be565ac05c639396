import * as assert from 'uvu/assert'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { Cluster } from '../../support/clusters/cluster.ts'
import { type EngineMaker, engineMakers } from '../../support/clusters/engine-makers.ts'
import { batch } from '../../support/formats/batches.ts'
import { Random } from '../../support/random.ts'
import { reduced } from '../../support/volumes.ts'
import { conformingSuite } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from './story.ts'
import { scenariosOf } from './transcripts/scenario.ts'

/** Disks that hang, links that break, and replicas that are down; the numbers are those of test/scenarios.md. */
const test = conformingSuite('outages')
const scenario = scenariosOf(test)

const { preAccept, preAcceptOk, heartbeat } = MessageType

function each(title: string, run: (maker: EngineMaker) => void): void {
  for (const maker of engineMakers) test(`${title} (${maker.kind})`, () => run(maker))
}

each('23: a replica whose disk hangs falls silent, and what it left open does not hold up the others', (maker) => {
  for (let seed = 1; seed <= 8; seed++) {
    const random = new Random(seed).next
    const cluster = new Cluster({ replicas: 3, makeEngine: maker.make, random, autoSync: false })
    let hung = -1
    const step = (ms: number): void => {
      cluster.nowMs += ms
      for (const replica of cluster.replicas) replica.tick()
      for (let i = 0; i < 6; i++) {
        for (const replica of cluster.replicas) if (replica.id !== hung) replica.sync()
        cluster.deliverAll()
      }
    }
    for (let i = 0; i < 50; i++) step(10)
    cluster.replica(0).propose(batch('left open', 'a'))
    cluster.replica(0).sync()
    hung = 0
    step(1)
    cluster.replica(1).propose(batch('of another', 'a'))
    for (let ms = 0; ms < 2000 && !cluster.replica(1).executed.includes('of another'); ms += 10) step(10)
    assert.ok(cluster.replica(1).executed.includes('of another'), `seed ${seed}`)
    hung = -1
    for (let ms = 0; ms < 10_000 && cluster.replica(0).executed.length < 2; ms += 10) step(10)
    assert.equal(cluster.replica(0).executed.sort(), cluster.replica(1).executed.sort())
  }
})

each('23: a replica whose disk hangs sends nothing, whatever it lacks, until the disk recovers', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make, autoSync: false })
  let hung = false
  let said = 0
  const step = (): void => {
    cluster.nowMs += 10
    for (const replica of cluster.replicas) replica.tick()
    for (const replica of cluster.replicas) if (replica.id !== 0 || !hung) replica.sync()
    said += cluster.find({ from: 0 }).length
    // The replica receives only heartbeats, so it lacks the commits of the others and would request them.
    for (const sent of cluster.find({ to: 0 })) if (sent.message.type !== heartbeat) cluster.drop(sent)
    cluster.deliverAll()
  }
  const wait = (ms: number): void => {
    for (let i = 0; i < ms / 10; i++) step()
  }
  wait(500)
  for (let round = 0; round < 3; round++) {
    hung = true
    cluster.replica(0).propose(batch(`mine ${round}`, 'a'))
    cluster.replica(1).propose(batch(`other ${round}`, 'b'))
    // A detected hang barely raises the threshold for the next one.
    wait(round === 0 ? 500 : 2500)
    assert.ok(cluster.replica(0).core.isDiskHung, `round ${round}`)
    said = 0
    wait(3000)
    assert.is(said, 0, `round ${round}`)
    assert.not(cluster.replica(1).core.alive(0))
    hung = false
    wait(500)
    assert.not(cluster.replica(0).core.isDiskHung)
    assert.ok(said > 0)
  }
  cluster.run(() => cluster.replicas.every(({ executed }) => executed.includes('other 2')), 10_000)
})

each('23: a replica with long turns is not recovered in each of them', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  let inTurn = false
  const noops: number[] = []
  for (let round = 0; round < 20; round++) {
    for (let ms = 0; ms < 1000; ms += 10) {
      cluster.nowMs += 10
      if (ms === 190) cluster.replica(2).propose(batch(`2 ${round}`, 'a'))
      if (ms === 200) cluster.replica(0).propose(batch(`0 ${round}`, 'a'))
      inTurn = ms >= 200
      for (const { id } of cluster.replicas) if (id !== 2 || !inTurn) cluster.replica(id).tick()
      cluster.deliverAll(({ to, message }) => (to !== 2 || !inTurn) && (ms !== 190 || message.type !== preAcceptOk))
    }
    noops.push(cluster.replica(0).core.counts.noop)
  }
  const { falseSuspicions } = cluster.replica(0).core.counts
  assert.ok(falseSuspicions >= 1 && falseSuspicions <= 3, `${falseSuspicions} suspicions`)
  assert.is(noops.at(-1), noops[3], `${noops} no-ops`)
  for (const replica of cluster.replicas) replica.tick()
  cluster.deliverAll()
  // A peer without false suspicions is suspected after the usual timeout, and one with a closed link immediately.
  for (let ms = 0; ms < 460; ms += 10) {
    cluster.nowMs += 10
    cluster.replica(0).tick()
  }
  assert.not(cluster.replica(0).core.alive(1))
  assert.ok(cluster.replica(0).core.alive(2))
  cluster.replica(0).core.linkDown(2)
  assert.not(cluster.replica(0).core.alive(2))
})

each('23: a replica whose disk is only slow is waited for', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make, autoSync: false })
  let silent = 0
  for (let ms = 0; ms < 20_000; ms += 10) {
    cluster.nowMs += 10
    for (const replica of cluster.replicas) replica.tick()
    if (ms % 100 === 0) cluster.replica(2).propose(batch(`${ms}`, 'a'))
    for (const { id } of cluster.replicas) if (id !== 2 || ms % 1100 === 0) cluster.replica(id).sync()
    cluster.deliverAll()
    if (ms > 5000 && !cluster.replica(0).core.alive(2)) silent++
  }
  assert.is(silent, 0)
  assert.ok(cluster.replica(0).executed.length > 20)
})

each('a message that is still in flight to a peer is not resent', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  cluster.replica(0).propose(batch('0.1', 'a'))
  const wait = (ms: number): void => {
    for (let i = 0; i < ms / 10; i++) {
      cluster.nowMs += 10
      cluster.replica(0).core.linkUp(1)
      cluster.replica(0).core.linkUp(2)
      cluster.replica(0).tick()
    }
  }
  cluster.replica(0).core.linksCongested(1 << 1)
  wait(3000)
  assert.is(cluster.find({ type: preAccept, to: 1 }).length, 1)
  assert.ok(cluster.find({ type: preAccept, to: 2 }).length > 1)
  cluster.replica(0).core.linksCongested(0)
  wait(3000)
  assert.ok(cluster.find({ type: preAccept, to: 1 }).length > 1)
})

each('the open instances of a replica that is down are decided while the other links are congested', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  cluster.replica(2).propose(batch('2.1', 'a'))
  for (const sent of cluster.find({ type: preAccept })) cluster.deliver(sent)
  cluster.messages = []
  cluster.crash(2)
  for (const id of [0, 1]) cluster.replica(id).core.linksCongested(~0)
  cluster.run(() => [0, 1].every((id) => cluster.replica(id).core.instance(2, 1)?.committed === true), 1000)
  cluster.check()
})

each('messages lost with a link are resent, although the new link is congested at once', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  const { core } = cluster.replica(0)
  cluster.replica(0).propose(batch('0.1', 'a'))
  for (const peer of [1, 2]) core.linkDown(peer)
  cluster.messages = []
  cluster.nowMs += 10
  cluster.replica(0).tick()
  for (const peer of [1, 2]) core.linkUp(peer)
  core.linksCongested(~0)
  cluster.run(() => core.instance(0, 1)?.committed === true, 2000)
})

each('a replica that lacks commits gets them while the links to it are full', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  cluster.replica(0).propose(batch('0.1', 'a'))
  cluster.deliverAll(({ to }) => to !== 2)
  cluster.messages = []
  for (const id of [0, 1]) cluster.replica(id).core.linksCongested(~0)
  cluster.run(() => cluster.replica(2).core.instance(0, 1)?.committed === true, 2000)
})

/** Commits after the cut, in ms; `heal` tells replica 0 that it ended. */
function commitsAfterCut(cluster: Cluster, heal: () => void): number {
  const at0 = cluster.replica(0)
  at0.propose(batch('0.1', 'a'))
  for (let ms = 0; ms < 30_000; ms += 10) {
    cluster.nowMs += 10
    for (const replica of cluster.replicas) replica.tick()
    cluster.messages = []
  }
  heal()
  const healedMs = cluster.nowMs
  cluster.run(() => at0.core.instance(0, 1)?.committed !== false, 5000)
  return cluster.nowMs - healedMs
}

each('22: instances that stalled in a long partition are retried at once when a link comes back', (maker) => {
  for (let seed = 1; seed <= reduced(20, 3); seed++) {
    const cluster = new Cluster({ replicas: 3, makeEngine: maker.make, random: new Random(seed).next })
    for (const peer of [1, 2]) cluster.replica(0).core.linkDown(peer)
    const waited = commitsAfterCut(cluster, () => cluster.replica(0).core.linkUp(1))
    assert.ok(waited <= 150, `${waited} ms after the link came back`)
  }
})

each('22: stalled instances are also retried at once if the links stayed up but delivered nothing', (maker) => {
  for (let seed = 1; seed <= reduced(20, 3); seed++) {
    const cluster = new Cluster({ replicas: 3, makeEngine: maker.make, random: new Random(seed).next })
    const waited = commitsAfterCut(cluster, () => assert.not(cluster.replica(0).core.hasQuorum))
    assert.ok(waited <= 150 + 100, `${waited} ms, of which a heartbeat may take 100`)
  }
})

each('22: what a replica missed is asked for at once when its links are back', (maker) => {
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  cluster.crash(2)
  for (let i = 1; i <= 20; i++) cluster.replica(0).propose(batch(`0.${i}`, 'a'))
  cluster.run(() => cluster.replica(0).executed.length === 20, 1000)
  cluster.restart(2)
  const backMs = cluster.nowMs
  cluster.run(() => cluster.replica(2).executed.length === 20, 1000)
  assert.ok(cluster.nowMs - backMs <= 20, `${cluster.nowMs - backMs} ms after the links came back`)
})

scenario('24: a minority down makes progress, a majority down makes none and says so', (maker, transcript) => {
  for (const replicas of [1, 2, 3, 4, 5, 7, 9]) {
    const story = new Story(replicas, maker)
    if (replicas === 3) transcript.record(story, 'one of seven sizes')
    const { cluster } = story
    const { crashes } = story.at(0).core.quorums
    for (let i = 0; i < crashes; i++) cluster.crash(replicas - 1 - i)
    story.propose(0, 'a')
    story.settle()
    assert.equal(story.at(0).executed, ['0.1'], `n = ${replicas}`)
    assert.ok(story.at(0).core.hasQuorum, `n = ${replicas}`)
    if (replicas === 1) continue
    cluster.crash(replicas - 1 - crashes)
    assert.not(story.at(0).core.hasQuorum, `n = ${replicas}`)
    cluster.note('-- asserted: 0 reports that it has no quorum')
    story.propose(0, 'a')
    const end = cluster.nowMs + 1000
    // The first retries stand for those of the whole second.
    cluster.run(() => cluster.nowMs >= end - 970, 2000)
    transcript.stop()
    cluster.run(() => cluster.nowMs >= end, 2000)
    assert.equal(story.at(0).executed, ['0.1'], `n = ${replicas}`)
    for (const { id, up } of cluster.replicas) if (!up) cluster.restart(id)
    story.settle()
    cluster.run(() => cluster.replicas.every(({ executed }) => executed.includes('0.1')), 5000)
  }
})

test.run()

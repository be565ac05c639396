import * as assert from 'uvu/assert'
import { MessageType, Phase } from '../../../src/core/protocol/messages.ts'
import { Cluster } from '../../support/clusters/cluster.ts'
import { type EngineMaker, engineMakers } from '../../support/clusters/engine-makers.ts'
import { batch } from '../../support/formats/batches.ts'
import { Random } from '../../support/random.ts'
import { reduced } from '../../support/volumes.ts'
import { conformingSuite, exemptFromModel } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Observer } from './explore/observer.ts'
import { Story } from './story.ts'
import { scenariosOf } from './transcripts/scenario.ts'

/** Scenarios about order, repetition, round trips and size; their numbers are those of test/scenarios.md. */
const test = conformingSuite('scenarios')
const scenario = scenariosOf(test)

const { preAccept, preAcceptOk, accept, commit, tryRecover } = MessageType

function each(title: string, run: (maker: EngineMaker) => void): void {
  for (const maker of engineMakers) test(`${title} (${maker.kind})`, () => run(maker))
}

/**
 * Delivers everything in flight once: half a round trip. Returns the number of halves until the condition holds, with
 * the clock standing still.
 */
function halfRoundTrips(cluster: Cluster, until: () => boolean, limit = 20): number {
  for (let halves = 0; halves <= limit; halves++) {
    if (until()) return halves
    cluster.note(`-- half round trip ${halves + 1}`)
    for (const sent of [...cluster.messages]) cluster.deliver(sent)
  }
  throw new Error(`not reached in ${limit} half round trips`)
}

function permutations<T>(items: readonly T[]): T[][] {
  if (items.length === 0) return [[]]
  return items.flatMap((item, i) => permutations(items.filter((_, k) => k !== i)).map((rest) => [item, ...rest]))
}

scenario('5: mixed replies never merge into a fast commit, in any order', (maker, transcript) => {
  for (const order of permutations([1, 2, 3])) {
    const story = new Story(4, maker)
    if (order[1] === 2) transcript.record(story, `responses in the order ${order}, one of six`)
    story.propose(3, 'a')
    story.preAccept(3, [2])
    story.lose()
    story.propose(0, 'a')
    story.preAccept(0, [1, 2, 3])
    story.preAcceptOk(0, order)
    assert.is(story.at(0).core.counts.fast, 0)
    story.settle()
    assert.is(story.outcome('0.1'), '[0,0,0,1]')
  }
})

scenario('5: a fast commit ignores the dissenter, whether it responds first or last', (maker, transcript) => {
  for (const order of [
    [1, 2],
    [2, 1],
  ]) {
    const story = transcript.record(new Story(3, maker), `responses in the order ${order}`)
    story.propose(2, 'a')
    story.lose()
    story.propose(0, 'a')
    story.preAccept(0, [1, 2])
    story.preAcceptOk(0, order)
    assert.is(story.at(0).core.counts.fast, 1)
    assert.is(story.outcome('0.1'), '[0,0,0]')
    story.settle()
  }
})

each('nothing of a fast commit leaves or executes before its record is durable', (maker) => {
  const story = new Story(3, maker, { autoSync: false })
  story.propose(0, 'a')
  assert.is(story.cluster.messages.length, 0)
  story.at(0).sync()
  story.deliver({ type: preAccept, to: 1 })
  assert.is(story.cluster.find({ type: preAcceptOk }).length, 0)
  story.at(1).sync()
  story.deliver({ type: preAcceptOk })
  assert.is(story.at(0).core.instance(0, 1)?.phase, Phase.committed)
  assert.is(story.cluster.find({ type: commit }).length, 0)
  assert.equal(story.at(0).executed, [])
  story.at(0).sync()
  assert.is(story.cluster.find({ type: commit }).length, 2)
  assert.equal(story.at(0).executed, ['0.1'])
})

scenario('6: messages of every type twice and in reverse order: each replica has one vote', (maker, transcript) => {
  const seen = new Set<number>()
  for (const replicas of [3, 5]) {
    for (let seed = 1; seed <= reduced(20, 6); seed++) {
      const story = new Story(replicas, maker)
      if (replicas === 5 && seed === 1) transcript.record(story, 'the first of many seeds')
      const { cluster } = story
      new Observer(cluster)
      const random = new Random(seed)
      for (const id of [0, 1, replicas - 1]) story.propose(id, 'a')
      for (const sent of cluster.find({ from: 0 })) if (random.chance(0.5)) cluster.deliver(sent)
      cluster.crash(0)
      for (let id = 1; id < replicas; id++) {
        if (random.chance(0.5)) continue
        story.begin(0, id)
        story.begin(0, id)
        seen.add(tryRecover)
      }
      story.at(1).read('a')
      cluster.note('-- the newest message arrives first, and twice; heartbeats, truncation and snapshots do not occur')
      for (let last = cluster.messages.at(-1); last !== undefined; last = cluster.messages.at(-1)) {
        if (story.at(last.to).up) seen.add(last.message.type)
        cluster.deliver(last, true)
        cluster.deliver(last)
      }
      transcript.stop()
      cluster.restart(0)
      story.settle()
      for (const replica of cluster.replicas) assert.is(new Set(replica.executed).size, replica.executed.length)
    }
  }
  // No replica sends Truncated yet, no heartbeat is due, and the core does not handle the other types.
  const missing = Object.entries(MessageType).filter(
    ([name, type]) => !seen.has(type) && type < MessageType.checkpointAsk && !/truncated|heartbeat/.test(name),
  )
  assert.equal(missing, [])
})

scenario('7: the dependencies of a batch on two keys cover the later conflict of the second', (maker, transcript) => {
  const story = transcript.record(new Story(3, maker))
  story.propose(1, 'x')
  story.propose(1, 'y')
  // Neither key alone gives all dependencies: x gives [0,1,1], and y gives [0,2,0].
  story.propose(2, 'x')
  story.deliver({ type: preAccept, to: 0 })
  story.lose()
  story.propose(0, 'x', 'y')
  assert.equal(story.at(0).core.instance(0, 1)?.initDeps, [0, 2, 1])
  story.settle()
})

scenario('8: a component executes in one order, whichever member commits first', (maker, transcript) => {
  for (const order of permutations([0, 1, 2])) {
    const story = new Story(3, maker)
    if (order[1] === 1) transcript.record(story, `commits in the order ${order}, one of six`)
    for (const id of [0, 1, 2]) story.propose(id, 'a')
    story.deliver({ type: preAccept })
    story.deliver({ type: preAcceptOk })
    story.deliver({ type: accept })
    story.deliver({ type: MessageType.acceptOk })
    for (const row of order) story.deliver({ type: commit, row })
    story.settle()
    for (const replica of story.cluster.replicas) assert.equal(replica.executed, ['0.1', '1.1', '2.1'])
    assert.ok(story.cluster.components >= 3)
  }
})

scenario('9: a duplicate Commit after execution does not execute again', (maker, transcript) => {
  const story = transcript.record(new Story(3, maker))
  story.propose(0, 'a')
  story.preAccept(0, [1, 2])
  story.preAcceptOk(0, [1])
  for (let i = 0; i < 3; i++) story.deliver({ type: commit, to: 1 }, true)
  story.settle()
  assert.equal(story.at(1).executed, ['0.1'])
})

scenario(
  '16: conflicts that are not transitive, and two crossing pairs: interfering commands run in one order everywhere',
  (maker, transcript) => {
    for (let seed = 1; seed <= 20; seed++) {
      const story = new Story(5, maker)
      if (seed <= 2) transcript.record(story, `seed ${seed} of 20`)
      const { cluster } = story
      const random = new Random(seed)
      const keys =
        seed % 2 === 0
          ? [['a'], ['a', 'b'], ['b']]
          : [
              ['a', 'b'],
              ['b', 'c'],
              ['c', 'd'],
              ['d', 'a'],
            ]
      keys.forEach((each, id) => {
        story.propose(id, ...each)
      })
      while (cluster.messages.length > 0) cluster.deliver(random.pick(cluster.messages))
      story.settle()
      for (const replica of cluster.replicas) assert.is(replica.executed.length, keys.length, `seed ${seed}`)
    }
  },
)

scenario('19: with one of five down, or of three, commits take at most two round trips', (maker, transcript) => {
  for (const [replicas, dead] of [
    [5, 4],
    [5, 1],
    [3, 1],
  ] as const) {
    const story = transcript.record(new Story(replicas, maker), `${dead} is down`)
    const { cluster } = story
    cluster.crash(dead)
    const startMs = cluster.nowMs
    story.propose(0, 'a')
    assert.is(
      halfRoundTrips(cluster, () => story.at(0).executed.length === 1),
      2,
    )
    story.settle()
    const other = [...cluster.replicas].reverse().find(({ up }) => up)?.id as number
    story.propose(0, 'b')
    story.propose(other, 'b')
    const both = halfRoundTrips(
      cluster,
      () => story.at(0).executed.length === 3 && story.at(other).executed.length >= 3,
    )
    assert.ok(both <= 5, `${both} half round trips`)
    assert.is(cluster.nowMs, startMs)
  }
})

scenario(
  '20: under an endless stream of conflicts from all, each command executes within a bounded number of round trips',
  (maker, transcript) => {
    exemptFromModel('its hundreds of instances take seconds to replay')
    const WINDOW = 2
    for (const [replicas, chained] of [
      [3, true],
      [5, true],
      [3, false],
      [5, false],
    ] as const) {
      const story = new Story(replicas, maker)
      if (replicas === 3 && chained) transcript.record(story, 'the first 8 of 200 half round trips')
      const { cluster } = story
      cluster.note(`-- the script stands in for the proposers: each has a window of ${WINDOW} unexecuted instances`)
      const proposedAt = new Map<string, number>()
      const worst = { halves: 0 }
      for (let half = 0; half < 200; half++) {
        if (half === 8) transcript.stop()
        cluster.note(`-- half round trip ${half + 1}`)
        const earlier = [...cluster.messages]
        for (const { id, core, executed } of cluster.replicas) {
          const own = executed.filter((name) => name.startsWith(`${id}.`))
          for (const name of own) {
            const since = proposedAt.get(name)
            if (since !== undefined) worst.halves = Math.max(worst.halves, half - since)
            proposedAt.delete(name)
          }
          if (core.slot - own.length >= WINDOW) continue
          proposedAt.set(`${id}.${core.slot + 1}`, half)
          story.propose(id, 'hot')
        }
        // If PreAccepts arrive after the next proposals, instances depend on later ones, until the windows are full.
        for (const sent of chained ? earlier : [...cluster.messages]) cluster.deliver(sent)
      }
      assert.is(cluster.decisions.get('0.1')?.deps?.[1], chained ? 2 : 1)
      for (const [name, since] of proposedAt)
        assert.ok(200 - since <= 16, `${name} waits since half round trip ${since}`)
      assert.ok(worst.halves <= 16, `${worst.halves} half round trips`)
      cluster.check()
    }
  },
)

each('a peer that depends on unproposed slots takes them out of use, and the owner continues above them', (maker) => {
  exemptFromModel('it forges a PreAccept')
  const cluster = new Cluster({ replicas: 3, makeEngine: maker.make })
  const { footprint, commands } = batch('faulty', 'a')
  const about = { type: preAccept, epoch: 0, row: 1, slot: 1, mode: 0 } as const
  cluster.replica(0).receive(1, { ...about, initDeps: [5, 0, 0], batch: { footprint, commands } })
  cluster.run(() => cluster.replica(0).core.slot >= 5, 10_000)
  cluster.replica(0).propose(batch('after', 'a'))
  cluster.run(() => cluster.replicas.every(({ executed }) => executed.includes('after')), 10_000)
  assert.is(cluster.replica(0).core.slot, 6)
  cluster.check()
})

scenario('21: an uncommitted dependency is named as the blocker, and other instances execute', (maker, transcript) => {
  const story = transcript.record(new Story(3, maker))
  story.propose(0, 'a')
  story.preAccept(0, [1])
  story.lose()
  story.propose(1, 'a')
  story.propose(1, 'b')
  story.cluster.crash(0)
  for (let i = 0; i < 4; i++) for (const sent of [...story.cluster.messages]) story.cluster.deliver(sent)
  assert.equal(story.at(1).executed, ['1.2'])
  assert.equal(story.at(1).engine.blocker(1, 1), { row: 0, slot: 1 })
  story.cluster.note('-- asserted: 1 names 0.1 as the blocker of 1.1')
  story.settle()
  assert.ok(story.at(1).executed.includes('1.1'))
})

scenario('25: slots around 2³²', (maker, transcript) => {
  exemptFromModel('it forges heartbeats and a PreAccept')
  const story = transcript.record(new Story(3, maker))
  const { cluster } = story
  cluster.note('-- the script plays 0 and 2: their heartbeats announce that row 0 has reached slot 2³² − 2')
  const committed = [2 ** 32 - 2, 0, 0]
  for (const peer of [0, 2]) {
    const said = {
      committed,
      executed: committed,
      floor: [0, 0, 0],
      journal: 0,
      state: 0,
      sums: [0, 0, 0],
      rowFloor: 0,
      wallMs: 0,
      refuses: 0,
      memoryLimit: 0,
      diskLimit: 0,
      forwardingCost: 0,
      fullForwardingMs: 0,
      peerBytes: 0,
      sessionBytes: 0,
      journalMib: 0,
      transfers: [],
    }
    const heartbeat = { type: MessageType.heartbeat, epoch: 0, sentMs: 1, echoMs: 0, ...said }
    story.at(1).receive(peer, heartbeat)
  }
  for (const slot of [2 ** 32 - 1, 2 ** 32, 2 ** 32 + 1]) {
    const name = batch(`${slot}`, 'a')
    const message = {
      type: preAccept,
      epoch: 0,
      row: 0,
      slot,
      mode: 0,
      initDeps: [slot - 1, 0, 0],
      batch: name,
    } as const
    story.at(1).receive(0, message)
    story.propose(1, 'a')
    assert.equal(story.at(1).core.instance(1, story.at(1).core.slot)?.initDeps?.[0], slot)
  }
  const conflicts = story.at(1).engine.conflicts(2, 1, batch('c', 'a').footprint, [2 ** 32 - 1, 9, 0])
  assert.equal(conflicts, [
    { row: 0, slot: 2 ** 32 },
    { row: 0, slot: 2 ** 32 + 1 },
  ])
  const message = cluster.find({ from: 1, to: 0, type: preAcceptOk })[0]?.message
  assert.equal(message?.type === preAcceptOk && message.deps, [2 ** 32 - 2, 0, 0])
})

test.run()

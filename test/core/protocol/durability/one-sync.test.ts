import * as assert from 'uvu/assert'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { Cluster } from '../../../support/clusters/cluster.ts'
import { engineMakers, wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { batch } from '../../../support/formats/batches.ts'
import { conformingSuite } from '../../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from '../story.ts'

/**
 * A write waits for the disk only once, so a restart may lose state that peers have already received (protocol.md §4
 * and §9). These are the shortest known runs in which each of the resulting rules matters. All commands interfere. Each
 * run ends by checking Agreement, Visibility and a single execution order on all replicas.
 */
const test = conformingSuite('one sync')

interface Run {
  readonly title: string
  readonly replicas: number
  readonly play: (story: Story) => void
  readonly outcomes: Readonly<Record<string, string>>
}

const { recover, recoverOk, waiting } = MessageType

/** 0 proposes 0.1, only 2 receives it, and 0 loses it in a restart. */
function loseProposal(story: Story): void {
  story.at(0).doomed = true
  story.propose(0, 'a')
  story.preAccept(0, [2])
  story.lose()
  story.restart(0)
  story.lose()
}

/**
 * 0 and 3 pre-accept 1.1, and 1 receives their responses. 2 recovers it without 0 and 1. 2 knows 0.1, which does not
 * depend on 1.1; so if 0 agreed with 1, it would have added 0.1 as a dependency.
 */
function besideLostProposal(story: Story): void {
  story.propose(1, 'a')
  story.preAccept(1, [0, 3])
  story.preAcceptOk(1, [0, 3])
  story.lose()
  story.recover(1, 2, [3, 4])
  story.validate(1, 2, [3, 4])
  story.deliverAmong(2, 3, 4)
}

const RUNS: readonly Run[] = [
  {
    title: 'a replica depends on the own slots that it may have lost',
    replicas: 5,
    play: (story) => {
      loseProposal(story)
      besideLostProposal(story)
    },
    outcomes: { '1.1': 'noop' },
  },
  {
    title: '… also when they are decided',
    replicas: 5,
    play: (story) => {
      loseProposal(story)
      story.recover(0, 0, [1, 3])
      story.accept(0, 0, [1, 3])
      assert.is(story.outcome('0.1'), 'noop')
      story.lose()
      besideLostProposal(story)
    },
    outcomes: { '0.1': 'noop', '1.1': 'noop' },
  },
  {
    title: 'a Waiting does not count an initial coordinator that was restarted',
    replicas: 5,
    play: (story) => {
      story.propose(3, 'a')
      story.preAccept(3, [4])
      story.lose()
      story.restart(3)
      story.propose(0, 'a')
      story.preAccept(0, [1, 2])
      story.recover(3, 4, [0, 3])
      story.validate(3, 4, [0, 3])
      story.deliver({ type: waiting, row: 3, to: 1 })
      story.preAcceptOk(0, [1, 2])
      story.lose()
      story.recover(0, 1, [2, 4])
      story.validate(0, 1, [2, 4])
      story.deliverAmong(1, 2, 4)
    },
    outcomes: { '0.1': '[0,0,0,0,0]', '3.1': 'noop' },
  },
  {
    title: 'a coordinator that comes back during the wait may have committed',
    replicas: 5,
    play: (story) => {
      story.propose(4, 'a')
      story.lose()
      story.propose(0, 'a')
      story.preAccept(0, [1, 2, 3])
      story.at(0).doomed = true
      story.preAcceptOk(0, [1, 2, 3])
      assert.is(story.outcome('0.1'), '[0,0,0,0,0]')
      story.lose()
      story.restart(0)
      story.recover(0, 1, [2, 4])
      story.validate(0, 1, [2, 4])
      story.ask(recover, recoverOk, 0, 1, [0])
      story.deliverAmong(1, 2, 4)
    },
    outcomes: { '0.1': '[0,0,0,0,0]' },
  },
  {
    title: 'a fast commit without a wide quorum is not final before it is durable',
    replicas: 5,
    play: (story) => {
      story.propose(0, 'a')
      story.preAccept(0, [1, 2])
      story.at(0).doomed = true
      story.preAcceptOk(0, [1, 2])
      story.lose()
      story.restart(0)
      story.recover(0, 3, [0, 4])
      story.deliverAmong(0, 3, 4)
    },
    outcomes: { '0.1': 'noop' },
  },
  {
    title: 'the Accept of a recovery is sent only once the command is durable on its coordinator',
    replicas: 5,
    play: (story) => {
      story.propose(0, 'a')
      story.preAccept(0, [2])
      story.lose()
      story.restart(0)
      story.begin(0, 4)
      story.at(4).doomed = true
      story.ask(recover, recoverOk, 0, 4, [0, 2])
      story.validate(0, 4, [0, 2])
      story.deliverAmong(0, 2, 4)
      story.lose()
      story.restart(4)
      story.announce(4, 1)
      story.propose(1, 'a')
      story.preAccept(1, [3, 4])
      story.preAcceptOk(1, [3, 4])
      assert.is(story.outcome('1.1'), '[0,0,0,0,1]')
      story.lose()
      story.recover(0, 2, [0, 3])
      story.deliverAmong(0, 2, 3)
    },
    outcomes: { '0.1': 'noop', '1.1': '[0,0,0,0,1]' },
  },
]

for (const maker of engineMakers) {
  for (const { title, replicas, play, outcomes } of RUNS) {
    test(`${title} (${maker.kind})`, () => {
      const story = new Story(replicas, maker, { slotsReserved: 1 })
      play(story)
      story.settle()
      for (const [id, outcome] of Object.entries(outcomes)) assert.is(story.outcome(id), outcome)
    })
  }

  test(`a slot is used once: no peer learns of a slot before it is durably reserved (${maker.kind})`, () => {
    const story = new Story(3, maker, { autoSync: false })
    story.at(0).propose(batch('first', 'a'))
    story.deliverAmong(0, 1)
    story.lose()
    story.restart(0)
    story.cluster.options.autoSync = true
    story.at(0).propose(batch('second', 'a'))
    story.settle()
    for (const { executed } of story.cluster.replicas) assert.equal(executed, ['second'])
  })

  test(`a slot is used once: a checkpoint replaces the record that reserved it (${maker.kind})`, () => {
    const story = new Story(3, maker)
    story.propose(0, 'a')
    story.settle()
    story.at(0).checkpoint().write()
    story.at(0).doomed = true
    story.at(0).propose(batch('first', 'a'))
    story.preAccept(0, [1])
    story.lose()
    story.restart(0)
    story.at(0).propose(batch('second', 'a'))
    story.settle()
    for (const { executed } of story.cluster.replicas) assert.equal(executed, story.at(0).executed)
  })
}

test('writes that follow each other are one journal value each, at each replica', () => {
  const timing = { lazyMs: 50, recordMs: 1, heartbeatMs: 1e9, idleHeartbeatMs: 1e9 }
  const cluster = new Cluster({ replicas: 3, makeEngine: wasmEngine.make, timing })
  const before = cluster.replicas.map(({ journal }) => journal.length)
  for (let i = 0; i < 20; i++) {
    cluster.replica(0).propose(batch(`${i}`, 'k'))
    cluster.deliverAll()
    assert.is(cluster.replica(0).executed.length, i + 1)
  }
  const values = cluster.replicas.map(({ journal }, id) => journal.length - (before[id] as number))
  assert.equal(values, [20, 20, 20])
})

test('each commit that waits briefly for the rest of a wide quorum has a deadline of its own', () => {
  const timing = { recordMs: 1, heartbeatMs: 1e9, idleHeartbeatMs: 1e9, suspectMs: 1e9 }
  const cluster = new Cluster({ replicas: 3, makeEngine: wasmEngine.make, timing })
  const zero = cluster.replica(0)
  for (let i = 0; i < 3; i++) {
    cluster.nowMs += 5
    zero.tick()
    zero.propose(batch(`${i}`, 'k'))
    cluster.deliverAll(({ from, to }) => from !== 2 && to !== 2)
    assert.is(zero.core.briefMs, cluster.nowMs + 1)
    cluster.deliverAll()
    assert.equal([zero.core.briefMs, zero.executed.length], [0, i + 1])
  }
})

test.run()

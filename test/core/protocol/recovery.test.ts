import * as assert from 'uvu/assert'
import { CommandKind, MessageType, Phase } from '../../../src/core/protocol/messages.ts'
import { type EngineMaker, engineMakers } from '../../support/clusters/engine-makers.ts'
import { conformingSuite, exemptFromModel } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from './story.ts'
import { scenariosOf } from './transcripts/scenario.ts'

/** Scenarios in which recoveries find out what was decided; their numbers are those of test/scenarios.md. */
const test = conformingSuite('recovery')
const scenario = scenariosOf(test)

const { commit, waiting } = MessageType

function each(title: string, run: (maker: EngineMaker) => void): void {
  for (const maker of engineMakers) test(`${title} (${maker.kind})`, () => run(maker))
}

/** 0.1 commits on the fast path with the responses of `others`; no peer learns of the commit. */
function fastCommit(story: Story, others: readonly number[]): void {
  story.propose(0, 'a')
  story.preAccept(0, others)
  story.preAcceptOk(0, others)
  assert.is(story.at(0).core.counts.fast, 1)
  story.lose()
}

/** Loses every message until the replica's recovery of 0.1 times out, and starts again in a higher ballot. */
function timeOut(story: Story, id: number): void {
  const { counts } = story.at(id).core
  const before = counts.recoveries
  for (let ticks = 0; counts.recoveries === before; ticks++) {
    assert.ok(ticks < 10, 'the recovery is not tried again')
    story.lose()
    story.cluster.nowMs += 100
    story.at(id).tick()
  }
}

scenario('1: a recovery that is tried twice finds the dependencies of a fast commit', (maker, transcript) => {
  const story = transcript.record(new Story(3, maker))
  fastCommit(story, [1])
  story.cluster.crash(0)
  story.propose(2, 'a')
  story.preAccept(2, [1])
  story.preAcceptOk(2, [1])
  story.accept(2, 2, [1])
  story.deliver({ type: commit, to: 1 })
  // The first try gets as far as its validation, whose response is lost.
  story.recover(0, 2, [1])
  story.deliver({ type: MessageType.validate, to: 1 })
  timeOut(story, 2)
  story.settle()
  assert.is(story.at(2).core.instance(0, 1)?.voteBallot, 6)
  assert.is(story.outcome('0.1'), '[0,0,0]')
  assert.is(story.outcome('2.1'), '[1,0,0]')
})

scenario('1: two ballots of one recoverer, with late and mixed responses, give one outcome', (maker, transcript) => {
  const story = transcript.record(new Story(3, maker))
  fastCommit(story, [1])
  story.cluster.crash(0)
  story.begin(0, 2)
  story.deliver({ type: MessageType.recover, to: 1 }, true)
  story.restart(2)
  story.begin(0, 2)
  story.deliverAmong(1, 2)
  // What remains is the recovery of the slots that 2 had reserved before its restart.
  transcript.stop()
  story.settle()
  assert.is(story.outcome('0.1'), '[0,0,0]')
  assert.ok((story.at(2).core.instance(0, 1)?.ballot ?? 0) > 3)
})

scenario('2: a recoverer that knows a conflicting commit makes the two depend, or ends one', (maker, transcript) => {
  for (const { caption, informed, responder, outcomes } of [
    { caption: 'only its coordinator knows 0.1', informed: [], responder: 0, outcomes: ['noop', '[0,0,0]'] },
    { caption: 'the commit depends on 0.1', informed: [1], responder: 1, outcomes: ['[0,0,0]', '[1,0,0]'] },
  ]) {
    const story = transcript.record(new Story(3, maker), caption)
    story.propose(0, 'a')
    story.preAccept(0, informed)
    story.lose()
    story.propose(1, 'a')
    story.preAccept(1, [2])
    story.preAcceptOk(1, [2])
    story.deliver({ type: commit, to: 2 })
    assert.ok(story.at(2).core.instance(1, 1)?.committed)
    story.recover(0, 2, [responder])
    story.deliverAmong(2, responder)
    story.settle()
    assert.equal([story.outcome('0.1'), story.outcome('1.1')], outcomes)
  }
})

scenario('2: what was committed without the instance ends it, although a peer agrees with it', (maker, transcript) => {
  // If its coordinator is outside the quorum, 1.1 ends 0.1 even while it is open. Otherwise only its commit does.
  for (const third of [1, 4]) {
    const story = transcript.record(new Story(5, maker), `the recovery quorum is 2, 3 and ${third}`)
    story.propose(0, 'a')
    story.preAccept(0, [3])
    story.lose()
    story.propose(1, 'a')
    story.preAccept(1, [2, 4])
    story.preAcceptOk(1, [2, 4])
    story.deliver({ type: commit, to: 2 })
    story.recover(0, 2, [3, third])
    story.validate(0, 2, [3, third])
    assert.is(story.at(2).core.instance(0, 1)?.command, CommandKind.noop)
    story.settle()
    assert.is(story.outcome('0.1'), 'noop')
    assert.is(story.outcome('1.1'), '[0,0,0,0,0]')
  }
})

scenario('4: a promise is not a vote: three recoverers and four ballots', (maker, transcript) => {
  for (const replicas of [5, 7]) {
    const story = transcript.record(new Story(replicas, maker))
    const slow = story.at(0).core.quorums.slow
    const early = Array.from({ length: slow - 1 }, (_, i) => i + 2)
    const last = replicas - 1
    // 0 accepts its own command in ballot 0; no peer receives the Accept.
    story.propose(last, 'a')
    story.preAccept(last, [...early.filter((id) => id !== last), 1])
    story.lose()
    story.propose(0, 'a')
    story.preAccept(0, [1, ...early])
    story.preAcceptOk(0, [1, ...early])
    assert.is(story.at(0).core.instance(0, 1)?.phase, Phase.accepted)
    story.lose()
    // 1 finds no replica that agrees: a no-op, accepted by a quorum.
    story.recover(0, 1, early)
    story.accept(0, 1, early)
    assert.is(story.outcome('0.1'), 'noop')
    story.lose()
    // All promise a higher ballot to 2, and 2 dies.
    story.begin(0, 2)
    for (const { id } of story.cluster.replicas)
      if (id > 2 || id === 0) story.deliver({ type: MessageType.recover, to: id })
    story.cluster.crash(2)
    story.lose()
    // 3 receives both values.
    const others = [0, ...Array.from({ length: slow - 2 }, (_, i) => i + 4)].slice(0, slow - 1)
    story.recover(0, 3, others)
    assert.is(story.at(3).core.instance(0, 1)?.command, CommandKind.noop)
    story.settle()
    assert.is(story.outcome('0.1'), 'noop')
  }
})

scenario('11: two dependency vectors among the responses of a recovery', (maker, transcript) => {
  for (const replicas of [3, 5]) {
    const story = transcript.record(new Story(replicas, maker), 'the own response of 1 differs from that of 2')
    story.propose(2, 'a')
    story.lose()
    story.propose(0, 'a')
    story.preAccept(0, [1, 2])
    story.lose()
    story.cluster.crash(0)
    story.recover(0, 1, replicas === 3 ? [2] : [2, 3])
    story.settle()
    assert.is.not(story.outcome('0.1'), 'undecided')
    assert.is.not(story.outcome('2.1'), 'undecided')
  }
})

scenario('17: the fast commit is inferred when its side dies and no dissent has reached it', (maker, transcript) => {
  for (const replicas of [3, 5, 7]) {
    const story = transcript.record(new Story(replicas, maker))
    const { fast, crashes } = story.at(0).core.quorums
    const dissenters = Array.from({ length: replicas - fast }, (_, i) => fast + i)
    const last = replicas - 1
    story.propose(last, 'a')
    for (const id of dissenters) if (id !== last) story.preAccept(last, [id])
    story.propose(0, 'a')
    story.preAccept(0, [...Array(replicas).keys()].slice(1))
    story.preAcceptOk(0, [...Array(fast).keys()].slice(1))
    assert.is(story.at(0).core.counts.fast, 1)
    story.lose({ from: 0 })
    for (let id = 0; id < crashes; id++) story.cluster.crash(id)
    story.settle()
    assert.is(story.outcome('0.1'), `[${Array(replicas).fill(0)}]`)
  }
})

each('a wait continues while the awaited recovery counts no more than n − f − e', (maker) => {
  const story = new Story(5, maker)
  story.propose(3, 'a')
  story.preAccept(3, [4])
  story.lose()
  story.propose(0, 'a')
  story.preAccept(0, [1, 2, 4])
  story.recover(3, 4, [0, 1])
  story.validate(3, 4, [0, 1])
  story.recover(0, 1, [2, 4])
  story.validate(0, 1, [2, 4])
  story.preAcceptOk(0, [1, 2])
  assert.is(story.at(0).core.counts.fast, 1)
  story.lose({ type: commit })
  story.deliver({ type: waiting, row: 3, to: 1 })
  assert.is(story.at(1).core.instance(0, 1)?.attempt?.kind, 'waiting')
  // The other way round it ends: two agree on 0.1.
  story.deliver({ type: waiting, row: 0, to: 4 })
  assert.is(story.at(4).core.instance(3, 1)?.attempt?.kind, 'accepting')
  story.settle()
  assert.is(story.outcome('3.1'), 'noop')
  assert.is(story.outcome('0.1'), '[0,0,0,0,0]')
})

each('an open instance that may end as a no-op does not end what was committed', (maker) => {
  const story = new Story(5, maker)
  story.propose(3, 'a')
  story.preAccept(3, [4])
  story.lose()
  fastCommit(story, [1, 2])
  story.recover(0, 1, [2, 4])
  story.validate(0, 1, [2, 4])
  story.deliverAmong(1, 2, 4)
  story.settle()
  assert.is(story.outcome('0.1'), '[0,0,0,0,0]')
})

each('an open instance that is committed later without the recovered one ends it', (maker) => {
  const story = new Story(5, maker)
  story.propose(0, 'a')
  story.preAccept(0, [1])
  story.lose()
  story.propose(3, 'a')
  story.preAccept(3, [2, 4])
  story.recover(0, 1, [2, 3])
  story.validate(0, 1, [2, 3])
  story.deliverAmong(1, 2, 3)
  story.preAcceptOk(3, [4])
  story.settle()
  assert.is(story.outcome('3.1'), '[0,0,0,0,0]')
  assert.is(story.outcome('0.1'), 'noop')
})

each('two recoveries do not wait for each other while both coordinators are down', (maker) => {
  const story = new Story(5, maker)
  story.propose(0, 'a')
  story.propose(1, 'a')
  story.preAccept(0, [2])
  story.preAccept(1, [3])
  story.lose()
  for (const id of [0, 1]) story.cluster.crash(id)
  story.settle()
  assert.ok([story.outcome('0.1'), story.outcome('1.1')].includes('noop'))
})

each('what the recoverer knows as harmless does not end a recovery, although its coordinator is outside Q', (maker) => {
  exemptFromModel('it forges a Commit')
  const story = new Story(5, maker)
  story.propose(1, 'a')
  story.preAccept(1, [3])
  story.lose()
  story.propose(0, 'a')
  story.preAccept(0, [2])
  story.lose()
  const noop = {
    epoch: 0,
    row: 1,
    slot: 1,
    ballot: 3,
    command: CommandKind.noop,
    deps: [0, 0, 0, 0, 0],
    batch: null,
  } as const
  story.at(2).receive(4, { type: commit, ...noop })
  story.recover(0, 2, [3, 4])
  story.validate(0, 2, [3, 4])
  const { attempt, command } = story.at(2).core.instance(0, 1) ?? {}
  assert.equal([attempt?.kind, command], ['accepting', CommandKind.batch])
})

each('a response from the initial coordinator ends a recovery in a no-op, although the others agree', (maker) => {
  const story = new Story(3, maker)
  story.propose(0, 'a')
  story.preAccept(0, [1])
  story.recover(0, 1, [0])
  const { attempt, command } = story.at(1).core.instance(0, 1) ?? {}
  assert.equal([attempt?.kind, command], ['accepting', CommandKind.noop])
  story.settle()
  assert.is(story.outcome('0.1'), 'noop')
})

each('fewer agreeing replicas than a fast commit would leave lead to a no-op', (maker) => {
  const story = new Story(4, maker)
  story.propose(0, 'a')
  story.preAccept(0, [1])
  story.lose()
  story.recover(0, 1, [2, 3])
  const { attempt, command } = story.at(1).core.instance(0, 1) ?? {}
  assert.equal([attempt?.kind, command], ['accepting', CommandKind.noop])
})

each(
  'an instance whose initial dependencies lack the recovered one counts against it, whatever others added',
  (maker) => {
    const story = new Story(5, maker)
    story.propose(4, 'a')
    story.propose(0, 'a')
    story.preAccept(0, [1])
    story.preAccept(4, [1])
    story.lose()
    assert.equal(story.at(1).core.instance(4, 1)?.deps, [1, 0, 0, 0, 0])
    story.recover(0, 2, [1, 3])
    story.validate(0, 2, [1, 3])
    // 4 is outside Q and may have committed 4.1 without 0.1: then 1 was in the fast quorum of 4.1, and not in that of
    // 0.1.
    const { attempt, command } = story.at(2).core.instance(0, 1) ?? {}
    assert.equal([attempt?.kind, command], ['accepting', CommandKind.noop])
  },
)

scenario('10: execution continues past a recovered no-op', (maker, transcript) => {
  const story = transcript.record(new Story(3, maker))
  story.propose(0, 'a')
  story.lose()
  story.propose(0, 'a')
  story.preAccept(0, [1])
  story.cluster.crash(0)
  story.lose()
  story.propose(1, 'a')
  story.settle()
  assert.is(story.outcome('0.1'), 'noop')
  assert.equal(story.at(1).executed, ['0.2', '1.1'])
  assert.equal(story.at(2).executed, ['0.2', '1.1'])
})

scenario('22: five recoverers of one instance come to an end', (maker, transcript) => {
  for (let seed = 1; seed <= 5; seed++) {
    const story = new Story(5, maker, { slotsReserved: 1 })
    if (seed === 1) transcript.record(story, 'the first of five orders')
    story.propose(0, 'a')
    story.preAccept(0, [seed % 5 || 1])
    story.lose()
    // Without a restart, the coordinator would only repeat its PreAccept.
    story.restart(0)
    story.cluster.note('-- 0 had reserved slot 0.2, so it will recover that too')
    for (let id = 0; id < 5; id++) story.begin(0, (id + seed) % 5)
    for (const { core } of story.cluster.replicas) assert.is(core.instance(0, 1)?.attempt?.kind, 'recovering')
    story.settle()
    assert.is.not(story.outcome('0.1'), 'undecided')
  }

  const story = transcript.record(new Story(5, maker, { slotsReserved: 1 }), 'a duel, in which each preempts the last')
  story.propose(0, 'a')
  story.lose()
  story.restart(0)
  // Each recoverer has a quorum of promises, but its Accept arrives after the Recover of the next.
  story.recover(0, 0, [1, 2])
  for (let last = 0; last < 5; last++) {
    const next = (last + 1) % 5
    const others = [(last + 2) % 5, (last + 3) % 5]
    story.recover(0, next, others)
    story.ask(MessageType.accept, MessageType.nack, 0, last, [next, ...others])
    story.lose({ from: last })
  }
  story.lose()
  assert.is(story.outcome('0.1'), 'undecided')
  story.settle()
  assert.is(story.outcome('0.1'), 'noop')
})

test.run()

import * as assert from 'uvu/assert'
import { DurablyExecuted } from '../../../src/core/protocol/executed.ts'
import { tryDecodeMembership } from '../../../src/core/protocol/membership-bytes.ts'
import { CommandKind, MessageType } from '../../../src/core/protocol/messages.ts'
import { QUOTA } from '../../../src/core/protocol/peers.ts'
import { MAX_BALLOT, MAX_BALLOT_JUMP } from '../../../src/core/protocol/quorums.ts'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { throws } from '../../support/throws.ts'
import { conformingSuite, exemptFromModel } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from './story.ts'

/** `npm run coverage` shows that the random runs of the gate reach none of these. */
const test = conformingSuite('rare branches of the protocol')

const { accept, acceptOk, ask, commit, preAccept, recover, recoverOk, validate, validateOk } = MessageType

const ABOUT = { epoch: 0, row: 0, slot: 1 }
const NOOP = { ...ABOUT, type: accept, command: CommandKind.noop, deps: [0, 0, 0], batch: null }

/** 1 recovers 0.1, which only it has pre-accepted, with 2 and 4. Only 4 knows the conflicting 4.1. */
function recoveryBesideConflict(): Story {
  const story = new Story(5, wasmEngine)
  story.propose(4, 'a')
  story.lose()
  story.propose(0, 'a')
  story.preAccept(0, [1])
  story.lose()
  story.restart(0)
  story.recover(0, 1, [2, 4])
  story.validate(0, 1, [2])
  story.deliver({ type: validate, row: 0, to: 4 })
  return story
}

test('a wait ends with a no-op if a late coordinator leaves too few votes for a wide quorum', () => {
  const story = recoveryBesideConflict()
  story.deliver({ type: validateOk, row: 0, from: 4 })
  assert.is(story.at(1).core.instance(0, 1)?.attempt?.kind, 'waiting')
  story.ask(recover, recoverOk, 0, 1, [0])
  story.accept(0, 1, [2, 4])
  assert.is(story.outcome('0.1'), 'noop')
  story.settle()
})

test('a recovery starts again if the instance that it would wait for is truncated', () => {
  const story = recoveryBesideConflict()
  const { cluster } = story
  story.recover(4, 2, [0, 3])
  story.accept(4, 2, [0, 3])
  story.deliver({ type: commit, row: 4 })
  const held = cluster.find({ type: validateOk, row: 0, from: 4 })
  for (let round = 0; round < 5; round++) {
    // Any write makes the lazy record of the commit durable, and a new link starts with a heartbeat.
    for (const { id } of cluster.replicas) story.propose(id, `own${id}`)
    cluster.cutAll()
    cluster.linkAll()
    for (const replica of cluster.replicas) replica.tick()
    cluster.deliverAll(({ message }) => !('row' in message && message.row === 0))
  }
  const { core } = story.at(1)
  assert.ok(core.isTruncated(4, 1))
  assert.is(core.instance(0, 1)?.attempt?.kind, 'validating')
  for (const sent of held) cluster.deliver(sent)
  assert.is(core.instance(0, 1)?.attempt, null)
  story.settle()
  assert.is.not(story.outcome('0.1'), 'undecided')
})

test('a Recover that is repeated after the Accept of its ballot gets no response', () => {
  exemptFromModel('it forges an Accept')
  const story = new Story(3, wasmEngine)
  story.at(2).receive(1, { ...NOOP, ballot: 2 })
  story.deliver({ type: acceptOk })
  story.at(2).receive(1, { ...ABOUT, type: recover, ballot: 2 })
  assert.equal(story.cluster.find({ type: recoverOk }), [])
})

test('an Accept whose ballot jumps too far gets no vote', () => {
  const story = new Story(3, wasmEngine)
  story.at(2).receive(1, { ...NOOP, ballot: 3 * MAX_BALLOT_JUMP + 2 })
  assert.equal([story.cluster.find({ type: acceptOk }), story.at(2).core.counts.drops.ballot], [[], 1])
})

test('an instance whose ballots are exhausted is not recovered', () => {
  const story = new Story(3, wasmEngine)
  story.propose(0, 'a')
  story.preAccept(0, [1])
  Object.assign(story.at(1).core.instance(0, 1) as object, { seenBallot: MAX_BALLOT })
  story.begin(0, 1)
  assert.equal(story.cluster.find({ type: recover }), [])
})

test('requests about a committed instance get no more Commits than the quota of the peer', () => {
  const story = new Story(3, wasmEngine)
  story.propose(0, 'a')
  story.deliverAmong(0, 1)
  story.lose()
  for (let count = 0; count <= QUOTA.responses; count++) story.at(0).receive(2, { ...NOOP, ballot: 3 })
  assert.is(story.cluster.find({ type: commit }).length, QUOTA.responses)
})

test('a snapshot whose sender has truncated what has not executed here is a contradiction', () => {
  const story = new Story(3, wasmEngine)
  story.at(1).beginAfter([5, 0, 0])
  throws(() => story.at(2).install(story.at(1)), /has truncated instances that this replica has not executed/)
})

test('a batch that was journaled after the checkpoint with its execution is sent after a restart', () => {
  const story = new Story(3, wasmEngine)
  story.propose(0, 'a')
  story.deliverAmong(0, 1)
  const late = story.at(2)
  // All of this happens in one turn, before the record of the PreAccept is written.
  for (const { from, message } of story.cluster.find({ type: preAccept })) late.core.receive(from, message)
  late.core.install(story.at(0).core.snapshot().parts())
  late.checkpoint().write()
  late.flush()
  story.restart(2)
  story.lose()
  story.at(2).receive(1, { ...ABOUT, type: ask, count: 1 })
  const message = story.cluster.find({ type: commit })[0]?.message
  assert.ok(message?.type === commit && message.batch !== null)
})

test('what executed after an install stays blocked when the queue before it is compacted', () => {
  const durably = new DurablyExecuted(1)
  durably.executed(0, 1, 1)
  durably.blockUntilDurable(durably.set.runs)
  durably.executed(0, 2, 1)
  for (const number of [1, 2]) durably.durable(number)
  assert.is(durably.set.prefix(0), 1)
})

test('invalid bytes are no membership', () => {
  assert.is(tryDecodeMembership(Uint8Array.of(1, 2, 3)), null)
})

test.run()

import * as assert from 'uvu/assert'
import { zeros } from '../../../../src/core/protocol/executed.ts'
import { MessageType, Mode, Phase } from '../../../../src/core/protocol/messages.ts'
import { Cluster, type Sent } from '../../../support/clusters/cluster.ts'
import { engineMakers, wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { batch } from '../../../support/formats/batches.ts'
import { conformingSuite, exemptFromModel } from '../../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from '../story.ts'

/** Members that lag by more slots than the reach of a row allows a message to be ahead. */
const test = conformingSuite('members that lag by more than the reach of a row')

const SLOTS_AHEAD = 10

const { heartbeat, preAccept, preAcceptOk, accept, acceptOk } = MessageType
const VOTES: readonly number[] = [heartbeat, preAccept, preAcceptOk, accept, acceptOk]

for (const { kind, make } of engineMakers) {
  test(`two of five come back while two others crash, and vote before they have caught up (${kind})`, () => {
    const cluster = new Cluster({ replicas: 5, makeEngine: make, slotsAhead: SLOTS_AHEAD })
    cluster.crash(3)
    cluster.crash(4)
    for (let i = 0; i < 3 * SLOTS_AHEAD; i++) {
      for (const id of [0, 1, 2]) cluster.replica(id).propose(batch(`${id}:${i}`, 'k'))
      cluster.deliverAll()
    }
    cluster.crash(1)
    cluster.crash(2)
    cluster.messages = []
    cluster.restart(3)
    cluster.restart(4)
    const proposer = cluster.replica(0)
    proposer.propose(batch('now', 'k'))
    // They learn nothing of what they missed.
    for (let i = 0; !proposer.executed.includes('now') && i < 100; i++) {
      const isVote = ({ message }: Sent) => VOTES.includes(message.type)
      // The restarted replicas close the slots that they may have used.
      cluster.deliverAll((sent) => isVote(sent) || ('row' in sent.message && sent.message.row >= 3))
      cluster.messages = []
      cluster.nowMs += 10
      for (const replica of cluster.replicas) if (replica.up) replica.tick()
    }
    assert.ok(proposer.executed.includes('now'))
    assert.equal(
      [3, 4].map((id) => cluster.replica(id).executed),
      [[], []],
    )
    cluster.run(() => [3, 4].every((id) => cluster.replica(id).executed.includes('now')), 20_000)
    cluster.check()
  })
}

test('a broken member alone lifts no bound as long as the others can continue without it', () => {
  exemptFromModel('it forges heartbeats and a PreAccept')
  const far = 1_000_000
  const replica = new Story(5, wasmEngine).at(1)
  const { core } = replica
  core.linkDown(4)
  const claim = (from: number, slot: number): void => {
    const committed = [slot, 0, 0, 0, 0]
    const about = {
      epoch: 0,
      sentMs: 1,
      echoMs: 1,
      journal: 0,
      state: 0,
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
    replica.receive(from, {
      type: heartbeat,
      ...about,
      committed,
      executed: committed,
      floor: zeros(5),
      sums: zeros(5),
    })
  }
  const propose = (): void => {
    const about = { epoch: 0, row: 0, slot: far, mode: Mode.all }
    replica.receive(0, { type: preAccept, ...about, initDeps: [far - 1, 0, 0, 0, 0], batch: batch('x', 'k') })
  }
  claim(0, far)
  for (const other of [2, 3]) claim(other, 0)
  propose()
  assert.is(core.instance(0, far), undefined)
  assert.is(core.counts.drops.slot, 1)
  core.linkDown(3)
  claim(0, far)
  propose()
  assert.is(core.instance(0, far)?.phase, Phase.preAccepted)
})

test.run()

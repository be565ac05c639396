import * as assert from 'uvu/assert'
import { LARGE_BATCH_BYTES, MessageType } from '../../../src/core/protocol/messages.ts'
import { Cluster, type Sent } from '../../support/clusters/cluster.ts'
import { type EngineMaker, engineMakers, wasmEngine } from '../../support/clusters/engine-makers.ts'
import type { TestReplica } from '../../support/clusters/test-replica.ts'
import { batch } from '../../support/formats/batches.ts'
import { conformingSuite } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from './story.ts'

const test = conformingSuite('large batches in the core')

const isAboutFirst = ({ message }: Sent) => 'slot' in message && message.row === 0 && message.slot === 1

/** Instance 0.1 is on its way, and the later ones are committed. Replica 1 then learns the footprint of 0.1. */
function overtaken(engine: EngineMaker): Story {
  const story = new Story(3, engine)
  for (const key of ['large', 'small', 'large']) story.propose(0, key)
  story.cluster.deliverAll((sent) => !isAboutFirst(sent))
  assert.equal(story.at(1).executed, [])
  const { footprint } = batch('', 'large')
  story.at(1).core.learnFootprint({ type: MessageType.batchFootprint, epoch: 0, row: 0, slot: 1, footprint })
  story.at(1).flush()
  return story
}

const INTERRUPTIONS: Readonly<Record<string, (story: Story, replica: TestReplica) => void>> = {
  'a restart': (story) => story.restart(1),
  'a restart from a checkpoint': (story, replica) => {
    replica.checkpoint().write()
    story.restart(1)
  },
  'an install': (story, replica) => replica.install(story.at(0)),
}

for (const engine of engineMakers) {
  test(`an early footprint releases only the instances and reads of other keys (${engine.kind})`, () => {
    const story = overtaken(engine)
    const reads = ['small', 'large'].map((key) => story.at(1).readUpTo(key, [2, 0, 0]))
    assert.equal([story.at(1).executed, reads.map(({ done }) => done)], [['0.2'], [true, false]])
    story.settle()
    assert.equal([story.at(1).executed, reads[1]?.done], [['0.2', '0.1', '0.3'], true])
  })

  test(`an instance of which only the footprint survives becomes a no-op (${engine.kind})`, () => {
    const story = overtaken(engine)
    story.cluster.crash(0)
    story.lose()
    story.settle()
    assert.equal([story.outcome('0.1'), story.at(1).executed], ['noop', ['0.2', '0.3']])
  })

  for (const [name, interrupt] of Object.entries(INTERRUPTIONS)) {
    test(`an early footprint survives ${name} (${engine.kind})`, () => {
      const story = overtaken(engine)
      interrupt(story, story.at(1))
      story.propose(0, 'other')
      story.cluster.deliverAll((sent) => !isAboutFirst(sent))
      assert.equal(story.at(1).executed, ['0.2', '0.4'])
    })
  }
}

test('a large proposal keeps the fast path although heartbeats overtake it', () => {
  const cluster = new Cluster({ replicas: 3, makeEngine: wasmEngine.make })
  cluster.replica(0).propose(batch('x'.repeat(LARGE_BATCH_BYTES), 'large'))
  cluster.replica(1).propose(batch('small', 'small'))
  for (let i = 0; i < 20; i++) {
    cluster.deliverAll((sent) => !isAboutFirst(sent))
    cluster.nowMs += 100
    for (const replica of cluster.replicas) replica.tick()
  }
  cluster.deliverAll()
  const { fast, slow } = cluster.replica(0).core.counts
  assert.equal({ fast, slow }, { fast: 1, slow: 0 })
})

test('pieces of a frame keep a peer from being suspected', () => {
  const { core } = new Cluster({ replicas: 3, makeEngine: wasmEngine.make }).replica(0)
  for (let i = 0; i < 20; i++) {
    core.tick(core.nowMs + 100)
    core.peers.onSignOfLife(1, core.nowMs)
  }
  assert.equal([core.alive(1), core.alive(2)], [true, false])
})

test.run()

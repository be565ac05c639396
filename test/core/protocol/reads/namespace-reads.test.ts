import * as assert from 'uvu/assert'
import { FootprintBuilder, hashed, hashKey } from '../../../../src/core/engine/footprint.ts'
import { MessageType, type Probe } from '../../../../src/core/protocol/messages.ts'
import { namespaceOf } from '../../../../src/store/encoding/namespaces.ts'
import { engineMakers } from '../../../support/clusters/engine-makers.ts'
import { conformingSuite } from '../../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from '../story.ts'

const test = conformingSuite('quorum reads of keys in namespaces')
const { probe, probeOk } = MessageType
const utf8 = (text: string) => new TextEncoder().encode(text)

function readOf(key: string) {
  const namespace = namespaceOf(utf8(key))
  hashKey(utf8(key))
  return { ...hashed, namespace, everything: false, wanted: true, key, mustSee: [], done: false }
}

/** Replica 2 proposes a write of the namespace `a`, which reaches replica 1 only. */
function beginWrite(story: Story): void {
  const keys = new FootprintBuilder()
  keys.writeNamespace(namespaceOf(utf8('a:')))
  story.at(2).propose({ footprint: keys.take(), commands: utf8('2.1') })
  story.preAccept(2, [1])
}

for (const maker of engineMakers) {
  test(`a read waits for a writer of its namespace, and for no other (${maker.kind})`, () => {
    // Reader 0 learns of the write from the probe, and reader 1 has its payload.
    for (const reader of [0, 1]) {
      const story = new Story(3, maker)
      beginWrite(story)
      const reads = ['b:1', 'a:1', 'b:2', 'a:2'].map(readOf)
      story.at(reader).core.read(reads)
      story.at(reader).flush()
      const [sent] = story.cluster.find({ type: probe, to: 1 - reader })
      assert.is((sent?.message as Probe | undefined)?.keys.length, 2 * (4 + 2), 'each namespace is probed once')
      story.deliver({ type: probe, from: reader, to: 1 - reader })
      story.deliver({ type: probeOk, from: 1 - reader, to: reader })
      const done = () => reads.map((read) => read.done)
      assert.equal(done(), [true, false, true, false])
      story.cluster.deliverAll()
      assert.equal(done(), [true, true, true, true])
    }
  })

  test(`so does a read up to a vector (${maker.kind})`, () => {
    const story = new Story(3, maker)
    beginWrite(story)
    const reads = ['a:1', 'b:1'].map(readOf)
    for (const read of reads) story.at(1).core.readUpTo(read, [0, 0, 1])
    story.at(1).flush()
    assert.equal(
      reads.map(({ done }) => done),
      [false, true],
    )
  })

  test(`a write of its namespace counts as a write of the key for ordered reads (${maker.kind})`, () => {
    const story = new Story(3, maker)
    beginWrite(story)
    const count = (...keys: string[]) => story.at(1).core.countUnwritten(keys.map(readOf), [0, 0, 0])
    assert.equal([count('b:1', 'c:1'), count('b:1', 'a:1', 'b:2'), count('a:1', 'b:1')], [2, 1, 0])
  })
}

test.run()

import * as assert from 'uvu/assert'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import type { JournalRecord } from '../../../../src/core/protocol/records.ts'
import { RecordType } from '../../../../src/core/protocol/records.ts'
import { type EngineMaker, engineMakers } from '../../../support/clusters/engine-makers.ts'
import { throws } from '../../../support/throws.ts'
import { conformingSuite, exemptFromModel } from '../../../verify/proof/conformance/consensus/conforming.ts'
import { Observer } from '../explore/observer.ts'
import { Story } from '../story.ts'
import { scenariosOf } from '../transcripts/scenario.ts'
import type { Transcript } from '../transcripts/transcript.ts'

/**
 * The write ordering of protocol.md §9, as the shortest runs in which each rule matters. Each run is played on a disk
 * that keeps what was synced, and then on a disk that loses one type of record in a crash. The second must show the
 * violation, or the run proves nothing.
 */
const test = conformingSuite('durability')
const scenario = scenariosOf(test)

type Loses = (record: JournalRecord) => boolean

interface Run {
  readonly title: string
  readonly record: keyof typeof RecordType
  readonly violation: RegExp
  readonly replicas: number
  /** Nothing waits for these records, so a crash may lose them on the good disk, too. */
  readonly lazy?: keyof typeof RecordType
  readonly play: (story: Story, loses: Loses) => void
  readonly outcomes: Readonly<Record<string, string>>
}

const { accept, acceptOk, recover } = MessageType

/** Both others pre-accept 0.1 with 2.1, so 0 sends Accept in ballot 0; 1 and 2 know 2.1. */
function slow(story: Story): void {
  story.propose(2, 'a')
  story.preAccept(2, [1])
  story.lose()
  story.propose(0, 'a')
  story.preAccept(0, [1, 2])
  story.preAcceptOk(0, [1, 2])
  story.lose({ from: 1 })
  story.lose({ from: 2 })
}

const RUNS: readonly Run[] = [
  {
    title: '13: COM before a fast Commit leaves: the restarted coordinator knows that it committed',
    record: 'com',
    violation: /Agreement/,
    replicas: 3,
    play: (story, loses) => {
      story.propose(0, 'a')
      story.preAccept(0, [1])
      story.preAcceptOk(0, [1])
      story.lose()
      story.restart(0, loses)
      story.begin(0, 2)
      story.deliverAmong(0, 2)
    },
    outcomes: { '0.1': '[0,0,0]' },
  },
  {
    title: 'PRE before PreAcceptOk: a replica that a fast commit counted still agrees after a restart',
    record: 'pre',
    violation: /Agreement/,
    replicas: 3,
    play: (story, loses) => {
      story.propose(0, 'a')
      story.preAccept(0, [1])
      story.preAcceptOk(0, [1])
      story.lose()
      story.restart(1, loses)
      story.begin(0, 2)
      story.deliverAmong(1, 2)
    },
    outcomes: { '0.1': '[0,0,0]' },
  },
  {
    title: 'ACC before Accept leaves its coordinator: its own vote counts',
    record: 'acc',
    lazy: 'com',
    violation: /Agreement/,
    replicas: 3,
    play: (story, loses) => {
      slow(story)
      story.accept(0, 0, [1])
      story.lose()
      story.restart(0, loses)
      story.begin(0, 2)
      story.deliverAmong(0, 2)
    },
    outcomes: { '0.1': '[0,0,1]' },
  },
  {
    title: '12: ACC before AcceptOk: an acceptor that restarts keeps its vote',
    record: 'acc',
    violation: /Agreement/,
    replicas: 3,
    play: (story, loses) => {
      slow(story)
      story.accept(0, 0, [1])
      story.lose()
      story.restart(1, loses)
      story.begin(0, 2)
      story.deliverAmong(1, 2)
    },
    outcomes: { '0.1': '[0,0,1]' },
  },
  {
    title: 'BAL before RecoverOk: a promise holds against the Accept that it was made against',
    record: 'bal',
    violation: /Agreement/,
    replicas: 3,
    play: (story, loses) => {
      slow(story)
      story.begin(0, 2)
      story.deliver({ type: recover, to: 1 })
      story.deliver({ type: MessageType.recoverOk, to: 2 })
      story.restart(1, loses)
      story.deliver({ type: accept, from: 0, to: 1 })
      for (const sent of story.cluster.find({ type: acceptOk, to: 0 })) story.cluster.deliver(sent)
      story.lose({ from: 0 })
      story.deliverAmong(1, 2)
    },
    outcomes: { '0.1': 'noop' },
  },
  {
    title: 'VAL before ValidateOk: later pre-accepts depend on a validated instance, over two restarts',
    record: 'val',
    violation: /Visibility/,
    replicas: 5,
    play: (story, loses) => {
      story.propose(0, 'a')
      story.preAccept(0, [1])
      story.lose()
      story.recover(0, 1, [2, 3])
      story.validate(0, 1, [2, 3])
      story.restart(2, loses)
      story.restart(3, loses)
      for (const id of [2, 3]) story.announce(id, 4)
      story.propose(4, 'a')
      story.preAccept(4, [2, 3])
      story.preAcceptOk(4, [2, 3])
      story.lose({ from: 4 })
      story.deliverAmong(1, 2, 3)
    },
    outcomes: { '0.1': '[0,0,0,0,0]' },
  },
]

for (const { title, record, lazy, violation, replicas, play, outcomes } of RUNS) {
  const loses =
    (...types: (keyof typeof RecordType | undefined)[]): Loses =>
    ({ type }) =>
      types.some((name) => name !== undefined && RecordType[name] === type)

  const onGoodDisk = (maker: EngineMaker, transcript?: Transcript): void => {
    const story = new Story(replicas, maker)
    new Observer(story.cluster)
    transcript?.record(story)
    play(story, loses(lazy))
    transcript?.stop()
    story.settle()
    for (const [id, outcome] of Object.entries(outcomes)) assert.is(story.outcome(id), outcome)
  }

  const isNumbered = /^\d/.test(title)
  if (isNumbered) scenario(title, onGoodDisk)

  for (const maker of engineMakers) {
    if (!isNumbered) test(`${title} (${maker.kind})`, () => onGoodDisk(maker))

    test(`… and a disk that loses ${record.toUpperCase()} shows it (${maker.kind})`, () => {
      exemptFromModel('its disk loses synced records')
      const story = new Story(replicas, maker)
      throws(() => {
        play(story, loses(lazy, record))
        story.settle()
      }, violation)
    })
  }
}

for (const maker of engineMakers) {
  test(`a validation does not count before it is durable (${maker.kind})`, () => {
    const story = new Story(5, maker)
    story.propose(0, 'a')
    story.preAccept(0, [1])
    story.lose()
    story.recover(0, 1, [2, 3])
    for (const id of [2, 3]) story.at(id).doomed = true
    story.deliverAmong(1, 2, 3)
    for (const id of [2, 3]) {
      story.restart(id)
      story.announce(id, 4)
    }
    story.propose(4, 'a')
    story.preAccept(4, [2, 3])
    story.preAcceptOk(4, [2, 3])
    story.lose()
    story.settle()
    assert.is(story.outcome('0.1'), 'noop')
  })
}

test.run()

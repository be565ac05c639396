import * as assert from 'uvu/assert'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { engineMakers } from '../../support/clusters/engine-makers.ts'
import { conformingSuite } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Observer } from './explore/observer.ts'
import { ENDS, type End } from './explore/steps.ts'
import { Story } from './story.ts'

/** Each way in which a recovery ends (protocol.md §4) has a script, in which one of five replicas recovers 0.1. */
const test = conformingSuite('the ends of a recovery')

const { commit, recover, waiting } = MessageType
const NO_DEPENDENCIES = '[0,0,0,0,0]'

/** The replica proposes a write that only these peers receive. Their responses stay in flight. */
function propose(story: Story, row: number, peers: readonly number[]): void {
  story.propose(row, 'a')
  story.preAccept(row, peers)
  story.lose({ type: MessageType.preAccept })
}

function recoverAndValidate(story: Story, peers: readonly number[]): void {
  story.recover(0, 1, peers)
  story.lose({ type: recover })
  story.validate(0, 1, peers)
}

function validateUnopposed(story: Story): void {
  propose(story, 0, [1, 2])
  story.lose()
  recoverAndValidate(story, [2, 3])
  story.accept(0, 1, [2, 3])
}

/** Replica 1 waits for 3.1, which does not depend on 0.1. Replica 0 can still commit 0.1 on the fast path. */
function waitForConflict(story: Story): void {
  propose(story, 3, [4])
  propose(story, 0, [1, 2])
  recoverAndValidate(story, [2, 4])
  assert.ok(story.cluster.find({ type: waiting }).length > 0)
}

function commitDuringWait(story: Story): void {
  waitForConflict(story)
  story.preAcceptOk(0, [1, 2])
  story.deliver({ type: commit, to: 1 })
}

const SCRIPTS: Record<End, readonly [outcome: string, script: (story: Story) => void]> = {
  'a: committed': [
    NO_DEPENDENCIES,
    (story) => {
      propose(story, 0, [1, 2])
      story.preAcceptOk(0, [1, 2])
      story.deliver({ type: commit, to: 2 })
      story.lose()
      story.begin(0, 1)
      story.deliverAmong(1, 2)
    },
  ],
  'b: accepted': [
    NO_DEPENDENCIES,
    (story) => {
      validateUnopposed(story)
      story.lose()
      story.recover(0, 2, [3, 4])
    },
  ],
  'c: no-op, the coordinator is in Q': [
    'noop',
    (story) => {
      propose(story, 0, [1, 2])
      story.recover(0, 1, [0, 2])
    },
  ],
  'd: no-op, too few agree': [
    'noop',
    (story) => {
      propose(story, 0, [])
      story.recover(0, 1, [2, 3])
    },
  ],
  'e: validated': [NO_DEPENDENCIES, validateUnopposed],
  'validated: nothing invalidates': [NO_DEPENDENCIES, validateUnopposed],
  'validated: impossible': [
    'noop',
    (story) => {
      propose(story, 0, [1])
      propose(story, 3, [2, 4])
      story.preAcceptOk(3, [2, 4])
      recoverAndValidate(story, [2, 3])
    },
  ],
  'validated: waits': [NO_DEPENDENCIES, commitDuringWait],
  'waited: committed meanwhile': [NO_DEPENDENCIES, commitDuringWait],
  'waited: harmless after all': [
    NO_DEPENDENCIES,
    (story) => {
      waitForConflict(story)
      story.recover(3, 4, [2, 3])
      story.accept(3, 4, [2, 3])
      story.deliver({ type: commit, row: 3, to: 1 })
    },
  ],
  'waited: no-op': [
    'noop',
    (story) => {
      propose(story, 0, [1])
      propose(story, 3, [1, 2, 4])
      recoverAndValidate(story, [2, 3])
      story.preAcceptOk(3, [2, 4])
      story.deliver({ type: commit, row: 3, to: 1 })
    },
  ],
  'given up for a higher ballot': [
    'noop',
    (story) => {
      propose(story, 0, [])
      story.begin(0, 1)
      story.recover(0, 2, [1, 3])
    },
  ],
}

for (const maker of engineMakers) {
  for (const end of ENDS) {
    test(`${end} (${maker.kind})`, () => {
      const [outcome, script] = SCRIPTS[end]
      const story = new Story(5, maker)
      const { ends } = new Observer(story.cluster)
      script(story)
      assert.is(ends.get(end), 1)
      story.settle()
      assert.is(story.outcome('0.1'), outcome)
    })
  }
}

test.run()

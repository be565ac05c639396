import * as assert from 'uvu/assert'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { engineMakers } from '../../support/clusters/engine-makers.ts'
import { conformingSuite } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from './story.ts'

/**
 * The shortest known runs in which a thrifty instance was committed with more than its initial dependencies, and a
 * recovery of it, or of a dependency, could miss that (protocol.md §12). All commands interfere.
 */
const test = conformingSuite('thrifty instances')

const { recover, recoverOk, waiting } = MessageType

for (const maker of engineMakers) {
  /**
   * 0.1 is committed, and only 0 knows. 2 and 3 add it to the dependencies of the thrifty 1.1, whose recovery waits for
   * 4.1. Two of three agree on 1.1, which would prove that 0.1 was not committed if 1.1 did not depend on it.
   */
  test(`a dependency of a thrifty instance keeps waiting for it (${maker.kind})`, () => {
    const story = new Story(5, maker)
    story.propose(4, 'a')
    story.lose()
    story.thrifty = true
    story.propose(1, 'a')
    story.thrifty = false
    story.propose(0, 'a')
    story.preAccept(0, [2, 3])
    story.preAcceptOk(0, [2, 3])
    assert.is(story.outcome('0.1'), '[0,0,0,0,0]')
    story.preAccept(1, [2, 3])
    story.lose()
    story.recover(1, 2, [3, 4])
    story.validate(1, 2, [3, 4])
    story.recover(0, 3, [2, 4])
    story.validate(0, 3, [2, 4])
    story.deliver({ type: waiting, row: 1, to: 3 })
    story.deliverAmong(2, 3, 4)
    story.settle()
    assert.is(story.outcome('0.1'), '[0,0,0,0,0]')
  })

  /**
   * 1 and 2 are slow, so 0 also asks 3, which adds its own 3.1. Then they respond, and 0.1 is committed without 3.1.
   * Its recovery is waiting for 4.1 when the RecoverOk of 3 arrives.
   */
  test(`a late response from outside the quorum does not end a thrifty instance (${maker.kind})`, () => {
    const story = new Story(5, maker)
    story.propose(3, 'a')
    story.propose(4, 'a')
    story.lose()
    story.thrifty = true
    story.propose(0, 'a')
    story.at(0).core.linkDown(1)
    story.at(0).flush()
    story.preAccept(0, [1, 2, 3])
    story.preAcceptOk(0, [1, 2])
    assert.is(story.outcome('0.1'), '[0,0,0,0,0]')
    story.lose()
    story.recover(0, 1, [2, 4])
    story.validate(0, 1, [2, 4])
    story.ask(recover, recoverOk, 0, 1, [3])
    story.deliverAmong(1, 2, 4)
    story.settle()
    assert.is(story.outcome('0.1'), '[0,0,0,0,0]')
  })
}

test.run()

import * as assert from 'uvu/assert'
import { AcceptPriority, BEFORE_TURNS } from '../../../src/consensus/flow/accept-priority.ts'
import { suite } from '../../support/suite.ts'

const test = suite('the priority of accepting connections at a busy replica')

/** The iterations of 1 ms by which a turn waits after one of this length, if each accepts a waiting connection. */
function iterations(turnMs: number, waiting: number): number {
  let [nowMs, accepted] = [turnMs, 0]
  const priority = new AcceptPriority({ now: () => nowMs, accepted: () => accepted }, BEFORE_TURNS)
  priority.worked(0)
  for (let count = 0; ; count++, nowMs++) {
    if (accepted < waiting) accepted++
    if (!priority.update()) return count
  }
}

test('a turn waits only while connections are accepted', () => {
  assert.equal([iterations(10, 0), iterations(10, 3)], [0, 3])
})

test('a turn waits at most as long as the last one took, and briefly even after a long command', () => {
  assert.equal([iterations(10, 1000), iterations(2000, 1000)], [10, 50])
})

test.run()

import * as assert from 'uvu/assert'
import { AcceptShare } from '../../../../src/consensus/node/flow/accept-share.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('the share of a busy replica for accepting connections')

/** The iterations of 1 ms by which a turn waits after one of this length, if each accepts a waiting connection. */
function iterations(turnMs: number, waiting: number): number {
  let [nowMs, accepted] = [turnMs, 0]
  const share = new AcceptShare({ now: () => nowMs, accepted: () => accepted })
  share.turned(0)
  for (let count = 0; ; count++, nowMs++) {
    if (accepted < waiting) accepted++
    share.update()
    if (!share.isWaiting) return count
  }
}

test('a turn waits only while connections are accepted', () => {
  assert.equal([iterations(10, 0), iterations(10, 3)], [0, 3])
})

test('a turn waits at most as long as the last one took, and briefly even after a long command', () => {
  assert.equal([iterations(10, 1000), iterations(2000, 1000)], [10, 50])
})

test.run()

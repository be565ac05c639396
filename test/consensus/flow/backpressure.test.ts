import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Backpressure } from '../../../src/consensus/flow/backpressure.ts'
import { ProtocolCounts } from '../../../src/core/protocol/effects.ts'

const test = suite('the backpressure of a member')

/** A member that writes one journal value in each ms. */
function setUp() {
  const core = { durableNumber: 0, nextNumber: 1, counts: new ProtocolCounts() }
  const backpressure = new Backpressure()
  let nowMs = 0
  /** Returns the distinct verdicts, in order, of 3 s in which each value takes this long to become durable. */
  const verdicts = (lateMs: number, isExecuting = false) => {
    const seen: boolean[] = []
    for (const endMs = nowMs + 3000; nowMs < endMs; nowMs += 10) {
      core.nextNumber = nowMs + 1
      core.durableNumber = Math.max(core.durableNumber, nowMs - lateMs)
      const isLagging = backpressure.check(core, isExecuting, nowMs)
      if (isLagging !== seen.at(-1)) seen.push(isLagging)
    }
    return seen
  }
  return { core, verdicts }
}

test('a member lags, without interruption, while its journal is more than 500 ms behind', () => {
  const { verdicts } = setUp()
  assert.equal([verdicts(400), verdicts(700), verdicts(400)], [[false], [false, true], [true, false]])
})

test('a member lags while it executes without a pause, and for a while after it has dropped a batch', () => {
  const { core, verdicts } = setUp()
  assert.equal([verdicts(0, true), verdicts(0)], [[false, true], [false]])
  core.counts.deferred++
  assert.equal(verdicts(0), [true, false])
})

test.run()

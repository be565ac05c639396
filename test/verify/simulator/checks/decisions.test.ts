import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { batch } from '../../../support/formats/batches.ts'
import { throws } from '../../../support/throws.ts'
import { Watcher } from '../observers/watcher.ts'
import { Decisions } from './decisions.ts'
import { Violation } from './violation.ts'

const test = suite('the check of decisions')

const REPLICAS = 3

/** Returns decisions in which 1.1 is committed and has executed at `count` replicas; 0.1 interferes with it. */
function oneAt(count: number): Decisions {
  const decisions = new Decisions(REPLICAS)
  decisions.learned(1, 1, batch('x', 'a').footprint)
  decisions.learned(0, 1, batch('y', 'a').footprint)
  decisions.committed(1, 1, 1, [0, 0, 0])
  for (let replica = 0; replica < count; replica++) decisions.execution(replica).executed(1, 1)
  return decisions
}

test('two that do not know of each other are a violation, unless one ran everywhere before', () => {
  for (const count of [0, 1, 2]) {
    throws(() => oneAt(count).committed(0, 0, 1, [0, 0, 0]), [Violation, /^Visibility/], `${count}`)
  }
  const decisions = oneAt(REPLICAS)
  decisions.committed(0, 0, 1, [0, 0, 0])
  assert.is(decisions.unorderedPairs, 1)
  const aware = oneAt(0)
  aware.committed(0, 0, 1, [0, 1, 0])
  assert.is(aware.unorderedPairs, 0)
})

test('a restarted replica that executes such a pair in the other order is a violation', () => {
  const decisions = oneAt(REPLICAS)
  decisions.committed(0, 0, 1, [0, 0, 0])
  const restarted = decisions.execution(2)
  throws(() => restarted.executed(0, 1), [Violation, /^Order/])
})

test('a restarted replica may announce less only in a closed epoch, and only by no-ops', () => {
  const watcher = new Watcher(REPLICAS)
  const { decisions } = watcher
  decisions.learned(1, 1, batch('x', 'a').footprint)
  decisions.learned(1, 3, batch('y', 'b').footprint)
  for (const [index, deps] of [[0, 0, 0], null, [0, 0, 0], null].entries()) decisions.committed(1, 1, index + 1, deps)
  const upTo = (slot: number) => ({ executed: [0, slot, 0], committed: [0, 4, 0] })
  watcher.announces(0, upTo(4), null)

  const restarted = decisions.execution(0)
  restarted.executed(1, 1)
  throws(() => watcher.announces(0, upTo(1), restarted), [Violation, /^E falls/], 'the batch 1.3 is missing')
  restarted.executed(1, 3)
  throws(() => watcher.announces(0, upTo(1), null), [Violation, /^E falls/], 'the epoch is open')
  watcher.announces(0, upTo(1), restarted)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { HotKeys } from '../../../../../src/consensus/node/clients/reads/hot-keys.ts'
import type { Vector } from '../../../../../src/core/engine/engine.ts'
import { Random } from '../../../../support/random.ts'

const test = suite('HotKeys')

/** A phase of 1,000 rounds. Returns whether the key is written during the round. */
type Phase = (round: number) => boolean

/**
 * Reads one key, and returns for each phase the shares of the reads that were attempted and that failed. In each round,
 * all clients read at once, which takes `readMs`.
 */
function run(readMs: number, clients: number, phases: Phase[]) {
  const executed = { vector: [0] as Vector }
  const keys = new HotKeys({
    executed,
    unexecutedWriters: (_, since = []) => new Float64Array(since[0] === executed.vector[0] ? 0 : 3),
  })
  let nowMs = 0
  return phases.map((phase) => {
    let [attempted, failed] = [0, 0]
    for (let round = 0; round < 1000; round++) {
      const attempts = Array.from({ length: clients }).filter(() => !keys.includesAny(new Uint32Array(2), nowMs))
      const isWritten = phase(round)
      if (isWritten) executed.vector = [executed.vector[0]! + 1]
      nowMs += readMs
      for (const _ of attempts) keys.attempted(!isWritten)
      attempted += attempts.length
      if (isWritten) failed += attempts.length
    }
    return { attempted: attempted / (1000 * clients), failed: failed / (1000 * clients) }
  })
}

function everyOther(): Phase {
  const random = new Random(1)
  return () => random.chance(0.5)
}

for (const clients of [1, 50]) {
  for (const readMs of [1, 20, 100]) {
    test(`${clients} at once: few attempts fail if a read takes ${readMs} ms, and all resume when writes end`, () => {
      const [hot, cold] = run(readMs, clients, [everyOther(), () => false])
      assert.ok(hot!.failed < 0.02, `${hot!.failed} failed`)
      // Many clients reach the longest period. The key may stay hot for two of them, a tenth of a phase at 20 ms.
      assert.ok(cold!.attempted > (clients === 1 ? 0.95 : 0.89), `${cold!.attempted} attempted`)
    })
  }

  for (const everyMs of [100, 400]) {
    test(`${clients} at once: most reads are attempted if the key is written every ${everyMs} ms`, () => {
      const rarely: Phase = (round) => (2 * round) % everyMs === 0
      const [, fresh, , , , cooled] = run(2, clients, [rarely, rarely, everyOther(), rarely, rarely, rarely])
      for (const { attempted } of [fresh!, cooled!]) assert.ok(attempted > 0.7, `${attempted} attempted`)
    })
  }
}

test.run()

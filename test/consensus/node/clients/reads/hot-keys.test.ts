import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { HotKeys } from '../../../../../src/consensus/node/clients/reads/hot-keys.ts'
import type { Vector } from '../../../../../src/core/engine/engine.ts'
import { Random } from '../../../../support/random.ts'

const test = suite('HotKeys')

/**
 * Reads one key, and returns the shares of the reads that were attempted and that failed. Each read takes `readMs`, in
 * which the key is written with a probability. There are 1,000 reads for each probability.
 */
function run(readMs: number, chances: number[]) {
  const executed = { vector: [0] as Vector }
  const keys = new HotKeys({
    executed,
    unexecutedWriters: (_, since = []) => new Float64Array(since[0] === executed.vector[0] ? 0 : 3),
  })
  const random = new Random(1)
  let nowMs = 0
  return chances.map((chance) => {
    const shares = { attempted: 0, failed: 0 }
    for (let left = 1000; left > 0; left--) {
      const [isAttempted, isWritten] = [!keys.includesAny(new Uint32Array(2), nowMs), random.chance(chance)]
      if (isWritten) executed.vector = [executed.vector[0]! + 1]
      nowMs += readMs
      if (!isAttempted) continue
      keys.attempted(!isWritten)
      shares.attempted += 0.001
      if (isWritten) shares.failed += 0.001
    }
    return shares
  })
}

for (const readMs of [1, 20, 100]) {
  test(`few attempts fail if a read takes ${readMs} ms, and all are made again when the writes end`, () => {
    const [hot, cold] = run(readMs, [0.5, 0])
    assert.ok(hot!.failed < 0.02, `${hot!.failed} failed`)
    assert.ok(cold!.attempted > 0.95, `${cold!.attempted} attempted`)
  })
}

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { referenceEngine, wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { reduced, rounds, volume } from '../../../support/volumes.ts'
import { orphans } from './orphans.ts'

const test = suite('random runs in which several coordinators crash')

for (const [{ kind, make }, first, count] of [
  [referenceEngine, 1, rounds(reduced(1500, 100))],
  [wasmEngine, freshSeed(), rounds(reduced(250, 25))],
] as const) {
  test(`a majority of five to nine decides all that they left, as they may have (${kind})`, () => {
    for (let seed = first; seed < first + count; seed++) {
      try {
        for (const [end, times] of orphans(seed, make).ends) volume(`recoveries of orphans: ${end}`, times)
      } catch (error) {
        assert.unreachable(`seed ${seed}: ${(error as Error).message}`)
      }
    }
  })
}

test.run()

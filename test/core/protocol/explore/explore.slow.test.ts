import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type EngineMaker, engineMakers, referenceEngine, wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { reduced, rounds, volume } from '../../../support/volumes.ts'
import { duel } from '../duel.ts'
import { runWithLostWrites } from '../durability/lost-writes.ts'
import { explore } from './explore.ts'

const test = suite('random runs')

/** The runs reach each of these many times, whatever their seeds. */
const COMMON = [
  'fast',
  'slow',
  'recovered',
  'noop',
  'recoveries',
  'restarts',
  'messages',
  'cuts',
  'reads',
  'e: validated',
]

const reached = new Map<string, number>()

function reach(what: string, count: number): void {
  reached.set(what, (reached.get(what) ?? 0) + count)
}

/** Runs the seeds, and reports every failing seed with its violation. */
function series(first: number, count: number, run: (seed: number) => void): void {
  const failures: string[] = []
  for (let seed = first; seed < first + count; seed++) {
    try {
      run(seed)
    } catch (error) {
      failures.push(`seed ${seed}: ${(error as Error).message}`)
    }
  }
  assert.equal(failures, [])
  volume('protocol runs', count)
}

function exploreWith({ make }: EngineMaker): (seed: number) => void {
  return (seed) => {
    const { ends, ...counts } = explore(seed, make)
    for (const [what, count] of [...Object.entries(counts), ...ends]) reach(what, count)
    volume('protocol messages', counts.messages)
  }
}

function duelWith({ make }: EngineMaker): (seed: number) => void {
  return (seed) => {
    const { ends, messages } = duel(seed, make)
    for (const [what, count] of ends) reach(what, count)
    volume('protocol messages', messages)
  }
}

const fresh = freshSeed()

for (const maker of engineMakers) {
  test(`clusters under loss, reordering and crashes stay safe and come to rest (${maker.kind})`, () => {
    series(1, rounds(reduced(25, 10)), exploreWith(maker))
    series(fresh, rounds(reduced(15, 5)), exploreWith(maker))
  })
}

test('many recoverers of a few interfering instances decide one outcome (scenario 22, reference)', () => {
  series(1, rounds(reduced(500, 150)), duelWith(referenceEngine))
})

test('many recoverers decide one outcome, from a fresh seed (scenario 22, wasm)', () => {
  series(fresh, rounds(reduced(125, 50)), duelWith(wasmEngine))
})

test('records lost in a restart change no outcome, from a fresh seed (reference)', () => {
  series(fresh, rounds(reduced(125, 50)), (seed) => runWithLostWrites(seed, referenceEngine.make))
})

test('both engines lead to the same run', () => {
  for (let seed = 1; seed <= rounds(25); seed++) {
    assert.equal(duel(seed, wasmEngine.make), duel(seed, referenceEngine.make), `seed ${seed}`)
  }
})

test('the runs have reached the common states', () => {
  // Rare states are only reported here: ../recovery-ends.test.ts and the simulator's scenarios must reach them.
  for (const [what, count] of reached) volume(`protocol runs reached: ${what}`, count)
  for (const what of COMMON) assert.ok((reached.get(what) ?? 0) > 0, `never reached: ${what}`)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freshSeed } from '../../../../support/random.ts'
import { reduced, rounds, volume } from '../../../../support/volumes.ts'
import { RARE, sizeOf } from './replay.ts'
import { conformRun, conformStories, GENERATORS, type Generator } from './runs.ts'
import { consensusModel, type Reached } from './steps.ts'

const test = suite('runs of the core conform to the model of consensus')

/** The runs of each generator with the seeds from 1. If a change makes them miss a rare state, add a story for it. */
const FIXED_RUNS: Record<Generator, number> = {
  contested: 1500,
  orphans: 50,
  duel: 30,
  explore: 30,
  lostWrites: 100,
  rough: 100,
}

/** The fresh runs of each generator. `EPAXOS_VOLUME=4 npm test -- conformance/consensus` makes 2,040 in all. */
const FRESH_RUNS = rounds(reduced(85, 25))

const SIZES = [1, 2, 3, 4, 5, 6, 7, 8, 9].map(sizeOf)

const reached: Reached = new Map()

test('the stories', () => conformStories(reached))

for (const generator of Object.keys(GENERATORS) as Generator[]) {
  test(`${generator}, with fixed seeds`, () => {
    for (let seed = 1; seed <= FIXED_RUNS[generator]; seed++) conformRun(generator, seed, reached)
  })

  test(`${generator}, with fresh seeds`, () => {
    const [first, fresh] = [freshSeed(), new Map<string, number>()]
    for (let seed = first; seed < first + FRESH_RUNS; seed++) conformRun(generator, seed, fresh)
    for (const size of SIZES) volume(`fresh runs of the core that conform, with ${size}`, fresh.get(size) ?? 0)
  })
}

test('the stories and the fixed seeds reach each action of the model, each rare state and each size', () => {
  for (const [what, count] of reached) volume(`the model of consensus reached: ${what}`, count)
  const required = [...consensusModel().actions.keys(), ...Object.values(RARE), ...SIZES]
  const missing = required.filter((what) => !reached.has(what))
  assert.equal(missing, [])
})

test.run()

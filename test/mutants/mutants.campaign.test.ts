import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { STORIES } from '../epochs/stories.ts'
import { OPENINGS } from '../model-checker/openings.ts'
import { readOptions } from '../model-checker/options.ts'
import { search } from '../model-checker/search.ts'
import { some, volume } from '../support/volumes.ts'
import { hunt } from './hunt.ts'
import { MUTANTS } from './list.ts'

const test = suite('mutants')

/** `npm run mutants` hunts all; this test hunts some that are found soon, for each hunter. */
const SOON = [
  'dissenting replies count for the fast path',
  'the COM of a fast commit not synced',
  'a read that waited for the change is served in the closed epoch',
]

const MINUTES = 1

for (const name of some('mutants that are found soon', SOON, 1)) {
  test(`found: ${name}`, () => {
    const mutant = MUTANTS.find((candidate) => candidate.name === name)
    assert.ok(mutant)
    const { killed, verdict } = hunt(mutant, MINUTES)
    volume('mutants hunted', 1)
    assert.ok(killed, verdict)
  })
}

test('the source as it is gives a hunt nothing to find', () => {
  const simulated = hunt({ name: '', patches: [], hunter: { by: 'simulator' } }, 0.05)
  assert.not.ok(simulated.killed, simulated.verdict)
  assert.is.not(simulated.effort, '0 seeds')
  const [story] = Object.keys(STORIES) as [string]
  const changed = hunt({ name: '', patches: [], hunter: { by: 'story', story } }, 0.05)
  assert.not.ok(changed.killed, changed.verdict)
  const checked = hunt({ name: '', patches: [], hunter: { by: 'model-check', bounds: '--limit 2000' } }, 1)
  assert.not.ok(checked.killed, checked.verdict)
  assert.ok(Number.parseInt(checked.effort, 10) >= 2000, checked.effort)
})

test('no opening of the model checker violates anything by itself', () => {
  const names = Object.keys(OPENINGS).filter((opening) => opening !== 'seven')
  for (const name of some('openings of the model checker', names, 3)) {
    const mutant = MUTANTS.find(({ hunter }) => hunter.by === 'model-check' && hunter.bounds.includes(name))
    assert.ok(mutant?.hunter.by === 'model-check', `${name} is of use`)
    const { bounds, opening } = readOptions(mutant.hunter.bounds.split(' '))
    const { violation, states } = search(bounds, { states: 2000, minutes: 1 }, {}, opening)
    assert.is(violation, null, name)
    assert.ok(states >= 2000, `${name}: ${states} states`)
  }
})

test.run()

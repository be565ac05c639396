import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { engineMakers } from '../../support/clusters/engine-makers.ts'
import { batch } from '../../support/formats/batches.ts'
import { Story } from './story.ts'

/** The title has the number of the scenario in test/README.md. */
const test = suite('a long row')

const COUNT = 70_000

for (const maker of engineMakers) {
  test(`25: more than 65,536 instances in a row (${maker.kind})`, () => {
    const story = new Story(1, maker)
    for (let i = 0; i < COUNT; i++) story.at(0).propose(batch(`${i}`, `k${i % 7}`))
    assert.is(story.at(0).executed.length, COUNT)
    assert.equal(story.at(0).core.committed, [COUNT])
  })
}

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Story } from './story.ts'
import { scenariosOf } from './transcripts/scenario.ts'

/** The title has the number of the scenario in test/scenarios.md. */
const test = suite('a long row')
const scenario = scenariosOf(test)

const COUNT = 70_000

scenario('25: more than 65,536 instances in a row', (maker, transcript) => {
  const story = new Story(1, maker)
  for (let slot = 1; slot <= COUNT; slot++) {
    if (slot === 65_535) transcript.record(story, `three of ${COUNT} slots`)
    story.propose(0, `k${slot % 7}`)
    if (slot === 65_537) transcript.stop()
  }
  assert.is(story.at(0).executed.length, COUNT)
  assert.equal(story.at(0).core.committed, [COUNT])
})

test.run()

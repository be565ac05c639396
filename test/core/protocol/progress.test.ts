import * as assert from 'uvu/assert'
import { engineMakers } from '../../support/clusters/engine-makers.ts'
import { conformingSuite } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from './story.ts'

/** The progress events that the core reports to observers (`CoreOptions.progress`). */
const test = conformingSuite('progress')

/** Three replicas, and the events that each has reported for 0.1: the step, and how it was decided. */
function watched(): { readonly story: Story; readonly reported: string[][] } {
  const reported: string[][] = [[], [], []]
  const story = new Story(3, engineMakers[0]!, {
    progress: (replica) => (instance, step, path) => {
      if (`${instance}` === '0.1') reported[replica]!.push(path === null ? step : `${step} ${path}`)
    },
  })
  return { story, reported }
}

test('each replica reports each step, and only the deciding one reports the path', () => {
  const { story, reported } = watched()
  story.propose(0, 'a')
  assert.equal(reported, [['preaccepted'], [], []])
  story.settle()
  const other = ['preaccepted', 'committed', 'executed']
  assert.equal(reported, [['preaccepted', 'committed fast', 'executed'], other, other])
})

test('the slow path passes through the accepted phase', () => {
  const { story, reported } = watched()
  story.propose(1, 'a')
  story.propose(2, 'a')
  story.preAccept(1, [2])
  story.preAccept(2, [1])
  story.lose()
  story.propose(0, 'a')
  story.settle()
  assert.equal(reported[0], ['preaccepted', 'accepted', 'committed slow', 'executed'])
  assert.equal(reported[1], ['preaccepted', 'accepted', 'committed', 'executed'])
})

test('a recovery shows where it is promised, and in the path', () => {
  const { story, reported } = watched()
  story.propose(0, 'a')
  story.preAccept(0, [1])
  story.lose()
  story.cluster.crash(0)
  story.recover(0, 2, [1])
  story.settle()
  assert.equal(reported[1]!.slice(0, 2), ['preaccepted', 'recovering'])
  assert.equal(reported[2]!.slice(0, 1), ['recovering'])
  assert.is(reported.flat().filter((one) => one === 'committed recovered').length, 1)
})

test('after a restart, instances from the journal report only their re-execution', () => {
  const { story, reported } = watched()
  story.propose(0, 'a')
  story.settle()
  reported[0]!.length = 0
  story.restart(0)
  assert.equal(reported[0], ['executed'])
})

test.run()

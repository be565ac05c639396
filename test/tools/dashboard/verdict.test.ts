import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { HealthMeter } from '../../../src/tools/dashboard/health.ts'
import type { ReplicaStatus } from '../../../src/tools/dashboard/wire.ts'
import { MEMBERS, status, vitals } from './statuses.ts'

const test = suite('whether all is well')

/** The verdict of replica 0, for which only some members are up. */
function verdictAt(up: readonly number[], own: Partial<ReplicaStatus> = {}, silent = {}, count = 3) {
  const members = Array.from({ length: count }, (_, id) => ({ id, client: '', up: up.includes(id) }))
  const statuses = up.map((id) => status(id, { replicas: members, ...(id === 0 && own) }))
  return new HealthMeter().take(vitals(1000, statuses, silent)).verdict
}

test('all is well if nothing is missing', () => {
  const of = (count: number) => verdictAt([...new Array(count).keys()], {}, {}, count)
  assert.equal(of(3), {
    ...{ tone: 'good', sentence: 'All is well.', details: [] },
    meaning: 'All 3 replicas are up. One of them may fail, and all goes on.',
  })
  assert.match(of(1).meaning, 'only this replica')
  assert.match(of(2).meaning, 'None of them may fail')
  assert.match(of(5).meaning, '2 of them may fail')
})

test('who is missing does not matter while there is a majority', () => {
  const { tone, sentence, meaning, details } = verdictAt([0, 1])
  assert.equal([tone, sentence], ['fair', 'One replica is down: nothing is lost.'])
  assert.is(meaning, 'Everybody can read and write, until another one fails: start what is missing.')
  assert.equal(details, ['Replica 2 is down.'])
  assert.match(verdictAt([0, 1, 2, 3], {}, {}, 5).meaning, 'also if another one fails')
  assert.match(verdictAt([0, 1, 2], {}, {}, 5).sentence, '2 replicas are down')
  assert.match(verdictAt([0, 1], {}, { 2: 'not ready: the disk is full' }).sentence, 'One replica is missing')
})

test('without a majority nobody can write', () => {
  const alone = { ready: false, reason: 'no quorum' }
  const { tone, sentence, meaning, details } = verdictAt([0], alone, { 2: 'not ready: the disk is full' })
  assert.equal([tone, sentence], ['bad', 'No quorum: nobody can write.'])
  assert.is(meaning, '1 of 3 replicas is up, and 2 are needed. Start the others, and everything goes on.')
  assert.equal(details, [
    'Replica 0 is not ready: no quorum.',
    'Replica 1 is down.',
    'Replica 2 is not ready: the disk is full.',
  ])
  const cutOff = verdictAt([0], alone, { 1: 'not linked to replica 0', 2: 'not linked to replica 0' })
  assert.equal([cutOff.tone, cutOff.sentence], ['bad', 'Replica 0 is cut off: use another one.'])
})

test('a replica that serves nobody sends people to the others', () => {
  const full = verdictAt([0, 1, 2], { ready: false, reason: 'the disk is full' })
  assert.equal([full.tone, full.sentence], ['fair', 'Replica 0 serves nobody now: use another one.'])
  assert.match(verdictAt([0], { ready: false, reason: 'bootstrap: waiting for replica 1' }).sentence, 'is starting')
  assert.match(verdictAt([0], { id: null, ready: false, reason: 'waits to be added' }).meaning, 'waits to be added')
})

test('what an operator should do is no alarm, and a read-only cluster is one', () => {
  const warned = verdictAt([0, 1, 2], { warnings: ['the disk is nearly full'] })
  assert.equal([warned.tone, warned.details], ['fair', ['Replica 0: the disk is nearly full.']])
  assert.match(verdictAt([0, 1, 2], { readOnly: true }).sentence, 'read-only')
})

test('a replica of another version says nothing of warnings', () => {
  assert.is(new HealthMeter().take(vitals(1, [status(0, { replicas: MEMBERS })])).verdict.tone, 'good')
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { HealthMeter } from '../../../src/tools/dashboard/health.ts'
import type { ReplicaStatus } from '../../../src/tools/dashboard/wire.ts'
import { MEMBERS, status, vitals } from './statuses.ts'

const test = suite('the health summary')

/** The verdict of replica 0, for which only some members are up. */
function verdictAt(up: readonly number[], own: Partial<ReplicaStatus> = {}, silent = {}, count = 3) {
  const members = Array.from({ length: count }, (_, id) => ({ id, client: '', up: up.includes(id) }))
  const statuses = up.map((id) => status(id, { replicas: members, ...(id === 0 && own) }))
  return new HealthMeter().take(vitals(1000, statuses, silent)).verdict
}

test('the cluster is healthy if all replicas are up', () => {
  const of = (count: number) => verdictAt([...new Array(count).keys()], {}, {}, count)
  assert.equal(of(3), {
    tone: 'good',
    sentence: 'Cluster is healthy.',
    details: [],
    meaning: 'All 3 replicas are up; it tolerates 1 failure.',
  })
  assert.match(of(1).meaning, 'a single replica')
  assert.match(of(2).meaning, 'tolerates no failure')
  assert.match(of(5).meaning, 'tolerates 2 failures')
})

test('the cluster stays available while a majority is up', () => {
  const { tone, sentence, meaning, details } = verdictAt([0, 1])
  assert.equal([tone, sentence], ['fair', 'One replica is down: no data is lost.'])
  assert.is(meaning, 'Reads and writes are available, but another failure would lose the quorum.')
  assert.equal(details, ['Replica 2 is down.'])
  assert.match(verdictAt([0, 1, 2, 3], {}, {}, 5).meaning, 'even if another replica fails')
  assert.match(verdictAt([0, 1, 2], {}, {}, 5).sentence, '2 replicas are down')
  assert.match(verdictAt([0, 1], {}, { 2: 'not ready: the disk is full' }).sentence, 'One replica is unavailable')
})

test('without a majority, writes are unavailable', () => {
  const alone = { ready: false, reason: 'no quorum' }
  const { tone, sentence, meaning, details } = verdictAt([0], alone, { 2: 'not ready: the disk is full' })
  assert.equal([tone, sentence], ['bad', 'No quorum: writes are unavailable.'])
  assert.is(meaning, '1 of 3 replicas is up, and 2 are needed. Start the others to restore service.')
  assert.equal(details, [
    'Replica 0 is not ready: no quorum.',
    'Replica 1 is down.',
    'Replica 2 is not ready: the disk is full.',
  ])
  const cutOff = verdictAt([0], alone, { 1: 'not connected to replica 0', 2: 'not connected to replica 0' })
  assert.equal([cutOff.tone, cutOff.sentence], ['bad', 'Replica 0 is partitioned: use another one.'])
})

test('a replica that is not ready refers users to the others', () => {
  const full = verdictAt([0, 1, 2], { ready: false, reason: 'the disk is full' })
  assert.equal([full.tone, full.sentence], ['fair', 'Replica 0 is not ready: use another one.'])
  assert.match(
    verdictAt([0], { ready: false, reason: 'bootstrap: waiting for replica 1' }).sentence,
    'is bootstrapping',
  )
  assert.match(verdictAt([0], { id: null, ready: false, reason: 'waits to be added' }).meaning, 'waits to be added')
})

test('warnings raise no alarm, but a read-only cluster does', () => {
  const warned = verdictAt([0, 1, 2], { warnings: ['the disk is nearly full'] })
  assert.equal([warned.tone, warned.details], ['fair', ['Replica 0: the disk is nearly full.']])
  assert.match(verdictAt([0, 1, 2], { readOnly: true }).sentence, 'read-only')
})

test('a follower is missing only if no member has heard from it', () => {
  const seenAt = (...times: number[]) => {
    const statuses = times.map((lastSeenMs, id) => {
      const follower = { name: 'f', ageMs: 5, isStreaming: id === 0, lastSeenMs }
      return status(id, { followers: [follower] })
    })
    return new HealthMeter().take(vitals(1, statuses)).verdict.tone
  }
  assert.equal([seenAt(9000, 9000, 9000), seenAt(9000, 900, 9000)], ['fair', 'good'])
})

test('a replica of another version may omit the warnings', () => {
  assert.is(new HealthMeter().take(vitals(1, [status(0, { replicas: MEMBERS })])).verdict.tone, 'good')
})

test.run()

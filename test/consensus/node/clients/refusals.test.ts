import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Refusals } from '../../../../src/consensus/node/identity/handshakes.ts'
import { standingOf } from '../../transport/observer.ts'

const test = suite('refusals')

const [OURS, OTHERS] = ['a'.repeat(32), 'b'.repeat(32)]
const member = standingOf({ clusterId: OURS, bootstrapped: true })
const fresh = standingOf()

test('a member stops when more than f members of its own cluster refuse it at present, and not before', () => {
  const refusals = new Refusals(1)
  refusals.refused(0, 'copy', OURS)
  assert.is(refusals.fatalReason(member), null, "one peer's refusal is not fatal")
  refusals.refused(0, 'copy', OURS)
  assert.is(refusals.fatalReason(member), null, 'the same one twice')
  refusals.refused(2, 'foreign', OTHERS)
  refusals.refused(3, 'amnesiac', OTHERS)
  refusals.refused(4, 'amnesiac', null)
  assert.is(refusals.fatalReason(member), null, 'refusals by non-members')
  refusals.welcomed(0)
  refusals.refused(2, 'copy', OURS)
  assert.is(refusals.fatalReason(member), null, 'the first one has welcomed it since')
  refusals.refused(4, 'amnesiac', OURS)
  assert.match(refusals.fatalReason(member) ?? '', /replicas 2, 4 refused this replica/)
})

test('where no crash is survived, one is more than f', () => {
  const refusals = new Refusals(0)
  refusals.refused(1, 'copy', OURS)
  assert.match(refusals.fatalReason(member) ?? '', /a later start/)
})

test('a replica that is not bootstrapped stops when several members know its id with another directory', () => {
  const refusals = new Refusals(1)
  refusals.refused(0, 'amnesiac', OURS)
  refusals.refused(1, 'amnesiac', OTHERS)
  refusals.refused(2, 'copy', OURS)
  refusals.refused(3, 'amnesiac', null)
  assert.is(refusals.fatalReason(fresh), null)
  refusals.refused(4, 'amnesiac', OURS)
  assert.match(refusals.fatalReason(fresh) ?? '', /replicas 0, 4 .* a different data directory/)
  const ofTwo = new Refusals(0)
  ofTwo.refused(1, 'amnesiac', OURS)
  assert.is(ofTwo.fatalReason(fresh), null, "one peer's refusal is not fatal")
})

test('a refusal is reported as new once, and is described', () => {
  const refusals = new Refusals(1)
  assert.ok(refusals.refused(2, 'row', null))
  assert.not(refusals.refused(2, 'row', null))
  assert.ok(refusals.refused(2, 'row', OURS))
  refusals.refused(1, 'secret', null)
  assert.is(
    refusals.describe((peer) => `replica ${peer}`),
    'refused by replica 1: secret mismatch; refused by replica 2: ' +
      'replica id mismatch: check that --id and the order of --peers agree on all members',
  )
  refusals.welcomed(1)
  refusals.welcomed(2)
  assert.is(
    refusals.describe(() => ''),
    '',
  )
})

test('a replica without its disk learns that it is to be replaced, if its cluster exists', () => {
  const refusals = new Refusals(1)
  refusals.refused(1, 'amnesiac', null)
  assert.not.match(
    refusals.describe(() => ''),
    /members replace/,
  )
  refusals.refused(1, 'amnesiac', OURS)
  assert.match(
    refusals.describe(() => ''),
    /a different data directory; replace a member that lost its disk with `epaxos members replace`/,
  )
  refusals.refused(2, 'amnesiac', OURS)
  assert.match(refusals.fatalReason(member) ?? '', /`epaxos members replace`/)
})

test.run()

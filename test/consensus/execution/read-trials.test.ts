import * as assert from 'uvu/assert'
import type { GroupAllowance } from '../../../src/consensus/execution/allowance.ts'
import type { Needs } from '../../support/machines/metered-machine.ts'
import { suite } from '../../support/suite.ts'
import { from, groupOf, Pair } from './pair.ts'

const test = suite('trials of reads in the log')

const MIB = 1 << 20
const MS = 1e6

const FIRST_ATTEMPT = { work: 2000 * MS, memory: 128 * MIB, reply: 32 * MIB, isTrial: true }
const SMALL: Needs = { reads: true, reply: 100 }
const SLOW: Needs = { reads: true, work: 100 * MS }
const LARGE: Needs = { reads: true, work: 60 * MS, reply: 30 * MIB }

const group = (needs: Needs[], allowance: Partial<GroupAllowance> = {}) =>
  groupOf(needs, { ...FIRST_ATTEMPT, ...allowance })

test('after an expensive read, the expensive ones of its instance are left to a resend, and the small ones run', () => {
  const pair = new Pair()
  const statuses = pair.run(group([SLOW]), group([SMALL, SLOW, SMALL]), group([SMALL]), group([{ name: 'a' }, SLOW]))
  assert.is(statuses, 'applied | applied deferred deferred | applied | applied deferred')
  assert.ok(pair.machine.work < 102 * MS)
  const { halts } = pair.responder.executor.reports
  assert.equal([...halts.keys()], [1, 3])
  assert.equal(halts.get(1), { reason: 'work', needed: 0, isLargeRead: true })
  assert.is(pair.run(group([SLOW]), group([SLOW], { isTrial: false })), 'applied | applied')
})

test('without room in the memory budget, no large result is built for a read that can be resent', () => {
  const pair = new Pair()
  pair.responder.replyRoom.hasReplyRoom = false
  const measured = { reads: true, reply: MIB, isMeasured: true }
  assert.is(pair.run(group([LARGE]), group([measured]), group([SMALL])), 'deferred | deferred | applied')
  assert.is(pair.run(group([LARGE], { isTrial: false })), 'applied')
})

test('a read before a write, or in a stream, keeps its place', () => {
  const pair = new Pair()
  const inStream = groupOf([SLOW], { ...FIRST_ATTEMPT, stream: 'session' }, from(1))
  assert.is(pair.run(group([SLOW]), group([SLOW, { name: 'a' }]), inStream), 'applied | applied applied | applied')
})

test('reads that are left to a resend count towards the results of the instance, as on the other replicas', () => {
  const pair = new Pair()
  pair.responder.replyRoom.hasReplyRoom = false
  const measured = { reads: true, reply: 16 * MIB, isMeasured: true }
  const statuses = pair.run(group([measured, measured]), group([measured, measured]), group([{ reply: 1000 }]))
  assert.is(statuses, 'deferred deferred | deferred deferred | deferred')
})

test('results that cannot fit into their response are not built one after another', () => {
  const pair = new Pair()
  const statuses = pair.run(group([LARGE, LARGE, LARGE, LARGE, SMALL], { isTrial: false }))
  assert.is(statuses, 'applied omitted omitted omitted applied')
  assert.ok(pair.machine.work < 122 * MS)
})

test('the work of reads that keep their place is bounded for the instance', () => {
  const pair = new Pair()
  const groups = Array.from({ length: 100 }, () => group([SLOW, { name: 'a' }]))
  assert.match(pair.run(...groups), /^applied applied .* crowded applied$/)
  assert.ok(pair.machine.work < 2300 * MS)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { GroupAllowance } from '../../../src/consensus/execution/allowance.ts'
import { withoutAllowance } from '../../../src/consensus/execution/group-allowance.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { MAX_INSTANCE_RESULT_BYTES } from '../../../src/consensus/execution/results.ts'
import { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { MeteredMachine, needing } from '../../support/machines/metered-machine.ts'
import { restore, snapshotOf } from '../../support/machines/sessions.ts'
import { throws } from '../../support/throws.ts'
import { from, groupOf, Pair } from './pair.ts'

const test = suite('the allowance of a group')

test('a client cannot choose its own allowance', () => {
  const group = groupOf([{}])
  throws(() => prepareGroup(group, new MeteredMachine(), new FootprintBuilder()), 'malformed')
  assert.equal(withoutAllowance(group), encodeGroup([needing({})]))
})

test('a write that alone exceeds a limit fails, and the rest of its group is applied', () => {
  const pair = new Pair()
  assert.is(pair.run(groupOf([{ memory: 1001 }, { reply: 1001 }, {}])), 'exceeded:memory exceeded:reply applied')
  assert.is(pair.run(groupOf([{ work: 900 }, { work: 8001 }])), 'applied exceeded:work')
  assert.is(pair.run(groupOf([{ growth: 1001 }, { growth: 1000 }], { room: 1000 })), 'exceeded:growth applied')
})

test('a group halts when its writes have used their share of work, and no work is wasted', () => {
  const pair = new Pair()
  const needs = [{ work: 1000 }, { work: 8000 }, { work: 1 }, { reads: true }]
  assert.is(pair.run(groupOf(needs), groupOf([{}])), 'applied applied deferred deferred | applied')
  assert.is(pair.machine.work, 9001)
  assert.equal([...pair.responder.executor.reports.halts], [[0, { reason: 'work', needed: 1 }]])
})

const MS = 1e6

for (const [limitMs, trialMs, creditMs] of [
  [100, 20, 600],
  [325, 65, 1950],
  [1000, 65, 1950],
  [7000, 65, 7000],
] as const) {
  test(`with a limit of ${limitMs} ms, a trial has ${trialMs} ms, and a write on credit ${creditMs} ms`, () => {
    const around = (ms: number, allowance: Partial<GroupAllowance>) =>
      new Pair().run(...[0, 1].map((more) => groupOf([{ work: ms * MS + more }], { work: limitMs * MS, ...allowance })))
    assert.is(around(trialMs, {}), 'applied | deferred')
    assert.is(around(limitMs, { isTrial: false }), 'applied | exceeded:work')
    assert.is(around(creditMs, { isTrial: false, hasWorkCredit: true }), 'applied | exceeded:work')
  })
}

test('the work credit enlarges neither the share of a pipeline nor the limit of a read', () => {
  const onCredit = { isTrial: false, hasWorkCredit: true }
  assert.is(new Pair().run(groupOf([{ work: 6001 }, {}], onCredit)), 'applied deferred')
  assert.is(new Pair().run(groupOf([{ reads: true, work: 8001 }], onCredit)), 'exceeded:work')
})

test('outside a trial, one write may grow beyond the grant, as far as there is room', () => {
  const needs = [{ growth: 500 }, { growth: 4501 }, { growth: 4000 }, { growth: 1 }]
  assert.is(new Pair().run(groupOf(needs, { room: 5000, isTrial: false })), 'applied exceeded:growth applied deferred')
})

test('writes draw reply and growth from their group, and what one frees the next may use', () => {
  const pair = new Pair()
  assert.is(pair.run(groupOf([{ reply: 600 }, { reply: 600 }])), 'applied deferred')
  assert.is(pair.run(groupOf([{ growth: -500 }, { growth: 1400 }, { growth: 101 }])), 'applied applied deferred')
  assert.is(pair.responder.executor.reports.growths[0], 900)
})

test('a write that needs more than the room fails, and only one between the grant and the room halts', () => {
  const needs = [{ growth: 500 }, { growth: 4501 }, { growth: 4500 }]
  assert.is(new Pair().run(groupOf(needs, { room: 5000 })), 'applied exceeded:growth deferred')
})

test('unmeasured reads neither draw on the allowance nor halt, and one that exceeds a limit fails alone', () => {
  const reads = [
    { reads: true, work: 7000, reply: 900 },
    { reads: true, reply: 900 },
    { reads: true, work: 8001 },
    { reads: true },
  ]
  const statuses = new Pair().run(groupOf([...reads, { work: 8000, reply: 1000 }]))
  assert.is(statuses, 'applied omitted exceeded:work crowded applied')
})

test('the results of the writes of an instance are bounded by halting, and are never omitted', () => {
  const reply = MAX_INSTANCE_RESULT_BYTES / 2
  const large = groupOf([{ reply }], { reply })
  assert.is(new Pair().run(large, large, large, groupOf([{ reply: 64 }])), 'applied | applied | deferred | applied')
})

test('a write of a session that has failed is not applied by a duplicate with a larger allowance', () => {
  const pair = new Pair()
  assert.is(pair.run(groupOf([{ memory: 2000 }], {}, from(1))), 'exceeded:memory')
  assert.is(pair.run(groupOf([{ memory: 2000 }, {}], { memory: 2000 }, from(1))), 'exceeded:memory applied')
})

test('the results of writes leave the reads of their group all their room', () => {
  assert.is(new Pair().run(groupOf([{ reply: 900 }, { reads: true, reply: 900 }, {}])), 'applied applied applied')
})

test('the numbers of failed writes and of reads survive a snapshot of the sessions', () => {
  const pair = new Pair()
  pair.run(groupOf([{ memory: 2000 }, { reads: true }, { growth: 2000 }], { stream: 'session' }, from(1)))
  const { sessions } = pair.responder.executor
  const copy = new SessionRegistry()
  restore(copy, [snapshotOf(sessions)])
  assert.is(copy.hash(), sessions.hash())
  assert.equal([copy.isUsed('s', 2), copy.isUsed('s', 3)], [true, false])
  assert.equal([copy.areFinal('s', 1, 1), copy.areFinal('s', 2, 1)], [true, false])
})

test.run()

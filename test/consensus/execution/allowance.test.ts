import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FootprintBuilder } from '../../../src/consensus/engine/footprint.ts'
import type { GroupAllowance } from '../../../src/consensus/execution/allowance.ts'
import { ALLOWANCE_BYTES, appendAllowance, withoutAllowance } from '../../../src/consensus/execution/group-allowance.ts'
import { encodeGroup, type GroupOptions } from '../../../src/consensus/execution/groups.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { groupEnd, MAX_INSTANCE_RESULT_BYTES } from '../../../src/consensus/execution/results.ts'
import { MAX_REQUEST_WINDOW } from '../../../src/consensus/execution/session.ts'
import { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import { MeteredMachine, type Needs, needing, statusesOf } from '../../support/machines/metered-machine.ts'
import { restore, snapshotOf } from '../../support/machines/sessions.ts'
import { throws } from '../../support/throws.ts'
import { assertWithin } from '../../support/time-limits.ts'
import { Replica } from './support.ts'

const test = suite('the allowance of a group')

const USUAL: GroupAllowance = {
  work: 8000,
  memory: 1000,
  reply: 1000,
  growth: 1000,
  isReplyFinal: true,
  isGrowthFinal: false,
  overtakes: false,
}

function groupOf(needs: readonly Needs[], allowance: Partial<GroupAllowance> = {}, session?: GroupOptions): Uint8Array {
  const group = encodeGroup(needs.map(needing), session)
  prepareGroup(group, new MeteredMachine(), new FootprintBuilder())
  const bytes = new Uint8Array(group.length + ALLOWANCE_BYTES)
  bytes.set(group)
  appendAllowance(bytes, 0, group.length, { ...USUAL, ...allowance })
  return bytes
}

function from(first: number, acknowledged = 0): GroupOptions {
  return { session: 's', first, acknowledged }
}

/** The replica that responds, and another one. Their states are compared after each batch. */
class Pair {
  readonly machine = new MeteredMachine()
  readonly responder = new Replica(this.machine, 0)
  readonly #other = new Replica(new MeteredMachine(), 1)

  /** Executes the groups as one batch, and returns their statuses, separated by bars. */
  run(...groups: Uint8Array[]): string {
    const batch = { footprint: Uint32Array.of(0), commands: Buffer.concat(groups) }
    const results = this.responder.resultsOf(batch) as Uint8Array
    this.#other.resultsOf(batch)
    assert.is(this.responder.executor.stateHash(), this.#other.executor.stateHash())
    const statuses: string[] = []
    for (let at = 0; at < results.length; at = groupEnd(results, at)) {
      statuses.push(statusesOf(results.subarray(at, groupEnd(results, at))))
    }
    return statuses.join(' | ')
  }
}

test('a client cannot choose its own allowance', () => {
  const group = groupOf([{}])
  throws(() => prepareGroup(group, new MeteredMachine(), new FootprintBuilder()), 'malformed')
  assert.equal(withoutAllowance(group), encodeGroup([needing({})]))
})

test('a write that alone exceeds a limit fails, and the rest of its group is applied', () => {
  const pair = new Pair()
  assert.is(pair.run(groupOf([{ memory: 1001 }, { reply: 1001 }, {}])), 'exceeded:memory exceeded:reply applied')
  assert.is(pair.run(groupOf([{ work: 900 }, { work: 8001 }])), 'applied exceeded:work')
  assert.is(pair.run(groupOf([{ growth: 1001 }, { growth: 1000 }], { isGrowthFinal: true })), 'exceeded:growth applied')
})

test('a group halts when its writes have used their share of work, and no work is wasted', () => {
  const pair = new Pair()
  const needs = [{ work: 1000 }, { work: 8000 }, { work: 1 }, { reads: true }]
  assert.is(pair.run(groupOf(needs), groupOf([{}])), 'applied applied deferred deferred | applied')
  assert.is(pair.machine.work, 9001)
  assert.equal([...pair.responder.executor.reports.halts], [[0, { reason: 'work', needed: 1 }]])
})

test('writes draw reply and growth from their group, and what one frees the next may use', () => {
  const pair = new Pair()
  assert.is(pair.run(groupOf([{ reply: 600 }, { reply: 600 }])), 'applied deferred')
  assert.is(pair.run(groupOf([{ growth: -500 }, { growth: 1400 }, { growth: 101 }])), 'applied applied deferred')
  assert.is(pair.responder.executor.reports.growths[0], 900)
})

test('reads neither draw on the allowance nor halt the group, and one that exceeds a limit fails alone', () => {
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

test('later writes and reads of a session wait for every halted write before them', () => {
  const pair = new Pair()
  const first = [{ name: 'a' }, { name: 'b', growth: 2000 }, { reads: true }]
  const [second, third] = [groupOf([{ name: 'c' }], {}, from(4)), groupOf([{ name: 'd' }], {}, from(5))]
  const read = groupOf([{ reads: true }], {}, from(6))
  assert.is(pair.run(groupOf(first, {}, from(1)), second, read), 'applied deferred deferred | deferred | deferred')
  assert.is(pair.run(groupOf(first, { growth: 2000 }, from(1)), third), 'kept applied applied | deferred')
  assert.is(pair.run(second, third, read), 'applied | applied | applied')
  assert.is(pair.run(groupOf(first, {}, from(1))), 'kept kept applied')
  assert.equal(pair.machine.applied, ['a', 'b', 'c', 'd'])
  assert.not.ok(pair.responder.executor.sessions.hasHalted)
})

test('a write of a session that has failed is not applied by a duplicate with a larger allowance', () => {
  const pair = new Pair()
  assert.is(pair.run(groupOf([{ memory: 2000 }], {}, from(1))), 'exceeded:memory')
  assert.is(pair.run(groupOf([{ memory: 2000 }, {}], { memory: 2000 }, from(1))), 'exceeded:memory applied')
})

test('a halted write stops blocking its session when it is acknowledged, or overtaken on purpose', () => {
  const pair = new Pair()
  const halting = (first: number) => groupOf([{ growth: 2000 }], {}, from(first))
  assert.is(pair.run(halting(1), groupOf([{}], {}, from(2, 1))), 'deferred | applied')
  assert.is(pair.run(groupOf([{ growth: 2000 }], { growth: 2000 }, from(1))), 'expired')
  assert.is(pair.run(halting(3), groupOf([{}], { overtakes: true }, from(4))), 'deferred | applied')
  assert.is(pair.run(groupOf([{}], {}, from(5))), 'applied')
})

test('looking for a halted write does not take time in proportion to the gap between request numbers', () => {
  const pair = new Pair()
  const halting = (first: number) => groupOf([{ growth: 2000 }], {}, from(first))
  pair.run(halting(1), halting(MAX_REQUEST_WINDOW))
  const { sessions } = pair.responder.executor
  const before = process.cpuUsage()
  for (let i = 0; i < 300; i++) assert.not.ok(sessions.hasHaltedBelow('s', MAX_REQUEST_WINDOW, 1))
  assertWithin(process.cpuUsage(before).user / 1000, 300, 'CPU time of 300 searches')
  assert.ok(sessions.hasHaltedBelow('s', MAX_REQUEST_WINDOW + 1, 1))
})

test('the results of writes leave the reads of their group all their room', () => {
  assert.is(new Pair().run(groupOf([{ reply: 900 }, { reads: true, reply: 900 }, {}])), 'applied applied applied')
})

test('halted and failed writes survive a snapshot of the sessions', () => {
  const pair = new Pair()
  pair.run(groupOf([{ memory: 2000 }, { growth: 2000 }], {}, from(1)))
  const { sessions } = pair.responder.executor
  const copy = new SessionRegistry()
  restore(copy, [snapshotOf(sessions)])
  assert.is(copy.hash(), sessions.hash())
  assert.equal([copy.hasHaltedBelow('s', 2, 0), copy.hasHaltedBelow('s', 3, 0)], [false, true])
  assert.equal([copy.areFinal('s', 1, 1), copy.areFinal('s', 2, 1)], [true, false])
})

test.run()

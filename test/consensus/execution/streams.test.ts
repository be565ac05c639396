import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { GroupAllowance } from '../../../src/consensus/execution/allowance.ts'
import { OPENED_NAME_BYTES } from '../../../src/consensus/execution/groups.ts'
import type { Needs } from '../../support/machines/metered-machine.ts'
import { from, groupOf, Pair } from './pair.ts'

const test = suite('streams')

const READ = { reads: true }
const HALTING = { growth: 2000 }

/** Returns a group whose first command has this number. Its owner has abandoned the numbers up to `after`. */
type Numbered = (number: number, needs: Needs[], after?: number, allowance?: Partial<GroupAllowance>) => Uint8Array

const inSession: Numbered = (number, needs, after = 0, allowance = {}) =>
  groupOf(needs, { ...allowance, stream: 'session' }, from(number, after))

const pooled: Numbered = (number, needs, after = 0, allowance = {}) =>
  groupOf(needs, { ...allowance, stream: { chain: 7, number, after } })

for (const [kind, at] of Object.entries({ session: inSession, pooled })) {
  test(`${kind}: a command runs only if it is next`, () => {
    const pair = new Pair()
    const second = at(2, [{ name: 'b' }, READ])
    assert.is(pair.run(second, at(1, [{ name: 'a' }]), second), 'deferred deferred | applied | applied applied')
    assert.equal(pair.machine.applied, ['a', 'b'])
  })

  test(`${kind}: a halt leaves the number where it stopped`, () => {
    const pair = new Pair()
    assert.is(pair.run(at(1, [{}, HALTING]), at(3, [{}])), 'applied deferred | deferred')
    assert.is(pair.run(at(2, [HALTING], 0, { growth: 2000 }), at(3, [{}])), 'applied | applied')
  })

  test(`${kind}: a command that fails for good uses up its number`, () => {
    const groups = [at(1, [{ memory: 2000 }]), at(2, [HALTING], 0, { room: 1999 }), at(3, [{}])]
    assert.is(new Pair().run(...groups), 'exceeded:memory | exceeded:growth | applied')
  })

  test(`${kind}: a write does not pass a read that was behind a halt`, () => {
    const pair = new Pair()
    const [read, write] = [at(2, [READ]), at(3, [{}])]
    assert.is(pair.run(at(1, [HALTING]), read), 'deferred | deferred')
    assert.is(pair.run(at(1, [HALTING], 0, { growth: 2000 }), write), 'applied | deferred')
    assert.is(pair.run(read, write), 'applied | applied')
  })

  test(`${kind}: an abandoned command never runs, even if the group that abandoned it has halted`, () => {
    const pair = new Pair()
    pair.run(at(2, [HALTING], 1), at(1, [{ name: 'a' }]), at(3, [{ name: 'c' }], 2), at(2, [{ name: 'b' }]))
    assert.equal(pair.machine.applied, ['c'])
  })

  test(`${kind}: all replicas halt before a measured read that does not fit, unless it never would`, () => {
    const pair = new Pair()
    const read = { reads: true, isMeasured: true, reply: 600 }
    assert.is(pair.run(at(1, [read, {}, read, {}])), 'applied applied deferred deferred')
    assert.is(pair.run(at(3, [read, { ...read, reply: 1001 }, {}])), 'applied exceeded:reply applied')
  })
}

test('a duplicate gets the results that the session kept, reads again, and goes on after the halt', () => {
  const pair = new Pair()
  const needs = [{}, READ, HALTING]
  assert.is(pair.run(inSession(1, needs)), 'applied applied deferred')
  assert.is(pair.run(inSession(1, needs, 0, { growth: 2000 })), 'kept applied applied')
  assert.is(pair.run(inSession(1, needs)), 'kept applied kept')
})

test('an automatic session that is not open runs nothing, and does not reopen', () => {
  const session = new Uint8Array(OPENED_NAME_BYTES)
  const group = groupOf([READ, {}], { stream: 'session' }, { session, first: 1, acknowledged: 0 })
  assert.is(new Pair().run(group, group), 'expired expired | expired expired')
})

test('outside a stream, a session only deduplicates', () => {
  const second = groupOf([{}], {}, from(2))
  assert.is(new Pair().run(groupOf([HALTING], {}, from(1)), second, second), 'deferred | applied | kept')
})

test.run()

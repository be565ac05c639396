import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { PreparedGroup } from '../../../../../src/consensus/execution/prepare-group.ts'
import { ANY_REQUESTER } from '../../../../../src/consensus/node/base/requests.ts'
import { Entry, OpenStream } from '../../../../../src/consensus/node/clients/writes/groups/entry.ts'
import { WorkShares } from '../../../../../src/consensus/node/clients/writes/groups/work-shares.ts'
import { testBudget } from '../../../../support/clusters/test-budget.ts'

const test = suite('the shares of work')

const MAX_WORK = 325e6
const HALT = { reason: 'work', needed: 0 } as const

function setUp(maxWork = MAX_WORK) {
  const [shares, budget] = [new WorkShares(), testBudget()]
  const connected = () => new Entry([], null, 0, { ...ANY_REQUESTER, account: budget.open() })
  const reserve = (entry: Entry, count = 6, writeCommands = count) =>
    shares.reserve(entry, { count, writeCommands } as PreparedGroup, 100, maxWork)
  /** Returns this many groups in flight, each of its own connection. */
  const burst = (count: number) => Array.from({ length: count }, connected).filter((entry) => reserve(entry) > 0)
  return { shares, connected, reserve, burst }
}

test('a lone group gets the maximum, and a burst little more together', () => {
  const { shares, burst } = setUp()
  const entries = burst(100)
  const works = entries.map(({ trialWork }) => trialWork)
  assert.is(works[0], MAX_WORK)
  assert.ok(works.reduce((sum, work) => sum + work) < 2 * MAX_WORK)
  assert.ok(Math.min(...works) >= 1e6, 'each write may be as costly as a light request')
  for (const entry of entries) shares.release(entry, undefined)
  assert.is(shares.spareWork, 0)
})

test('under a steady load, each group gets an equal part', () => {
  const { shares, connected, reserve, burst } = setUp()
  const entries = burst(50)
  for (let round = 0; round < 2000; round++) {
    shares.release(entries.shift() as Entry, undefined)
    entries.push(connected())
    reserve(entries.at(-1) as Entry)
  }
  for (const { trialWork } of entries) assert.ok(trialWork > MAX_WORK / 50 && trialWork < MAX_WORK / 20, `${trialWork}`)
})

test('reads, embedded calls and the groups of a lone stream keep the maximum', () => {
  const { shares, connected, reserve, burst } = setUp()
  const stream = new OpenStream('s')
  for (let i = 0; i < 100; i++) assert.is(reserve(Object.assign(connected(), { stream })), MAX_WORK)
  assert.is(shares.spareWork, MAX_WORK)
  burst(100)
  assert.is(reserve(connected(), 6, 0), MAX_WORK)
  assert.is(reserve(new Entry([], null, 0, ANY_REQUESTER)), MAX_WORK)
})

for (const maxWork of [1e6, MAX_WORK, 10e9]) {
  for (const count of [1, 6]) {
    test(`with a limit of ${maxWork / 1e6} ms, a group of ${count} that keeps halting is soon expensive`, () => {
      const { shares, connected, reserve, burst } = setUp(maxWork)
      burst(100)
      const entry = connected()
      for (let attempts = 1; !entry.isExpensive; attempts++) {
        assert.ok(attempts <= 4 && shares.admits(entry))
        reserve(entry, count)
        shares.release(entry, HALT)
      }
      assert.equal([reserve(entry, count), shares.retrialWork], [maxWork, 0])
    })
  }
}

test('retrials wait for each other, expensive groups too, but neither kind for the other', () => {
  const { shares, reserve, burst } = setUp()
  const entries = burst(100)
  for (const entry of entries) shares.release(entry, HALT)
  const admitted = entries.filter((entry) => shares.admits(entry) && reserve(entry) > 0)
  assert.is(admitted.filter(({ isExpensive }) => isExpensive).length, 1)
  assert.ok(admitted.length > 3 && shares.retrialWork < 0.75 * MAX_WORK)
  const [expensive, modest] = [entries[1], entries[99]] as [Entry, Entry]
  assert.equal([shares.admits(expensive), shares.admits(modest)], [false, false])
  for (const entry of admitted.slice(1)) shares.release(entry, undefined)
  assert.equal([shares.admits(expensive), shares.admits(modest)], [false, true])
})

test.run()

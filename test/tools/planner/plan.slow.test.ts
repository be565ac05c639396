import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { cloudTable } from '../../../src/cli/tools/plan.ts'
import { forwardingTarget } from '../../../src/tools/planner/forwarding.ts'
import { type PlanOptions, planOf } from '../../../src/tools/planner/plan.ts'
import { positionsOf, regionTable } from '../../../src/tools/planner/regions.ts'
import { lowerBounds } from '../../../src/tools/planner/sites.ts'
import { World } from '../../../src/tools/planner/world.ts'

const test = suite('disks and forwarding in the planner')

const AWS = cloudTable('aws')

/** Ireland, Virginia and Tokyo. Virginia is 70.5 ms from Ireland, and 152.4 ms from Tokyo. */
const SITES = positionsOf(AWS, ['eu-west-1', 'us-east-1', 'ap-northeast-1'])

const planWith = (options: Partial<PlanOptions>) =>
  planOf(SITES, { table: AWS, clients: SITES, by: 'mean', flushMs: 0, ...options })

function assertNear(actual: readonly number[], expected: readonly number[], withinMs: number): void {
  const isNear = expected.every((ms, i) => Math.abs((actual[i] as number) - ms) <= withinMs)
  assert.ok(isNear, `${actual}, not ${expected}`)
}

test('a write waits for the disk twice if the wide quorum is far away, and otherwise once', async () => {
  const roundTripMs = [
    [0, 20, 20],
    [20, 0, 20],
    [20, 20, 0],
  ]
  const triangle = regionTable({ regions: ['a', 'b', 'c'], roundTripMs })
  for (const [table, sites, expected] of [
    // These include the client's round trip within its region.
    [AWS, SITES, [74.61, 74.76, 156.5]],
    [triangle, [0, 1, 2], [22, 22, 22]],
  ] as const) {
    const options = { table, clients: sites, by: 'mean', flushMs: 2 } as const
    const bounds = lowerBounds(options, sites).map(({ ms }) => ms)
    assertNear(bounds, expected, 0.01)
    // The disks are mostly idle, so the median write does not wait for an earlier one.
    assertNear((await planOf(sites, options)).medians, expected, 0.1)
  }
})

test('a disk writes one group at a time', () => {
  const world = new World({ roundTripMs: [[0]], flushMs: 10 })
  const times: number[] = []
  for (const atMs of [0, 1, 9, 25]) world.after(atMs, () => world.flush(0, () => times.push(world.nowMs)))
  world.run(100)
  assert.equal(times, [10, 20, 20, 35])
})

test('a contended key takes a round trip to the best member, and one from there to its nearest majority', async () => {
  const [on, off] = [await planWith({}), await planWith({ forwarding: false })]
  const contended = ({ clients }: typeof on) => clients.map(({ writes }) => writes.at(-1)?.acknowledged.median ?? 0)
  assert.equal([on.forwardsTo, off.forwardsTo], ['us-east-1', null])
  assertNear(contended(on), [141, 70.5, 222.9], 0.5)
  assert.ok((contended(off)[1] as number) > 1.5 * 70.5, `${contended(off)}`)
  assert.equal(on.medians, off.medians)
})

test('nothing is forwarded on a LAN, or if all clients use one replica', () => {
  const worldOf = (ms: number) =>
    new World({ roundTripMs: [0, 1, 2].map((a) => [0, 1, 2].map((b) => ms * Math.abs(a - b))), flushMs: 0 })
  assert.is(forwardingTarget(worldOf(20), [0, 1, 2]), 1)
  assert.is(forwardingTarget(worldOf(19.9), [0, 1, 2]), null)
  assert.is(forwardingTarget(worldOf(20), [0, 0]), null)
})

test.run()

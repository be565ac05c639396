import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { positionsOf, type RegionTable, regionTable } from '../../../src/tools/planner/regions.ts'
import { bestSites } from '../../../src/tools/planner/sites.ts'
import { Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { reduced } from '../../support/volumes.ts'

const test = suite('the search for sites')

function randomTable(random: Random, count: number): RegionTable {
  const places = Array.from({ length: count }, () => [300 * random.next(), 300 * random.next()] as const)
  const roundTripMs = places.map(([x, y]) => places.map(([a, b]) => Math.hypot(x - a, y - b)))
  return regionTable({ regions: places.map((_, i) => `r${i}`), roundTripMs })
}

/** The time of each client, worked out without the code under test: for five replicas, whose fast quorum is three. */
function timesOf({ roundTripMs }: RegionTable, sites: readonly number[], clients: readonly number[]): number[] {
  const trip = (from: number, to: number) => roundTripMs[from]?.[to] as number
  const quorum = (site: number) => sites.map((to) => trip(site, to)).sort((a, b) => a - b)[2] as number
  return clients.map((client) => Math.min(...sites.map((site) => trip(client, site) + quorum(site))))
}

const REGIONS = 12

function choicesOfFive(count: number): number[][] {
  const all = Array.from({ length: 2 ** count }, (_, bits) =>
    Array.from({ length: count }, (_, i) => i).filter((i) => (bits >> i) & 1),
  )
  return all.filter(({ length }) => length === 5)
}

for (const [by, judge] of [
  ['mean', (times: number[]) => times.reduce((sum, ms) => sum + ms, 0) / times.length],
  ['worst', (times: number[]) => Math.max(...times)],
] as const) {
  test(`no choice is more than 1 % better than the best one, by ${by}`, () => {
    const random = new Random(1)
    for (let i = 0; i < reduced(20, 3); i++) {
      const table = randomTable(random, REGIONS)
      const clients = [0, 3, 4, 8, 11].slice(0, 1 + random.below(5))
      const [best] = bestSites({ table, clients, replicas: 5, by, flushMs: 0 }, 3)
      const min = Math.min(...choicesOfFive(REGIONS).map((sites) => judge(timesOf(table, sites, clients))))
      const found = judge(timesOf(table, best as number[], clients))
      assert.ok(found <= 1.01 * min + 1e-9, `${found} and ${min}`)
    }
  })
}

test('of equal choices, the one that is best while a replica is down comes first', () => {
  const roundTripMs = [
    [0, 10, 200, 30],
    [10, 0, 200, 30],
    [200, 200, 0, 200],
    [30, 30, 200, 0],
  ]
  const table = regionTable({ regions: ['a', 'b', 'far', 'near'], roundTripMs })
  assert.equal(bestSites({ table, clients: [0, 1], replicas: 3, by: 'mean', flushMs: 0 }, 2), [
    [0, 1, 3],
    [0, 1, 2],
  ])
})

test('a round trip is the same from both ends', () => {
  const table = regionTable({
    regions: ['a', 'b'],
    roundTripMs: [
      [0, 10],
      [12, 0],
    ],
  })
  assert.equal(table.roundTripMs, [
    [0, 11],
    [11, 0],
  ])
})

const ROW = [0, 1]
const NONE = [0, 0]
const BAD = [
  [{}, /^"regions" is not an array of names without commas$/],
  [{ regions: ['a', ''], roundTripMs: [ROW, ROW] }, /^"regions" is not an array of names without commas$/],
  [{ regions: ['a', 'a'], roundTripMs: [ROW, ROW] }, /^region a occurs twice$/],
  [{ regions: ['a', ' '], roundTripMs: [ROW, ROW] }, /^"regions" is not an array of names without commas$/],
  [{ regions: ['\u00e3', 'a\u0303 '], roundTripMs: [ROW, ROW] }, /^region \u00e3 occurs twice$/],
  [{ regions: ['a', 'b'], roundTripMs: [NONE, NONE] }, /^a to b is 0 in both directions/],
  [{ regions: ['a', 'b'], roundTripMs: [[1, 0], ROW] }, /^a to b is 0 in both directions/],
  [{ regions: ['a', 'b'], roundTripMs: [ROW] }, /^"roundTripMs" is not an array of 2 rows, one for each region$/],
  [{ regions: ['a', 'b'], roundTripMs: [ROW, [0]] }, /^the row of b in "roundTripMs" is not an array of 2 numbers$/],
  [
    { regions: ['a', 'b'], roundTripMs: [ROW, [-1, 0]] },
    /^b to a is -1: a round trip must be a number from 0 to 1000, in ms$/,
  ],
  [{ regions: ['a', 'b'], roundTripMs: [ROW, [0, null]] }, /^b to b is null: a round trip must be /],
] as const

for (const [value, why] of BAD) {
  test(`refuses ${JSON.stringify(value)}`, () => throws(() => regionTable(value), ['configuration', why]))
}

test('a name is found however its accents are encoded, and with spaces around it', () => {
  const forms = ['S\u00e3o Paulo', 'Sa\u0303o Paulo', ' S\u00e3o Paulo', 'S\u00e3o\u00a0Paulo\u00a0']
  for (const written of forms) {
    const table = regionTable({ regions: ['a', written], roundTripMs: [ROW, ROW] })
    for (const asked of forms) assert.equal(positionsOf(table, [asked]), [1])
    throws(() => positionsOf(table, forms), ['configuration', /is named twice$/])
  }
})

test('an unknown region is refused with the nearest names, and one that is named twice', () => {
  const regions = ['us-east-1', 'us-west-1', 'eu-west-1', 'sa-east-1']
  const table = { ...randomTable(new Random(1), 4), regions }
  assert.equal(positionsOf(table, ['eu-west-1', 'us-east-1']), [2, 0])
  const unknown = /^unknown region US-east1; the closest names are us-east-1, us-west-1, sa-east-1$/
  throws(() => positionsOf(table, ['US-east1']), ['configuration', unknown])
  throws(() => positionsOf(table, ['us-east-1', 'us-east-1']), ['configuration', /^region us-east-1 is named twice$/])
})

test('a table with too few regions is refused', () => {
  const search = () =>
    bestSites({ table: randomTable(new Random(1), 4), clients: [0], replicas: 5, by: 'mean', flushMs: 0 }, 1)
  throws(search, ['configuration', /^5 replicas need 5 regions, but the table has 4$/])
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { endlessConflicts } from '../../../bench/regions/endless-conflicts.ts'
import { EXPERIMENTS, repeat } from '../../../bench/regions/paper-latencies.ts'
import { CLOUDS } from '../../../src/cli/definitions/commands.ts'
import { cloudTable } from '../../../src/cli/tools/plan.ts'
import { WINDOW } from '../../../src/consensus/node/clients/writes/batches/pacer.ts'
import { loadEngine } from '../../../src/core/engine/load.ts'
import { Epaxos } from '../../../src/tools/planner/epaxos.ts'
import { measure } from '../../../src/tools/planner/load.ts'
import { planOf } from '../../../src/tools/planner/plan.ts'
import { type RegionTable, regionTable } from '../../../src/tools/planner/regions.ts'
import { lowerBounds } from '../../../src/tools/planner/sites.ts'
import { World } from '../../../src/tools/planner/world.ts'
import { Random } from '../../support/random.ts'

const test = suite('latencies between regions')

/** Choices of sites that are simulated, of each cloud and number of replicas. */
const CHOICES = 8

function someSites({ regions }: RegionTable, count: number, random: Random): number[] {
  const left = [...regions.keys()]
  return Array.from({ length: count }, () => left.splice(random.below(left.length), 1)[0] as number)
}

function tripsOf({ roundTripMs }: RegionTable, sites: readonly number[]): number[][] {
  return sites.map((from) => sites.map((to) => roundTripMs[from]?.[to] as number))
}

for (const replicas of [3, 5]) {
  test(`without conflicts, ${replicas} sites are within 5 % of a round trip to the nearest majority`, async () => {
    const engines = await Promise.all(Array.from({ length: replicas }, () => loadEngine({ replicas })))
    const random = new Random(replicas)
    for (const cloud of CLOUDS) {
      const table = cloudTable(cloud)
      for (let i = 0; i < CHOICES; i++) {
        const sites = someSites(table, replicas, random)
        const roundTripMs = tripsOf(table, sites)
        const world = new World({ roundTripMs, flushMs: 0 })
        const places = sites.map((_, site) => ({ site, roundTripToSiteMs: 0 }))
        const latencies = measure(world, new Epaxos(world, engines), { locations: places, clients: 2, conflicts: 0 })
        for (const [site, { committed, acknowledged }] of latencies.entries()) {
          const others = roundTripMs[site]?.filter((_, to) => to !== site).sort((a, b) => a - b) as number[]
          const minMs = others[(replicas - 1) / 2 - 1] as number
          const where = `${cloud} ${sites.map((position) => table.regions[position])}, ${site}: ${minMs}`
          for (const { median, p99 } of [committed, acknowledged]) {
            assert.ok(median >= minMs - 0.1 && p99 <= 1.05 * minMs, `${where}, not ${median}, ${p99}`)
          }
        }
      }
    }
  })
}

test('the simulation agrees with the formula of the search, also while a replica is down', async () => {
  const table = cloudTable('aws')
  const clients = [...table.regions.keys()]
  const sites = someSites(table, 5, new Random(1))
  const plan = await planOf(sites, { table, clients, by: 'mean', flushMs: 0 })
  const isNear = (medians: readonly number[], down: number | null) => {
    for (const [i, { ms }] of lowerBounds({ table, clients, flushMs: 0 }, sites, down).entries()) {
      assert.ok(Math.abs((medians[i] as number) - ms) <= 0.1, `${table.regions[i]}, ${down} down: ${medians[i]}, ${ms}`)
    }
  }
  isNear(plan.medians, null)
  for (const [down, { medians }] of plan.down.entries()) isNear(medians, down)
})

test('the simulation and the formula both take the slow path where the fast quorum is far away', async () => {
  const sites = [0, 1, 2, 3, 4, 5, 6]
  const roundTripMs = sites.map((from) => sites.map((to) => (from === to ? 0 : from < 4 === to < 4 ? 2 : 62)))
  const engines = await Promise.all(sites.map(() => loadEngine({ replicas: sites.length })))
  const world = new World({ roundTripMs, flushMs: 0 })
  const load = { locations: [{ site: 0, roundTripToSiteMs: 0 }], clients: 1, conflicts: 0 }
  const [simulated] = measure(world, new Epaxos(world, engines), load)
  const table = regionTable({ regions: sites.map(String), roundTripMs })
  assert.equal(lowerBounds({ table, clients: [0], flushMs: 0 }, sites), [{ site: 0, ms: 4 }])
  assert.is(Math.round(simulated?.acknowledged.p99 as number), 4)
})

test('two runs give the same results', async () => {
  const options = { table: cloudTable('gcp'), clients: [3, 8, 11], by: 'worst', flushMs: 0.5 } as const
  assert.equal(await planOf([0, 5, 11], options), await planOf([0, 5, 11], options))
})

/** In the paper two rows differ by so much for the same link: 78 and 85 ms. */
const DRIFT = 0.12

for (const experiment of EXPERIMENTS) {
  const { sites, series } = experiment
  test(`the medians of the paper come out for ${sites.length} sites, except where a rule is another one`, async () => {
    for (const one of series) {
      // Of three replicas the paper asks one.
      if (sites.length === 3 && one.run === 'EPaxos') continue
      const { here, hasty } = await repeat(experiment, one)
      for (const [site, { median }] of (hasty ?? here).entries()) {
        const published = Number.parseInt(one.paper[site] as string, 10)
        const isNear = Math.abs(median - published) <= DRIFT * published
        assert.ok(isNear, `${one.what}, ${sites[site]}: ${median}, not ${published}`)
      }
    }
  })
}

test('conflicts without an end hold up no write for long: p99 is below 5 medians, and does not grow', async () => {
  for (const { roundTripMs } of EXPERIMENTS) {
    const rows = await endlessConflicts(roundTripMs, WINDOW, 6)
    const [first, last] = [rows[0], rows.at(-1)].map((row) => Number(row?.medianMs)) as [number, number]
    assert.ok(first > 0 && last < 1.5 * first, `${first} ms, then ${last} ms`)
    for (const { medianMs, p99Ms } of rows) assert.ok(Number(p99Ms) < 5 * Number(medianMs), `${medianMs}, ${p99Ms} ms`)
  }
})

test.run()

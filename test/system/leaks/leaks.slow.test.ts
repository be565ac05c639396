/** Repeats each row of `recurring.ts` against real replicas, and requires every measure of `level.ts` to be level. */
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { HANG_MS } from '../../support/until.ts'
import { rounds, volume } from '../../support/volumes.ts'
import { Cluster, type ClusterOptions } from './cluster.ts'
import { DETECTED, growthOf, MEASURES, type Measure, runUntilLevel, type Sample, TOLERANCES } from './level.ts'
import { CLUSTERS, type ClusterName, LONG, RECURRING, type Recurring } from './recurring.ts'

const leaks = sideBySide('leaks')
const test = requiring(leaks, '/proc')

let next = 0

/** Tries again after a failure: when the machine stalls, a replica closes its connections and refuses requests. */
async function repeatOnce(cluster: Cluster, row: Recurring): Promise<void> {
  let deadlineMs: number | undefined
  for (;;) {
    try {
      return await row.repeat(cluster, next++)
    } catch (cause) {
      deadlineMs ??= performance.now() + HANG_MS
      if (performance.now() > deadlineMs) throw new Error(`${row.name} failed: ${(cause as Error).message}`, { cause })
      await Promise.all([cluster.call('ready'), pause(100)])
    }
  }
}

async function repeat(cluster: Cluster, row: Recurring, count: number): Promise<void> {
  let left = count
  const lane = async () => {
    while (left-- > 0) await repeatOnce(cluster, row)
  }
  await Promise.all(Array.from({ length: row.lanes ?? 1 }, lane))
  volume('repetitions in the check for leaks', count)
}

type Counted = Recurring & { readonly count: number }

async function round(cluster: Cluster, rows: readonly Counted[]): Promise<Sample> {
  for (const row of rows) await repeat(cluster, row, row.count)
  for (const row of rows) await row.expired?.(cluster)
  return await cluster.call('sample')
}

async function fillCache(cluster: Cluster, row: Recurring): Promise<void> {
  if (row.bound === undefined) return
  const before = await cluster.call('sample')
  const after = await round(cluster, [{ ...row, count: row.bound.count }])
  const bytes = after.heap + after.buffers - before.heap - before.buffers
  assert.ok(bytes <= row.bound.bytes, `${row.name} has added ${bytes} bytes, above its bound of ${row.bound.bytes}`)
}

/** Finds the row that leaks, by a round of each alone. */
async function growthByRow(cluster: Cluster, rows: readonly Counted[], measures: readonly Measure[]): Promise<string> {
  const lines: string[] = []
  for (const row of rows) {
    const samples = [await cluster.call('sample'), await round(cluster, [row])]
    lines.push(`${row.name}, ${row.count} times: ${growthOf(samples, measures)}`)
  }
  return lines.join('\n')
}

async function withCluster(options: ClusterOptions, body: (cluster: Cluster) => Promise<void>): Promise<void> {
  const cluster = await Cluster.open(options)
  await body(cluster).finally(() => cluster.close())
}

const LONG_VOLUME = 20

const NAMES = Object.keys(CLUSTERS) as ClusterName[]

for (const name of NAMES.filter((name) => !LONG.includes(name) || rounds(1) >= LONG_VOLUME)) {
  const rows = RECURRING.filter(({ counts }) => name in counts).map((row) => ({
    ...row,
    count: rounds(row.counts[name] as number),
  }))
  test(`${name}: every measure is level`, () =>
    withCluster(CLUSTERS[name], async (cluster) => {
      for (const row of rows) await fillCache(cluster, row)
      const buffers = rows.reduce((sum, { stepBytes = 0 }) => sum + stepBytes, TOLERANCES.buffers)
      const { samples, leaking } = await runUntilLevel(() => round(cluster, rows), { ...TOLERANCES, buffers })
      if (leaking.length === 0) return
      assert.unreachable(`not level: ${growthOf(samples, leaking)}\n${await growthByRow(cluster, rows, leaking)}`)
    }))
}

test('canary: each measure detects the smallest leak that is claimed for it', () =>
  withCluster({}, async (cluster) => {
    const { samples, leaking } = await runUntilLevel(async () => {
      await cluster.call('leak', DETECTED)
      return await cluster.call('sample')
    })
    assert.equal(leaking, MEASURES, growthOf(samples, MEASURES))
  }))

leaks.run()

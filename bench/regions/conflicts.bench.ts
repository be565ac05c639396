/**
 * Latency under conflicts across regions, as a multiple of an ideal leader's. The replicas run in virtual time, so the
 * figures do not depend on the machine. `CASES=REGEXP` selects cases by their label, and `SEED=N` draws other requests.
 * `CHART=1` redraws the chart of docs/benchmarks.md from the selected cases.
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Comparison, compareWithLeader, KEYS, type Workload } from '../../test/support/sites/conflicts.ts'
import { FIVE_SITES_MS } from '../../test/support/sites/sites.ts'
import { sized } from '../harness/part.ts'
import { ROOT } from '../harness/result.ts'
import { cellText } from '../harness/table.ts'
import { type Chart, drawChart, type Series } from '../report/chart.ts'

const { CASES = sized('', '3 sites 300/s hot2 '), SEED = '1', CHART } = process.env
const NAMES = Object.keys(KEYS) as (keyof typeof KEYS)[]
const FIRST_MS = 5000

const VARIANTS = {
  writes: {},
  reads: { reads: 0.5 },
  shared: { isShared: true },
  // This covers one whole cycle of full forwarding: it ends, and starts again.
  long: { durationMs: FIRST_MS + 33_000 },
} satisfies Record<string, Partial<Workload>>

const text = ({ mean, p99, failed }: Comparison) => `mean ${mean.toFixed(2)}  p99 ${p99.toFixed(2)}  failed ${failed}`

/** Prints the figures of a case, and returns its mean; null if it is not selected. */
async function measure(sites: number, rate: number, name: keyof typeof KEYS, variant: keyof typeof VARIANTS) {
  const label = `${sites} sites ${rate}/s ${name} ${variant}`
  if (!new RegExp(CASES).test(label)) return null
  const roundTripMs = FIVE_SITES_MS.slice(0, sites).map((row) => row.slice(0, sites))
  const workload = { keys: KEYS[name], rate, durationMs: FIRST_MS + 4000, seed: Number(SEED), ...VARIANTS[variant] }
  const compare = await compareWithLeader(roundTripMs, workload)
  console.log(`${label.padEnd(31)}${text(compare(FIRST_MS))} | in the first 5 s: ${text(compare(0, FIRST_MS))}`)
  return compare(FIRST_MS).mean
}

const series: Series[] = []
for (const sites of [3, 5]) {
  for (const rate of [300, 3000]) {
    const points: [number, number | null][] = []
    for (const [at, name] of NAMES.entries()) points.push([at, await measure(sites, rate, name, 'writes')])
    if (points.every(([, mean]) => mean === null)) continue
    series.push({ name: `${sites} sites, ${cellText(rate)} writes/s`, isDotted: true, points })
  }
}
if (CHART === '1') {
  const chart: Chart = {
    title: 'Mean write latency under conflicts; above 1, a leader wins',
    x: { label: 'workload', names: NAMES },
    y: { label: '× ideal leader' },
    series: [...series, { name: 'ideal leader', points: NAMES.map((_, at) => [at, 1]) }],
  }
  writeFileSync(join(ROOT, 'docs', 'conflicts.svg'), `${drawChart(chart, 640)}\n`)
}
for (const variant of ['reads', 'shared'] as const) {
  for (const name of ['hot2', 'zipf.99', 'window'] as const) await measure(5, 300, name, variant)
}
await measure(5, 300, 'window', 'long')
await measure(5, 3000, 'zipf.99', 'long')

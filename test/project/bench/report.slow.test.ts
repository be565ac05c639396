import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findHalfLoad } from '../../../bench/cluster/open-loop.ts'
import { edgesOf } from '../../../bench/components/engine-work.ts'
import { median, type PartResult, type Row } from '../../../bench/harness/result.ts'
import { tableLines, words } from '../../../bench/harness/table.ts'
import { longestGap } from '../../../bench/regions/loads.ts'
import { briefSummary } from '../../../bench/report/brief-summary.ts'
import { drawChart, scaleOf, shown } from '../../../bench/report/chart.ts'
import { reportPage } from '../../../bench/report/page.ts'
import { drawRegions } from '../../../bench/report/regions-chart.ts'
import { quantile } from '../../../src/tools/planner/quantile.ts'

const test = suite('the report of the benchmarks')

const result: PartResult = {
  part: 'core',
  command: 'npm run bench -- core',
  size: 'full',
  startedAt: '2026-01-02T03:04:05.678Z',
  seconds: 7,
  machine: { cpu: 'A <fast> one', cores: 2, memoryGiB: 24, system: 'Linux 6.1' },
  versions: { epaxos: '1.2.3', commit: 'abc', node: '20.0.0' },
  tables: { core: [{ a: '</script>', nsPerKey: 5 }] },
  notes: ['It is so, because'],
}

const rates = [1, 2].map((n) => ({ case: 'base', offeredPerSecond: n, p50Ms: n, p99Ms: n, p999Ms: n }))
const cluster: PartResult = { ...result, part: 'cluster', tables: { rates } }

test('the page embeds the data and makes no requests', () => {
  const page = reportPage([result, cluster])
  const [, data = ''] = /<script type="application\/json" id="data">(.*?)<\/script>/s.exec(page) ?? []
  assert.equal(JSON.parse(data), [result, cluster])
  assert.equal(page.match(/\b(src|href|url|import)\b\s*[=(]/g), null)
  assert.equal(new Set(page.match(/https?:[^"\s]+/g)), new Set(['http://www.w3.org/2000/svg']))
  assert.match(page, '<li>It is so, because</li>')
  assert.match(page, 'A &lt;fast&gt; one')
  assert.match(page, '<td class="text">&lt;/script&gt;</td><td>5</td>')
})

test('points of a chart lie where their values are, and a null interrupts the line', () => {
  const svg = drawChart({
    title: 'a',
    x: { label: 'x' },
    y: { label: 'ms', log: true },
    marks: [{ x: 5, text: 'killed' }],
    series: [
      {
        name: 'p99',
        points: [
          [0, 1],
          [5, null],
          [10, 1000],
        ],
      },
    ],
  })
  const [, path = ''] = /<path d="([^"]+)"/.exec(svg) ?? []
  const places = [...path.matchAll(/M([\d.]+) ([\d.]+)/g)].map(([, x, y]) => [Number(x), Number(y)])
  assert.is(places.length, 2)
  const [[left = 0, low = 0] = [], [right = 0, high = 0] = []] = places
  assert.ok(left < right && low > high, path)
  const [, mark] = /class="mark" x1="([\d.]+)"/.exec(svg) ?? []
  assert.is(Number(mark), (left + right) / 2)
  assert.match(svg, '<title>p99: 1000 ms at 10 x</title>')
})

test('the latency bars of the regions share one scale, and the pauses have their own', () => {
  const svg = drawRegions({
    latencies: [
      { system: 'epaxos', keys: 'own', site: 'A', p50Ms: 20 },
      { system: 'etcd', keys: 'own', site: 'A', p50Ms: 100 },
      { system: 'epaxos', keys: 'contended', site: 'A', p50Ms: 200 },
    ],
    pauses: [
      { system: 'epaxos', frozen: 'A', pauseMs: 200 },
      { system: 'etcd', frozen: 'A', pauseMs: 2000 },
    ],
  })
  const bars = [...svg.matchAll(/class="(s\d)"[^>]* width="(\d+)"[^>]*\/><text[^>]*>([\d,]+) ms/g)]
  assert.equal(
    bars.map((bar) => bar.slice(1).join(' ')),
    ['s0 13 20', 's1 65 100', 's0 130 200', 's0 13 200', 's1 130 2,000'],
  )
})

test('a pause counts from the failure, and until the end if no write follows', () => {
  assert.equal([longestGap([1, 17, 18], 10, 20), longestGap([11, 12, 50], 10, 20), longestGap([], 10, 20)], [7, 8, 10])
})

test('axes have round numbers around the values', () => {
  const ticks = (log: boolean, ...values: number[]) =>
    scaleOf({ label: '', log }, values, 0, 100).ticks.map(({ text }) => text)
  assert.equal(ticks(false, 3, 211_000), ['0', '50k', '100k', '150k', '200k', '250k'])
  assert.equal([ticks(false, 0).at(-1), ticks(true)], ['1', ['1', '2']])
  assert.equal(ticks(true, 0.4, 900), ['0.1', '1', '10', '100', '1000'])
  assert.equal(ticks(true, 3, 40), ['2', '5', '10', '20', '50'])
  assert.equal(ticks(true, 5), ['5', '10'])
  assert.equal([shown(0.12345), shown(9999), shown(1.234e6)], ['0.123', '10000', '1.23M'])
  assert.equal(['p999Ms', 'cpuMicrosPerCommand', 'readsPercent'].map(words), [
    'p99.9 ms',
    'CPU µs per command',
    'reads %',
  ])
})

test('a table has units in its headings, aligns numbers right, and shows a dash for a missing figure', () => {
  const rows = [
    { load: 'low', mbPerSecond: 0.0125, 'peak, MiB': null },
    { load: 'saturation', mbPerSecond: 120_000, 'peak, MiB': 7 },
  ]
  assert.equal(tableLines(rows), [
    'load           MB/s  peak, MiB',
    '----------  -------  ---------',
    'low          0.0125          –',
    'saturation  120,000          7',
  ])
})

test('half load is half of the last rate before commands queue, fall behind or fail', async () => {
  const halfLoad = (overloadedAt: number, overload: Row) =>
    findHalfLoad(async (rate) => {
      assert.ok(rate <= overloadedAt, 'the search continues after an overload')
      return { commandsPerSecond: rate, p50Ms: 2 + rate / 1000, failed: 0, ...(rate === overloadedAt && overload) }
    })
  assert.is(await halfLoad(4000, { p50Ms: 7 }), 1000)
  assert.is(await halfLoad(2000, { commandsPerSecond: 1800 }), 500)
  assert.is(await halfLoad(1000, { failed: 1 }), 250)
  assert.is(await halfLoad(125, { commandsPerSecond: 0, p50Ms: null }), 62.5)
})

test('the summary of the default run says if the fixed rate was not sustained', () => {
  const atFixedRate = (change: Row) => {
    const row = { commandsPerSecond: 990, p50Ms: 4, p99Ms: 9, failed: 0 }
    const tables = { durableWrites: [row, row, row, { ...row, ...change }] }
    const lines = briefSummary([
      { ...cluster, tables },
      { ...result, part: 'engine' },
    ])
    return lines[2]?.split(': ')[1]
  }
  assert.equal([{}, { commandsPerSecond: 700 }, { failed: 3 }, { commandsPerSecond: 0 }].map(atFixedRate), [
    'median 4 ms, p99 9 ms.',
    'not sustained, 700 durable writes/s, median 4 ms, p99 9 ms.',
    'not sustained, 990 durable writes/s, median 4 ms, p99 9 ms, 3 failed.',
    'not sustained, 0 durable writes/s, none completed.',
  ])
})

test('a quantile is one of the values, in numeric order, and leaves them unsorted', () => {
  const values = [30, 4, 200, 1]
  assert.equal(
    [0, 0.25, 0.5, 0.99, 1].map((share) => quantile(values, share)),
    [1, 4, 30, 200, 200],
  )
  assert.equal(values, [30, 4, 200, 1])
  assert.ok(Number.isNaN(quantile([], 0.5)))
})

test('the median is the middle one, and the edges are those to the last instance of each row', () => {
  assert.equal([median([3, 1, 200]), median([])], [3, null])
  const key = (...keys: number[]) => Uint32Array.of(keys.length, ...keys.flatMap((k) => [k, 0]))
  // Replicas 0, 1, 2, 0: the last one has an edge to each row.
  assert.is(edgesOf([key(7), key(7), key(7), key(7)]), 0 + 1 + 2 + 3)
  assert.is(edgesOf([key(1), key(2), key(3), key(1, 2, 9)]), 2)
  // In a component of three, each has an edge to the two others; in the next one, to its own row, too.
  assert.is(
    edgesOf(
      Array.from({ length: 6 }, () => key(7)),
      3,
    ),
    3 * 2 + 3 * 3,
  )
})

test.run()

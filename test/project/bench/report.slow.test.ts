import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findHalfLoad } from '../../../bench/cluster/open-loop.ts'
import { edgesOf } from '../../../bench/components/engine-work.ts'
import { median, type PartResult, type Row, savedResults } from '../../../bench/harness/result.ts'
import { tableLines, words } from '../../../bench/harness/table.ts'
import { longestGap } from '../../../bench/regions/loads.ts'
import { briefSummary } from '../../../bench/report/brief-summary.ts'
import { drawChart } from '../../../bench/report/chart.ts'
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
  // `url(#…)` names an element of the page itself.
  assert.equal(page.match(/\b(src|href|url|import)\b\s*[=(](?!#)/g), null)
  assert.equal(
    new Set(page.match(/https?:[^"\s]+/g)),
    new Set(['http://www.w3.org/2000/svg', 'http://www.w3.org/1999/xlink']),
  )
  assert.match(page, '<li>It is so, because</li>')
  assert.match(page, 'A &lt;fast&gt; one')
  assert.match(page, '<td class="text">&lt;/script&gt;</td><td>5</td>')
})

test('points of a chart lie where their values are, and a null or a 0 interrupts a logarithmic line', () => {
  for (const gap of [null, 0]) {
    const points = [1, 10, gap, 100, 1000].map((ms, i) => [i, ms] as const)
    const marks = [{ x: 8, text: 'after {the} <last> point' }]
    const svg = drawChart({
      title: '"a"',
      x: { label: 'x' },
      y: { label: 'ms', log: true },
      marks,
      series: [{ name: 'p99', points }],
    })
    const [, path = ''] = /<path d="(M[^"M]+M[^"M]+)" fill="none"[^>]* stroke="#0b62c4"/.exec(svg) ?? []
    const places = [...path.matchAll(/[ML]([\d.]+) ([\d.]+)/g)].map(([, x, y]) => [Number(x), Number(y)] as const)
    const [[left = 0, low = 0] = [], [next = 0, higher = 0] = []] = places
    const steps = places.map(([x, y]) => [(x - left) / (next - left), (y - low) / (higher - low)].map(Math.round))
    assert.is(steps.join(' '), '0,0 1,1 3,2 4,3')
    assert.ok(left < next && low > higher, path)
    assert.match(svg, '>after {the} &lt;last&gt; point</text>')
    assert.match(svg, 'aria-label="&quot;a&quot;"')
  }
})

test('the latency bars of the regions share one scale, and the pauses have their own', () => {
  const tables = {
    latencies: [
      { system: 'epaxos', keys: 'own', site: 'A', p50Ms: 20 },
      { system: 'etcd', keys: 'own', site: 'A', p50Ms: 100 },
      { system: 'epaxos', keys: 'contended', site: 'A', p50Ms: 200 },
    ],
    pauses: [
      { system: 'epaxos', frozen: 'A', pauseMs: 200 },
      { system: 'etcd', frozen: 'A', pauseMs: 2000 },
    ],
  }
  const svg = drawRegions(tables)
  const all = (pattern: RegExp) => [...svg.matchAll(pattern)].map(([, found]) => found)
  assert.equal(all(/d="M[\d. ]+l([\d.]+) 0l0 12l/g), ['13', '65', '130', '13', '130'])
  assert.equal(all(/>([\d,]+) ms</g), ['20', '100', '200', '200', '2,000'])
  assert.is(drawRegions(tables), svg, 'the same results give the same file')
})

test('a pause counts from the failure, and until the end if no write follows', () => {
  assert.equal([longestGap([1, 17, 18], 10, 20), longestGap([11, 12, 50], 10, 20), longestGap([], 10, 20)], [7, 8, 10])
})

test('the names of columns become words', () => {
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

test('the report of the published results begins with a summary', () => {
  assert.is(/<section id="(\w+)">/.exec(reportPage(savedResults()))?.[1], 'summary')
})

test.run()

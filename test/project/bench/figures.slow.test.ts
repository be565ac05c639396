import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type PartResult, ROOT, savedResults } from '../../../bench/harness/result.ts'
import { type Comparison, comparisonsOf, etcdWins, rowOf, summaryOf } from '../../../bench/report/comparisons.ts'
import { documentsOf } from '../../../bench/report/documents.ts'
import { throws } from '../../support/throws.ts'

const test = suite('the published figures')

const results = savedResults()

test('the documents and the chart agree with the saved results', () => {
  for (const [path, text] of documentsOf(results)) {
    assert.fixture(readFileSync(join(ROOT, path), 'utf8'), text, `${path} is out of date: npm run bench:report`)
  }
})

test('every figure was measured at full size', () => {
  for (const { size, tables } of results) assert.equal([size, tables.missing ?? []], ['full', []])
  for (const { what, epaxos, etcd } of results.flatMap(comparisonsOf)) {
    assert.ok(epaxos.values.length > 0 && [...epaxos.values, ...etcd.values].every((value) => value > 0), what)
  }
})

test('results of several commits, or without a headline part, are not published', () => {
  const mixed = results.map((result) => ({ ...result, versions: { ...result.versions, commit: result.part } }))
  throws(() => documentsOf(mixed), /must be of one commit/)
  throws(() => documentsOf(results.filter(({ part }) => part !== 'traffic')), /result of traffic not found/)
})

test('the summary has at most ten rows, and the worst loss of a part is one of them', () => {
  assert.ok(results.flatMap(summaryOf).length <= 10)
  const unitsFor = (emptyMb: number, anonymousPerByte: number) => {
    const memory = [
      { system: 'epaxos', emptyMb, anonymousPerByte, residentPerByte: 1 },
      { system: 'etcd', emptyMb: 1, anonymousPerByte: 1, residentPerByte: 1 },
    ]
    return summaryOf({ ...(results[0] as PartResult), part: 'density', tables: { memory } }).map(({ unit }) => unit)
  }
  assert.equal([unitsFor(3, 2), unitsFor(2, 3), unitsFor(1, 1)], [['MB'], ['bytes'], []])
})

test('the README has the first minute of a new cluster beside the warm figure', () => {
  const row = (system: string, p50Ms: number) => ({ system, rate: 1000, p50Ms, p99Ms: 90, busyPercent: 80 })
  const firstMinute = [row('epaxos', 11), row('etcd', 12)]
  const changed = results.map((result) => ({ ...result, tables: { ...result.tables, firstMinute } }))
  assert.match(
    documentsOf(changed).get('README.md') as string,
    /1,000 writes\/s, median \|.*\n.*median in a new cluster's first minute \| 11 ms, cores 80 % busy \| 12 ms/,
  )
})

test('the README takes the price of a job from the results', () => {
  const jobs = [
    { system: 'epaxos', completedPerSecond: 10, cpuMicrosPerJob: 700 },
    { system: 'redis', completedPerSecond: 300, cpuMicrosPerJob: 10 },
  ]
  const changed = results.map((result) => (result.part === 'jobs' ? { ...result, tables: { jobs } } : result))
  assert.match(documentsOf(changed).get('README.md') as string, /job CPU -->70×<.*job rate -->30×</s)
})

test('the page marks each loss to etcd or Redis, and no win', () => {
  const row = (system: string, figure: number) => ({ system, addedPerSecond: figure, cpuMicrosPerJob: figure })
  const jobs = [row('epaxos', 10), row('redis', 20)]
  const changed = results.map((result) => (result.part === 'jobs' ? { ...result, tables: { jobs } } : result))
  const page = documentsOf(changed).get('docs/benchmarks.md') as string
  assert.match(page, '| added per second | 10 | **20** |')
  assert.match(page, 'per job, on all three servers | 10 | 20 |')
  for (const comparison of results.flatMap(comparisonsOf)) {
    const { workload, epaxos, etcd } = rowOf(comparison)
    assert.match(page, `| ${workload} | ${epaxos} | ${etcdWins(comparison) ? `**${etcd}**` : etcd} |`)
  }
})

test('etcd wins by a margin at any one site, or by fewer failures, which the figure shows', () => {
  const of = (unit: string, ours: number[], theirs: number[], failed = 0): Comparison => ({
    what: '',
    unit,
    epaxos: { values: ours, failed },
    etcd: { values: theirs, failed: 0 },
    isInSummary: false,
  })
  assert.ok([of('ms', [5, 12], [10, 10]), of('per second', [5], [10]), of('ms', [5], [10], 1)].every(etcdWins))
  assert.not([of('ms', [105], [100]), of('per second', [10], [5]), of('per second', [5], [])].some(etcdWins))
  assert.is(rowOf(of('ms', [5.26, 1200], [], 3)).epaxos, '5.3 / 1,200 ms, 3 failed')
})

test.run()

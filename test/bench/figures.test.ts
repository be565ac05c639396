import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ROOT, savedResults } from '../../bench/harness/result.ts'
import { type Comparison, comparisonsOf, etcdWins, rowOf } from '../../bench/report/comparisons.ts'
import { documentsOf } from '../../bench/report/documents.ts'
import { reportPage } from '../../bench/report/page.ts'
import { throws } from '../support/throws.ts'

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

test('the report begins with a summary', () => {
  assert.is(/<section id="(\w+)">/.exec(reportPage(results))?.[1], 'summary')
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

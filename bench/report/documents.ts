/** Generates the published figures: the latency chart, and the text between the result markers of the documents. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { HEADLINE, type PartResult, ROOT, type Row } from '../harness/result.ts'
import { CHART_STYLE } from './chart.ts'
import { comparisonsOf, etcdWins, MARGIN, numberText, rowOf, summaryOf, where } from './comparisons.ts'
import { drawRegions } from './regions-chart.ts'
import { sectionOf } from './sections.ts'

const LINE = 120

/**
 * Returns the contents that each file with figures must have, by its path in the repository.
 *
 * @throws Error if the results are of several commits, or a headline part is missing
 */
export function documentsOf(results: readonly PartResult[]): Map<string, string> {
  const commits = [...new Set(results.map(({ versions }) => versions.commit))]
  if (commits.length > 1) throw new Error(`the results must be of one commit, got ${commits.join(', ')}`)
  const resultOf = (name: (typeof HEADLINE)[number]) => {
    const result = results.find(({ part }) => part === name)
    if (result === undefined) throw new Error(`result of ${name} not found: npm run bench -- ${name} --save`)
    return result
  }
  const headline = HEADLINE.map(resultOf)
  const comparisons = headline.flatMap(comparisonsOf)
  const summary = table(headline.flatMap(summaryOf).map(rowOf))
  const origin = originOf(resultOf('regions'))
  const source = (docs: string) =>
    wrapped(`${origin} [Performance](${docs}performance.md#results) has all figures and their workloads.`)
  const blocks = {
    'README.md': [summary, source('docs/')],
    'bench/README.md': [summary, source('../docs/')],
    'docs/performance.md': [wrapped(origin), ...headline.flatMap(detailsOf)],
    'docs/compare.md': [
      `In these benchmarks, etcd had fewer failures, or was better by a factor above ${MARGIN} at one site or more:`,
      table(comparisons.filter(etcdWins).map(rowOf)),
      source(''),
    ],
    'docs/redis.md': [redisTable(resultOf('loopback')), jobsTable(resultOf('jobs')), wrapped(origin)],
  }
  const drawing = drawRegions(resultOf('regions').tables, `Emulated links, commit ${commits[0]}`)
  const chart = drawing.replace('>', ` width="750"><style>${CHART_STYLE}</style>`)
  const documents = new Map([['bench/results/latency.svg', `${chart}\n`]])
  const fill = (path: string, marker: string, text: string) => {
    const page = documents.get(path) ?? readFileSync(join(ROOT, path), 'utf8')
    const [begin, end] = [`<!-- ${marker} -->`, `<!-- end of ${marker} -->`]
    const [from, to] = [page.indexOf(begin), page.indexOf(end)]
    if (from < 0 || to < from) throw new Error(`${path} lacks the result markers ${begin} and ${end}`)
    documents.set(path, page.slice(0, from + begin.length) + text + page.slice(to))
  }
  for (const [path, parts] of Object.entries(blocks)) fill(path, 'results', `\n\n${parts.join('\n\n')}\n\n`)
  const cpu = jobFigures(resultOf('jobs'), 'cpuMicrosPerJob')
  const rate = jobFigures(resultOf('jobs'), 'completedPerSecond')
  fill('README.md', 'job CPU', `${numberText(cpu.ours / cpu.theirs)}×`)
  fill('README.md', 'job rate', `${numberText(rate.theirs / rate.ours)}×`)
  return documents
}

function originOf({ startedAt, machine, versions }: PartResult): string {
  return (
    `Measured on ${startedAt.slice(0, 10)} at commit ${versions.commit}, with Node ${versions.node} and etcd ` +
    `${versions.etcd}. All servers and clients shared ${machine.cores} cores of ${machine.cpu}.`
  )
}

function detailsOf(result: PartResult): string[] {
  const notes = result.notes.map((note) => wrapped(`- ${note}`, '  '))
  const figures = result.part === 'jobs' ? jobsTable(result) : table(comparisonsOf(result).map(rowOf))
  return [`### ${sectionOf(result).title}`, figures, notes.join('\n')]
}

function redisTable({ tables: { sets = [] } }: PartResult): string {
  return table(
    where(sets, { system: 'epaxos' }).map(({ clients, pipeline = null }) => {
      const rate = (system: string) => numberText(Number(where(sets, { system, pipeline })[0]?.commandsPerSecond))
      const load = `${clients} clients, ${pipeline === 1 ? 'no pipelining' : `pipelines of ${pipeline}`}`
      return { '`SET`s of 8 bytes per second': load, epaxos: rate('epaxos'), 'Redis with `WAIT 1`': rate('redis') }
    }),
  )
}

function jobsTable(result: PartResult): string {
  const names = {
    addedPerSecond: 'added per second',
    completedPerSecond: 'completed per second, by one worker',
    cpuMicrosPerJob: 'µs of CPU time per job, on all three servers',
  }
  return table(
    Object.entries(names).map(([column, name]) => {
      const { ours, theirs } = jobFigures(result, column)
      return { 'BullMQ jobs': name, epaxos: numberText(ours), 'Redis without `WAIT`': numberText(theirs) }
    }),
  )
}

function jobFigures({ tables: { jobs = [] } }: PartResult, column: string): { ours: number; theirs: number } {
  const figureOf = (system: string) => Number(where(jobs, { system })[0]?.[column])
  return { ours: figureOf('epaxos'), theirs: figureOf('redis') }
}

function table(rows: readonly Row[]): string {
  if (rows[0] === undefined) return 'None.'
  const columns = Object.keys(rows[0])
  const lines = [columns, columns.map(() => '---'), ...rows.map((row) => Object.values(row))]
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

function wrapped(text: string, indent = ''): string {
  return text.split(' ').reduce((lines, word) => {
    const last = lines.length - lines.lastIndexOf('\n') - 1
    return lines + (last + 1 + word.length > LINE ? `\n${indent}` : ' ') + word
  })
}

/** Generates the published figures: the latency chart, and the text between the result markers of the documents. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { HEADLINE, type PartResult, ROOT, type Row } from '../harness/result.ts'
import { type Comparison, comparisonsOf, etcdWins, MARGIN, numberText, rowOf, summaryOf, where } from './comparisons.ts'
import { drawRegions } from './regions-chart.ts'
import { sectionOf } from './sections.ts'

const LINE = 120

/** The published columns of the tables that have Redis beside epaxos, and their names. */
const SET_FIGURES = {
  commandsPerSecond: 'per second',
  p50Ms: 'median, ms',
  p99Ms: 'p99, ms',
  cpuMicrosPerCommand: 'µs of CPU time each, on all three servers',
}
const JOB_FIGURES = {
  addedPerSecond: 'added per second',
  completedPerSecond: 'completed per second, by one worker',
  cpuMicrosPerJob: 'µs of CPU time per job, on all three servers',
}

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
  const { machine } = resultOf('regions')
  const origin = originOf(resultOf('regions'))
  const blocks = {
    'README.md': [
      table(headline.flatMap(summaryOf).map(rowOf)),
      wrapped(
        `${origin} Servers and clients shared ${machine.cores} cores of ${machine.cpu}. ` +
          'Speeds are those of warm processes, unless a row says otherwise. ' +
          '[Benchmarks](docs/benchmarks.md) has all figures, with their workloads and commands.',
      ),
    ],
    'docs/benchmarks.md': [
      wrapped(
        `${origin} The other system's figure is **bold** where it had fewer failures, or was better by a factor ` +
          `above ${MARGIN} at any site or member.`,
      ),
      ...headline.flatMap(detailsOf),
    ],
  }
  const chart = drawRegions(resultOf('regions').tables, `Emulated links, commit ${commits[0]}`)
  const documents = new Map([['bench/results/latency.svg', `${chart}\n`]])
  const fill = (path: string, marker: string, text: string) => {
    const page = documents.get(path) ?? readFileSync(join(ROOT, path), 'utf8')
    const [begin, end] = [`<!-- ${marker} -->`, `<!-- end of ${marker} -->`]
    const [from, to] = [page.indexOf(begin), page.indexOf(end)]
    if (from < 0 || to < from) throw new Error(`${path} lacks the result markers ${begin} and ${end}`)
    documents.set(path, page.slice(0, from + begin.length) + text + page.slice(to))
  }
  for (const [path, parts] of Object.entries(blocks)) fill(path, 'results', `\n\n${parts.join('\n\n')}\n\n`)
  const { jobs = [] } = resultOf('jobs').tables
  const cpu = besideRedis(jobs, 'cpuMicrosPerJob')
  const rate = besideRedis(jobs, 'completedPerSecond')
  fill('README.md', 'job CPU', `${numberText(cpu.ours / cpu.theirs)}×`)
  fill('README.md', 'job rate', `${numberText(rate.theirs / rate.ours)}×`)
  return documents
}

function originOf({ startedAt, versions: { commit, node, etcd } }: PartResult): string {
  return `Measured on ${startedAt.slice(0, 10)} at commit ${commit}, with Node ${node} and etcd ${etcd}.`
}

function detailsOf(result: PartResult): string[] {
  const { cores, cpu, memoryGiB, system } = result.machine
  const tables = [comparisonsOf(result).map(etcdRow), setRows(result), jobRows(result)]
  return [
    `### ${sectionOf(result).title}`,
    wrapped(`\`${result.command}\`, on ${cores} cores of ${cpu} with ${memoryGiB} GiB, under ${system}:`),
    ...tables.filter((rows) => rows.length > 0).map(table),
    result.notes.map((note) => wrapped(`- ${note}`, '  ')).join('\n'),
  ]
}

function etcdRow(comparison: Comparison): Row {
  const row = rowOf(comparison)
  return etcdWins(comparison) ? { ...row, etcd: `**${row.etcd}**` } : row
}

function setRows({ tables: { sets = [] } }: PartResult): Row[] {
  return where(sets, { system: 'epaxos' }).flatMap(({ clients, pipeline = null }) => {
    const load = `${clients} clients, ${pipeline === 1 ? 'no pipelining' : `pipelines of ${pipeline}`}`
    return Object.entries(SET_FIGURES).map(([column, name]) => {
      const [epaxos, redis] = redisCells(where(sets, { pipeline }), column)
      return { 'synced `SET`s of 8 bytes': `${load}: ${name}`, epaxos, 'Redis with two replicas and `WAIT 1`': redis }
    })
  })
}

function jobRows({ tables: { jobs } }: PartResult): Row[] {
  if (jobs === undefined) return []
  return Object.entries(JOB_FIGURES).map(([column, name]) => {
    const [epaxos, redis] = redisCells(jobs, column)
    return { 'BullMQ jobs': name, epaxos, 'Redis without `WAIT`': redis }
  })
}

function redisCells(rows: readonly Row[], column: string): [epaxos: string, redis: string] {
  const { ours, theirs } = besideRedis(rows, column)
  const lead = column.endsWith('PerSecond') ? theirs / ours : ours / theirs
  return [numberText(ours), lead > MARGIN ? `**${numberText(theirs)}**` : numberText(theirs)]
}

function besideRedis(rows: readonly Row[], column: string): { ours: number; theirs: number } {
  const figureOf = (system: string) => Number(where(rows, { system })[0]?.[column])
  return { ours: figureOf('epaxos'), theirs: figureOf('redis') }
}

function table(rows: readonly Row[]): string {
  const columns = Object.keys(rows[0] ?? {})
  const lines = [columns, columns.map(() => '---'), ...rows.map((row) => Object.values(row))]
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

function wrapped(text: string, indent = ''): string {
  return text.split(' ').reduce((lines, word) => {
    const last = lines.length - lines.lastIndexOf('\n') - 1
    return lines + (last + 1 + word.length > LINE ? `\n${indent}` : ' ') + word
  })
}

/** Generates the published figures: the latency chart, and the text between the result markers of the documents. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { HEADLINE, type PartResult, ROOT, type Row } from '../harness/result.ts'
import { CHART_STYLE } from './chart.ts'
import { comparisonsOf, etcdWins, MARGIN, numberText, rowOf, where } from './comparisons.ts'
import { drawRegions } from './regions-chart.ts'
import { sectionOf } from './sections.ts'

const BEGIN = '<!-- results -->'
const END = '<!-- end of results -->'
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
  const summary = table(comparisons.filter(({ isInSummary }) => isInSummary).map(rowOf))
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
    'docs/redis.md': [redisTable(resultOf('loopback')), wrapped(origin)],
  }
  const drawing = drawRegions(resultOf('regions').tables, `Emulated links, commit ${commits[0]}`)
  const chart = drawing.replace('>', ` width="750"><style>${CHART_STYLE}</style>`)
  return new Map([
    ...Object.entries(blocks).map(([path, parts]) => [path, withResults(path, parts.join('\n\n'))] as const),
    ['bench/results/latency.svg', `${chart}\n`],
  ])
}

function originOf({ startedAt, machine, versions }: PartResult): string {
  return (
    `Measured on ${startedAt.slice(0, 10)} at commit ${versions.commit}, with Node ${versions.node} and etcd ` +
    `${versions.etcd}. All servers and clients shared ${machine.cores} cores of ${machine.cpu}.`
  )
}

function detailsOf(result: PartResult): string[] {
  const notes = result.notes.map((note) => wrapped(`- ${note}`, '  '))
  return [`### ${sectionOf(result).title}`, table(comparisonsOf(result).map(rowOf)), notes.join('\n')]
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

function withResults(path: string, text: string): string {
  const page = readFileSync(join(ROOT, path), 'utf8')
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)]
  if (begin < 0 || end < begin) throw new Error(`${path} lacks the result markers ${BEGIN} and ${END}`)
  return `${page.slice(0, begin + BEGIN.length)}\n\n${text}\n\n${page.slice(end)}`
}

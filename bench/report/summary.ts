import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type PartResult, RESULTS, ROOT, type Row } from '../result.ts'
import { CHART_STYLE, drawChart } from './chart.ts'
import { aboutText, cellText, words } from './page.ts'
import { ratesChart } from './sections.ts'

const CHART = 'latency.svg'

/** The text between these markers in a document is generated here. */
const BEGIN = '<!-- results -->'
const END = '<!-- end of results -->'

const MORE = 'The replicas and the load generator shared two cores ([details](bench/README.md)).'

/** Writes the results into the two READMEs. */
export function publish(results: readonly PartResult[]): void {
  const measured = results.find(({ part }) => part === 'rates')
  const rates = measured?.tables.rates ?? []
  // If the required tools were missing, nothing was measured, so the previous chart stays.
  if (measured !== undefined && rates.length > 0) {
    const chart = drawChart(ratesChart(rates))
    writeFileSync(join(RESULTS, CHART), `${chart.replace('>', ` width="640"><style>${CHART_STYLE}</style>`)}\n`)
    const picture = `![Write latency against request rate](bench/results/${CHART})`
    replaceIn('README.md', `## Speed\n\n${picture}\n\n${wrapped(`${meaningOf(rates)} ${MORE}`)}`)
  }
  replaceIn('bench/README.md', results.map(summaryOf).filter(Boolean).join('\n\n') || 'No results have been saved yet.')
}

/** Summarizes the chart in a sentence. */
function meaningOf(rates: readonly Row[]): string {
  const [ours, theirs] = ['epaxos', 'etcd'].map((system) => {
    const rows = rates.filter((row) => row.system === system && row.replicas === 3)
    return { median: cellText(rows[0]?.p50Ms), max: cellText(rows.at(-1)?.writesPerSecond) }
  }) as [Reached, Reached]
  return (
    `Median write latency at low load is ${ours.median} ms (etcd: ${theirs.median} ms). Peak throughput of three ` +
    `replicas is ${ours.max} writes per second (etcd: ${theirs.max}).`
  )
}

interface Reached {
  readonly median: string
  readonly max: string
}

/** The columns that the summary shows. */
const SHOWN: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  cluster: {
    cases: ['case', 'load', 'commandsPerSecond', 'p50Ms', 'p99Ms', 'p999Ms', 'cpuMicrosPerCommand', 'fastPathRatio'],
  },
  failure: { gaps: ['scenario', 'times', 'medianMs', 'longestMs'] },
  peers: {
    peers: ['system', 'durability', 'work', 'inFlight', 'commandsPerSecond', 'p50Ms', 'p99Ms', 'cpuMicrosPerCommand'],
  },
}

function summaryOf(result: PartResult): string {
  const tables = Object.entries(SHOWN[result.part] ?? {}).map(([name, columns]) => {
    const rows = result.tables[name] ?? []
    const lines = [
      columns.map(words),
      columns.map(() => '---'),
      ...rows.map((row) => columns.map((c) => cellText(row[c]))),
    ]
    return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')
  })
  if (tables.length === 0) return ''
  return [`### ${result.part}`, wrapped(`${aboutText(result)}.`), ...tables].join('\n\n')
}

const LINE = 120

function wrapped(text: string): string {
  return text.split(' ').reduce((lines, word) => {
    const last = lines.length - lines.lastIndexOf('\n') - 1
    return lines + (lines === '' ? '' : last + 1 + word.length > LINE ? '\n' : ' ') + word
  }, '')
}

function replaceIn(path: string, text: string): void {
  const file = join(ROOT, path)
  const page = readFileSync(file, 'utf8')
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)]
  if (begin < 0 || end < begin) throw new Error(`${path} lacks the result markers ${BEGIN} and ${END}`)
  writeFileSync(file, `${page.slice(0, begin + BEGIN.length)}\n\n${text}\n\n${page.slice(end)}`)
}

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type PartResult, RESULTS, ROOT, type Row } from '../harness/result.ts'
import { CHART_STYLE } from './chart.ts'
import { aboutText, cellText, words } from './page.ts'
import { drawRegions } from './regions-chart.ts'

const CHART = 'latency.svg'

/** The text between these markers in a document is generated here. */
const BEGIN = '<!-- results -->'
const END = '<!-- end of results -->'

const SETUP = 'All processes shared one machine, with the round trips of AWS regions ([details](bench/README.md)).'

/** Writes the results into the two READMEs. */
export function publish(results: readonly PartResult[]): void {
  const tablesOf = (name: string) => results.find(({ part }) => part === name)?.tables ?? {}
  const [regions, { rates = [] }] = [tablesOf('regions'), tablesOf('rates')]
  if (regions.latencies?.some(({ system }) => system === 'etcd') && rates.length > 0) {
    const chart = drawRegions(regions).replace('>', ` width="750"><style>${CHART_STYLE}</style>`)
    writeFileSync(join(RESULTS, CHART), `${chart}\n`)
    const picture = `![Write latency by region, and the pause after a failure](bench/results/${CHART})`
    replaceIn('README.md', `## Speed\n\n${picture}\n\n${wrapped(`${SETUP} ${meaningOf(rates)}`)}`)
  } else console.error('README.md is unchanged: it needs saved results of regions and rates, both with etcd')
  replaceIn('bench/README.md', results.map(summaryOf).filter(Boolean).join('\n\n') || 'No results have been saved yet.')
}

/** Summarizes the latency and throughput without delayed links. */
function meaningOf(rates: readonly Row[]): string {
  const [ours, theirs] = ['epaxos', 'etcd'].map((system) => {
    const rows = rates.filter((row) => row.system === system && row.replicas === 3)
    return { median: cellText(rows[0]?.p50Ms), max: cellText(rows.at(-1)?.writesPerSecond) }
  }) as [Reached, Reached]
  return (
    `On loopback, median write latency is ${ours.median} ms (etcd: ${theirs.median} ms), and peak throughput is ` +
    `${ours.max} writes per second (etcd: ${theirs.max}).`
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
  regions: {
    latencies: ['system', 'keys', 'site', 'floorMs', 'p50Ms', 'p99Ms'],
    pauses: ['system', 'frozen', 'times', 'pauseMs', 'failed'],
  },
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

import { extra } from '../../scripts/extras/extras.ts'
import type { PartResult, Row } from '../harness/result.ts'
import { cellText, words } from '../harness/table.ts'
import { drawChart } from './chart.ts'
import { rowOf, summaryOf } from './comparisons.ts'
import { inOrder, sectionOf } from './sections.ts'

const escaped = (text: string) => extra('echarts').format.encodeHTML(text)

const STYLE = `:root{--ink:#1d2430;--faint:#64708a;--rule:#dfe4ec;--ground:#fff}
@media(prefers-color-scheme:dark){:root{--ink:#e4e9f2;--faint:#98a4ba;--rule:#2f3848;--ground:#12161e}}
*{box-sizing:border-box}
body{margin:0 auto;max-width:1440px;padding:24px 16px 64px;background:var(--ground);color:var(--ink);
font:15px/1.5 system-ui,sans-serif}
h1{font-size:24px;margin:0 0 4px}h2{font-size:19px;margin:48px 0 4px}
ul{margin:4px 0 12px;padding-left:20px}p,li{max-width:75ch;margin:4px 0 12px}.about{color:var(--faint);font-size:13px}
.charts{display:grid;grid-template-columns:repeat(auto-fill,minmax(min(100%,400px),1fr));gap:28px 36px;margin:16px 0}
svg{display:block;max-width:100%;height:auto}.figure{margin:16px 0}
.wide{overflow-x:auto}table{border-collapse:collapse;font-size:13px;font-variant-numeric:tabular-nums}
th,td{padding:4px 12px 4px 0;border-bottom:1px solid var(--rule);text-align:right;white-space:nowrap}
th{color:var(--faint);font-weight:500}.text{text-align:left}
summary{cursor:pointer;margin:8px 0}code{font-size:13px}`

/** A table with more rows is folded. */
const MAX_ROWS = 16

/** One HTML page that needs nothing else: no script runs, and nothing is loaded. It also holds the data as JSON. */
export function reportPage(results: readonly PartResult[]): string {
  const data = JSON.stringify(results).replaceAll('<', '\\u003c')
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>epaxos: benchmarks</title>
<style>${STYLE}</style>
<h1>epaxos: benchmarks</h1>
${summaryHtml(results)}
${inOrder(results).map(sectionHtml).join('\n')}
<script type="application/json" id="data">${data}</script>
</html>
`
}

function summaryHtml(results: readonly PartResult[]): string {
  const rows = inOrder(results).flatMap(summaryOf).map(rowOf)
  if (rows.length === 0) return ''
  return `<section id="summary">
<h2>Summary</h2>
<p>The main figures beside etcd, and the worst losses. The sections below describe each workload and the build.</p>
${tableHtml('headlineFigures', rows)}
</section>`
}

function sectionHtml(result: PartResult): string {
  const { title, text, charts, figure } = sectionOf(result)
  const filled = charts.filter(({ series }) => series.some(({ points }) => points.length > 0))
  const drawn = filled.map((chart) => drawChart(chart))
  return `<section id="${escaped(result.part)}">
<h2>${escaped(title)}</h2>
${text === '' ? '' : `<p>${escaped(text)}</p>`}
<p class="about">${escaped(aboutText(result))}<br><code>${escaped(result.command)}</code></p>
${result.notes.length === 0 ? '' : `<ul>${result.notes.map((note) => `<li>${escaped(note)}</li>`).join('')}</ul>`}
${figure === undefined ? '' : `<div class="figure">${figure}</div>`}
${drawn.length === 0 ? '' : `<div class="charts">${drawn.join('\n')}</div>`}
${Object.entries(result.tables)
  .filter(([, rows]) => rows.length > 0)
  .map(([name, rows]) => tableHtml(name, rows))
  .join('\n')}
</section>`
}

/** Describes when, where and with which versions a result was measured. */
function aboutText({ startedAt, seconds, size, machine, versions }: PartResult): string {
  const { cpu, cores, memoryGiB, system } = machine
  const { epaxos, commit, node, etcd } = versions
  const build = commit === '' ? epaxos : `${epaxos} (${commit})`
  const warning = size === 'smoke' ? 'A SMOKE RUN: its figures mean nothing. ' : ''
  const where = `${cores} cores of ${cpu}, ${memoryGiB} GiB, ${system}`
  const programs = `epaxos ${build}, Node ${node}${etcd === undefined ? '' : `, etcd ${etcd}`}`
  return `${warning}${startedAt.slice(0, 10)}, in ${seconds} s, on ${where}; ${programs}`
}

function tableHtml(name: string, rows: readonly Row[]): string {
  const columns = Object.keys(rows[0] as Row)
  const isText = (column: string) => rows.some((row) => typeof row[column] === 'string')
  const cell = (tag: string, column: string, text: string) =>
    `<${tag}${isText(column) ? ' class="text"' : ''}>${escaped(text)}</${tag}>`
  const head = columns.map((column) => cell('th', column, words(column))).join('')
  const body = rows.map(
    (row) => `<tr>${columns.map((column) => cell('td', column, cellText(row[column]))).join('')}</tr>`,
  )
  const table = `<div class="wide"><table><tr>${head}</tr>\n${body.join('\n')}</table></div>`
  const open = rows.length <= MAX_ROWS ? ' open' : ''
  return `<details${open}><summary>${escaped(`${words(name)}, ${rows.length} rows`)}</summary>${table}</details>`
}

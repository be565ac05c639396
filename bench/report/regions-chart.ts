import type { PartResult, Row } from '../harness/result.ts'
import { escaped } from './chart.ts'
import { numberText } from './comparisons.ts'

/** A pair of bars: the rows of the systems at one site. */
interface Group {
  readonly label: string
  readonly rows: readonly Row[]
}

interface Panel {
  readonly title: string
  readonly subtitle: string
  readonly groups: readonly Group[]
  /** The column that gives the length of a bar. */
  readonly column: string
  /** The value of a bar that has the full length. */
  readonly highest: number
}

const SYSTEMS = ['epaxos', 'etcd']
const TITLE = 'Write latency in three regions, and the pause when one fails'

const PANEL_WIDTH = 250
const LABEL_WIDTH = 56
const MAX_BAR = 130
const BAR_HEIGHT = 12
const BAR_STEP = 15
const GROUP_STEP = 42
const TOP = 72

/**
 * Draws the result of the `regions` part as three panels of bars: the median latency per site without and with
 * contention, on one scale, and the pause. Colours come from `CHART_STYLE` (chart.ts).
 *
 * @param caption a short text for the lower right corner
 */
export function drawRegions({ latencies = [], pauses = [] }: PartResult['tables'], caption = ''): string {
  const sites = [...new Set(latencies.map(({ site }) => String(site)))]
  const highestOf = (rows: readonly Row[], column: string) => Math.max(...rows.map((row) => Number(row[column])))
  const latency = (keys: string, title: string): Panel => ({
    title,
    subtitle: 'median write latency',
    groups: sites.map((label) => ({ label, rows: latencies.filter((row) => row.keys === keys && row.site === label) })),
    column: 'p50Ms',
    highest: highestOf(latencies, 'p50Ms'),
  })
  const frozen = String(pauses[0]?.frozen)
  const panels: Panel[] = [
    latency('own', 'Clients write their own keys'),
    latency('contended', 'All clients write one key'),
    {
      title: `${frozen} fails`,
      subtitle: 'longest pause of writes at the other sites',
      groups: [{ label: 'Pause', rows: pauses }],
      column: 'pauseMs',
      highest: highestOf(pauses, 'pauseMs'),
    },
  ]
  const legend = SYSTEMS.filter((name) => latencies.some(({ system }) => system === name)).map(
    (name, i) =>
      `<rect class="s${i}" x="${80 * i}" y="4" width="10" height="10"/><text x="${80 * i + 16}" y="13">` +
      `${escaped(name === 'etcd' ? `etcd, with its leader in ${frozen}` : name)}</text>`,
  )
  const height = TOP + sites.length * GROUP_STEP
  const box = `viewBox="0 0 ${panels.length * PANEL_WIDTH} ${height}"`
  const corner = `<text class="faint" x="${2 * PANEL_WIDTH}" y="${height - BAR_STEP}">${escaped(caption)}</text>`
  const parts = [...legend, ...panels.map((panel, i) => drawPanel(panel, i * PANEL_WIDTH)), corner]
  return `<svg xmlns="http://www.w3.org/2000/svg" ${box} role="img" aria-label="${TITLE}">${parts.join('')}</svg>`
}

function drawPanel({ title, subtitle, groups, column, highest }: Panel, left: number): string {
  const x = left + LABEL_WIDTH
  const bar = (row: Row, top: number) => {
    const series = SYSTEMS.indexOf(String(row.system))
    const value = Number(row[column])
    const [y, width] = [top + series * BAR_STEP, Math.round((MAX_BAR * value) / highest)]
    return (
      `<rect class="s${series}" x="${x}" y="${y}" width="${width}" height="${BAR_HEIGHT}" stroke-width="0"/>` +
      `<text x="${x + width + 5}" y="${y + 10}">${numberText(value)} ms</text>`
    )
  }
  return [
    `<text class="title" x="${left}" y="44">${escaped(title)}</text>`,
    `<text class="faint" x="${left}" y="60">${escaped(subtitle)}</text>`,
    ...groups.flatMap(({ label, rows }, i) => {
      const top = TOP + i * GROUP_STEP
      return [`<text x="${left}" y="${top + 18}">${escaped(label)}</text>`, ...rows.map((row) => bar(row, top))]
    }),
  ].join('')
}

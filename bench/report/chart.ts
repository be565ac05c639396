/** An SVG line chart. Colours come from the embedding document's style sheet; see {@link CHART_STYLE}. */
export interface Chart {
  readonly title: string
  readonly x: Axis
  readonly y: Axis
  readonly series: readonly Series[]
  /** Vertical lines that mark events. */
  readonly marks?: readonly { readonly x: number; readonly text: string }[]
}

export interface Axis {
  readonly label: string
  readonly log?: boolean
  /** Labels for the positions 0, 1, 2, …, instead of numbers. */
  readonly names?: readonly string[]
}

export interface Series {
  readonly name: string
  /** Pairs this series with the previous one: its line has the same colour, and is dashed. */
  readonly isSecond?: boolean
  /** Draws no line between the points, because they belong to categories without an order. */
  readonly isDotted?: boolean
  /** A null interrupts the line. */
  readonly points: readonly (readonly [x: number, y: number | null])[]
}

/** The series colours, in order, for a light and a dark background. */
const LIGHT = ['#0b62c4', '#c2410c', '#0f7a4f', '#8b2fb8', '#8a6a00', '#5b6472']
const DARK = ['#6cb0ff', '#ff9a5c', '#4fd19a', '#d59bff', '#e6c34a', '#a9b4c4']

const colours = (all: readonly string[]) => all.map((colour, i) => `--series-${i}:${colour}`).join(';')

export const CHART_STYLE = `:root{--ink:#1d2430;--faint:#64708a;--rule:#dfe4ec;--ground:#fff;${colours(LIGHT)}}
@media(prefers-color-scheme:dark){:root{--ink:#e4e9f2;--faint:#98a4ba;--rule:#2f3848;--ground:#12161e;${colours(DARK)}}}
svg{font:12px system-ui,sans-serif;fill:var(--ink)}
svg .title{font-weight:600;font-size:13px}
svg .faint{fill:var(--faint);font-size:11px}
svg .rule{stroke:var(--rule)}
svg .mark{stroke:var(--faint);stroke-dasharray:3 3}
${LIGHT.map((_, i) => `svg .s${i}{stroke:var(--series-${i});fill:var(--series-${i})}`).join('\n')}
svg .second path{stroke-dasharray:4 4}
svg path{fill:none!important;stroke-width:2;stroke-linejoin:round}`

const WIDTH = 460
const PLOT_HEIGHT = 200
const LEFT = 52
const RIGHT = 14
const BOTTOM = 40
const LEGEND_LINE = 17
const MARK_LINE = 12
const MARK_LINES = 3
/** The approximate width of a character. */
const CHARACTER = 7
/** More points than this are drawn as a line only. */
const MAX_DOTS = 40
const DOT_SHIFT = 6

export function drawChart({ title, x, y, series, marks = [] }: Chart): string {
  const legend = placeLegend(series)
  const top = 30 + legend.lines * LEGEND_LINE + (marks.length > 0 ? MARK_LINES * MARK_LINE : 0)
  const height = top + PLOT_HEIGHT + BOTTOM
  const values = series.flatMap(({ points }) => points)
  const across = scaleOf(x, [...values.map(([at]) => at), ...marks.map((mark) => mark.x)], LEFT, WIDTH - RIGHT)
  const up = scaleOf(
    y,
    values.flatMap(([, value]) => value ?? []),
    top + PLOT_HEIGHT,
    top,
  )
  let colour = -1
  const classes = series.map(({ isSecond }) => {
    if (!isSecond) colour++
    return `s${colour % LIGHT.length}${isSecond ? ' second' : ''}`
  })
  const parts = [
    `<text class="title" x="0" y="13">${escaped(title)}</text>`,
    ...legend.items.map(
      ({ name, left, line }, i) =>
        `<rect class="${classes[i]}" x="${left}" y="${24 + line * LEGEND_LINE}" ` +
        `width="${series[i]?.isSecond ? 4 : 10}" height="3"/>` +
        `<text x="${left + 14}" y="${30 + line * LEGEND_LINE}">${escaped(name)}</text>`,
    ),
    ...up.ticks.map(
      ({ at, text }) =>
        `<line class="rule" x1="${LEFT}" x2="${WIDTH - RIGHT}" y1="${at}" y2="${at}"/>` +
        `<text class="faint" x="${LEFT - 6}" y="${at + 4}" text-anchor="end">${escaped(text)}</text>`,
    ),
    ...across.ticks.map(
      ({ at, text }) =>
        `<text class="faint" x="${at}" y="${height - BOTTOM + 16}" text-anchor="middle">${escaped(text)}</text>`,
    ),
    `<text class="faint" x="${WIDTH - RIGHT}" y="${height - 6}" text-anchor="end">${escaped(x.label)}</text>`,
    `<text class="faint" x="0" y="${height - 6}">${escaped(`↑ ${y.label}`)}</text>`,
    ...marks.map(({ x: at, text }, i) => {
      const place = across.place(at)
      // Neighbours have different heights, so that they may be close to each other.
      const up = top - 4 - (MARK_LINES - 1 - (i % MARK_LINES)) * MARK_LINE
      return (
        `<line class="mark" x1="${place}" x2="${place}" y1="${up - 8}" y2="${top + PLOT_HEIGHT}"/>` +
        `<text class="faint" x="${place + 4}" y="${up}">${escaped(text)}</text>`
      )
    }),
    ...series.map(({ name, points, isDotted }, i) => {
      // Equal values of several series would hide each other.
      const shift = isDotted ? DOT_SHIFT * (i - (series.length - 1) / 2) : 0
      const placed = points.map(
        ([at, value]) => [across.place(at) + shift, value === null ? null : up.place(value)] as const,
      )
      const dots = points.length > MAX_DOTS ? '' : dotsOf(name, points, placed, [x, y])
      return `<g class="${classes[i]}">${isDotted ? '' : `<path d="${pathOf(placed)}"/>`}${dots}</g>`
    }),
  ]
  const name = `role="img" aria-label="${escaped(title)}"`
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" ${name}>${parts.join('')}</svg>`
}

type Placed = readonly (readonly [number, number | null])[]

function pathOf(points: Placed): string {
  let isDown = false
  return points
    .map(([x, y]) => {
      const step = y === null ? '' : `${isDown ? 'L' : 'M'}${x} ${y}`
      isDown = y !== null
      return step
    })
    .join('')
}

/** Draws the dots with their values as tooltips. */
function dotsOf(name: string, points: Series['points'], placed: Placed, [x, y]: readonly [Axis, Axis]): string {
  return placed
    .map(([across, up], i) => {
      const [at, value] = points[i] as readonly [number, number | null]
      if (up === null || value === null) return ''
      const text = `${name}: ${shown(value)} ${y.label} at ${x.names?.[at] ?? shown(at)} ${x.label}`
      return `<circle cx="${across}" cy="${up}" r="3"><title>${escaped(text)}</title></circle>`
    })
    .join('')
}

function placeLegend(series: readonly Series[]) {
  let [left, line] = [0, 0]
  const items = series.map(({ name }) => {
    const width = 30 + name.length * CHARACTER
    if (left > 0 && left + width > WIDTH) [left, line] = [0, line + 1]
    const item = { name, left: Math.round(left), line }
    left += width
    return item
  })
  return { items, lines: line + 1 }
}

interface Scale {
  place(value: number): number
  readonly ticks: readonly { readonly at: number; readonly text: string }[]
}

/** Maps values to positions between `from` and `to`. Linear scales start at 0. */
export function scaleOf({ log = false, names }: Axis, values: readonly number[], from: number, to: number): Scale {
  const shownValues = log ? values.filter((value) => value > 0) : values
  const highest = shownValues.reduce((a, b) => Math.max(a, b), 0) || 1
  const lowest = shownValues.reduce((a, b) => Math.min(a, b), highest)
  const ticks = names?.map((_, i) => i) ?? (log ? decades(lowest, highest) : steps(highest))
  const [first, last] = names ? [-0.2, names.length - 0.8] : [ticks[0] as number, ticks.at(-1) as number]
  const part = log
    ? (value: number) => Math.log(Math.max(value, first) / first) / Math.log(last / first)
    : (value: number) => (value - first) / (last - first)
  const place = (value: number) => Math.round((from + part(value) * (to - from)) * 10) / 10
  return { place, ticks: ticks.map((value) => ({ at: place(value), text: names?.[value] ?? shown(value) })) }
}

/** Five to nine round numbers from 0 to at least `highest`. */
function steps(highest: number): number[] {
  const power = 10 ** Math.floor(Math.log10(highest))
  const first = highest / power
  const step = power * (first > 6 ? 2 : first > 3 ? 1 : first > 1.5 ? 0.5 : 0.2)
  return Array.from({ length: Math.ceil(highest / step - 1e-9) + 1 }, (_, i) => Number((i * step).toPrecision(6)))
}

/** Powers of ten around the values; with 2 and 5 between them if there are few. */
function decades(lowest: number, highest: number): number[] {
  const from = Math.floor(Math.log10(lowest) + 1e-9)
  const to = Math.max(from + 1, Math.ceil(Math.log10(highest) - 1e-9))
  const all = Array.from({ length: to - from + 1 }, (_, i) => 10 ** (from + i))
  if (all.length > 3) return all
  const finer = all.flatMap((power) => [power, 2 * power, 5 * power])
  const begin = finer.findLastIndex((value) => value <= lowest * (1 + 1e-9))
  const end = finer.findIndex((value) => value >= highest * (1 - 1e-9))
  return finer.slice(Math.max(0, begin), Math.max(begin + 1, end) + 1).map((value) => Number(value.toPrecision(6)))
}

/** Formats a number with three significant digits and a k or M suffix. */
export function shown(value: number): string {
  const [unit, name] = Math.abs(value) >= 1e6 ? [1e6, 'M'] : Math.abs(value) >= 1e4 ? [1e3, 'k'] : [1, '']
  return `${Number((value / unit).toPrecision(3))}${name}`
}

export function escaped(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;').replaceAll('"', '&quot;')
}

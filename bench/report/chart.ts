import type { EChartsOption, LineSeriesOption } from 'echarts'
import { extra } from '../../scripts/extras/extras.ts'

/** A line chart. */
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
  /** Draws no line between the points, because they belong to categories without an order. */
  readonly isDotted?: boolean
  /** A null interrupts the line. */
  readonly points: readonly (readonly [x: number, y: number | null])[]
}

const COLOURS = ['#0b62c4', '#c2410c', '#0f7a4f', '#8b2fb8', '#8a6a00', '#5b6472']

/** More points than this are drawn as a line only. */
const MAX_DOTS = 40
const DOT_SHIFT = 6

const SHORT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })

export function drawChart({ title, x, y, series, marks = [] }: Chart, width = 520): string {
  const lines = series.map(
    ({ name, points, isDotted }, i): LineSeriesOption => ({
      type: 'line',
      name,
      // A logarithmic axis has no place for 0.
      data: points.map(([at, value]) => [at, y.log && value === 0 ? null : value]),
      lineStyle: { opacity: isDotted ? 0 : 1 },
      symbol: points.length > MAX_DOTS ? 'none' : 'circle',
      showAllSymbol: true,
      // Equal values of several series would hide each other.
      symbolOffset: [isDotted ? DOT_SHIFT * (i - (series.length - 1) / 2) : 0, 0],
    }),
  )
  const events = marks.map(({ x: xAxis, text }, i) => ({
    xAxis,
    // Neighbours have different heights, so that they may be close to each other.
    label: { formatter: () => text, distance: 2 + 12 * (i % 3) },
  }))
  const markLine = { symbol: 'none', lineStyle: { color: 'grey' }, data: events }
  return svgOf(title, width, 360, {
    title: { text: title, left: 8, top: 8, textStyle: { fontSize: 13 } },
    // ECharts only estimates the widths of text, so the gaps are generous.
    legend: { left: 8, top: 32, itemGap: 22, itemWidth: 16, itemHeight: 10 },
    grid: { left: 60, right: 24, top: 100, bottom: 46 },
    xAxis: { ...axisOf(x), nameGap: 26, splitLine: { show: false } },
    yAxis: { ...axisOf(y), nameGap: 42 },
    // The empty points extend the axis to the last event.
    series: [...lines, { type: 'line', markLine, data: marks.map((mark) => [mark.x, null]) }],
  })
}

function axisOf({ label, log, names }: Axis) {
  const title = { name: label, nameLocation: 'middle' } as const
  if (names) return { ...title, type: 'category' as const, data: [...names], axisLabel: { interval: 0 } }
  const axisLabel = { formatter: (value: number) => SHORT.format(value) }
  return log ? ({ ...title, type: 'log', axisLabel } as const) : ({ ...title, type: 'value', axisLabel } as const)
}

/** Renders a drawing with its own white background, so that it is legible on any page. */
export function svgOf(title: string, width: number, height: number, option: EChartsOption): string {
  const { format, init } = extra('echarts')
  const chart = init(null, null, { renderer: 'svg', ssr: true, width, height })
  chart.setOption({ animation: false, backgroundColor: '#fff', color: COLOURS, ...option })
  const svg = chart.renderToSVGString()
  chart.dispose()
  // The hover styles are numbered across all charts of a process, so equal charts would differ by them.
  const plain = svg.replaceAll(/ class="zr[^"]*"|<style.*<\/style>/gs, '')
  return plain.replace('<svg', () => `<svg role="img" aria-label="${format.encodeHTML(title)}"`)
}

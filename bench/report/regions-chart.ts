import type { BarSeriesOption } from 'echarts'
import type { PartResult, Row } from '../harness/result.ts'
import { svgOf } from './chart.ts'
import { numberText, where } from './comparisons.ts'

const PANEL_WIDTH = 260

/**
 * Draws the result of the `regions` part as three panels of bars: the median latency per site without and with
 * contention, on one scale, and the pause.
 *
 * @param caption a short text for the upper right
 */
export function drawRegions({ latencies = [], pauses = [] }: PartResult['tables'], caption = ''): string {
  const frozen = String(pauses[0]?.frozen)
  const bars = (rows: readonly Row[], column: string) => rows.map((row): Row => ({ ...row, ms: row[column] ?? null }))
  const [writes, gaps] = [bars(latencies, 'p50Ms'), bars(pauses, 'pauseMs')]
  const median = { subtext: 'median write latency', scale: writes }
  const panels = [
    { ...median, text: 'Clients write their own keys', rows: where(writes, { keys: 'own' }) },
    { ...median, text: 'All clients write one key', rows: where(writes, { keys: 'contended' }) },
    { text: `${frozen} fails`, subtext: 'longest pause of writes at the other sites', scale: gaps, rows: gaps },
  ].map((panel, i) => ({ ...panel, left: 8 + i * PANEL_WIDTH }))
  const seriesOf = (rows: readonly Row[], panel: number, system: string): BarSeriesOption => ({
    type: 'bar',
    name: system === 'etcd' ? `etcd, with its leader in ${frozen}` : system,
    xAxisIndex: panel,
    yAxisIndex: panel,
    barWidth: 12,
    clip: false,
    data: where(rows, { system }).map(({ ms, site }) => [Number(ms), String(site ?? 'Pause')]),
    label: { show: true, position: 'right', formatter: ({ value }) => `${numberText((value as [number])[0])} ms` },
  })
  const systems = [...new Set(['epaxos', ...latencies.map(({ system }) => String(system))])]
  return svgOf('Write latency in three regions, and the pause when one fails', 3 * PANEL_WIDTH + 20, 220, {
    legend: { left: 8, top: 6, itemGap: 16 },
    title: [
      ...panels.map(({ text, subtext, left }) => ({ text, subtext, left, top: 34, textStyle: { fontSize: 13 } })),
      { subtext: caption, left: 8 + 2 * PANEL_WIDTH, top: -2 },
    ],
    grid: panels.map(({ left }) => ({ left: left + 60, width: 130, top: 84, bottom: 8, outerBoundsMode: 'none' })),
    xAxis: panels.map(({ scale }, gridIndex) => ({
      gridIndex,
      show: false,
      max: Math.max(...scale.map(({ ms }) => Number(ms))),
    })),
    yAxis: panels.map((_, gridIndex) => ({ gridIndex, type: 'category', inverse: true })),
    series: panels.flatMap(({ rows }, panel) => systems.map((system) => seriesOf(rows, panel, system))),
  })
}

/** Turns the results of the headline parts into the figures that are published, each beside that of etcd. */
import type { PartResult, Row, Tables } from '../harness/result.ts'

/** The figure of one system. */
interface Figure {
  /** One value per site, or a single one. It is empty if the system was not measured. */
  readonly values: readonly number[]
  /** The number of requests that failed meanwhile. */
  readonly failed: number
}

export interface Comparison {
  /** Names the workload and the statistic. */
  readonly what: string
  readonly unit: string
  readonly epaxos: Figure
  readonly etcd: Figure
  readonly isInSummary: boolean
}

/** The only unit of which more is better. */
const RATE = 'per second'

/** A smaller ratio between two figures is within the noise of a run. */
export const MARGIN = 1.1

/**
 * The summary shows the members that are 1 ms apart at this many requests per second, and their writes at all rates.
 */
const MAIN_RATE = 300

const STATISTICS = { p50Ms: 'median', p99Ms: 'p99' }
const KEYS = { own: 'own keys', contended: 'a contended key' }

const BY_PART: Readonly<Record<string, (tables: Tables) => Comparison[]>> = {
  regions({ latencies = [], ycsb = [], slow = [], pauses = [] }) {
    const writes = (prefix: string, rows: readonly Row[]) =>
      Object.entries(KEYS).flatMap(([keys, name]) => bySite(`${prefix} ${name}`, where(rows, { keys }), true))
    const skewed = (workload: string) =>
      ['separate', 'shared'].flatMap((connections) =>
        bySite(`YCSB ${workload}, ${connections} connections`, where(ycsb, { workload, connections }), false),
      )
    return [
      ...writes('Writes of', latencies),
      ...['A', 'B'].flatMap(skewed),
      ...writes(`${slow[0]?.slow} is slow:`, slow),
      compare(`${pauses[0]?.frozen} is frozen: pause of writes elsewhere`, pauses, 'pauseMs', 'ms', true),
    ]
  },
  zones: ({ loads = [], events = [] }) => [
    ...where(loads, { system: 'epaxos' }).flatMap((ours) => {
      const { flags, rate = 0, readsPercent = 0, reads = null } = ours
      const rows = [ours, ...where(loads, { system: 'etcd', rate, readsPercent, reads })]
      const requests =
        readsPercent === 0 ? 'writes/s' : `requests/s with ${readsPercent} % ${reads === 'local' ? 'local ' : ''}reads`
      const what = `1 ms apart, ${numberText(Number(rate))} ${requests}`
      const isMain = rate === MAIN_RATE
      if (flags !== '') return isMain ? [compare(`${what}, \`${flags}\`, median`, rows, 'p50Ms', 'ms', false)] : []
      const members = rows.flatMap((row) => [0, 1, 2].map((id) => ({ ...row, cpu: row[`cpu${id}Percent`] ?? null })))
      return [
        compare(`${what}, median`, rows, 'p50Ms', 'ms', isMain || readsPercent === 0),
        compare(`${what}, p99`, rows, 'p99Ms', 'ms', false),
        compare(`${what}, CPU of each member`, members, 'cpu', '%', isMain && readsPercent === 0),
      ]
    }),
    ...eventComparisons(events),
  ],
  loopback({ loads = [] }) {
    const rate = (what: string, about: Row, isInSummary: boolean) =>
      compare(`${what} on loopback`, where(loads, about), 'commandsPerSecond', RATE, isInSummary)
    return [
      compare('Durable writes on loopback at low load, median', where(loads, { load: 'low' }), 'p50Ms', 'ms', true),
      rate('Unbatched durable writes', { load: 'unbatched' }, true),
      rate('Batched durable writes', { load: 'batched', work: 'writes' }, true),
      rate('Batched linearizable reads', { load: 'batched', work: 'reads' }, false),
    ]
  },
  density({ memory = [] }) {
    const perByte = `memory per byte, with ${memory[0]?.dataMb} MB of data`
    return [
      compare('Anonymous memory of an empty member', memory, 'emptyMb', 'MB', true),
      compare(`Anonymous ${perByte}`, memory, 'anonymousPerByte', 'bytes', true),
      compare(`Resident ${perByte}`, memory, 'residentPerByte', 'bytes', false),
    ]
  },
  traffic: ({ traffic = [] }) =>
    [3, 5].flatMap((sites) => {
      const rows = where(traffic, { sites })
      return [
        compare(`Idle traffic between ${sites} regions`, rows, 'idleMbPerHour', 'MB per hour', sites === 3),
        compare(`Traffic per small write between ${sites} regions`, rows, 'bytesPerWrite', 'bytes', false),
      ]
    }),
}

/** Returns the comparisons of a headline part, and none for any other. */
export function comparisonsOf({ part, tables }: PartResult): Comparison[] {
  return BY_PART[part]?.(tables) ?? []
}

/** Whether etcd had fewer failures, or is better by more than {@link MARGIN} at any site. */
export function etcdWins({ unit, epaxos, etcd }: Comparison): boolean {
  return etcd.values.some((theirs, site) => {
    const ours = epaxos.values[site] as number
    return epaxos.failed > etcd.failed || (unit === RATE ? theirs / ours : ours / theirs) > MARGIN
  })
}

/** Formats a comparison as the row of a table. */
export function rowOf({ what, unit, epaxos, etcd }: Comparison): Row {
  const cell = ({ values, failed }: Figure) =>
    values.length === 0 ? '–' : `${values.map(numberText).join(' / ')} ${unit}${failed > 0 ? `, ${failed} failed` : ''}`
  return { workload: what, epaxos: cell(epaxos), etcd: cell(etcd) }
}

export function numberText(value: number): string {
  return value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 1 : 0 })
}

/** Returns the rows that have all these values. */
export function where(rows: readonly Row[], values: Row): Row[] {
  return rows.filter((row) => Object.entries(values).every(([column, value]) => row[column] === value))
}

function eventComparisons(events: readonly Row[]): Comparison[] {
  const what = `1 ms apart, ${events[0]?.rate} requests/s`
  const byTail = events.toSorted((a, b) => Number(b.p99Ms) - Number(a.p99Ms))
  const worst = ['epaxos', 'etcd'].flatMap((system) => where(byTail, { system }).slice(0, 1))
  return [
    compare(`${what}, worst p99 of start, checkpoint, scrape and lull`, worst, 'p99Ms', 'ms', true),
    ...where(events, { system: 'epaxos' }).map(({ event = null }) =>
      compare(`${what}, p99: ${event}`, where(events, { event }), 'p99Ms', 'ms', false),
    ),
  ]
}

function bySite(what: string, rows: readonly Row[], isMedianInSummary: boolean): Comparison[] {
  const sites = [...new Set(rows.map(({ site }) => site))].join(' / ')
  return Object.entries(STATISTICS).map(([column, name]) =>
    compare(`${what}, ${name} in ${sites}`, rows, column, 'ms', isMedianInSummary && column === 'p50Ms'),
  )
}

function compare(what: string, rows: readonly Row[], column: string, unit: string, isInSummary: boolean): Comparison {
  const figureOf = (system: string): Figure => {
    const own = where(rows, { system })
    const failed = own.reduce((sum, row) => sum + Number(row.failed ?? 0), 0)
    return { values: own.map((row) => Number(row[column] ?? Number.NaN)), failed }
  }
  return { what, unit, epaxos: figureOf('epaxos'), etcd: figureOf('etcd'), isInSummary }
}

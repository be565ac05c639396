/** Turns the results of the headline parts into the figures that are published, each beside that of etcd. */
import type { PartResult, Row, Tables } from '../harness/result.ts'

/** The figure of one system. */
interface Figure {
  /** One value per site, or a single one. It is empty if the system was not measured. */
  readonly values: readonly number[]
  /** The number of requests that failed meanwhile. */
  readonly failed: number
  /** The use of all cores meanwhile, for a latency that may include waits for them. */
  readonly busyPercent?: number
}

export interface Comparison {
  /** Names the workload and the statistic. */
  readonly what: string
  readonly unit: string
  readonly epaxos: Figure
  readonly etcd: Figure
  /** Whether the summary has this row, whichever system wins it. */
  readonly isInSummary: boolean
}

/** The only unit of which more is better. */
const RATE = 'per second'

/** A smaller ratio between two figures is within the noise of a run. */
export const MARGIN = 1.1

/** The summary shows the members that are 1 ms apart at this many writes per second. */
const SUMMARY_RATE = 1000

const STATISTICS = { p50Ms: 'median', p99Ms: 'p99' }
const KEYS = { own: 'uncontended keys', contended: 'a contended key' }

/** Says when a phase of `zones` is measured, unless its name does. */
const EVENTS: Readonly<Record<string, string>> = {
  start: 'just after the cluster starts',
  'first checkpoint': 'during the first checkpoint',
  'first scrape': 'during the first metrics scrape',
  'first reads': 'during the first reads',
}

const BY_PART: Readonly<Record<string, (tables: Tables) => Comparison[]>> = {
  regions({ latencies = [], ycsb = [], local = [], slow = [], pauses = [] }) {
    const writes = (prefix: string, rows: readonly Row[], isInSummary = false) =>
      Object.entries(KEYS).flatMap(([keys, name]) => bySite(`${prefix} ${name}`, where(rows, { keys }), isInSummary))
    const skewed = (workload: string) =>
      ['separate', 'shared'].flatMap((connections) =>
        bySite(`YCSB ${workload}, ${connections} connections`, where(ycsb, { workload, connections })),
      )
    const bounded = where(local, { system: 'epaxos', reads: 'local' })
    const beside = ([reads, name]: [string, string]) =>
      bySite(`YCSB B, reads up to 600 ms old (a weaker guarantee) beside ${name} ones`, [
        ...bounded,
        ...where(local, { system: 'etcd', reads }),
      ]).slice(0, 1)
    return [
      ...writes('Writes of', latencies, true),
      ...['A', 'B'].flatMap(skewed),
      ...(local.length === 0
        ? []
        : Object.entries({ linearizable: 'linearizable', local: 'serializable' }).flatMap(beside)),
      ...writes(`${slow[0]?.slow} is slow:`, slow),
      compare(`Pause of writes elsewhere when ${pauses[0]?.frozen} hangs`, pauses, 'pauseMs', 'ms', true),
    ]
  },
  zones: ({ loads = [], stack = [], events = [], firstMinute = [] }) => [
    ...where(loads, { system: 'epaxos' }).flatMap((ours) => {
      const { rate, readsPercent } = ours
      const [what, rows] = besideEtcd(ours, loads)
      const members = rows.flatMap((row) => [0, 1, 2].map((id) => ({ ...row, cpu: row[`cpu${id}Percent`] ?? null })))
      const latencies = [
        compare(`${what}, median`, rows, 'p50Ms', 'ms', rate === SUMMARY_RATE && readsPercent === 0),
        compare(`${what}, p99`, rows, 'p99Ms', 'ms'),
      ]
      return [
        ...latencies.map((latency) => (rate === SUMMARY_RATE ? withBusyCores(latency, rows) : latency)),
        compare(`${what}, CPU of each member`, members, 'cpu', '%'),
      ]
    }),
    ...where(stack, { system: 'epaxos' }).map((ours) => {
      const [what, rows] = besideEtcd(ours, stack)
      const flags = ours.flags === '' ? 'default settings' : `\`${ours.flags}\``
      return compare(`${what}, Node ${ours.node}, ${flags}, median`, rows, 'p50Ms', 'ms')
    }),
    ...where(firstMinute, { system: 'epaxos' }).flatMap(({ rate }) =>
      Object.entries(STATISTICS).map(([column, name]) => {
        const what = `Members 1 ms apart, ${numberText(Number(rate))} writes/s, ${name} in a new cluster's first minute`
        return withBusyCores(compare(what, firstMinute, column, 'ms', column === 'p50Ms'), firstMinute)
      }),
    ),
    ...where(events, { system: 'epaxos' }).map(({ event = null, rate }) =>
      compare(
        `Members 1 ms apart, ${rate} requests/s, p99 ${EVENTS[String(event)] ?? event}`,
        where(events, { event }),
        'p99Ms',
        'ms',
      ),
    ),
  ],
  loopback({ loads = [] }) {
    const rate = (what: string, about: Row, isInSummary = false) =>
      compare(`${what} on loopback`, where(loads, about), 'commandsPerSecond', RATE, isInSummary)
    return [
      compare('Durable writes on loopback at low load, median', where(loads, { load: 'low' }), 'p50Ms', 'ms'),
      rate('Throughput of unbatched durable writes', { load: 'unbatched' }, true),
      rate('Durable writes of 1 MiB', { load: 'large' }),
      ...(loads.some(({ load }) => load === 'lock') ? [rate('Handovers of a contended lock', { load: 'lock' })] : []),
      rate('Batched durable writes', { load: 'batched', work: 'writes' }),
      rate('Batched linearizable reads', { load: 'batched', work: 'reads' }),
    ]
  },
  density({ memory = [] }) {
    const perByte = `memory per byte, with ${memory[0]?.dataMb} MB of data`
    return [
      compare('Memory of an empty member, without mapped files', memory, 'emptyMb', 'MB'),
      compare(`Anonymous ${perByte}`, memory, 'anonymousPerByte', 'bytes'),
      compare(`Resident ${perByte}`, memory, 'residentPerByte', 'bytes'),
    ]
  },
  traffic: ({ traffic = [] }) =>
    [3, 5].flatMap((sites) => {
      const rows = where(traffic, { sites })
      return [
        compare(`Traffic of an idle cluster in ${sites} regions`, rows, 'idleMbPerHour', 'MB per hour'),
        compare(`Traffic per small write between ${sites} regions`, rows, 'bytesPerWrite', 'bytes'),
      ]
    }),
}

/** Returns the comparisons of a headline part that measures etcd, and none for any other. */
export function comparisonsOf({ part, tables }: PartResult): Comparison[] {
  return BY_PART[part]?.(tables) ?? []
}

/** Returns the main comparisons of a part, and the one that etcd wins by the largest factor. */
export function summaryOf(result: PartResult): Comparison[] {
  const comparisons = comparisonsOf(result)
  const [worst] = comparisons.filter(etcdWins).sort((a, b) => leadOfEtcd(b) - leadOfEtcd(a))
  return comparisons.filter((comparison) => comparison.isInSummary || comparison === worst)
}

/** Whether etcd had fewer failures, or is better by more than {@link MARGIN} at any site. */
export function etcdWins(comparison: Comparison): boolean {
  return leadOfEtcd(comparison) > MARGIN
}

/** Returns the largest factor by which etcd is better at a site. Fewer failures outweigh any factor. */
function leadOfEtcd({ unit, epaxos, etcd }: Comparison): number {
  const factors = etcd.values.map((theirs, site) => {
    if (epaxos.failed > etcd.failed) return Number.MAX_VALUE
    const ours = epaxos.values[site] as number
    return unit === RATE ? theirs / ours : ours / theirs
  })
  return Math.max(0, ...factors)
}

/** Formats a comparison as the row of a table. */
export function rowOf({ what, unit, epaxos, etcd }: Comparison): Row {
  const cell = ({ values, failed, busyPercent = 0 }: Figure) => {
    if (values.length === 0) return '–'
    const remarks = [failed > 0 && `${failed} failed`, busyPercent > 0 && `cores ${busyPercent} % busy`]
    return [`${values.map(numberText).join(' / ')} ${unit}`, ...remarks.filter(Boolean)].join(', ')
  }
  return { workload: what, epaxos: cell(epaxos), etcd: cell(etcd) }
}

export function numberText(value: number): string {
  return value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 1 : 0 })
}

/** Returns the rows that have all these values. */
export function where(rows: readonly Row[], values: Row): Row[] {
  return rows.filter((row) => Object.entries(values).every(([column, value]) => row[column] === value))
}

/** Returns the name of the load of a row of `zones`, and that row together with etcd's for the same load. */
function besideEtcd(ours: Row, table: readonly Row[]): [what: string, rows: Row[]] {
  const { rate = 0, readsPercent = 0, reads = null } = ours
  const requests =
    readsPercent === 0 ? 'writes/s' : `requests/s with ${readsPercent} % ${reads === 'local' ? 'local ' : ''}reads`
  const what = `Members 1 ms apart, ${numberText(Number(rate))} ${requests}`
  return [what, [ours, ...where(table, { system: 'etcd', rate, readsPercent, reads })]]
}

function bySite(what: string, rows: readonly Row[], isMedianInSummary = false): Comparison[] {
  const sites = [...new Set(rows.map(({ site }) => site))].join(' / ')
  return Object.entries(STATISTICS).map(([column, name]) =>
    compare(`${what}, ${name} in ${sites}`, rows, column, 'ms', isMedianInSummary && column === 'p50Ms'),
  )
}

function withBusyCores(comparison: Comparison, rows: readonly Row[]): Comparison {
  const figureOf = (system: 'epaxos' | 'etcd'): Figure => ({
    ...comparison[system],
    busyPercent: Number(where(rows, { system })[0]?.busyPercent ?? 0),
  })
  return { ...comparison, epaxos: figureOf('epaxos'), etcd: figureOf('etcd') }
}

function compare(what: string, rows: readonly Row[], column: string, unit: string, isInSummary = false): Comparison {
  const figureOf = (system: string): Figure => {
    const own = where(rows, { system })
    const failed = own.reduce((sum, row) => sum + Number(row.failed ?? 0), 0)
    return { values: own.map((row) => Number(row[column] ?? Number.NaN)), failed }
  }
  return { what, unit, epaxos: figureOf('epaxos'), etcd: figureOf('etcd'), isInSummary }
}

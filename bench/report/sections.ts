import type { PartResult, Row } from '../harness/result.ts'
import type { Chart, Series } from './chart.ts'
import { drawRegions } from './regions-chart.ts'

/** The text and charts of one part in the report, in addition to its tables. */
export interface Section {
  readonly title: string
  readonly text: string
  readonly charts: readonly Chart[]
  /** An SVG drawing that is not a line chart. */
  readonly figure?: string
}

/** The sections by part, in report order. A part that is not listed is shown with its tables only. */
const SECTIONS: Readonly<Record<string, (tables: PartResult['tables']) => Section>> = {
  regions: (tables) => ({
    title: 'Three regions',
    text: 'Real processes behind delayed links, beside etcd.',
    charts: [],
    figure: drawRegions(tables),
  }),
  zones: () => ({ title: 'Three zones', text: 'Members that are 1 ms apart, at fixed rates.', charts: [] }),
  loopback: () => ({ title: 'One machine', text: 'Latency and throughput without a network.', charts: [] }),
  jobs: () => ({ title: 'Jobs of a queue', text: 'BullMQ on three servers, beside Redis.', charts: [] }),
  density: () => ({ title: 'Memory per byte of data', text: 'The memory of one member of three.', charts: [] }),
  traffic: () => ({ title: 'Traffic between regions', text: 'What all members send to each other.', charts: [] }),
  cluster: ({ cases = [], rates = [], conflicts = [] }) => ({
    title: 'Latency and throughput of a cluster',
    text:
      'All processes share the machine with the load generator. With a fixed rate, latency counts from ' +
      'when a command was due: a stalled replica adds to the latency of every command that it delays. With a fixed ' +
      'number in flight, latency counts from when the command was sent. Half load is half of the highest fixed rate ' +
      'that a case sustains without queueing.',
    charts: [
      ...['base', 'memory'].map((name) => latencyChart(rates, name)),
      ...[...caseCharts(cases), spread(cases), endlessChart(conflicts)],
    ],
  }),
  failure: (tables) => ({
    title: 'When a replica fails',
    text: 'Seen by the clients of the other two, in steps of 0.1 s. Latencies are those of the worse replica.',
    charts: failureCharts(tables),
  }),
  wan: ({ sites3 = [], sites5 = [], thrifty = [], writes = [], endless = [] }) => ({
    title: 'Wide-area latency',
    text: 'On virtual time, with measured round trips between regions.',
    charts: [
      ...[sites3, sites5].flatMap(paperCharts),
      ...thriftyCharts(thrifty),
      ...distanceCharts(writes),
      ...endlessCharts(endless),
    ],
  }),
  skew: ({ distribution = [] }) => ({
    title: 'Skew against the share of writes, at five sites',
    text: 'Whole replicas on virtual time. Each line is the distribution of the latency of requests at one site.',
    charts: skewCharts(distribution),
  }),
  curves: ({ curves = [] }) => ({
    title: 'Throughput against latency',
    text: 'Each line connects closed loops with ever more writes in flight. All processes share the machine.',
    charts: curveCharts(curves),
  }),
  redis: () => ({
    title: 'Redis clients',
    text:
      'Three servers each, with `appendfsync always` for Redis. All of its clients use the primary; after writes ' +
      'they send `WAIT 1` where the table says so. In epaxos, an acknowledged write is durable on a majority.',
    charts: [],
  }),
  engine: ({ dependencies = [], order = [] }) => ({
    title: 'How the engine scales',
    text:
      'The engine in WebAssembly, the same algorithm in JavaScript on typed arrays, and the reference, which ' +
      'searches everything in every call.',
    charts: growthCharts(dependencies, order),
  }),
  core: () => ({
    title: 'A command without sockets and disks',
    text: 'CPU time of three replicas in one process, and of the load generator.',
    charts: [],
  }),
  storage: () => ({ title: 'Journals', text: 'On the disk of the temporary directory.', charts: [] }),
  codec: () => ({ title: 'Messages and records', text: 'The mean time to write or read one.', charts: [] }),
}

export function sectionOf({ part, tables }: PartResult): Section {
  return SECTIONS[part]?.(tables) ?? { title: part, text: '', charts: [] }
}

/** Sorts results in report order. */
export function inOrder(results: readonly PartResult[]): PartResult[] {
  const names = Object.keys(SECTIONS)
  const rank = ({ part }: PartResult) => (names.includes(part) ? names.indexOf(part) : names.length)
  return [...results].sort((a, b) => rank(a) - rank(b))
}

const MS = { label: 'ms', log: true }

function latencyChart(rates: readonly Row[], name: string): Chart {
  const rows = rates.filter((row) => row.case === name)
  const durability = name === 'memory' ? 'in memory' : 'on the disks of a majority'
  return {
    title: `Latency of writes that are ${durability}`,
    x: { label: 'writes per second', log: true },
    y: MS,
    series: [
      line('p99.9', rows, 'offeredPerSecond', 'p999Ms'),
      line('p99', rows, 'offeredPerSecond', 'p99Ms'),
      line('median', rows, 'offeredPerSecond', 'p50Ms'),
    ],
  }
}

/** Cases that differ in one parameter, with their axis labels. */
const CONFLICTS = { base: '0 %', '2 % conflicts': '2 %', '25 % conflicts': '25 %', '100 % conflicts': '100 %' }
const REPLICAS = { base: '3', '5 replicas': '5', '7 replicas': '7' }
const LOADS = ['1 in flight', 'half load', 'saturation']

function caseCharts(rows: readonly Row[]): Chart[] {
  const over = (cases: Readonly<Record<string, string>>, name: string, load: string, column: string): Series => ({
    name,
    points: Object.keys(cases).map((key, i) => [
      i,
      numberIn(rows.find((row) => row.case === key && row.load === load) ?? {}, column),
    ]),
  })
  const x = { label: 'of the writes conflict', names: Object.values(CONFLICTS) }
  return [
    {
      title: 'Throughput against conflicts',
      x,
      y: { label: 'writes per second' },
      series: [over(CONFLICTS, 'saturation', 'saturation', 'commandsPerSecond')],
    },
    {
      title: 'Latency against conflicts, at half load',
      x,
      y: MS,
      series: [over(CONFLICTS, 'p99', 'half load', 'p99Ms'), over(CONFLICTS, 'median', 'half load', 'p50Ms')],
    },
    {
      title: 'Fraction of batches that take the fast path',
      x,
      y: { label: 'of 1' },
      series: LOADS.map((load) => over(CONFLICTS, load, load, 'fastPathRatio')),
    },
    {
      title: 'CPU time of a write, all replicas together',
      x: { label: 'replicas', names: Object.values(REPLICAS) },
      y: { label: 'µs', log: true },
      series: LOADS.map((load) => over(REPLICAS, load, load, 'cpuMicrosPerCommand')),
    },
  ]
}

const PERCENTILES = {
  p50Ms: '50 %',
  p90Ms: '90 %',
  p99Ms: '99 %',
  p999Ms: '99.9 %',
  p9999Ms: '99.99 %',
  maxMs: 'all',
}

/** How the latencies are distributed. */
function spread(cases: readonly Row[]): Chart {
  const rows = cases.filter(({ load, case: name }) => load === 'half load' && SPREAD.includes(String(name)))
  return {
    title: 'Distribution of latency, at half load',
    x: { label: 'of the commands take at most', names: Object.values(PERCENTILES) },
    y: MS,
    series: rows.map((row) => ({
      name: String(row.case),
      points: Object.keys(PERCENTILES).map((column, i) => [i, numberIn(row, column)]),
    })),
  }
}
const SPREAD = ['base', 'memory', '5 replicas', '100 % conflicts', 'values of 1 KB', 'reads only']

function endlessChart(conflicts: readonly Row[]): Chart {
  return {
    title: 'Every write conflicts with those before it, at half load',
    x: { label: 'seconds' },
    y: MS,
    series: [line('p99', conflicts, 'seconds', 'p99Ms'), line('median', conflicts, 'seconds', 'p50Ms')],
  }
}

function failureCharts({ timeline = [], events = [] }: PartResult['tables']): Chart[] {
  return [...new Set(timeline.map(({ scenario }) => scenario))].flatMap((scenario) => {
    const rows = timeline.filter((row) => row.scenario === scenario)
    const marks = events
      .filter((row) => row.scenario === scenario)
      .map(({ seconds, event }) => ({ x: Number(seconds), text: String(event) }))
    const x = { label: 'seconds' }
    return [
      {
        title: `${scenario}: throughput`,
        x,
        y: { label: 'writes per second' },
        marks,
        series: [line('done', rows, 'seconds', 'donePerSecond')],
      },
      {
        title: `${scenario}: latency`,
        x,
        y: MS,
        marks,
        series: [line('longest', rows, 'seconds', 'maxMs'), line('median', rows, 'seconds', 'p50Ms')],
      },
    ]
  })
}

/** Returns the rows for each value of a column, in the order of their first occurrence. */
function grouped(rows: readonly Row[], column: string): [name: string, rows: Row[]][] {
  const names = [...new Set(rows.map((row) => String(row[column])))]
  return names.map((name) => [name, rows.filter((row) => String(row[column]) === name)])
}

function bySite(title: string, rows: readonly Row[], series: Readonly<Record<string, (row: Row) => number>>): Chart {
  return {
    title,
    x: { label: 'site', names: rows.map(({ site }) => String(site)) },
    y: { label: 'ms' },
    series: Object.entries(series).map(([name, msOf]) => ({
      name,
      isDotted: true,
      points: rows.map((row, i) => [i, msOf(row)]),
    })),
  }
}

/** One chart per line of the paper. Where the paper gives a range, both ends are drawn. */
function paperCharts(all: readonly Row[]): Chart[] {
  return grouped(all, 'what').map(([what, rows]) => {
    const inPaper = (at: number) => (row: Row) => Number(String(row.paperMs).match(/\d+/g)?.[at])
    const names = String(rows[0]?.paperMs).includes('–')
      ? ['paper, from', 'paper, to']
      : ['paper, median', 'paper, p99']
    return bySite(`${rows.length} sites. ${what}`, rows, {
      'here, median': (row) => Number(row.medianMs),
      'here, p99': (row) => Number(row.p99Ms),
      ...Object.fromEntries(names.map((name, at) => [name, inPaper(at)])),
    })
  })
}

function thriftyCharts(thrifty: readonly Row[]): Chart[] {
  return grouped(thrifty, 'what').map(([what, rows]) =>
    bySite(`${what}: until decided`, rows, {
      'thrifty, median': (row) => Number(row.thriftyMedianMs),
      'not thrifty, median': (row) => Number(row.plainMedianMs),
      'thrifty, p99': (row) => Number(row.thriftyP99Ms),
      'not thrifty, p99': (row) => Number(row.plainP99Ms),
    }),
  )
}

function skewCharts(distribution: readonly Row[]): Chart[] {
  const columns = Object.keys(distribution[0] ?? {}).filter((name) => /^p\d+Ms$/.test(name))
  return grouped(distribution, 'workload').map(([title, rows]) => ({
    title,
    x: { label: 'of the requests take at most', names: columns.map((name) => `${name.slice(1, -2)} %`) },
    y: { label: 'ms' },
    series: rows.map((row) => ({ name: String(row.site), points: columns.map((name, i) => [i, numberIn(row, name)]) })),
  }))
}

function curveCharts(curves: readonly Row[]): Chart[] {
  const kinds = { conflicts: [CONFLICTS, 'conflicts'], 'cluster size': [REPLICAS, 'replicas'] } as const
  return Object.entries(kinds).flatMap(([by, [cases, unit]]) =>
    Object.entries({ Median: 'p50Ms', p99: 'p99Ms' }).map(([figure, column]) => ({
      title: `${figure} latency against throughput, by ${by}`,
      x: { label: 'writes per second', log: true },
      y: MS,
      series: Object.entries(cases).map(([name, label]) =>
        line(
          `${label} ${unit}`,
          curves.filter((row) => row.case === name),
          'commandsPerSecond',
          column,
        ),
      ),
    })),
  )
}

/** Charts the latency of clients on different continents, with replicas in the best regions for them. */
function distanceCharts(writes: readonly Row[]): Chart[] {
  return [...new Set(writes.map(({ sites }) => String(sites)))].map((sites) => {
    const rows = writes.filter((row) => row.sites === sites)
    const shares = [...new Set(rows.map((row) => row.conflictsPercent))]
    const clients = [...new Set(rows.map(({ from }) => String(from)))]
    return {
      title: `With replicas in the best ${sites.split(', ').length} regions`,
      x: { label: 'of the writes conflict', names: shares.map((share) => `${share} %`) },
      y: { label: 'median write latency, ms' },
      series: clients.map((client) => ({
        name: `from ${client}`,
        points: rows.filter(({ from }) => from === client).map((row, i) => [i, numberIn(row, 'acknowledgedMs')]),
      })),
    }
  })
}

/** Charts the runs that bound unexecuted instances, as replicas do. */
function endlessCharts(endless: readonly Row[]): Chart[] {
  const bounded = endless.filter(({ bound }) => bound !== null)
  return [...new Set(bounded.map(({ sites }) => sites))].map((sites) => {
    const rows = bounded.filter((row) => row.sites === sites)
    return {
      title: `Sustained conflicts at ${sites} sites`,
      x: { label: 'seconds' },
      y: { label: 'ms until a write has executed' },
      series: [line('p99', rows, 'seconds', 'p99Ms'), line('median', rows, 'seconds', 'medianMs')],
    }
  })
}

function growthCharts(dependencies: readonly Row[], order: readonly Row[]): Chart[] {
  const engines = [...new Set(dependencies.map(({ engine }) => String(engine)))]
  const growth = (title: string, rows: readonly Row[], label: string, x: string, y: string): Chart => ({
    title,
    x: { label, log: true },
    y: { label: 'ns', log: true },
    series: engines.map((engine) =>
      line(
        engine,
        rows.filter((row) => row.engine === engine),
        x,
        y,
      ),
    ),
  })
  const batches = dependencies.filter(({ keysPerInstance }) => Number(keysPerInstance) > 1)
  const singles = dependencies.filter(({ keysPerInstance }) => keysPerInstance === 1)
  return [
    growth('Dependencies: time per key, batches of 300', batches, 'different keys', 'keys', 'nsPerKey'),
    growth('Dependencies: time per key, single commands', singles, 'instances in flight', 'inFlight', 'nsPerKey'),
    ...[...new Set(order.map(({ component }) => Number(component)))].map((component) => {
      const rows = order.filter((row) => row.component === component)
      return growth(
        `Order: time per edge, ${componentsOf(component)}`,
        rows,
        'instances in flight',
        'inFlight',
        'nsPerEdge',
      )
    }),
  ]
}

function componentsOf(size: number): string {
  return size === 1 ? 'no cycles' : `components of ${size} instances`
}

function line(name: string, rows: readonly Row[], x: string, y: string): Series {
  return { name, points: rows.map((row) => [Number(row[x]), numberIn(row, y)]) }
}

function numberIn(row: Row, column: string): number | null {
  const value = row[column]
  return typeof value === 'number' ? value : null
}

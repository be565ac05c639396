import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PARTS, REPORTED } from '../../../bench/harness/catalog.ts'
import type { PartResult } from '../../../bench/harness/result.ts'
import { reportPage } from '../../../bench/report/page.ts'
import { Cli, killAllCli, withFolder } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('the benchmarks, at their smoke size')

test.after(killAllCli)

const RUN = [process.execPath, ...process.execArgv, join(import.meta.dirname, '../../../bench/run.ts')]

const LATENCIES = ['what', 'site', 'paperMs', 'medianMs', 'p99Ms', 'hastyMedianMs', 'hastyP99Ms']
const FIGURES = [
  ...['commandsPerSecond', 'p50Ms', 'p90Ms', 'p99Ms', 'p999Ms', 'p9999Ms', 'maxMs', 'readsP50Ms', 'readsP99Ms'],
  ...['cpuMicrosPerCommand', 'machineCpuPercent', 'fastPathRatio', 'failed'],
]

const AT_SITE = ['site', 'requests', 'failed', 'p50Ms', 'p99Ms']
const RATE = ['commandsPerSecond', 'p50Ms', 'p99Ms']

const ZONE_FIGURES = ['p50Ms', 'p99Ms', 'cpu0Percent', 'cpu1Percent', 'cpu2Percent', 'busyPercent']

const expected: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  engine: {
    dependencies: ['engine', 'keysPerInstance', 'keys', 'inFlight', 'nsPerKey'],
    order: ['engine', 'keysPerInstance', 'keys', 'inFlight', 'component', 'nsPerEdge'],
    instances: ['case', 'backlog', 'commits', 'nsPerInstance'],
  },
  codec: { codec: ['what', 'work', 'meanNs'] },
  storage: {
    writes: [
      ...['journal', 'valueBytes', 'inFlight', 'valuesPerSecond', 'mbPerSecond'],
      ...['p50Ms', 'p99Ms', 'p999Ms', 'cpuMicrosPerValue'],
    ],
    reads: ['journal', 'valueBytes', 'values', 'replayMs', 'mbPerSecond'],
  },
  wan: {
    writes: ['sites', 'from', 'conflictsPercent', 'decidedMs', 'acknowledgedMs', 'acknowledgedP99Ms'],
    choices: ['sites', 'choice', 'meanMs', 'worstMs'],
    endless: ['sites', 'bound', 'seconds', 'executed', 'medianMs', 'p99Ms'],
    sites3: LATENCIES,
    sites5: LATENCIES,
    thrifty: ['what', 'site', 'thriftyMedianMs', 'thriftyP99Ms', 'plainMedianMs', 'plainP99Ms'],
    waits: ['sites', 'site', 'decidedMs', 'dependenciesMs', 'executedMs', 'forwardingMs'],
  },
  skew: { distribution: ['workload', 'site', 'failed', ...[10, 50, 75, 90, 95, 99].map((percent) => `p${percent}Ms`)] },
  curves: { curves: ['case', 'outstanding', ...RATE, 'fastPathRatio', 'machineCpuPercent', 'failed'] },
  core: { core: ['outstanding', 'conflictsPercent', 'cpuMicrosPerCommand', 'fastPathRatio'] },
  cluster: {
    cases: [
      ...[
        'case',
        'replicas',
        'durability',
        'journal',
        'conflictsPercent',
        'zipf',
        'valueBytes',
        'readsPercent',
        'load',
      ],
      ...FIGURES,
    ],
    conflicts: ['seconds', 'donePerSecond', 'p50Ms', 'p99Ms'],
  },
  loopback: {
    loads: ['system', 'load', 'work', ...RATE],
    sets: ['system', 'clients', 'pipeline', ...RATE, 'cpuMicrosPerCommand'],
  },
  jobs: { jobs: ['system', 'addedPerSecond', 'completedPerSecond', 'cpuMicrosPerJob'] },
  zones: {
    loads: ['system', 'flags', 'readsPercent', 'rate', 'reads', ...ZONE_FIGURES],
    stack: ['node', 'system', 'flags', 'readsPercent', 'rate', 'reads', ...ZONE_FIGURES],
    events: ['system', 'event', 'rate', ...ZONE_FIGURES],
    firstMinute: ['system', 'rate', ...ZONE_FIGURES],
  },
  density: { memory: ['system', 'dataMb', 'emptyMb', 'anonymousPerByte', 'residentPerByte'] },
  traffic: { traffic: ['system', 'sites', 'idleMbPerHour', 'bytesPerWrite'] },
  regions: {
    latencies: ['system', 'keys', ...AT_SITE],
    ycsb: ['system', 'workload', 'connections', ...AT_SITE],
    local: ['system', 'reads', ...AT_SITE, 'localPercent', 'writeP50Ms'],
    slow: ['system', 'slow', 'keys', ...AT_SITE],
    pauses: ['system', 'frozen', 'times', 'pauseMs', 'failed'],
  },
  failure: {
    gaps: ['scenario', 'times', 'medianMs', 'longestMs', 'cpuMicrosPerCommand', 'fastPathRatio'],
    events: ['scenario', 'seconds', 'event'],
    timeline: ['scenario', 'seconds', 'donePerSecond', 'p50Ms', 'p99Ms', 'maxMs'],
  },
  redis: {
    writes: ['system', 'clients', 'pipeline', 'commandsPerSecond', 'p50Ms', 'p99Ms', 'cpuMicrosPerCommand'],
  },
}

/** What a part needs besides Node and Linux. */
const REQUIREMENTS: Readonly<Record<string, readonly string[]>> = {
  loopback: ['go', 'etcd'],
  jobs: ['packages of test/server/redis/applications'],
  shards: ['packages of test/server/redis/applications'],
  zones: ['go', 'etcd'],
  expiry: ['faketime'],
  memory: ['Redis 8'],
}
const testOf = (part: string) => requiring(test, ...(REQUIREMENTS[part] ?? []))

test('the default run measures the engines, the codec, both journals and a cluster, with only Node', async () => {
  const { code, stdout, stderr } = await new Cli(['--smoke'], { env: { PATH: '' } }, RUN).exited()
  assert.is(code, 0, stderr)
  assert.match(stdout, /JS ratio.*reference ratio.*PreAccept.*lmdb.*file.*machine CPU %/s)
  assert.match(stdout, /\n1 in flight.*\n100 in flight.*\n1,000 in flight.*\n1,000\/s/)
  assert.match(stdout, /\n# summary.*\n\n(.*\d.*\.\n){5}$/)
  assert.not(/NaN|undefined|'|\(index\)/.test(stdout), stdout)
})

// The parts are found on disk, so a new one is run without being listed here.
for (const part of [...PARTS.keys()].filter((part) => !REPORTED.includes(part))) {
  testOf(part)(`${part} prints figures`, async () => {
    const { code, stdout, stderr } = await new Cli([part, '--smoke'], {}, RUN).exited()
    assert.is(code, 0, stdout + stderr)
    assert.match(stdout, /\d/)
    assert.not(/NaN|Infinity|undefined/.test(stdout), stdout)
  })
}

/** Filled by the tests. */
const results: PartResult[] = []

for (const part of REPORTED) {
  testOf(part)(`${part} measures, and prints one line of JSON`, async () => {
    const tables = expected[part]
    assert.ok(tables, `the columns of ${part} are not listed`)
    // These parts saturate cold replicas and stop at the first error, so a busy machine must not cause timeouts.
    const env = ['redis', 'loopback', 'jobs'].includes(part) ? { EPAXOS_REQUEST_TIMEOUT_MS: '30000' } : {}
    const { code, stdout, stderr } = await new Cli([part, '--smoke', '--json'], { env }, RUN).exited()
    assert.is(code, 0, stderr)
    const [line = '', ...more] = stdout.trimEnd().split('\n')
    assert.equal(more, [])
    const result = JSON.parse(line) as PartResult
    assert.equal([result.part, result.size, result.command], [part, 'smoke', `npm run bench -- ${part}`])
    assert.ok(result.machine.cores > 0 && result.versions.node === process.versions.node)
    results.push(result)
    for (const [name, columns] of Object.entries(tables)) {
      const rows = result.tables[name] ?? []
      assert.ok(rows.length > 0, name)
      for (const row of rows) {
        assert.equal(Object.keys(row), columns)
        const bad = Object.entries(row).filter(([, value]) => typeof value === 'number' && !(value >= 0))
        assert.equal(bad, [], name)
      }
    }
  })
}

test('--report writes the plots with only Node, and --save refuses a single part before it installs anything', () =>
  withFolder(async (folder) => {
    const page = join(folder, 'new', 'wan.html')
    const plotted = await new Cli(['wan', '--smoke', '--report', page], { env: { PATH: '' } }, RUN).exited()
    assert.is(plotted.code, 0, plotted.stderr)
    assert.match(readFileSync(page, 'utf8'), /<svg.*paper, median/s)
    const saved = await new Cli(['wan', '--save'], { env: { PATH: '' } }, RUN).exited()
    assert.match(saved.stderr, /^cannot add to the published results .* --report FILE\n$/)
  }))

test('the report accepts the results of the parts', () => {
  const page = reportPage(results)
  for (const { part, tables } of results) {
    assert.ok(page.includes(`<section id="${part}">`))
    for (const [name, rows] of Object.entries(tables)) {
      assert.ok(rows.length === 0 || page.includes(`${name}, ${rows.length} rows`), `${part}: ${name}`)
    }
  }
})

test('an unknown part and an unsupported flag are errors', async () => {
  const unknown = await new Cli(['nonsense'], {}, RUN).exited()
  assert.is(unknown.code, 2)
  assert.match(unknown.stderr, /part nonsense not found; available: .*engine/)
  const plain = await new Cli(['tls', '--json'], {}, RUN).exited()
  assert.is(plain.code, 2)
  assert.match(plain.stderr, /--json is not supported by tls/)
})

test.run()

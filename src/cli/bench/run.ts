import { randomBytes } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Connection } from '../../client/connection/connection.ts'
import { connect } from '../../client/index.ts'
import type { Status } from '../../consensus/node/base/requests.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { caFor, type Target } from '../base/http.ts'
import { Exit, listed, printed } from '../base/output.ts'
import { freePortRange } from '../base/ports.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, defined, type ParsedInput, readSecret, type Settings, tlsOf } from '../base/settings.ts'
import { stopSignal, untilAborted } from '../base/stop.ts'
import { allReady, Children, childEnvironment, membersOf } from '../cluster/cluster.ts'
import type { bench } from '../definitions/commands.ts'
import { fetchStatus } from '../diagnostics/status.ts'
import { CommandMaker, KEY_PREFIX, KEYS, Lane, Latencies, writtenKeys } from './load.ts'

/** A long timeout, because a deliberately overloaded replica is slow but not dead. */
const SILENCE_MS = 10_000
const STATUS_TIMEOUT_MS = 10_000
const MIN_KEY_BYTES = KEY_PREFIX.length + 4

/** Measures, prints the result, and resolves with the exit code. */
export async function runBench(given: ParsedInput<typeof bench.flags>): Promise<number> {
  const { settings } = given
  const secret = readSecret(given)
  if (settings.pid.length > 0 && settings.url.length === 0) throw configurationError('--pid requires --url')
  if (settings.clean && settings.url.length === 0) throw configurationError('--clean requires --url')
  const { tlsCa, keySize } = settings
  if (settings.url.length > 0 && keySize < MIN_KEY_BYTES)
    throw configurationError(`invalid --key-size: must be at least ${MIN_KEY_BYTES} with --url, got ${keySize}`)
  if (settings.url.length > 0) caFor(settings.url, tlsCa)
  const access = defined({ secret, ca: caFor([], tlsCa).ca })
  const stop = stopSignal()
  const subject = settings.url.length > 0 ? runningReplicas(settings) : await ownCluster(settings, stop)
  if (subject === null) return Exit.failed
  const traffic: Traffic = { sources: [], written: new Uint8Array(KEYS + 1), stop }
  try {
    if (settings.clean) {
      await deleteKeys(settings, access, traffic.written.fill(1))
      printed(settings, { keySize }, () => `Deleted ${keysText(keySize)}.`)
      return Exit.done
    }
    try {
      const stopped = untilAborted(stop).then(() => null)
      const result = await Promise.race([measure(subject, settings, access, traffic), stopped])
      if (result === null) return Exit.failed
      printed(settings, result, resultText)
      return result.commands > 0 && result.refused + result.unknown === 0 ? Exit.done : Exit.failed
    } finally {
      const deletes = settings.url.length > 0 && !settings.keepKeys && traffic.written.includes(1)
      if (deletes && stop.aborted) printError(`deleting ${keysText(keySize)}; a second signal leaves them`)
      // A write that is still in flight could be applied after the deletion of its key.
      if (deletes) await Promise.all(traffic.sources.map(({ lane }) => lane.drain()))
      for (const { lane } of traffic.sources) lane.stop()
      if (deletes) await deleteKeys(settings, access, traffic.written)
    }
  } catch (error) {
    if (!(error instanceof EpaxosError) || error.code === ErrorCode.configuration) throw error
    printError(error.message)
    return Exit.unreachable
  } finally {
    await subject.end()
  }
}

type Access = Pick<Target, 'secret' | 'ca'>

/** What a measurement has started and written, and what interrupts it. */
type Traffic = Readonly<{ sources: Source[]; written: Uint8Array; stop: AbortSignal }>

function connectOptions({ secret, ca }: Access) {
  return { silenceMs: SILENCE_MS, ...defined({ secret, tls: ca === undefined ? ca : { ca } }) }
}

function keysText(keySize: number): string {
  return `the benchmark's keys of ${keySize} bytes that start with ${KEY_PREFIX}`
}

/** Deletes the written keys at any replica that responds. */
async function deleteKeys({ url, keySize }: Settings<typeof bench.flags>, access: Access, written: Uint8Array) {
  try {
    await using client = await connect(url, connectOptions(access))
    for (const keys of writtenKeys(keySize, written)) await Promise.all(keys.map((key) => client.delete(key)))
  } catch (error) {
    const { code, message } = error as EpaxosError
    throw new EpaxosError(code, `failed to delete ${keysText(keySize)}: ${message}; retry with --clean`)
  }
}

/** One lane of a replica. It records the latencies of the current second, which are then added to those of the run. */
interface Source {
  readonly url: string
  readonly reads: boolean
  readonly lane: Lane
  readonly second: Latencies
  readonly latencies: Latencies
}

async function measure(
  { urls, pids }: Subject,
  settings: Settings<typeof bench.flags>,
  access: Access,
  traffic: Traffic,
) {
  const { outstanding, rate, conflicts, zipf, keySize, valueSize, sessions, warmup, seconds, reads, readsBy } = settings
  const run = randomBytes(6).toString('hex')
  const load = rate > 0 ? rate : outstanding
  const reading = Math.round((load * reads) / 100)
  const loadOf = (reads: boolean) => (reads ? reading : load - reading)
  const { sources, written, stop } = traffic
  const keys = { keySize, conflicts: conflicts / 100, zipf, prefix: settings.url.length > 0 ? KEY_PREFIX : '' }
  for (const [i, url] of urls.entries()) {
    // Runs beside different members must not share keys either.
    const [{ id, replicas }] = (await statuses([url], access)) as [Status]
    const own = { lane: replicas.findIndex((member) => member.id === id), lanes: replicas.length }
    const connection = await Connection.open(url, connectOptions(access))
    for (const reads of [false, true].filter((reads) => loadOf(reads) > 0)) {
      const session = sessions && !reads ? `bench-${run}-${i}` : null
      const maker = new CommandMaker({ ...keys, ...own, valueSize, reads, ...(!reads && { written }) })
      const second = new Latencies()
      const lane = new Lane({ connection, maker, latencies: second, session, consistency: reads ? readsBy : 'log' })
      sources.push({ url, reads, lane, second, latencies: new Latencies() })
    }
  }
  stop.throwIfAborted()
  const lanes = sources.map(({ lane }) => lane)
  for (const { lane, reads } of sources) {
    if (rate > 0) void lane.pace(loadOf(reads))
    else lane.start(loadOf(reads))
  }
  await pause(warmup * 1000)

  const before = await statuses(urls, access)
  for (const { second } of sources) second.clear()
  for (const { counts } of lanes) Object.assign(counts, { done: 0, refused: 0, unknown: 0 })
  const cpuBefore = cpuMicros(pids)
  const ownCpuBefore = process.cpuUsage()
  const startedAt = performance.now()
  const timeline = await timelineOf(sources, seconds)
  const elapsed = (performance.now() - startedAt) / 1000
  const sum = (of: (lane: Lane) => number) => lanes.reduce((total, lane) => total + of(lane), 0)
  for (const { lane, second, latencies } of rate > 0 ? sources : []) {
    lane.countPending()
    latencies.merge(second)
  }
  const [refused, unknown] = [sum((l) => l.counts.refused), sum((l) => l.counts.unknown)]
  const readers = sources.filter(({ reads }) => reads)
  const all = figuresOf(sources, elapsed)
  const read = readers.length === 0 ? null : { percent: reads, by: readsBy, ...figuresOf(readers, elapsed) }
  const byUrl = urls.map((url) =>
    figuresOf(
      sources.filter((source) => source.url === url),
      elapsed,
    ),
  )
  const done = all.commands
  const cpu = cpuMicros(pids) - cpuBefore
  const { user, system } = process.cpuUsage(ownCpuBefore)
  const after = await statuses(urls, access)

  const delta = (of: (status: Status) => number) => total(after, of) - total(before, of)
  const [fast, slow] = [delta(({ counts }) => counts.fast), delta(({ counts }) => counts.slow)]
  return {
    replicas: urls.length,
    durability: after[0]?.durability ?? '',
    engine: [...new Set(after.map(({ engine }) => engine))].join(','),
    journal: [...new Set(after.map(({ journal }) => journal ?? 'none'))].join(','),
    /** The WebSocket server of the peer port. */
    server: [...new Set(after.map(({ server }) => server))].join(','),
    /** Commands in flight per replica. `rate` is per replica too, in commands per second. */
    outstanding: rate > 0 ? null : outstanding,
    rate: rate > 0 ? rate : null,
    conflictsPercent: conflicts,
    /** 0 if no key is used more often than others. */
    zipf,
    keySize,
    valueSize,
    sessions,
    seconds: round(elapsed, 3),
    ...all,
    reads: read,
    /** By URL: the id of its member, and the same figures for the commands that it was sent. */
    members: byUrl.map((figures, i) => ({ id: after[i]?.id ?? null, url: urls[i], ...figures })),
    /** The commands that each second has completed, and their latency. The last second may be shorter. */
    timeline,
    /** Summed over all measured processes. */
    cpuMicrosPerCommand: pids.length === 0 || done === 0 ? null : round(cpu / done, 3),
    /** CPU time of the load generator, which shares the machine. */
    generatorCpuMicrosPerCommand: done === 0 ? null : round((user + system) / done, 3),
    /** `fast` and `slow` count instances, not commands: one instance carries a batch. */
    fast,
    slow,
    fastPathRatio: fast + slow === 0 ? null : round(fast / (fast + slow), 4),
    recovered: delta(({ counts }) => counts.recovered),
    /** `refused` and `unknown` count commands. */
    refused,
    unknown,
  }
}

/** The latency is that of the writes, or that of the reads if there are no writes. */
function figuresOf(sources: readonly Source[], seconds: number, span: 'latencies' | 'second' = 'latencies') {
  const writers = sources.filter(({ reads }) => !reads)
  const latencies = new Latencies()
  for (const source of writers.length > 0 ? writers : sources) latencies.merge(source[span])
  const commands = sources.reduce(
    (sum, source) => sum + (span === 'second' ? source.second.total : source.lane.counts.done),
    0,
  )
  return { commands, commandsPerSecond: Math.round(commands / seconds), latencyMs: summaryOf(latencies) }
}

/** Waits for the duration of the measurement, and returns the figures of each second. */
async function timelineOf(sources: readonly Source[], seconds: number) {
  const [startedAt, timeline] = [performance.now(), [] as (Figures & { second: number })[]]
  for (let [second, sinceMs] = [1, startedAt]; second < seconds + 1; second++) {
    await pause(startedAt + 1000 * Math.min(second, seconds) - performance.now())
    const nowMs = performance.now()
    timeline.push({ second, ...figuresOf(sources, (nowMs - sinceMs) / 1000, 'second') })
    sinceMs = nowMs
    for (const source of sources) {
      source.latencies.merge(source.second)
      source.second.clear()
    }
  }
  return timeline
}

type Figures = ReturnType<typeof figuresOf>

function total(statuses: readonly Status[], of: (status: Status) => number): number {
  return statuses.reduce((sum, status) => sum + of(status), 0)
}

async function statuses(urls: readonly string[], access: Access): Promise<Status[]> {
  return await Promise.all(urls.map((url) => fetchStatus({ url, timeoutMs: STATUS_TIMEOUT_MS, ...access })))
}

/** Latency percentiles in ms. */
function summaryOf(latencies: Latencies) {
  const ms = (part: number) => round(latencies.quantile(part) / 1000, 3)
  return { p50: ms(0.5), p90: ms(0.9), p99: ms(0.99), p999: ms(0.999), p9999: ms(0.9999), max: ms(1) }
}

function round(value: number, digits: number): number {
  return Number(value.toFixed(digits))
}

/** The replicas that are measured, and the processes whose CPU time counts. */
type Subject = NonNullable<Awaited<ReturnType<typeof ownCluster>>>

const READY_LIMIT_MS = 30_000
const REQUEST_TIMEOUT_MS = 10_000

function runningReplicas({ url, pid }: Settings<typeof bench.flags>): Subject {
  const bad = pid.find((text) => !/^\d+$/.test(text))
  if (bad !== undefined) throw configurationError(`invalid --pid: must be a process id, got ${bad}`)
  return { urls: url, pids: pid.map(Number), end: async () => {} }
}

/** Starts a cluster in a temporary directory. Resolves with null if stopped before the cluster is ready. */
async function ownCluster(settings: Settings<typeof bench.flags>, stop: AbortSignal) {
  const { replicas, durability, journal, engine, server, data = tmpdir(), tlsCert, tlsKey, tlsCa } = settings
  const tls = tlsOf(settings)
  const directory = mkdtempSync(join(data, 'epaxos-bench-'))
  const clientPort = await freePortRange(2 * replicas)
  const common = {
    durability,
    journal,
    engine,
    server,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
    logLevel: 'error',
    tlsCert,
    tlsKey,
    tlsCa,
    // The benchmark load warms up the replicas.
    warmUpMs: 0,
  }
  const members = membersOf({ replicas, clientPort, peerPort: clientPort + replicas, data: directory, common })
  const died = new AbortController()
  const readyTimer = setTimeout(() => died.abort(new Error('timed out')), READY_LIMIT_MS)
  const children = new Children(members, childEnvironment(undefined), ({ id }) => {
    died.abort(new Error(`replica ${id} exited`))
  })
  const end = async () => {
    await children.stop(REQUEST_TIMEOUT_MS)
    rmSync(directory, { recursive: true, force: true })
  }
  const urls: readonly string[] = members.map(({ url }) => url)
  try {
    const ca = caFor([], tls?.ca)
    await allReady(
      members.map(({ url }) => ({ url, ...ca })),
      AbortSignal.any([died.signal, stop]),
    )
  } catch (error) {
    const wasStopped = stop.aborted
    await end()
    if (wasStopped) return null
    const why = died.signal.aborted ? (died.signal.reason as Error).message : (error as Error).message
    throw new EpaxosError(ErrorCode.unreachable, `the cluster did not become ready: ${why}`)
  } finally {
    clearTimeout(readyTimer)
  }
  return { urls, pids: children.pids, end }
}

/**
 * CPU time that all threads of the processes have used so far, in microseconds. Throws an `EpaxosError` with code
 * `configuration`.
 */
export function cpuMicros(pids: readonly number[]): number {
  const ticks = pids.map((pid) => {
    try {
      const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
      // The process name, which precedes the fields, may contain any character.
      const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
      return Number(fields[11]) + Number(fields[12])
    } catch (error) {
      throw configurationError(`failed to read the CPU time of process ${pid}: ${(error as Error).message}`)
    }
  })
  // Linux counts in hundredths of a second, on every architecture that Node runs on.
  return ticks.reduce((sum, one) => sum + one, 0) * 10_000
}

/** The result of a measurement; names carry the units of times and sizes. */
export type BenchResult = Awaited<ReturnType<typeof measure>>

export function resultText(result: BenchResult): string {
  const { replicas, durability, engine, latencyMs, cpuMicrosPerCommand, fastPathRatio } = result
  const rows: [name: string, text: string][] = [
    ['replicas', `${replicas}, durability ${durability}, engine ${engine}`],
    ['stack', `journal ${result.journal}, peer server ${result.server}`],
    result.rate === null
      ? ['outstanding', `${result.outstanding} per replica`]
      : ['rate', `${result.rate}/s per replica`],
    ['sessions', result.sessions ? 'on' : 'off'],
    ['load', `${result.conflictsPercent} % conflicts, keys ${result.keySize} bytes, values ${result.valueSize} bytes`],
    ['throughput', `${result.commandsPerSecond} commands/s (${result.commands} in ${result.seconds} s)`],
    ['latency', `p50 ${latencyMs.p50} ms, p99 ${latencyMs.p99} ms, p99.9 ${latencyMs.p999} ms`],
    ['CPU', cpuMicrosPerCommand === null ? 'not measured' : `${cpuMicrosPerCommand} us per command, all replicas`],
    ['fast path', fastPathRatio === null ? 'no instances' : `${(100 * fastPathRatio).toFixed(2)} % of instances`],
  ]
  const { refused, unknown, recovered, reads } = result
  if (reads !== null) {
    const { p50, p99 } = reads.latencyMs
    const what = `${reads.percent} %, ${reads.by}: ${reads.commandsPerSecond}/s, p50 ${p50} ms, p99 ${p99} ms`
    rows.splice(5, 0, ['reads', what])
  }
  for (const { id, commandsPerSecond, latencyMs } of result.members.length > 1 ? result.members : []) {
    rows.push([`replica ${id}`, `${commandsPerSecond} commands/s, p50 ${latencyMs.p50} ms, p99 ${latencyMs.p99} ms`])
  }
  if (recovered > 0) rows.push(['recovered', `${recovered} instances`])
  if (refused + unknown > 0) rows.push(['FAILED', `${refused} commands refused, ${unknown} with unknown outcome`])
  return listed(rows)
}

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'
import { caFor } from '../../src/cli/base/http.ts'
import { freePortRange } from '../../src/cli/base/ports.ts'
import type { BenchResult } from '../../src/cli/bench/run.ts'
import { allReady, type ClusterPlan, membersOf } from '../../src/cli/cluster/cluster.ts'
import { cpuPercent, cpuSample } from './machine-cpu.ts'

export const THIS_BUILD = join(import.meta.dirname, '../../dist/cli/main.js')

/** `BENCH_PROGRAM` names another build, to compare with. */
export const PROGRAM = process.env.BENCH_PROGRAM ?? THIS_BUILD

/** On a busy machine, the start and the warm-up of the replicas can take more than 30 s. */
const READY_LIMIT_MS = 120_000

/** The time limit for a replica that was down to catch up. */
const CATCH_UP_LIMIT_MS = 300_000

const CPU_SAMPLE_MS = 100

export interface Replicas {
  readonly program: string
  readonly urls: readonly string[]
  /** The replicas' Redis ports; 0 if they have none. */
  readonly redisPorts: readonly number[]
  /** Returns the pids of the running processes, by replica. */
  pids(): number[]
  /** Holds the data directories, named by the replicas' ids. */
  readonly folder: string
  kill(id: number): Promise<void>
  /** Starts a replica that was killed; returns the ms until it was ready. */
  start(id: number): Promise<number>
  end(): Promise<void>
}

interface Options {
  readonly replicas?: number
  readonly program?: string
  /** Whether the replicas open Redis ports. */
  readonly redis?: boolean
  /** The first of the consecutive free ports to use: those for clients, then for peers, then for Redis. */
  readonly firstPort?: number
  /** Additional environment variables for one replica. */
  readonly environment?: (id: number, folder: string) => NodeJS.ProcessEnv
}

const noMore = () => ({})

/**
 * Starts replicas as separate processes, with data in the temporary directory. Settings that are not in `common` have
 * their defaults.
 */
export async function startReplicas(
  common: Partial<ClusterPlan['common']> = {},
  { replicas = 3, program = PROGRAM, redis = false, firstPort, environment = noMore }: Options = {},
): Promise<Replicas> {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-bench-'))
  const clientPort = firstPort ?? (await freePortRange(3 * replicas))
  const peerPort = clientPort + replicas
  const redisPort = redis ? peerPort + replicas : 0
  const members = membersOf({
    replicas,
    clientPort,
    peerPort,
    redisPort,
    data: folder,
    common: { logLevel: 'error', ...common },
  })
  const startOne = ({ id, args }: (typeof members)[number]) => {
    // The files in deploy/ set this variable too.
    const env = { MALLOC_ARENA_MAX: '1', ...process.env, ...environment(id, folder) }
    return spawn(process.execPath, [program, ...args], { stdio: ['ignore', 'ignore', 'inherit'], env })
  }
  const children = members.map(startOne)
  const ca = caFor([], common.tlsCa)
  const targetOf = ({ url }: (typeof members)[number]) => ({ url, ...ca })
  const kill = (id: number) => stop(children[id] as ChildProcess)
  const start = async (id: number) => {
    const member = members[id] as (typeof members)[number]
    const startedAt = performance.now()
    children[id] = startOne(member)
    await allReady([targetOf(member)], AbortSignal.timeout(CATCH_UP_LIMIT_MS))
    return performance.now() - startedAt
  }
  const end = async () => {
    await Promise.all(children.map(stop))
    rmSync(folder, { recursive: true, force: true })
  }
  const urls = members.map(({ url }) => url)
  try {
    await allReady(members.map(targetOf), AbortSignal.timeout(READY_LIMIT_MS))
  } catch (error) {
    await end()
    throw new Error(`the replicas did not become ready within ${READY_LIMIT_MS / 1000} s`, { cause: error })
  }
  const pids = () => children.map(({ pid }) => pid as number)
  const redisPorts = members.map(({ id }) => redisPort && redisPort + id)
  return { program, urls, redisPorts, folder, pids, kill, start, end }
}

export interface LoadResult extends BenchResult {
  /** The use of all cores by all processes during the measurement, from 0 to 100; null if the system hides it. */
  readonly machineCpuPercent: number | null
}

/**
 * Runs `epaxos bench` against the replicas with these flags, as a separate process, as a user would. The CPU time of
 * the replicas is measured only on Linux.
 */
export async function loadOn(subject: Replicas, flags: Readonly<Record<string, string | number>>): Promise<LoadResult> {
  const urls = subject.urls.flatMap((url) => ['--url', url])
  const pids = process.platform === 'linux' ? subject.pids().flatMap((pid) => ['--pid', String(pid)]) : []
  const args = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, String(value)])
  const child = spawn(process.execPath, [subject.program, 'bench', '--json', ...urls, ...pids, ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
    // Later loads find the keys of earlier ones. Older builds always keep them, and would refuse the flag.
    env: { ...process.env, EPAXOS_KEEP_KEYS: 'true' },
  })
  createInterface(child.stderr).on('line', (line) => /^note:|EPAXOS_KEEP_KEYS/.test(line) || console.error(line))
  const samples = [cpuSample()]
  const timer = setInterval(() => samples.push(cpuSample()), CPU_SAMPLE_MS)
  try {
    // The program prints as soon as its measurement ends.
    await once(child.stdout, 'readable')
    const last = cpuSample()
    const result = (await json(child.stdout)) as BenchResult
    const first = samples.findLast(({ atMs }) => atMs <= last.atMs - result.seconds * 1000) ?? last
    return { ...result, machineCpuPercent: cpuPercent(first, last) }
  } finally {
    clearInterval(timer)
  }
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const ended = once(child, 'exit')
  child.kill('SIGKILL')
  await ended
}

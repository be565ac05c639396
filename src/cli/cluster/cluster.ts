import { type ChildProcess, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { Status } from '../../consensus/node/base/requests.ts'
import { makeDirectory } from '../../consensus/storage/files.ts'
import { descriptorLimit, MIN_DESCRIPTORS } from '../../consensus/system/limits.ts'
import { availableMemory } from '../../consensus/system/memory.ts'
import { STANDARD_INPUT } from '../../consensus/tls/read-input.ts'
import { CommandError } from '../../core/base/errors.ts'
import { ReplicaExit } from '../../server/outcomes.ts'
import { checkDataPath } from '../base/data-directory.ts'
import { ask, caFor, jsonOf, type Target } from '../base/http.ts'
import { Exit } from '../base/output.ts'
import { whyTaken } from '../base/ports.ts'
import {
  configurationError,
  defined,
  type Environment,
  flagName,
  type ParsedInput,
  readSecret,
  type Settings,
  tlsFlags,
  tlsOf,
} from '../base/settings.ts'
import { onSecondSignal, STOP_GRACE_MS, stopSignal, untilAborted } from '../base/stop.ts'
import { type cluster, type commonFlags, replica } from '../definitions/commands.ts'

/** Runs the cluster until it is asked to stop, or no replica is left; resolves with the exit code. */
export async function runCluster(given: ParsedInput<typeof cluster.flags>): Promise<number> {
  const { replicas, followers, clientPort, peerPort, redisPort, data, ...shared } = given.settings
  // The replicas share the memory of this machine.
  const { availableMemoryBytes = Math.floor(availableMemory() / (replicas + followers)) } = shared
  const common = { ...shared, availableMemoryBytes }
  const plan: ClusterPlan = { replicas, followers, clientPort, peerPort, redisPort, data, common }
  const secret = readSecret(given)
  const tls = tlsOf(common)
  const ca = caFor([], tls?.ca)
  if (descriptorLimit() < MIN_DESCRIPTORS) {
    throw configurationError(`too few file descriptors: ulimit -n must be at least ${MIN_DESCRIPTORS}`)
  }
  if (followers > 0 && common.durability === 'memory') throw configurationError('--followers needs --durability fsync')
  checkDataPath(data, given.origins)
  await checkPorts(plan)
  makeDataDirectory(data)

  const asked = stopSignal()
  const finished = new AbortController()
  const stop = AbortSignal.any([asked, finished.signal])
  const members = membersOf(plan, followers > 0 && secret !== undefined ? followerSecretIn(data) : undefined)
  let worst: number = Exit.done
  let worstAtStop: number = Exit.done
  let wasReady = false
  /** Ids of members that were removed or permanently rejected by their peers. */
  const out = new Set<number>()
  const environment = childEnvironment(common.secretFile === undefined ? secret : undefined)
  const needsSecret = secret !== undefined && common.secretFile === undefined
  const children = new Children(members, environment, (member, child) => {
    if (child.exitCode === ReplicaExit.unfinishedDrain) worstAtStop = child.exitCode
    if (stop.aborted) return
    worst = Math.max(worst, child.exitCode ?? Exit.failed)
    if (child.exitCode === ReplicaExit.refusedByPeers) out.add(member.id)
    // A cluster that has been ready must never be bootstrapped again.
    const line = quoted(commandOf([...member.args, ...(wasReady ? ['--no-bootstrap'] : [])]))
    printLine(`${members[member.id]?.name} ${endOf(child)}${adviceAfter(child, common.durability, needsSecret, line)}`)
  })
  onSecondSignal(() => children.kill())
  for (const { id, name, url } of members) printLine(`${name}  pid ${children.pids[id]}  ${url}`)
  if (redisPort > 0) printLine(`Redis clients: ${redisCli(redisPort, secret !== undefined, tls?.ca)}`)

  const ready = allReady(
    members.map(({ url }) => ({ url, ...ca })),
    stop,
    (id, why) => printLine(`${members[id]?.name} is not ready: ${why}`),
    (id) => out.has(id),
  )
  const announcedReady = ready.then(async () => {
    wasReady = true
    const urls = members.flatMap(({ id, url }) => (out.has(id) ? [] : [url]))
    const targets = members
      .slice(0, replicas)
      .map(({ url }) => ({ url, ...ca, ...defined({ secret }), timeoutMs: 1000 }))
    for (const stack of new Set(await Promise.all(targets.map(stackOf)))) if (stack !== null) printLine(stack)
    if (urls.length > 0) printLine(`ready: ${urls.join(' ')}`)
  })
  announcedReady.catch(() => {})
  await Promise.race([untilAborted(asked), children.allEnded()])
  const wasStopped = asked.aborted
  finished.abort()
  const isClean = await children.stop(common.drainTimeoutMs + common.requestTimeoutMs)
  if (!isClean) printLine('some replicas did not stop in time and were killed')
  if (wasStopped) return isClean ? worstAtStop : Exit.failed
  return worst
}

/** Asks a replica, since no flag tells which journal a directory has, or which server loads. Null on failure. */
async function stackOf(target: Target): Promise<string | null> {
  const response = await ask(target, 'GET', '/status').catch(() => null)
  if (response?.status !== 200) return null
  const { journal, server } = jsonOf(target, response) as Status
  return `journal ${journal ?? 'none'}, peer server ${server}`
}

/** Returns the path of the follower secret of a local cluster, which is created at its first start. */
function followerSecretIn(data: string): string {
  const path = resolve(data, 'follower-secret')
  if (!existsSync(path)) writeFileSync(path, randomBytes(32).toString('hex'), { mode: 0o600, flag: 'wx' })
  return path
}

function redisCli(port: number, needsSecret: boolean, ca: string | undefined): string {
  const tls = ca === undefined ? [] : ['--tls', '--cacert', ca]
  return quoted(['redis-cli', '-p', String(port), ...tls, ...(needsSecret ? ['--askpass'] : [])])
}

function endOf({ exitCode, signalCode }: ChildProcess): string {
  return signalCode === null ? `exited with code ${exitCode}` : `was terminated by ${signalCode}`
}

/** Explains whether the replica can be restarted, and with which command line. */
function adviceAfter({ exitCode }: ChildProcess, durability: string, needsSecret: boolean, line: string): string {
  if (exitCode === ReplicaExit.refusedByPeers) return ': it was removed, or its peers permanently reject it'
  if (durability === 'memory') return ': its state was in memory only, so it cannot rejoin'
  return `; ${needsSecret ? 'set EPAXOS_SECRET and ' : ''}restart it with: ${line}`
}

function printLine(line: string): void {
  process.stdout.write(`${line}\n`)
}

const HOST = '127.0.0.1'

/** The settings of a cluster on this machine. */
export interface ClusterPlan
  extends Pick<Settings<typeof cluster.flags>, 'replicas' | 'clientPort' | 'peerPort' | 'data'> {
  /** Absent or 0 for none. */
  readonly followers?: number
  /** Absent or 0 for none. */
  readonly redisPort?: number
  /** Settings of every replica, except the value of the secret, which is not an argument. */
  readonly common: Partial<Settings<typeof commonFlags>> & { readonly logLevel: string }
}

/** A replica to start. `args` excludes the program name. */
export type PlannedReplica = Omit<ReturnType<typeof membersOf>[number], 'name'>

/** Returns the members, and then the followers. Each follower prefers another member. */
export function membersOf(plan: ClusterPlan, followerSecretFile?: string) {
  const { replicas, followers = 0 } = plan
  const ids = Array.from({ length: replicas }, (_, id) => id)
  const peers = ids.map((id) => `${HOST}:${plan.peerPort + id}`).join(',')
  const urlOf = (id: number) =>
    `${plan.common.tlsCert === undefined ? 'http' : 'https'}://${HOST}:${plan.clientPort + id}`
  const secret = followerSecretFile === undefined ? [] : ['--follower-secret-file', followerSecretFile]
  return Array.from({ length: replicas + followers }, (_, id) => {
    const redis = plan.redisPort ? ['--redis', `${HOST}:${plan.redisPort + id}`] : []
    const ports = ['--client', `${HOST}:${plan.clientPort + id}`, ...redis]
    const own =
      id < replicas
        ? ['--id', String(id), '--peers', peers, ...ports, '--data', join(resolve(plan.data), String(id))]
        : ['--follow', ids.map((at) => urlOf((id + at) % replicas)).join(','), ...ports]
    const name = id < replicas ? `replica ${id}` : `follower ${id - replicas}`
    return { id, name, url: urlOf(id), args: ['replica', ...own, ...secret, ...commonArgs(plan.common)] }
  })
}

/** Settings that name a file. */
const FILES: ReadonlySet<string> = new Set(['secretFile', ...Object.keys(tlsFlags)])

/** Converts settings to arguments, omitting those that equal the replica's default. */
function commonArgs({ secret: _, ...common }: ClusterPlan['common']): string[] {
  return Object.entries(common).flatMap(([name, value]) => {
    const { fallback } = replica.flags[name as keyof typeof common]
    if (value === undefined || String(value) === String(fallback)) return []
    if (FILES.has(name) && value === STANDARD_INPUT)
      throw configurationError(`--${flagName(name)} must be a file: several replicas cannot read standard input`)
    return [`--${flagName(name)}`, FILES.has(name) ? resolve(String(value)) : String(value)]
  })
}

/** Throws an `EpaxosError` with code `configuration` that names an unavailable port. */
export async function checkPorts(plan: ClusterPlan): Promise<void> {
  const { clientPort, peerPort, redisPort = 0 } = plan
  const replicas = plan.replicas + (plan.followers ?? 0)
  const all = [[clientPort, '--client-port'] as const, [peerPort, '--peer-port'] as const]
  const ports = redisPort === 0 ? all : [...all, [redisPort, '--redis-port'] as const]
  for (const [at, [first, flag]] of ports.entries()) {
    if (first + replicas - 1 > 65_535) throw configurationError('invalid port range: the last port would exceed 65535')
    const other = ports.slice(0, at).find(([port]) => Math.abs(first - port) < replicas)
    if (other !== undefined) throw configurationError(`the ports of ${other[1]} and ${flag} overlap`)
  }
  for (const [first, flag] of ports) {
    for (let port = first; port < first + replicas; port++) {
      const problem = await whyTaken(port)
      if (problem === null) continue
      const more = [...ports.map(([, other]) => other).filter((other) => other !== flag), '--data'].join(', ')
      const own = `a second cluster also needs its own ${more}`
      throw configurationError(`cannot listen on port ${port} (${problem}): choose other ports with ${flag}; ${own}`)
    }
  }
}

/** A replica that does not stop in time logs that and terminates itself. It is killed this much later. */
const KILL_MS = 2000

/** The replicas of a cluster as children of this process: they stop when it ends. */
export class Children {
  readonly #processes: ChildProcess[]
  readonly #ends: Promise<void>[]
  #killed = false

  /** Starts all replicas, and calls `ended` whenever one exits. */
  constructor(
    members: readonly PlannedReplica[],
    environment: Environment,
    ended: (member: PlannedReplica, child: ChildProcess) => void,
  ) {
    this.#processes = members.map(({ args }) => {
      const [program, ...rest] = commandOf(args) as [string, ...string[]]
      // The channel lets a child notice that this process is gone.
      return spawn(program, rest, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'], env: environment })
    })
    this.#ends = this.#processes.map(async (child, i) => {
      // `once` rejects if the process could not be spawned.
      await once(child, 'exit').catch(() => {})
      ended(members[i] as PlannedReplica, child)
    })
  }

  /** Process ids, indexed by replica. */
  get pids(): readonly number[] {
    return this.#processes.map(({ pid }) => pid ?? 0)
  }

  /** Resolves when no replica runs any more. */
  async allEnded(): Promise<void> {
    await Promise.all(this.#ends)
  }

  /**
   * Asks all replicas to stop, and kills those that do not. Resolves with true if none had to be killed.
   * @param clientsMs how long a replica may wait for its clients and their requests
   */
  async stop(clientsMs: number): Promise<boolean> {
    // Disconnect instead of signalling: the terminal may have signalled them already, and a second signal terminates
    // them immediately.
    for (const child of this.#processes) if (child.connected) child.disconnect()
    const killer = setTimeout(() => this.kill(), clientsMs + STOP_GRACE_MS + KILL_MS)
    await this.allEnded()
    clearTimeout(killer)
    return !this.#killed
  }

  kill(): void {
    for (const child of this.#processes) this.#killed = child.kill('SIGKILL') || this.#killed
  }
}

/** The whole command line that runs this program with the arguments. */
export function commandOf(args: readonly string[]): string[] {
  return [process.execPath, ...process.execArgv, process.argv[1] as string, ...args]
}

/** Joins words into a shell-quoted command line. */
export function quoted(words: readonly string[]): string {
  return words.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`)).join(' ')
}

/**
 * Huge pages speed up lookups in a large keyspace, and the arenas of other threads would hold about 20 MB that are
 * nearly all free. C libraries other than glibc ignore these variables.
 */
const MALLOC = { GLIBC_TUNABLES: 'glibc.malloc.hugetlb=1', MALLOC_ARENA_MAX: '1' }

/** The environment of the replicas: their command lines hold all settings, except the secret. */
export function childEnvironment(secret: string | undefined): Environment {
  const rest = Object.entries(process.env).filter(([name]) => !name.startsWith('EPAXOS_'))
  return { ...MALLOC, ...Object.fromEntries(rest), ...defined({ EPAXOS_SECRET: secret }) }
}

const POLL_MS = 50

/**
 * A not-ready reason is reported once it has lasted this long. An unreachable replica gets `STARTING_MS`, because it
 * may still be starting.
 */
const LASTING_MS = 4000
const STARTING_MS = 20_000

/**
 * Resolves when every replica is ready, except those for which `never` returns true. Rejects with the abort reason if
 * `signal` is aborted. Calls `waits` with a replica's index once for each persistent reason why it is not ready.
 */
export async function allReady(
  replicas: readonly Pick<Target, 'url' | 'ca'>[],
  signal: AbortSignal,
  waits: (replica: number, why: string) => void = () => {},
  never: (replica: number) => boolean = () => false,
): Promise<void> {
  for (const [replica, target] of replicas.entries()) {
    let [why, sinceMs, reported] = ['', performance.now(), '']
    for (let now = await whyNotReady(target); now !== null && !never(replica); now = await whyNotReady(target)) {
      if (now.why !== why) {
        why = now.why
        sinceMs = performance.now()
      } else if (why !== reported && performance.now() - sinceMs > (now.isReached ? LASTING_MS : STARTING_MS)) {
        reported = why
        waits(replica, why)
      }
      await pause(POLL_MS, undefined, { signal })
    }
  }
}

/** Resolves with null if the replica is ready. */
async function whyNotReady(
  target: Pick<Target, 'url' | 'ca'>,
): Promise<{ readonly why: string; readonly isReached: boolean } | null> {
  try {
    const { status, message } = await ask({ ...target, timeoutMs: 1000 }, 'GET', '/readyz')
    return status === 200 ? null : { why: message.replace(/ \(not_ready\)$/, ''), isReached: true }
  } catch (error) {
    if (error instanceof CommandError) return { why: error.message, isReached: false }
    throw error
  }
}

/** Creates the `--data` directory if it is missing. Throws an `EpaxosError` with code `configuration`. */
export function makeDataDirectory(path: string): void {
  try {
    makeDirectory(path)
  } catch (error) {
    throw configurationError(`--data ${path}: ${(error as Error).message}`)
  }
}

import { setTimeout as pause } from 'node:timers/promises'
import type { Status } from '../../../src/consensus/node/base/requests.ts'
import type { ServerKind } from '../../../src/consensus/transport/server.ts'
import { type Cli, PROGRAM } from '../../support/cli.ts'
import { ProcessCluster, stopProcess } from '../../support/clusters/process-cluster.ts'
import { freePorts } from '../../support/ports.ts'
import { HANG_MS } from '../../support/until.ts'

export interface LiveOptions {
  readonly replicas?: number
  /** The number of followers, whose ids come after those of the replicas. 0 by default. */
  readonly followers?: number
  /** The engine of each replica; wasm by default. */
  readonly engines?: readonly ('wasm' | 'reference')[]
  /** By replica: the server of its peer port; if absent, each chooses by itself. */
  readonly servers?: readonly (ServerKind | undefined)[]
  /** By replica: the `node` that runs it; if absent, the one that runs the tests. */
  readonly nodes?: readonly string[]
  /** Returns the arguments that run a replica, called at each start; this build by default. */
  readonly program?: (id: number) => readonly string[] | null
  /** A prefix for each replica's command line, such as a tracer, which may write into the directory. */
  readonly before?: (folder: string, id: number) => readonly string[]
  readonly flags?: readonly string[]
  /** The port at which `from` reaches the peer port of `to`: that of a proxy, for instance. */
  readonly via?: (from: number, to: number, port: number) => Promise<number>
  /** Runs before the replicas start, whose data directories are `FOLDER/ID`. */
  readonly prepare?: (folder: string) => Promise<void>
  /** Does not wait until all are ready. */
  readonly unready?: boolean
  /** Keeps the data directories if the body throws. */
  readonly keepOnFailure?: boolean
}

/** A cluster of real processes, each started by its own command line, so that any can be killed and started again. */
export class LiveCluster extends ProcessCluster {
  readonly #options: LiveOptions
  readonly #running: (Cli | null)[]
  /** Per replica: its `--peers`. */
  readonly #peers: readonly (readonly string[])[]
  readonly #clients: readonly string[]
  readonly #redisPorts: readonly number[]

  private constructor(
    options: LiveOptions,
    peers: readonly (readonly number[])[],
    clients: readonly number[],
    redisPorts: readonly number[],
  ) {
    super()
    this.#options = options
    this.#peers = peers.map((ports) => ports.map((port) => `127.0.0.1:${port}`))
    this.#clients = clients.map((port) => `127.0.0.1:${port}`)
    this.#redisPorts = redisPorts
    this.#running = peers.map(() => null)
  }

  /** Runs `body` with a cluster that is ready; stops the cluster in order afterwards, however `body` ended. */
  static async use(options: LiveOptions, body: (cluster: LiveCluster) => Promise<void>): Promise<void> {
    const { replicas = 3, followers = 0, via = async (_from, _to, port) => port, keepOnFailure = false } = options
    const ports = await freePorts(3 * replicas + 2 * followers)
    const own = ports.slice(0, replicas)
    const seen = (from: number) => Promise.all(own.map((port, to) => (to === from ? port : via(from, to, port))))
    const peers = await Promise.all(own.map((_, from) => seen(from)))
    const [clients, redisPorts] = [
      ports.slice(replicas, 2 * replicas + followers),
      ports.slice(2 * replicas + followers),
    ]
    const cluster = new LiveCluster(options, peers, clients, redisPorts)
    const test = async () => {
      await options.prepare?.(cluster.folder)
      for (const id of cluster.#all) cluster.start(id)
      if (options.unready !== true) await cluster.allReady()
      await body(cluster)
    }
    await cluster.run(test, { signal: 'SIGTERM', keepOnFailure })
  }

  get ids(): number[] {
    return this.#peers.map((_, id) => id)
  }

  get followerIds(): number[] {
    return this.#all.slice(this.#peers.length)
  }

  get #all(): number[] {
    return [...this.#clients.keys()]
  }

  /** The WebSocket URLs of the members, after that of `first`. */
  urls(first = 0): string[] {
    const members = this.#clients.slice(0, this.#peers.length)
    const others = [...members.slice(first + 1), ...members.slice(0, first)]
    return [this.#clients[first], ...others].map((address) => `ws://${address}`)
  }

  /** Returns a replica's HTTP URL. */
  url(id: number): string {
    return `http://${this.#clients[id]}`
  }

  /** Returns a member's peer port. */
  peerPort(id: number): number {
    return Number(this.#peers[id]?.[id]?.split(':')[1])
  }

  /** Returns a replica's Redis port. */
  redisPort(id: number): number {
    return this.#redisPorts[id] as number
  }

  /** Starts a replica by its own command line, behind `before` if it is given. */
  start(id: number, before = this.#options.before): void {
    const { engines, nodes, servers, flags = [] } = this.#options
    const peers = this.#peers[id]?.join(',')
    const role = peers === undefined ? ['--follow', this.urls().join(',')] : ['--id', `${id}`, '--peers', peers]
    const line = [
      ...['replica', ...role, '--client', this.#clients[id] as string],
      ...['--redis', `127.0.0.1:${this.redisPort(id)}`],
      ...['--data', this.path(id), '--engine', engines?.[id] ?? 'wasm', '--log-level', 'warn'],
      ...(servers?.[id] === undefined ? [] : ['--server', servers[id]]),
      ...flags,
    ]
    const runs = this.#options.program?.(id) ?? [nodes?.[id] ?? process.execPath, PROGRAM]
    const program = [...(before?.(this.folder, id) ?? []), ...runs]
    this.#running[id] = this.spawn(line, {}, program)
  }

  /** The output of replicas that ended by themselves. */
  get crashes(): string[] {
    return this.#running.flatMap((cli, id) => (cli?.ended ? [`replica ${id} has ended:\n${cli.stderr}`] : []))
  }

  isRunning(id: number): boolean {
    const cli = this.#running[id]
    return cli !== null && cli !== undefined && !cli.ended
  }

  /** Returns the pid of a running replica. */
  pid(id: number): number {
    return (this.#running[id] as Cli).pid
  }

  signal(id: number, signal: NodeJS.Signals): void {
    this.#running[id]?.process.kill(signal)
  }

  /** Returns the process of a replica that has not been stopped. */
  process(id: number): Cli {
    return this.#running[id] as Cli
  }

  /** Ends a replica, if it runs, and waits until it is gone. */
  async stop(id: number, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const cli = this.#running[id]
    this.#running[id] = null
    await stopProcess(cli, signal)
  }

  status(id: number): Promise<Status> {
    return statusAt(this.url(id))
  }

  isReady(id: number): Promise<boolean> {
    return isReadyAt(this.url(id))
  }

  allReady(): Promise<void> {
    return allReadyAt(this.#all.map((id) => this.url(id)))
  }

  /** Waits until all replicas have executed the same instances, and none is pending. */
  converged(limitMs = HANG_MS): Promise<void> {
    return convergedAt(
      this.#all.map((id) => this.url(id)),
      limitMs,
    )
  }
}

export async function statusAt(url: string): Promise<Status> {
  const response = await fetch(`${url}/status`)
  return (await response.json()) as Status
}

export async function isReadyAt(url: string): Promise<boolean> {
  try {
    return (await fetch(`${url}/readyz`)).status === 200
  } catch {
    return false
  }
}

export function allReadyAt(urls: readonly string[]): Promise<void> {
  return until('all replicas are ready', async () => {
    for (const url of urls) if (!(await isReadyAt(url))) return false
    return true
  })
}

/** Waits until the replicas have executed the same instances, and none is pending. */
export function convergedAt(urls: readonly string[], limitMs: number): Promise<void> {
  const areEqual = async () => {
    // A replica closes its connections after an outage. A busy test causes one, if it relays the links.
    const statuses = await Promise.all(urls.map(statusAt)).catch(() => [])
    const views = statuses.map(({ executed, stateHash }) => JSON.stringify([executed, stateHash]))
    return new Set(views).size === 1 && statuses.every((s) => s.oldestUncommittedMs === 0)
  }
  return until('all replicas have executed the same', areEqual, limitMs)
}

/** Polls until the condition holds, with backoff, because each poll also costs the replicas time. */
export async function until(what: string, condition: () => Promise<boolean>, limitMs = HANG_MS): Promise<void> {
  const begin = performance.now()
  while (!(await condition())) {
    const waitedMs = performance.now() - begin
    if (waitedMs > limitMs) throw new Error(`not within ${limitMs} ms: ${what}`)
    await pause(Math.min(100, 40 + waitedMs / 20))
  }
}

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { CommandLimits } from '../../../src/consensus/execution/allowance.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import type { Logger } from '../../../src/consensus/node/base/logger.ts'
import type { EngineKind } from '../../../src/consensus/node/base/requests.ts'
import type { ReplicaOptions } from '../../../src/consensus/node/options.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { type ClientServer, serveClients } from '../../../src/server/http/server.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { freePorts } from '../ports.ts'
import { runningServer } from '../servers.ts'
import { TcpProxy } from '../tcp-proxy.ts'
import { until } from '../until.ts'

export interface ReplicasOptions {
  readonly count?: number
  /** Opens only these; all by default. */
  readonly open?: readonly number[]
  readonly durability?: 'memory' | 'fsync'
  readonly forwarding?: boolean
  readonly secret?: string
  readonly followerSecret?: ReplicaOptions['followerSecret']
  /** False lets servers listen beyond loopback. */
  readonly tls?: false
  readonly allowedOrigins?: readonly string[]
  /** The default is long enough that no request times out, however busy the machine is. */
  readonly requestTimeoutMs?: number
  readonly ordered?: boolean
  readonly availableMemoryBytes?: number
  readonly commandLimits?: Partial<CommandLimits>
  /** The client ports, by id; free ports by default. */
  readonly clientPorts?: readonly number[]
  /** The advertised URLs, by id; by default the address at which each replica serves clients. */
  readonly advertise?: readonly string[]
  /** The key-value store by default. */
  readonly machine?: () => StateMachine
  readonly onFailure?: (error: Error) => void
  readonly logger?: Logger
  /** The replicas reach each other through proxies, so that {@link Replicas.cutOff} works. */
  readonly proxies?: boolean
}

export interface Served {
  readonly replica: Replica
  readonly server: ClientServer
  readonly url: string
}

/** Replicas of the key-value store in this process, on loopback sockets, each with its client port. */
export class Replicas {
  readonly served: Served[] = []
  readonly #options: ReplicasOptions
  readonly #peers: readonly number[]
  readonly #ports: readonly number[]
  #folder: string | null = null
  /** `#proxies[from][to]`: what replica `from` dials to reach replica `to`. */
  #proxies: TcpProxy[][] = []

  /** Opens them and waits until all are ready, if a quorum is opened. */
  static async open(options: ReplicasOptions = {}): Promise<Replicas> {
    const { count = 3 } = options
    const ports = await freePorts(2 * count)
    const replicas = new Replicas(options, ports.slice(count), options.clientPorts ?? ports.slice(0, count))
    if (options.durability === 'fsync') replicas.#folder = await mkdtemp(join(tmpdir(), 'epaxos-clients-'))
    if (options.proxies) await replicas.#openProxies()
    const ids = options.open ?? Array.from({ length: count }, (_, id) => id)
    await Promise.all(ids.map((id) => replicas.start(id)))
    if (2 * ids.length > count) await replicas.ready()
    return replicas
  }

  private constructor(options: ReplicasOptions, peers: readonly number[], ports: readonly number[]) {
    this.#options = options
    this.#ports = ports
    this.#peers = peers
  }

  get urls(): string[] {
    return this.#ports.map((port) => `http://127.0.0.1:${port}`)
  }

  url(id: number): string {
    return this.urls[id] as string
  }

  port(id: number): number {
    return this.#ports[id] as number
  }

  /** Returns the peer port of a replica. */
  peerPort(id: number): number {
    return this.#peers[id] as number
  }

  replica(id: number): Replica {
    return (this.served[id] as Served).replica
  }

  async start(id: number): Promise<void> {
    const { durability = 'memory', secret, allowedOrigins = [], requestTimeoutMs = 30_000 } = this.#options
    const { advertise, availableMemoryBytes, machine = () => new KeyValueMachine() } = this.#options
    const replica = await Replica.create({
      id,
      peers: this.#peersOf(id),
      machine: machine(),
      durability,
      requestTimeoutMs,
      ordered: this.#options.ordered ?? false,
      ...this.#options.commandLimits,
      ...(this.#options.logger && { logger: this.#options.logger }),
      forwarding: this.#options.forwarding ?? true,
      ...(availableMemoryBytes === undefined ? {} : { availableMemoryBytes }),
      server: runningServer().kind,
      engine: (process.env.EPAXOS_TEST_ENGINE ?? 'wasm') as EngineKind,
      advertise: advertise?.[id] || this.url(id),
      ...(this.#folder === null ? {} : { data: join(this.#folder, String(id)) }),
      ...(secret === undefined ? {} : { secret }),
      ...(this.#options.followerSecret && { followerSecret: this.#options.followerSecret }),
      ...(this.#options.tls === false && { tls: false }),
      ...(this.#options.onFailure && { onFailure: this.#options.onFailure }),
    })
    const server = await serveClients(replica, {
      host: '127.0.0.1',
      port: this.port(id),
      allowedOrigins,
    })
    this.served[id] = { replica, server, url: this.url(id) }
    await replica.start()
  }

  /** Waits until all open replicas are ready. */
  async ready(): Promise<void> {
    await until(() => this.served.every(({ replica }) => replica.notReady === null), 'all replicas ready')
  }

  /** Stops a replica and its port without waiting for what it had in flight. */
  async stop(id: number): Promise<void> {
    const { replica, server } = this.served[id] as Served
    delete this.served[id]
    await server.close()
    await replica.close()
  }

  async close(): Promise<void> {
    await Promise.all(Object.keys(this.served).map((id) => this.stop(Number(id))))
    await Promise.all(this.#proxies.flat().map((proxy) => proxy.close()))
    if (this.#folder !== null) await rm(this.#folder, { recursive: true, force: true })
  }

  /**
   * From now on nothing that the replica sends arrives at another replica, nor the other way round; links stay open.
   */
  cutOff(id: number): void {
    this.#proxies.forEach((proxies, from) => {
      for (const [to, proxy] of proxies.entries()) if (from === id || to === id) proxy.shut()
    })
  }

  /** The proxy through which replica `from` sends to replica `to`. Needs the option `proxies`. */
  proxy(from: number, to: number): TcpProxy {
    return this.#proxies[from]?.[to] as TcpProxy
  }

  async #openProxies(): Promise<void> {
    const open = () => Promise.all(this.#peers.map((port) => TcpProxy.open(port)))
    this.#proxies = await Promise.all(this.#peers.map(open))
  }

  #peersOf(id: number): string[] {
    const proxies = this.#proxies[id]
    return this.#peers.map((port, peer) => {
      return `127.0.0.1:${proxies === undefined || peer === id ? port : (proxies[peer] as TcpProxy).port}`
    })
  }
}

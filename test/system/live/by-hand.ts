import { execFileSync } from 'node:child_process'
import type { Status } from '../../../src/consensus/node/base/requests.ts'
import type { Cli } from '../../support/cli.ts'
import { freeAddresses, ProcessCluster } from '../../support/clusters/process-cluster.ts'
import { until } from './cluster.ts'

export interface StartOptions {
  /** The data directory's name; the id if absent. */
  readonly directory?: string
  /** Listens for peers and clients on ports of its own, which the others do not know. */
  readonly elsewhere?: boolean
  readonly flags?: readonly string[]
}

export interface HttpResult {
  /** 0 if there is no response. */
  readonly status: number
  readonly text: string
}

/** A replica process, with helpers to send it requests. */
export class HandStarted {
  readonly cli: Cli
  readonly url: string

  constructor(cli: Cli, url: string) {
    this.cli = cli
    this.url = url
  }

  async ask(method: string, path: string, body?: string): Promise<HttpResult> {
    try {
      const response = await fetch(`${this.url}${path}`, { method, ...(body === undefined ? {} : { body }) })
      return { status: response.status, text: await response.text() }
    } catch {
      return { status: 0, text: '' }
    }
  }

  async put(key: string, value: string): Promise<number> {
    return (await this.ask('PUT', `/kv/${key}`, value)).status
  }

  async get(key: string): Promise<number> {
    return (await this.ask('GET', `/kv/${key}`)).status
  }

  async status(): Promise<Status> {
    return JSON.parse((await this.ask('GET', '/status')).text)
  }

  ready(): Promise<void> {
    return until('it is ready', async () => (await this.ask('GET', '/readyz')).status === 200)
  }

  /** Waits until it is not ready for this reason. */
  notReady(reason: RegExp): Promise<void> {
    return until(`not ready: ${reason}`, async () => {
      const { status, text } = await this.ask('GET', '/readyz')
      return status === 503 && reason.test(JSON.parse(text).error.message)
    })
  }

  /** Waits until the process exits by itself; returns the exit code. */
  async ends(): Promise<number | null> {
    await until('it ends', async () => this.cli.ended)
    return (await this.cli.exited()).code
  }
}

/**
 * Replicas of one cluster that a test starts one by one, as operators do, and directories that it copies and empties.
 */
export class ByHand extends ProcessCluster {
  readonly #peers: readonly string[]
  readonly #clients: readonly string[]

  private constructor(peers: readonly string[], clients: readonly string[]) {
    super()
    this.#peers = peers
    this.#clients = clients
  }

  /** Runs `body`, then kills all replicas and removes the directories. */
  static async use(replicas: number, body: (cluster: ByHand) => Promise<void>): Promise<void> {
    const addresses = await freeAddresses(2 * replicas)
    const cluster = new ByHand(addresses.slice(0, replicas), addresses.slice(replicas))
    await cluster.run(() => body(cluster))
  }

  async start(
    id: number,
    { directory = `${id}`, elsewhere = false, flags = [] }: StartOptions = {},
  ): Promise<HandStarted> {
    const [peer = '', client = ''] = elsewhere ? await freeAddresses(2) : [this.#peers[id], this.#clients[id]]
    const peers = this.#peers.with(id, peer).join()
    const line = ['replica', '--id', `${id}`, '--peers', peers, '--client', client, '--log-level', 'info']
    return new HandStarted(this.spawn([...line, '--data', this.path(directory), ...flags]), `http://${client}`)
  }

  /** Starts a replica that waits to be added, and returns the address to add. */
  async join(): Promise<{ readonly replica: HandStarted; readonly address: string }> {
    const [address, client] = (await freeAddresses(2)) as [string, string]
    const line = ['replica', '--join', address, '--client', client, '--data', this.path('learner')]
    return { replica: new HandStarted(this.spawn(line), `http://${client}`), address }
  }

  /** Starts all, and waits until they are ready. */
  async startAll(): Promise<HandStarted[]> {
    const all = await Promise.all(this.#peers.map((_, id) => this.start(id)))
    await Promise.all(all.map((one) => one.ready()))
    return all
  }

  copy(from: string, to: string): void {
    execFileSync('cp', ['-a', from, this.path(to)])
  }
}

import type { Members } from '../../../src/consensus/node/base/requests.ts'
import { type Cli, PROGRAM } from '../../support/cli.ts'
import { freeAddresses, ProcessCluster, stopProcess } from '../../support/clusters/process-cluster.ts'

/** One replica: its data directory and its command line, which stays the same. */
export class Site {
  /** `HOST:PORT`, for the other members. */
  readonly address: string
  readonly data: string
  readonly #client: string
  readonly #spawn: (program: readonly string[]) => Cli
  #cli: Cli | null = null
  /** The output of an earlier process that a signal had ended before it was stopped. */
  #crash: string | null = null

  /** @param spawn starts a program with the arguments of this replica */
  constructor(spawn: (program: readonly string[]) => Cli, address: string, client: string, data: string) {
    this.#spawn = spawn
    this.address = address
    this.data = data
    this.#client = client
  }

  /** The HTTP URL. */
  get url(): string {
    return `http://${this.#client}`
  }

  get isRunning(): boolean {
    return this.#cli !== null && !this.#cli.ended
  }

  /** The output of a process that ended by itself; null if it did not. */
  get crash(): string | null {
    if (!this.#cli?.ended) return this.#crash
    return `the replica at ${this.address} has ended with ${this.#cli.process.signalCode ?? 'an exit'}:\n${this.log}`
  }

  /** The log of the current process. */
  get log(): string {
    return this.#cli?.stderr ?? ''
  }

  /** @param before a prefix for the command line, such as a tracer */
  start(before: readonly string[] = []): void {
    this.#cli = this.#spawn([...before, process.execPath, PROGRAM])
  }

  signal(signal: NodeJS.Signals): void {
    this.#cli?.process.kill(signal)
  }

  /** Ends the process, if it runs, and waits until it is gone. */
  async stop(signal: NodeJS.Signals): Promise<void> {
    const cli = this.#cli
    if (cli?.process.signalCode) this.#crash = this.crash
    this.#cli = null
    await stopProcess(cli, signal)
  }

  /** Resolves with the exit code of the process, when it has ended by itself; it counts as no crash. */
  async ended(): Promise<number | null> {
    const result = await this.#cli?.exited()
    this.#cli = null
    return result?.code ?? null
  }
}

/** A cluster of real processes that starts with one member and whose membership changes. */
export class ChangingCluster extends ProcessCluster {
  readonly #sites: Site[] = []

  /** Stops the replicas in order afterwards, however `body` ended; keeps the data directories if it threw. */
  static async use(body: (cluster: ChangingCluster) => Promise<void>): Promise<void> {
    const cluster = new ChangingCluster()
    await cluster.run(() => body(cluster), { signal: 'SIGTERM', keepOnFailure: true })
  }

  /** Starts a new replica. The first one bootstraps the cluster; each later one waits to be added. */
  async open(): Promise<Site> {
    const [peer, client] = (await freeAddresses(2)) as [string, string]
    const place = this.#sites.length === 0 ? ['--id', '0', '--peers', peer] : ['--join', peer]
    const data = this.path(this.#sites.length)
    const line = ['replica', ...place, '--client', client, '--data', data, '--log-level', 'info']
    const site = new Site((program) => this.spawn(line, {}, program), peer, client, data)
    this.#sites.push(site)
    site.start()
    return site
  }

  /** The output of replicas that ended by themselves. */
  get crashes(): string[] {
    return this.#sites.flatMap(({ crash }) => (crash === null ? [] : [crash]))
  }
}

export async function membersAt(url: string): Promise<Members> {
  const response = await fetch(`${url}/members`)
  return (await response.json()) as Members
}

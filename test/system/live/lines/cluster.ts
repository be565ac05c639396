import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { EngineKind } from '../../../../src/consensus/node/base/requests.ts'
import { freeAddresses, ProcessCluster, stopProcess } from '../../../support/clusters/process-cluster.ts'
import { programLine } from '../../../support/program.ts'
import { until } from '../cluster.ts'
import type { Transcript } from './judge.ts'
import type { Proposal, Report } from './messages.ts'
import { LineProcess } from './process.ts'

const PROGRAM = [process.execPath, ...(await programLine(join(import.meta.dirname, 'replica.ts')))]

const REPLICAS = [0, 1, 2]

/** The engine of each replica. */
export type Engines = readonly [EngineKind, EngineKind, EngineKind]

/** Three replicas, each a process that writes down the lines that it executes. */
export class LineCluster extends ProcessCluster {
  readonly #peers: readonly string[]
  readonly #engines: Engines
  /** Null for a killed process. */
  readonly #processes: (LineProcess | null)[] = REPLICAS.map(() => null)
  #acknowledged = 0
  #closed = false

  /** Resolves when all accept proposals. */
  static async open(engines: Engines = ['wasm', 'wasm', 'wasm']): Promise<LineCluster> {
    const cluster = new LineCluster(await freeAddresses(REPLICAS.length), engines)
    try {
      await Promise.all(REPLICAS.map((id) => cluster.start(id)))
      return cluster
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  static async use(body: (cluster: LineCluster) => Promise<void>, engines?: Engines): Promise<void> {
    const cluster = await LineCluster.open(engines)
    await body(cluster).finally(() => cluster.close())
  }

  private constructor(peers: readonly string[], engines: Engines) {
    super()
    this.#engines = engines
    this.#peers = peers
  }

  /** Resolves when the replica accepts proposals: it has executed everything that was acknowledged before. */
  async start(id: number): Promise<void> {
    const where = ['--data', this.path(id), '--transcript', this.#transcript(id)]
    const how = ['--engine', this.#engines[id] as EngineKind]
    const line = ['--id', `${id}`, '--peers', this.#peers.join(','), ...where, ...how]
    const replica = new LineProcess(this.spawn(line, { ipc: true }, PROGRAM))
    this.#processes[id] = replica
    await replica.ready
  }

  /** kill -9. */
  async kill(id: number): Promise<void> {
    const replica = this.#processes[id]
    this.#processes[id] = null
    await stopProcess(replica?.cli)
  }

  /**
   * Null if the replica is killed, refuses, or does not know the outcome: then the proposal must be repeated, here or
   * elsewhere.
   */
  async propose(id: number, proposal: Proposal): Promise<number | null> {
    const replica = this.#processes[id]
    if (this.#closed || replica?.cli.ended) throw new Error(`replica ${id} has ended`)
    const number = (await replica?.propose(proposal)) ?? null
    if (number !== null) this.#acknowledged++
    return number
  }

  /** The reports of the running replicas. */
  reports(): Promise<Report[]> {
    return Promise.all(this.#running.map((replica) => replica.report()))
  }

  /** Waits until every running replica has executed all acknowledged commands and reached the same state. */
  allExecuted(): Promise<void> {
    return until('all replicas have executed the same', async () => {
      const reports = await this.reports()
      const isEqual = reports.every(({ stateHash }) => stateHash === reports[0]?.stateHash)
      return isEqual && reports.every(({ lines }) => lines >= this.#acknowledged)
    })
  }

  /** What each replica has executed; for a killed one, up to its end. */
  transcripts(): Transcript[] {
    return REPLICAS.map((id) => ({
      isComplete: this.#processes[id] !== null,
      lines: readFileSync(this.#transcript(id), 'utf8').split('\n').slice(0, -1),
    }))
  }

  override close(): Promise<void> {
    this.#closed = true
    return super.close()
  }

  get #running(): LineProcess[] {
    return this.#processes.filter((replica) => replica !== null)
  }

  #transcript(id: number): string {
    return this.path(`transcript-${id}`)
  }
}

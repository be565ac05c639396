import * as assert from 'uvu/assert'
import { Cli, type CliResult } from '../../support/cli.ts'
import { volume } from '../../support/volumes.ts'
import { LiveCluster, until } from '../live/cluster.ts'
import { Application, assertNothingLost, missing, nothingAcknowledged } from './application.ts'
import type { Build, Program } from './builds.ts'
import type { Features } from './features.ts'

/** Only {@link Operator.outlast} writes this much while a member is down. */
const BACKLOG_LIMIT_BYTES = 16 << 20

/** Takes a cluster of three through the steps of docs/upgrade.md, and checks it after each. */
export class Operator {
  readonly cluster: LiveCluster
  acknowledged = nothingAcknowledged()
  /** If set, the load also tries the features of later formats. */
  features: Features | null = null
  readonly #initial: Build
  readonly #programs: Program[]

  private constructor(cluster: LiveCluster, initial: Build, programs: Program[]) {
    this.cluster = cluster
    this.#initial = initial
    this.#programs = programs
  }

  /** Runs `body` with a cluster that this build has bootstrapped. The application keeps that build's client library. */
  static use(initial: Build, body: (operator: Operator) => Promise<void>): Promise<void> {
    const programs = [initial.program, initial.program, initial.program]
    // Replica 2 has the other journal, so that both are read by another build.
    const before = (_: string, id: number) => ['env', `EPAXOS_JOURNAL=${id === 2 ? 'lmdb' : 'file'}`]
    const program = (id: number) => programs[id] as Program
    const flags = ['--backlog-limit-bytes', `${BACKLOG_LIMIT_BYTES}`]
    return LiveCluster.use({ program, before, flags }, (cluster) => body(new Operator(cluster, initial, programs)))
  }

  /** Runs a command that must succeed, and returns its stdout. */
  async run(program: Program, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.attempt(program, ...args)
    assert.is(code, 0, `epaxos ${args.join(' ')}: ${stderr}`)
    return stdout
  }

  attempt(program: Program, ...args: string[]): Promise<CliResult> {
    return new Cli(args, { env: { EPAXOS_URL: this.cluster.url(0) } }, program).exited()
  }

  async stop(ids: readonly number[]): Promise<void> {
    await Promise.all(ids.map((id) => this.cluster.stop(id, 'SIGTERM')))
  }

  /** Starts a replica with its usual command line, and returns its process. */
  launch(id: number, program: Program): Cli {
    this.#programs[id] = program
    this.cluster.start(id)
    return this.cluster.process(id)
  }

  /** Starts the replicas, and waits until `epaxos status --check` passes. */
  async start(ids: readonly number[], program: Program): Promise<void> {
    for (const id of ids) this.launch(id, program)
    for (const id of ids) await this.#until(`replica ${id} is ready`, () => this.cluster.isReady(id))
    await this.#until('the check passes', async () => (await this.attempt(program, 'status', '--check')).code === 0)
  }

  /** Restarts the replicas with this program, one at a time and under load. */
  async roll(ids: readonly number[], program: Program): Promise<void> {
    for (const id of ids) {
      await this.step(async () => {
        await this.stop([id])
        await this.start([id], program)
      })
    }
  }

  /** Writes until an epoch rollover discards the backlog of the member that is down, which then needs a checkpoint. */
  async outlast(): Promise<void> {
    const { cluster } = this
    const { rollovers } = await cluster.status(0)
    await this.#until('the epoch rolls over', async () => {
      await fetch(`${cluster.url(0)}/kv/filler`, { method: 'PUT', body: new Uint8Array(1 << 20) })
      return (await cluster.status(0)).rollovers > rollovers
    })
  }

  /** Runs an action under load. Then it pauses the load, and checks the cluster. */
  async step(action: () => Promise<unknown>): Promise<void> {
    const application = await Application.start(this.cluster, this.#initial, this.acknowledged, this.features)
    try {
      await this.#until('writes before the step', application.progress())
      await action()
      await this.#until('writes after the step', application.progress())
    } finally {
      await application.stop()
    }
    await this.check()
  }

  /** Fails unless all members have every acknowledged write, and the same state hash. */
  async check(): Promise<void> {
    const { cluster } = this
    for (const id of cluster.ids) await assertNothingLost(cluster.redisPort(id), this.acknowledged, this.features)
    await cluster.converged()
    assert.ok((await cluster.status(0)).stateHash, 'the state hash is known')
  }

  /** Runs the load until a worker has run every job that was added so far. */
  async finishJobs(): Promise<void> {
    const added = [...this.acknowledged.added]
    await this.step(() =>
      this.#until('all jobs have run', () => missing(added, this.acknowledged.started).length === 0),
    )
    volume('jobs that ran across builds', added.length)
  }

  /** Waits for a condition, and fails with the log of a replica that exits meanwhile. */
  #until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    return until(what, async () => {
      if (this.cluster.crashes.length > 0) throw new Error(this.cluster.crashes.join('\n'))
      return await condition()
    })
  }
}

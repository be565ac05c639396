import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { Cli } from '../../support/cli.ts'
import { type Cluster, PASSWORD } from './clusters.ts'
import { anomaliesOf, longestPauseMs, type Outcome } from './outcome.ts'
import type { Recipe } from './recipes.ts'

/** The processes of one recipe: a writer and, for a queue, its workers. None is ever restarted. */
export class Application {
  readonly recipe: Recipe
  readonly cluster: Cluster
  readonly key: string
  readonly #writer: Cli
  readonly #workers: readonly Cli[]
  readonly #added: number[] = []
  readonly #done: number[] = []
  readonly #progressMs: number[] = []
  #errors = 0
  #version = ''
  #stopped = false

  /** Starts the program in `folder`, and writes its output to a file in `logs`. Its key belongs to `cluster`. */
  constructor(recipe: Recipe, folder: string, logs: string, cluster: Cluster, role = 'writer') {
    const { via, client, source } = recipe
    this.recipe = recipe
    this.cluster = cluster
    this.key = `${via}-${client.name}${cluster.shard?.tag ?? ''}`
    const file = `${via}-${client.file}`
    writeFileSync(join(folder, file), source)
    const start = (ROLE: string) => {
      const options = { cwd: folder, env: { PASSWORD, KEY: this.key, ROLE, CA: cluster.ca } }
      const cli = new Cli([file], options, client.interpreter)
      for (const output of [cli.process.stdout, cli.process.stderr]) {
        createInterface(output as Readable).on('line', (line) => {
          appendFileSync(join(logs, `${this.key}.log`), `${new Date().toISOString()} ${ROLE} ${line}\n`)
          this.#read(line)
        })
      }
      return cli
    }
    this.#writer = start(role)
    this.#workers = Array.from({ length: client.workers }, () => start('worker'))
  }

  get exits(): number {
    const expected = this.#stopped ? this.#workers : [this.#writer, ...this.#workers]
    return expected.filter(({ process }) => (process.exitCode ?? process.signalCode) !== null).length
  }

  /** The number of acknowledged jobs that have not run. */
  get backlog(): number {
    return this.#isQueue ? this.#added.filter((id) => !this.#done.includes(id)).length : 0
  }

  /** Whether the application has started, and its workers have caught up. */
  get isSteady(): boolean {
    return this.#progressMs.length >= 3 && this.backlog <= 5
  }

  /** The time since the last acknowledged write or completed job. */
  get idleMs(): number {
    return performance.now() - (this.#progressMs.at(-1) ?? 0)
  }

  async stopAddingJobs(): Promise<void> {
    if (!this.#isQueue || this.#writer.ended) return
    this.#stopped = true
    await this.#writer.kill()
  }

  async outcome(fromMs: number, toMs: number): Promise<Omit<Outcome, 'system' | 'event'>> {
    const acknowledged = [...this.#added]
    // Jobs may complete in any order.
    const applied = this.#isQueue ? [...this.#done].sort((a, b) => a - b) : await this.cluster.list(this.key)
    return {
      via: this.recipe.via,
      client: this.recipe.client.name,
      version: this.#version,
      pauseMs: longestPauseMs(this.#progressMs, fromMs, toMs),
      errors: this.#errors,
      exits: this.exits,
      ...anomaliesOf(acknowledged, applied),
    }
  }

  get #isQueue(): boolean {
    return this.#workers.length > 0
  }

  #read(line: string): void {
    const [what, value = ''] = line.split(' ')
    if (what === 'version') this.#version = value
    if (what === 'failed') this.#errors++
    if (what === 'added') this.#added.push(Number(value))
    if (what === 'done') this.#done.push(Number(value))
    if (what === (this.#isQueue ? 'done' : 'added')) this.#progressMs.push(performance.now())
  }
}

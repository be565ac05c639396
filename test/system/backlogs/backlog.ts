import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { runApplication } from '../../server/redis/applications/programs.ts'
import { Client } from '../../server/redis/compatibility/conversation.ts'
import { runCli } from '../../support/cli.ts'
import { HANG_MS } from '../../support/until.ts'
import { LiveCluster } from '../live/cluster.ts'

const PROGRAMS = join(import.meta.dirname, '../../server/redis/applications/backlogs')

/** The steps of one application on one cluster. Each step is a process, whose last line has its result. */
export class Backlog {
  readonly #cluster: LiveCluster
  readonly #file: string
  readonly #count: number

  /** @param count the number of jobs or members, which each step gets */
  constructor(cluster: LiveCluster, file: string, count: number) {
    this.#cluster = cluster
    this.#file = file
    this.#count = count
  }

  /** Builds a backlog on a single replica, which is faster than on three, and writes a backup of it. */
  static build(file: string, step: string, count: number, backup: string): Promise<void> {
    // A busy machine must not cause timeouts.
    return LiveCluster.use({ replicas: 1, flags: ['--request-timeout-ms', '30000'] }, async (single) => {
      await new Backlog(single, file, count).#output(step, single.redisPort(0))
      await epaxos('backup', backup, '--url', single.url(0), '--timeout-ms', String(HANG_MS))
    })
  }

  /** Runs the step under test and returns its result. Prints its errors, and what it cost another client. */
  async clear(step: string, port: number): Promise<unknown> {
    const outages = this.#outages()
    const end = new AbortController()
    const longestMs = longestPauseMs(port, end.signal)
    try {
      const lines = await this.#output(step, port)
      for (const error of new Set(lines.slice(0, -1))) console.log(`  ${error}`)
      await this.#cluster.converged()
      await this.#cluster.allReady()
      return resultOf(lines)
    } finally {
      end.abort()
      const seconds = ((await longestMs) / 1000).toFixed(1)
      const added = this.#outages().map((count, id) => count - (outages[id] as number))
      console.log(`  ${step}: another client paused for ${seconds} s; outages by replica: ${added.join(', ')}`)
    }
  }

  /** Returns what the application finds, by default at the last replica. */
  async inspect(port = this.#cluster.redisPort(2)): Promise<unknown> {
    return resultOf(await this.#output('inspect', port))
  }

  #output(step: string, port: number): Promise<string[]> {
    const args = [`127.0.0.1:${port}`, String(this.#count), `${step}=${this.#count}`]
    return runApplication(join(PROGRAMS, this.#file), args, HANG_MS)
  }

  #outages(): number[] {
    return this.#cluster.ids.map(
      (id) => this.#cluster.process(id).stderr.split('process was paused or busy').length - 1,
    )
  }
}

/** Runs `body` with three replicas that are restored from a backup. Unlike in other tests, they warm up as usual. */
export function withRestored(
  backup: string,
  flags: readonly string[],
  body: (cluster: LiveCluster) => Promise<void>,
): Promise<void> {
  const prepare = async (folder: string) => {
    const restore = (id: string) => epaxos('restore', backup, '--data', join(folder, id), '--id', id, '--replicas', '3')
    await Promise.all(['0', '1', '2'].map(restore))
  }
  return LiveCluster.use({ flags, prepare, before: () => ['env', '-u', 'EPAXOS_WARM_UP_MS'] }, body)
}

async function epaxos(...args: readonly string[]): Promise<void> {
  const { code, stderr } = await runCli(args)
  assert.is(code, 0, stderr)
}

function resultOf(lines: readonly string[]): unknown {
  return JSON.parse((lines.at(-1) as string).replace(/^\w+: /, ''))
}

/** Writes an unrelated key until the signal, and returns the longest time without an acknowledged write. */
async function longestPauseMs(port: number, end: AbortSignal): Promise<number> {
  let client = new Client(port)
  let [acknowledgedMs, longestMs] = [performance.now(), 0]
  while (!end.aborted) {
    await pause(100)
    if (client.isClosed) client = new Client(port)
    client.write('set other 1\r\n')
    const [reply] = await client.replies(1, true)
    longestMs = Math.max(longestMs, performance.now() - acknowledgedMs)
    if (reply === '+OK') acknowledgedMs = performance.now()
  }
  client.close()
  return longestMs
}

/**
 * `npm run bench -- full`: the peak anonymous memory of three replicas with 500 MiB of data (`EPAXOS_DATA_MIB`), in
 * each of the {@link SHAPES} (`EPAXOS_SHAPES`, separated by commas). It has four phases:
 *
 * - fill: clients write the data as fast as they can;
 * - rewrite: they replace all of it, in scattered order, while every replica writes a checkpoint;
 * - restart: a replica is killed, loads its checkpoint and replays its journal;
 * - catch-up: a replica misses more than the backlog holds, and installs a checkpoint under 10 MiB/s of writes.
 *
 * Fails if a replica exceeds 1.5 times its data plus 150 MiB, as src/consensus/system/memory.ts assumes.
 * Mapped checkpoint files do not count, because the kernel reclaims them. Needs Linux, and `npm run build`.
 */

import { readFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { encodeCommand } from '../../test/server/redis/compatibility/conversation.ts'
import { LiveCluster, until } from '../../test/system/live/cluster.ts'
import { sized } from '../harness/part.ts'
import type { Row } from '../harness/result.ts'
import { printTable } from '../harness/table.ts'

const MIB = 1 << 20
const DATA_BYTES = Number(process.env.EPAXOS_DATA_MIB ?? 500) * MIB
const TIMEOUT_MS = 600_000
const SAMPLE_MS = 10
const MAX_ATTEMPTS = 50
const RETRY_MS = 200

/** The values of one round trip of a client. */
const ROUND_BYTES = MIB / 2
/** The clients of each replica that takes writes. */
const CLIENTS = 2
const CATCH_UP_BYTES_PER_MS = (10 * MIB) / 1000

/** A prime, so that its multiples visit every key once. */
const STRIDE = 1_000_003

interface Shape {
  readonly valueBytes: number
  /** What the memory limit counts for each value besides its bytes. */
  readonly overheadBytes: number
  /** The commands that write the values with these indexes. Each has a reply of one line. */
  commands(indexes: readonly number[], value: string, replaces: boolean): string[][]
}

function strings(valueBytes: number): Shape {
  const commands = (indexes: readonly number[], value: string) => indexes.map((index) => ['set', `${index}`, value])
  return { valueBytes, overheadBytes: 86, commands }
}

const SHAPES: Record<string, Shape> = {
  '1kB': strings(1000),
  '32kB': strings(32_000),
  list: {
    valueBytes: 1000,
    overheadBytes: 4,
    commands: (indexes, value, replaces) => [
      ...indexes.map(() => ['rpush', 'jobs', value]),
      ...(replaces ? [['ltrim', 'jobs', `${indexes.length}`, '-1']] : []),
    ],
  },
}

class Pipeline {
  readonly #socket: Socket
  readonly #replies: AsyncIterator<string>

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1').setEncoding('latin1')
    this.#socket.on('error', () => {})
    this.#replies = this.#socket[Symbol.asyncIterator]()
  }

  /** Resolves with null if all commands have succeeded, and otherwise with the reason. */
  async send(commands: readonly string[][]): Promise<string | null> {
    this.#socket.write(commands.map(encodeCommand).join(''), 'latin1')
    let received = ''
    while (received.split('\n').length <= commands.length) {
      const { done, value } = await this.#replies.next().catch(() => ({ done: true, value: '' }))
      if (done) return 'the connection was closed'
      received += value
    }
    return /^-.*/m.exec(received)?.[0] ?? null
  }

  close(): void {
    this.#socket.destroy()
  }
}

/** Writes the values of a shape through the Redis ports: first each once, and then again and again. */
class Load {
  readonly #cluster: LiveCluster
  readonly #shape: Shape
  readonly #count: number
  #written = 0
  /** The round trips that were repeated, because a command had failed. */
  retries = 0

  constructor(cluster: LiveCluster, shape: Shape) {
    this.#cluster = cluster
    this.#shape = shape
    this.#count = Math.floor(DATA_BYTES / (shape.valueBytes + shape.overheadBytes))
  }

  /** Writes this share of the data through replicas 0 and 1. */
  write(share: number): Promise<unknown> {
    const end = this.#written + Math.floor(share * this.#count)
    const ids = [0, 1].flatMap((id) => Array<number>(CLIENTS).fill(id))
    return Promise.all(ids.map((id) => this.#client(id, () => end - this.#written, 0)))
  }

  /** Writes at the rate of the catch-up until `work` has ended. */
  async during(work: Promise<void>): Promise<void> {
    let left = Number.POSITIVE_INFINITY
    const writing = this.#client(0, () => left, ROUND_BYTES / CATCH_UP_BYTES_PER_MS)
    await Promise.race([work, writing])
    left = 0
    await writing
  }

  async #client(id: number, left: () => number, roundMs: number): Promise<void> {
    const { valueBytes, commands } = this.#shape
    let client = new Pipeline(this.#cluster.redisPort(id))
    while (left() > 0) {
      const first = this.#written
      const length = Math.min(left(), Math.floor(ROUND_BYTES / valueBytes))
      this.#written += length
      const replaces = first >= this.#count
      const indexes = Array.from({ length }, (_, i) => ((first + i) * (replaces ? STRIDE : 1)) % this.#count)
      const round = commands(indexes, `${first}`.padEnd(valueBytes, 'x'), replaces)
      const paced = pause(roundMs)
      // A replica is briefly not ready when dropping the backlog takes a new epoch, or if the machine is overloaded.
      for (let attempts = 1, failure = await client.send(round); failure !== null; attempts++) {
        const { crashes } = this.#cluster
        if (attempts === MAX_ATTEMPTS || crashes.length > 0) {
          throw new Error([`failed to write at replica ${id}: ${failure}`, ...crashes].join('\n'))
        }
        this.retries++
        client.close()
        await pause(RETRY_MS)
        await until(`replica ${id} is ready`, () => this.#cluster.isReady(id), TIMEOUT_MS)
        client = new Pipeline(this.#cluster.redisPort(id))
        failure = await client.send(round)
      }
      await paced
    }
    client.close()
  }
}

/** Resolves with the highest anonymous memory of any replica while `work` runs, in MiB. */
async function peakMib(cluster: LiveCluster, work: () => Promise<unknown>): Promise<number> {
  let peakKib = 0
  const sampler = setInterval(() => {
    for (const id of cluster.ids.filter((id) => cluster.isRunning(id))) {
      peakKib = Math.max(peakKib, anonymousKib(cluster.pid(id)))
    }
  }, SAMPLE_MS)
  await work().finally(() => clearInterval(sampler))
  return Math.round(peakKib / 1024)
}

function anonymousKib(pid: number): number {
  return Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0)
}

/** A backup makes the replica write a checkpoint. The response starts when that is complete. */
async function checkpoint(cluster: LiveCluster, id: number): Promise<void> {
  const response = await fetch(`${cluster.url(id)}/backup`)
  if (!response.ok) throw new Error(`failed to take a backup: ${await response.text()}`)
  await response.body?.cancel()
}

function start(cluster: LiveCluster, id: number): Promise<void> {
  cluster.start(id)
  return until(`replica ${id} is ready`, () => cluster.isReady(id), TIMEOUT_MS)
}

/** Keeps a replica down until the others have dropped its backlog, which starts an epoch, and lets it catch up. */
async function catchUpAfter(epoch: number, cluster: LiveCluster, id: number): Promise<void> {
  const hasEntered = (id: number) => async () => (await cluster.status(id)).epoch > epoch
  await until('the backlog is dropped', hasEntered(0), TIMEOUT_MS)
  await start(cluster, id)
  await until(`replica ${id} has installed a checkpoint`, hasEntered(id), TIMEOUT_MS)
  await until(`replica ${id} is ready`, () => cluster.isReady(id), TIMEOUT_MS)
}

interface Figures {
  /** The counted data, and the peak of each phase, in MiB. */
  readonly data: number
  readonly peaks: Record<string, number>
  readonly retries: number
}

async function measure(cluster: LiveCluster, shape: Shape): Promise<Figures> {
  const load = new Load(cluster, shape)
  const phase = (work: () => Promise<unknown>) =>
    peakMib(cluster, () => work().then(() => cluster.converged(TIMEOUT_MS)))
  const fill = await phase(() => load.write(1))
  const data = Math.round(((await cluster.status(0)).memory?.usedBytes as number) / MIB)
  const rewrite = await phase(() => Promise.all([load.write(1), ...cluster.ids.map((id) => checkpoint(cluster, id))]))
  const restart = await phase(async () => {
    await cluster.stop(1)
    await start(cluster, 1)
  })
  const catchUp = await phase(async () => {
    await cluster.stop(2)
    const { epoch } = await cluster.status(0)
    await load.write(1 / 4)
    await load.during(catchUpAfter(epoch, cluster, 2))
  })
  return { data, retries: load.retries, peaks: { fill, rewrite, restart, 'catch-up': catchUp } }
}

const flags = Object.entries({
  'available-memory-bytes': Math.max(1024 * MIB, 3 * DATA_BYTES),
  'memory-limit-bytes': 2 * DATA_BYTES,
  // The backlog is small, so that a replica that was down needs a checkpoint.
  'backlog-limit-bytes': DATA_BYTES / 8,
  'request-timeout-ms': 30_000,
  'warm-up-ms': 0,
}).flatMap(([name, value]) => [`--${name}`, `${value}`])

const rows: Row[] = []
for (const name of process.env.EPAXOS_SHAPES?.split(',') ?? sized(Object.keys(SHAPES), ['32kB'])) {
  const shape = SHAPES[name]
  if (shape === undefined) throw new Error(`invalid shape: must be one of ${Object.keys(SHAPES)}, got ${name}`)
  const sinceMs = performance.now()
  await LiveCluster.use({ flags }, async (cluster) => {
    const { data, peaks, retries } = await measure(cluster, shape)
    const bound = Math.round(1.5 * data + 150)
    rows.push({
      shape: name,
      data,
      ...peaks,
      bound,
      retries,
      seconds: Math.round((performance.now() - sinceMs) / 1000),
    })
    if (Math.max(...Object.values(peaks)) > bound) process.exitCode = 1
  })
}
console.log(`Peak anonymous memory of a replica in MiB, on Node ${process.versions.node}`)
printTable(rows)
if (process.exitCode === 1) console.error('a replica has exceeded the bound')

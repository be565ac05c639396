/**
 * `npm run bench -- full`: producers that never stop fill a cluster that has a limit of 256 MiB (`EPAXOS_LIMIT_MIB`),
 * over Redis, HTTP and the client library in turn. While they keep trying, the replicas write checkpoints, and one is
 * down until the others have replaced the whole state, so that it loads a checkpoint beside its own. Then all three
 * restart while full. Fails if a replica exceeds the RSS that docs/memory.md states, or if no write works within a
 * second after a DEL. Needs Linux, and `npm run build`.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { ask } from '../../src/cli/base/http.ts'
import { connect } from '../../src/client/index.ts'
import { LiveCluster, until } from '../../test/live/cluster.ts'
import { Client } from '../../test/server/redis/compatibility/conversation.ts'
import { until as soon } from '../../test/support/until.ts'

const MIB = 1 << 20
const LIMIT_MIB = Number(process.env.EPAXOS_LIMIT_MIB ?? 256)
const MAX_RSS_MIB = 6 * LIMIT_MIB + 384
const TIMEOUT_MS = 600_000

/** An HTTP request carries one value, so it takes a larger one to fill the cluster in about the same time. */
const JOB = 'x'.repeat(1000)
const BODY = Buffer.alloc(32 << 10, 'x')

/** Sends some writes to a replica; resolves with whether any was refused for lack of memory. */
type Produce = () => Promise<boolean>

let keys = 0

const PRODUCERS: Record<string, (cluster: LiveCluster, id: number) => Promise<[Produce, () => unknown]>> = {
  async Redis(cluster, id) {
    let client = new Client(cluster.redisPort(id))
    const produce = async () => {
      // A replica that is not ready disconnects its clients.
      if (client.isClosed) client = new Client(cluster.redisPort(id))
      client.write(`${`lpush jobs ${JOB}\r\n`.repeat(500)}echo end\r\n`)
      await soon(() => client.isClosed || client.received.endsWith('end'), 'the replies')
      return client.take().includes('-OOM')
    }
    return [produce, () => client.close()]
  },
  async HTTP(cluster, id) {
    const target = { url: cluster.url(id), timeoutMs: TIMEOUT_MS }
    const put = async () => (await ask(target, 'PUT', `/kv/${keys++}`, BODY)).status
    const produce = async () => (await Promise.all(Array.from({ length: 16 }, put))).includes(507)
    return [produce, () => {}]
  },
  async library(cluster, id) {
    const db = await connect([cluster.url(id)], { learn: false })
    const put = () => db.put(`${keys++}`, JOB).catch(({ code }) => code)
    return [async () => (await Promise.all(Array.from({ length: 500 }, put))).includes('memory_full'), () => db.close()]
  },
}

const rows: Record<string, string | number>[] = []
for (const [name, open] of Object.entries(PRODUCERS)) {
  if ((process.env.EPAXOS_PRODUCER ?? name) !== name) continue
  // The backlog is small, so that a replica that was down needs a checkpoint.
  const limits = ['--memory-limit-bytes', `${LIMIT_MIB * MIB}`, '--backlog-limit-bytes', `${(LIMIT_MIB * MIB) / 2}`]
  await LiveCluster.use({ flags: [...limits, '--request-timeout-ms', '30000'] }, async (cluster) => {
    /** Fills the cluster through these replicas, and keeps trying until `meanwhile` has ended. */
    const fill = async (ids: number[], meanwhile: () => Promise<unknown>) => {
      let [refused, isOver] = [0, false]
      const running = ids.map(async (id) => {
        const [produce, close] = await open(cluster, id)
        while (!isOver) if (await produce()) refused++
        await close()
      })
      await until('the cluster is full', async () => refused >= 3 * ids.length, TIMEOUT_MS)
      await meanwhile()
      isOver = true
      await Promise.all(running)
    }
    await fill(cluster.ids, () => Promise.all(cluster.ids.map((id) => checkpoint(cluster, id))))
    const usedMib = Math.round(((await cluster.status(0)).memory?.usedBytes as number) / MIB)
    const filled = peakRssMib(cluster)

    await cluster.stop(2)
    await command(cluster, 'flushall')
    await fill([0, 1], async () => {
      cluster.start(2)
      await until('replica 2 has caught up', () => cluster.isReady(2), TIMEOUT_MS)
    })
    const caughtUp = peakRssMib(cluster)

    await Promise.all(cluster.ids.map((id) => cluster.stop(id)))
    for (const id of cluster.ids) cluster.start(id)
    await cluster.allReady()
    await cluster.converged()
    const restarted = peakRssMib(cluster)
    const writeMs = await msUntilWriteAfterDelete(cluster)
    rows.push({
      producer: name,
      'used MiB': usedMib,
      'RSS MiB, full': filled,
      'RSS MiB, catch-up': caughtUp,
      'RSS MiB, restart': restarted,
      'write after DEL ms': writeMs,
    })
    if (Math.max(filled, caughtUp, restarted) > MAX_RSS_MIB || writeMs > 1000) process.exitCode = 1
  })
  console.table(rows)
}

/** The highest peak RSS among the replicas, since each of them started. */
function peakRssMib(cluster: LiveCluster): number {
  const peakOf = (id: number) => /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${cluster.pid(id)}/status`, 'utf8'))?.[1]
  return Math.round(Math.max(...cluster.ids.map((id) => Number(peakOf(id)))) / 1024)
}

/** A backup makes the replica write a checkpoint. */
async function checkpoint(cluster: LiveCluster, id: number): Promise<void> {
  const response = await fetch(`${cluster.url(id)}/backup`)
  if (!response.ok) throw new Error(`failed to take a backup: ${await response.text()}`)
  await response.body?.pipeTo(new WritableStream())
}

async function command(cluster: LiveCluster, line: string): Promise<void> {
  const client = new Client(cluster.redisPort(0))
  await client.untilReply(line, /^[+:]/)
  client.close()
}

/** Deletes some of the data at one replica, and writes at another over HTTP, which has no credit above the limit. */
async function msUntilWriteAfterDelete(cluster: LiveCluster): Promise<number> {
  const put = async () => (await fetch(`${cluster.url(1)}/kv/after`, { method: 'PUT', body: BODY })).ok
  if (await put()) throw new Error('the cluster is not full after the restart')
  const { keys: some } = (await (await fetch(`${cluster.url(0)}/keys?limit=200`)).json()) as { keys: { key: string }[] }
  const sinceMs = performance.now()
  await command(cluster, `del jobs ${some.map(({ key }) => key).join(' ')}`)
  while (!(await put())) await pause(5)
  return Math.round(performance.now() - sinceMs)
}

/** Member 2 has a slow link or too small a volume. Members 0 and 1 must keep serving their clients. */
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { Cli, PROGRAM, runCli } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import type { TcpProxy } from '../../../support/tcp-proxy.ts'
import { until } from '../cluster.ts'
import type { SmallCluster } from './scenarios.ts'
import { Volume } from './volume.ts'

const MAX_GAP_MS = 5000
const BYTES_PER_SECOND = 4e6

/** Runs `body` while clients overwrite the data and add small keys, which must never fail for long. */
async function underLoad(cluster: SmallCluster, body: () => Promise<void>): Promise<void> {
  let [isOver, longestMs] = [false, 0]
  const overwrite = async () => {
    const pauseMs = (1000 * cluster.setting.valueBytes) / BYTES_PER_SECOND
    for (let count = 0; !isOver; count++)
      await Promise.all([cluster.attempt(count % cluster.keys, 'a'), pause(pauseMs)])
  }
  const add = async (id: number) => {
    for (let count = 0, appliedMs = performance.now(); !isOver; await pause(100)) {
      const url = `${cluster.live.url(id)}/kv/small-${id}-${count++}`
      const text = await fetch(url, { method: 'PUT', body: 'x' }).then((response) => response.text(), String)
      longestMs = Math.max(longestMs, performance.now() - appliedMs)
      if (text === '') appliedMs = performance.now()
    }
  }
  const clients = Promise.all([overwrite(), add(0), add(1)])
  await body().finally(() => {
    isOver = true
    return clients
  })
  console.log(`longest time between two small writes: ${Math.round(longestMs)} ms`)
  assert.ok(longestMs < MAX_GAP_MS)
}

/** The member returns after a rollover, over a link with a tenth of the write rate, and then gets this signal. */
export function returnsSlowly(signal: 'SIGKILL' | 'SIGSTOP' | null) {
  return async (cluster: SmallCluster): Promise<void> => {
    const { live, setting } = cluster
    const link = cluster.link as TcpProxy
    cluster.keys = 40e6 / setting.valueBytes
    await cluster.writeAll('a')
    await underLoad(cluster, async () => {
      await live.stop(2)
      await until('a rollover', async () => (await live.status(0)).epoch > 0)
      link.bytesPerSecond = BYTES_PER_SECOND / 10
      live.start(2)
      await until('the backlog nearly fills the share of the journal, which is twice the limit', async () => {
        const { journalBytes, memory } = await live.status(0)
        return journalBytes > 0.8 * 2 * (memory?.limitBytes ?? 0)
      })
      if (signal !== null) live.signal(2, signal)
      await pause(20_000)
      link.bytesPerSecond = 0
      if (signal === 'SIGKILL') live.start(2)
      else live.signal(2, 'SIGCONT')
      await live.allReady()
    })
    await cluster.assertHolds('a')
    assert.ok(cluster.minFreeBytes > setting.volumeBytes / 4)
  }
}

/** The data outgrow the volume of the member through an explicit limit, which a restart then drops. */
export async function isUndersized(cluster: SmallCluster): Promise<void> {
  const { live, setting } = cluster
  const status = async () => (await runCli(['status', '--url', live.url(0)])).stdout
  await live.stop(2)
  assert.match(await status(), /^2 +down[\s\S]*^2 +its disk sets the memory limit/m)
  live.start(2)
  await live.allReady()
  await cluster.setLimit(setting.volumeBytes)
  cluster.keys = Math.ceil((1.2 * setting.volumeBytes) / 8 / setting.valueBytes)
  await cluster.writeAll('a')
  await refusesLearner(cluster)
  const restart = async () => {
    await live.stop(2)
    live.start(2)
    await until('it says why', async () => /^2 +not ready: the disk is too small/m.test(await status()))
  }
  await underLoad(cluster, async () => {
    await restart()
    for (const signal of ['SIGSTOP', 'SIGKILL'] as const) {
      live.signal(2, signal)
      await pause(2 * MAX_GAP_MS)
    }
    assert.match(await status(), /^0 +warning: replica 2: the disk is too small/m)
    await restart()
  })
  const client = new Client(live.redisPort(2))
  assert.is(await client.ask(`config set maxmemory ${setting.volumeBytes}`), '+OK')
  client.close()
  await cluster.assertHolds('a')
}

/** The volume is too small for two checkpoints, and the quorum needs its member. Writes stop before it is full. */
export async function isNeeded(cluster: SmallCluster): Promise<void> {
  const { live, setting } = cluster
  const small = cluster.volumes[2] as Volume
  await cluster.setLimit(setting.volumeBytes)
  cluster.keys = Math.ceil((0.3 * setting.volumeBytes) / setting.valueBytes)
  await cluster.writeAll('a')
  await live.stop(2)
  live.start(2)
  await until('it is undersized', async () => /disk is too small/.test((await live.status(0)).warnings.join()))
  await live.stop(1)
  let writes = 0
  for (let refusals = 0; refusals < 100; await pause(refusals > 0 ? 100 : 5)) {
    if ((await cluster.attempt(writes % cluster.keys, 'a', 0)) !== '') refusals++
    else [writes, refusals] = [writes + 1, 0]
    assert.ok(writes < 10 * cluster.keys, 'the writes stop')
  }
  console.log(`${writes} overwrites left ${small.freeBytes >> 20} MiB free; refusals:`, cluster.refusals)
  for (const id of [0, 2]) assert.is((await fetch(`${live.url(id)}/kv/0`)).status, 200)

  live.start(1)
  await until('the member is back', () => live.isReady(1))
  const client = new Client(live.redisPort(0))
  await until('FLUSHALL', async () => (await client.ask('flushall')) === '+OK')
  client.close()
  await live.allReady()
  await until('the volume recovers', async () => small.freeBytes > setting.volumeBytes / 2)
  assert.is(await cluster.attempt(0, 'b', 2), '')
}

async function refusesLearner({ live, setting }: SmallCluster): Promise<void> {
  const data = `${live.folder}/learner`
  const volume = await Volume.mount(setting.fileSystem, data, setting.volumeBytes)
  const [peer = '', client = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const flags = ['--join', peer, '--client', client, '--data', data]
  const learner = new Cli(['replica', ...flags], {}, [...volume.prefix, process.execPath, PROGRAM])
  try {
    const { code, stderr } = await runCli(['members', 'add', peer, '--url', live.url(0)])
    assert.is(code, 1)
    assert.match(stderr, /has a memory limit of \d+ bytes, but the data take \d+.*bad_change/)
  } finally {
    learner.process.kill('SIGKILL')
    await learner.exited()
    volume.unmount()
  }
}

import { writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { Cli, killAllCli, runCli, withFolder } from '../../../support/cli.ts'
import { TestCa } from '../../../support/clusters/certificates.ts'
import { reservePortRange } from '../../../support/ports.ts'
import { reduced } from '../../../support/volumes.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('followers as processes')

test.after(killAllCli)

const FOLLOWER = 3
const STATE_MB = reduced(100, 10)

test('a follower loads a large state under writes, and outlives its source without a reload', async () => {
  const flags = ['--warm-up-ms', '0', '--request-timeout-ms', '20000', '--drain-timeout-ms', '0']
  await LiveCluster.use({ followers: 1, flags }, async (cluster) => {
    // After a pause of its process, a replica closes its connections.
    const statusOf = (id: number) => cluster.status(id).catch(() => null)
    const following = async () => (await statusOf(FOLLOWER))?.following
    // A member keeps a log from the first report on, which it refuses while it is not ready.
    const allKeepLogs = () =>
      until('all members keep a log', async () =>
        (await Promise.all(cluster.ids.map(statusOf))).every((status) => status?.followers?.length),
      )
    await allKeepLogs()
    await using writer = await connect(cluster.urls(1), { requestTimeoutMs: 60_000 })
    const subscriber = new Client(cluster.redisPort(FOLLOWER))
    await subscriber.ask('subscribe __keyspace@0__:n')
    // The logs of the members have 32 MiB, so the stopped follower must reload, and disconnect its subscriber.
    cluster.signal(FOLLOWER, 'SIGSTOP')
    for (let i = 0; i < Math.max(STATE_MB, 48); i++) await writer.put(`big${i % STATE_MB}`, new Uint8Array(1e6).fill(i))
    let [count, isWriting] = [0, true]
    const writing = (async () => {
      while (isWriting) count = await writer.increment('n')
    })()
    cluster.signal(FOLLOWER, 'SIGCONT')
    await until('it has reloaded', async () => (await following())?.loads === 2)
    await until('the subscriber is disconnected', async () => subscriber.isClosed)
    await allKeepLogs()
    await cluster.allReady()

    await using near = await connect(cluster.url(FOLLOWER), { learn: false, requestTimeoutMs: 60_000 })
    const increments = Array.from({ length: 50 }, () => near.increment('forwarded'))
    let killed = -1
    await until('it has a source', async () => {
      const source = (await following())?.source
      killed = cluster.ids.findIndex((id) => cluster.url(id) === source)
      return killed >= 0
    })
    await cluster.stop(killed, 'SIGKILL')
    assert.equal(
      await Promise.all(increments),
      [...increments.keys()].map((at) => at + 1),
    )
    const before = count
    await until('it is current', async () => Number(await near.get('n', { consistency: 'stale' })) > before + 10)
    isWriting = false
    await writing
    cluster.start(killed)
    await cluster.allReady()
    await cluster.converged()
    assert.is((await cluster.status(FOLLOWER)).following?.loads, 2)
  })
})

test('epaxos cluster starts a follower with TLS and secrets, and epaxos status lists it', async () => {
  await withFolder(async (folder) => {
    const pems = Object.entries(await (await TestCa.make()).sign(['127.0.0.1']))
    for (const [name, pem] of pems) writeFileSync(join(folder, name), pem)
    const tls = pems.flatMap(([name]) => [`--tls-${name}`, join(folder, name)])
    const port = await reservePortRange(4)
    const env = { EPAXOS_SECRET: 'the secret of the cluster' }
    const ports = ['--client-port', `${port}`, '--peer-port', `${port + 2}`, '--redis-port', '0']
    const cluster = new Cli(['cluster', '--replicas', '1', '--followers', '1', ...ports, ...tls], { env, cwd: folder })
    await cluster.says(/^ready/m)
    const at = async (offset: number, ...args: string[]) => {
      const url = ['--url', `https://127.0.0.1:${port + offset}`, '--tls-ca', join(folder, 'ca')]
      const { stdout, stderr } = await runCli([...args, ...url], { env })
      return stdout + stderr
    }
    await at(1, 'put', 'k', 'through the follower')
    assert.match(await at(0, 'get', 'k'), 'through the follower')
    const name = `https://127.0.0.1:${port + 1} on ${hostname()}`
    assert.match(await at(0, 'status'), new RegExp(`^follower ${name}  .*, follows 0$`, 'm'))
    assert.match(await at(1, 'status'), new RegExp(`^follower of https://127.0.0.1:${port}, .*: ready`))
    assert.is((await cluster.kill('SIGTERM')).code, 0)
  })
})

test.run()

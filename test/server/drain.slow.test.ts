import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { realClock } from '../../src/consensus/node/base/clock.ts'
import { Drain, type DrainStage } from '../../src/consensus/node/base/drain.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { rejects } from '../support/throws.ts'
import { until } from '../support/until.ts'
import { LiveCluster } from '../system/live/cluster.ts'
import { Client, converse } from './redis/compatibility/conversation.ts'
import { RedisPorts } from './redis/ports.ts'

const test = suite('the drain')

/** A drain that waits for this limit hangs its test. */
const HOUR_MS = 3_600_000

function withPorts(name: string, body: (ports: RedisPorts) => Promise<void>): void {
  test(name, async () => {
    const ports = await RedisPorts.open({ proxies: true })
    await body(ports).finally(() => ports.close())
  })
}

/** Runs one stage at replica 0, without a time limit. */
function runStage({ replicas }: RedisPorts, stage: DrainStage): Promise<void> {
  const polls = [...requestsOf(replicas.replica(0)).drain.ports].map((port) => port.beginDrain(stage))
  return until(() => polls.every((poll) => poll()), `the end of the stage ${stage}`)
}

const closed = (client: Client) => until(() => client.isClosed, 'the connection to close')

test('SIGTERM waits for a running job; a second signal does not, nor does the shutdown of all replicas', () =>
  LiveCluster.use({ flags: ['--drain-timeout-ms', `${HOUR_MS}`, '--redis-master-name', 'jobs'] }, async (cluster) => {
    const takeJob = async (id: number) => {
      const worker = new Client(cluster.redisPort(id))
      await worker.untilReply('rpush queue job', /^:/)
      await worker.ask('blpop queue 0')
      return worker
    }
    const draining = (id: number) => until(async () => (await fetch(`${cluster.url(id)}/readyz`)).status === 404, '404')
    const [worker, blocked] = [await takeJob(0), new Client(cluster.redisPort(0))]
    assert.match(await worker.ask('sentinel masters'), /^\*1 \*\d+ \$4 name \$4 jobs /)
    blocked.write('blpop empty 0\r\n')
    cluster.signal(0, 'SIGTERM')
    await draining(0)
    await closed(blocked)
    assert.is(await worker.ask('set result 1'), '+OK')
    worker.write('blpop queue 0\r\n')
    await until(() => !cluster.isRunning(0), 'the exit')
    assert.is(worker.received, '')

    await takeJob(1)
    cluster.signal(1, 'SIGTERM')
    await draining(1)
    // Signals in quick succession count as one.
    await pause(600)
    await cluster.stop(1, 'SIGTERM')

    cluster.start(0)
    await until(() => cluster.isReady(0), 'readiness')
    await Promise.all([0, 2].map(takeJob))
    await Promise.all([0, 2].map((id) => cluster.stop(id, 'SIGTERM')))
  }))

withPorts('all Sentinels name another master, and new connections are served while a job runs', async (ports) => {
  const subscribers = [0, 1, 2].map((id) => ports.client(id))
  for (const id of [0, 1, 2]) await until(() => requestsOf(ports.replicas.replica(id)).forWrites.length === 3, 'peers')
  for (const subscriber of subscribers) await subscriber.ask('subscribe +switch-master')
  const [worker, idle, blocked] = [ports.client(0), ports.client(0), ports.client(0)]
  await idle.ask('rpush queue a b')
  await worker.ask('blpop queue 0')
  blocked.write('blpop empty 0\r\n')
  const drained = ports.replicas.replica(0).drain(HOUR_MS)
  for (const [id, subscriber] of subscribers.entries()) {
    await until(() => subscriber.received.includes(`mymaster 127.0.0.1 ${ports.port(0)} `), '+switch-master')
    assert.match(await ports.client(id).ask('sentinel get-master-addr-by-name mymaster'), `${ports.port(id || 1)}`)
  }
  await closed(blocked)
  const url = ports.replicas.url(0)
  assert.is((await fetch(`${url}/readyz?for=writes`)).status, 404)
  const put = await fetch(`${url}/kv/k`, { method: 'PUT', body: 'v' })
  assert.equal([put.ok, put.headers.get('connection')], [true, 'close'])
  assert.equal(await converse(ports.port(0), ['rpush late x', 'blpop late 0']), [':1', '*2 $4 late $1 x'])
  assert.is(await idle.ask('get k'), '$1 v')
  worker.write('set result 1\r\nblpop queue 0\r\n')
  await Promise.all([drained, closed(worker), closed(idle)])
  assert.equal([worker.received, blocked.received], ['+OK', ''])
  assert.is(await ports.client(1).ask('lrange queue 0 -1'), '*1 $1 b')
})

withPorts('no connection closes inside MULTI, WATCH, a command or a pipeline', async (ports) => {
  const cases = [
    ['multi\r\n', 'incr a\r\nexec\r\n', '+QUEUED *1 :1'],
    ['watch b\r\n', 'multi\r\nincr b\r\nexec\r\n', '+OK +QUEUED *1 :1'],
    ['ping\r\n*2\r\n$4\r\nincr\r\n', '$1\r\nc\r\n', ':1'],
    ['incr d\r\ninc', 'r d\r\nincr d\r\n', ':2 :3'],
  ] as const
  const begun = cases.map(([first, rest, replies]) => ({ client: ports.client(0), first, rest, replies }))
  for (const { client, first } of begun) {
    client.write(first)
    await client.replies(1)
  }
  const idle = ports.client(0)
  await idle.ask('ping')
  const ended = runStage(ports, 'busy')
  await closed(idle)
  for (const { client, rest, replies } of begun) {
    client.write(rest)
    await closed(client)
    assert.is(client.received, replies)
  }
  await ended
})

withPorts('the pop of a client that has gone is put back before the drain ends', async (ports) => {
  const [client, killer] = [ports.client(0), ports.client(0)]
  await client.ask('rpush queue job')
  const id = (await client.ask('client id')).slice(1)
  for (const peer of [1, 2]) ports.replicas.proxy(0, peer).delayMs = ports.replicas.proxy(peer, 0).delayMs = 100
  client.write('lpop queue\r\n')
  await until(() => ports.replicas.replica(0).metrics().waiting > 0, 'the pop to be in flight')
  killer.write(`client kill id ${id}\r\n`)
  await closed(client)
  for (const stage of ['all', 'put-backs'] as const) await runStage(ports, stage)
  await ports.replicas.stop(0)
  assert.is(await ports.client(1).ask('llen queue'), client.received === '' ? ':1' : ':0')
})

withPorts('the time limit ends a drain, even inside a transaction', async (ports) => {
  const [client, replica] = [ports.client(0), ports.replicas.replica(0)]
  await client.ask('multi')
  await rejects(replica.drain(-1), ['configuration', /must be 0 ms or more, got -1/])
  await replica.drain(600)
  await closed(client)
})

test('a moment without a successor does not cut the wait for workers short', async () => {
  const drain = new Drain()
  let polls = 0
  drain.ports.add({ beginDrain: (stage) => () => stage !== 'workers' || ++polls === 5 })
  await drain.run(
    HOUR_MS,
    realClock,
    () => polls !== 2,
    () => true,
  )
  assert.is(polls, 5)
})

test('a membership change does not end a drain while a job runs', async () => {
  const ports = await RedisPorts.open({ durability: 'fsync', onFailure: () => {} })
  try {
    const [worker, blocked, replica] = [ports.client(0), ports.client(0), ports.replicas.replica(0)]
    await until(() => requestsOf(replica).forWrites.length === 3, 'peers')
    await worker.ask('rpush queue job')
    await worker.ask('blpop queue 0')
    blocked.write('blpop empty 0\r\n')
    const drained = replica.drain(HOUR_MS)
    await replica.change({ kind: 'remove', id: 2 })
    await replica.ready()
    await closed(blocked)
    assert.not.ok(worker.isClosed, 'the worker keeps its connection')
    assert.is(await worker.ask('set result 1'), '+OK')
    worker.write('blpop queue 0\r\n')
    await drained
  } finally {
    await ports.close()
  }
})

test.run()

/** A member that is slow, not dead, gives up its clients and loses nothing. */
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Client, converse } from '../../../server/redis/compatibility/conversation.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('live cluster, a slow member')

const SLOW = 2
const JOBS = 20

/** Each replica needs several ms of CPU time for this write. */
const SCRIPT = 'eval "for i = 1, 300000 do end return redis.call(\'incr\', KEYS[1])" 1 load\r\n'

/** Keeps replica 0 busy, and lets the slow member run for a fifth of the time. Returns a function that ends both. */
function overload(cluster: LiveCluster): () => Promise<void> {
  let isRunning = true
  const load = async () => {
    while (isRunning) {
      const client = new Client(cluster.redisPort(0))
      client.write(SCRIPT.repeat(20))
      client.end()
      await until('the scripts have run', async () => client.isClosed)
    }
  }
  const throttle = async () => {
    for (; isRunning; await pause(20)) {
      cluster.signal(SLOW, 'SIGSTOP')
      await pause(80)
      cluster.signal(SLOW, 'SIGCONT')
    }
  }
  const loops = Promise.all([load(), load(), load(), throttle()])
  return async () => {
    isRunning = false
    await loops
  }
}

/** Takes jobs until the connection closes, one at a time, as Sidekiq does. Returns how many it has received. */
async function work(cluster: LiveCluster): Promise<number> {
  const client = new Client(cluster.redisPort(SLOW))
  let jobs = 0
  while (!client.isClosed) {
    client.write('brpop queue 0\r\n')
    await until('a job, or the end of the connection', async () => client.received !== '' || client.isClosed)
    if (client.take().endsWith('job')) jobs++
  }
  return jobs
}

/** On a busy machine, the slow member has further outages, in which it closes these connections too. */
async function reportsLag(cluster: LiveCluster): Promise<boolean> {
  const { ready, reason, warnings } = await cluster.status(SLOW)
  if (ready || !reason.startsWith('lagging') || !warnings.includes(reason)) return false
  if (!/^epaxos_lagging\S* 1$/m.test(await (await fetch(`${cluster.url(SLOW)}/metrics`)).text())) return false
  const client = new Client(cluster.redisPort(SLOW))
  client.write('sentinel get-master-addr-by-name mymaster\r\n')
  await until('a reply, or the end of the connection', async () => client.received !== '' || client.isClosed)
  client.close()
  return client.received.includes(`${cluster.redisPort(0)}`)
}

test('it hangs up, reports its lag, and puts back its pops before it exits', () =>
  LiveCluster.use({ flags: ['--drain-timeout-ms', '120000'] }, async (cluster) => {
    const total = 100 * JOBS
    assert.equal(await converse(cluster.redisPort(0), [`rpush queue ${'job '.repeat(total)}`]), [`:${total}`])
    const end = overload(cluster)
    try {
      const received = await Promise.all(Array.from({ length: JOBS }, () => work(cluster)))
      await until('it reports its lag', () => reportsLag(cluster).catch(() => false))
      cluster.signal(SLOW, 'SIGTERM')
      await end()
      const { code, stderr } = await cluster.process(SLOW).exited()
      assert.is(code, 0, stderr)
      assert.match(stderr, 'not ready: lagging')
      const left = received.reduce((jobs, count) => jobs - count, total)
      assert.equal(await converse(cluster.redisPort(0), ['llen queue']), [`:${left}`])
    } finally {
      await end()
    }
  }))

test('a drain that cannot finish its put-backs names their keys, and exits with a failure', () =>
  LiveCluster.use({ flags: ['--drain-timeout-ms', '500'] }, async (cluster) => {
    const worker = new Client(cluster.redisPort(0))
    await worker.untilReply('rpush queue job', /^:/)
    for (const id of [1, 2]) cluster.signal(id, 'SIGSTOP')
    worker.write('rpop queue\r\n')
    await until('replica 0 hangs up', async () => worker.isClosed)
    const { code, stderr } = await cluster.process(0).kill('SIGTERM')
    assert.is(code, 7, stderr)
    assert.match(stderr, /"level":50,.*"commands":1,"keys":\["queue"\]/)
    assert.match(stderr, '"code":"unfinished_drain"')
  }))

test.run()

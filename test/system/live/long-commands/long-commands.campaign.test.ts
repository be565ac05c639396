import { once } from 'node:events'
import { connect as connectTcp } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { SLOW_KEY } from '../../../support/store/slow-store.ts'
import { LiveCluster } from '../cluster.ts'
import { slowReplicas } from './slow-replicas.ts'

const test = suite('live cluster, long commands')

/** Runs `body` while clients of every kind use every replica, and asserts that none of their requests fails. */
async function whileServing(cluster: LiveCluster, body: () => Promise<void>, clientOptions = {}): Promise<void> {
  const failures: string[] = []
  const closers: (() => unknown)[] = []
  const steps: (() => Promise<unknown>)[] = []
  for (const id of cluster.ids) {
    for (const command of ['set k v px 60000', 'xadd s * f v', 'get k', 'incr n']) {
      const redis = new Client(cluster.redisPort(id))
      closers.push(() => redis.close())
      steps.push(async () => assert.not.match(await redis.ask(command), /^-/))
    }
    for (const init of [{ method: 'PUT', body: 'v' }, { method: 'GET' }]) {
      steps.push(async () => {
        const response = await fetch(`${cluster.url(id)}/kv/k`, init)
        const text = await response.text()
        assert.ok(response.ok || response.status === 404, `HTTP at ${id}: ${text}`)
      })
    }
    const db = await connect(cluster.urls(id), clientOptions)
    const withoutSession = await connect(cluster.urls(id), { ...clientOptions, session: false })
    closers.push(...[db, withoutSession].map((client) => () => client.close()))
    steps.push(
      () => db.put('k', 'v', { ttlMs: 60_000 }),
      () => db.get('k'),
      async () => await (await db.lock(`lock${id}`, { ttlMs: 60_000 })).release(),
      () => withoutSession.increment('n'),
    )
  }
  let isRunning = true
  const loops = steps.map(async (step) => {
    for (; isRunning; await pause(100)) await step().catch((error: Error) => failures.push(`${step}: ${error.message}`))
  })
  await pause(300)
  try {
    await body()
    await pause(500)
  } finally {
    isRunning = false
    await Promise.all(loops)
    await Promise.all(closers.map((close) => close()))
  }
  assert.equal(failures, [])
}

async function ask(cluster: LiveCluster, id: number, command: string): Promise<string> {
  const redis = new Client(cluster.redisPort(id))
  return await redis.ask(command).finally(() => redis.close())
}

test('no client fails during long writes and a long read, and a restart replays them', () =>
  LiveCluster.use(slowReplicas(200, [1200, 1600, 2000]), async (cluster) => {
    await whileServing(cluster, async () => {
      const replies = await Promise.all([0, 1].map((id) => ask(cluster, id, `incr ${SLOW_KEY}`)))
      assert.equal(replies.sort(), [':1', ':2'])
    })
    await whileServing(cluster, async () => assert.is(await ask(cluster, 0, `get ${SLOW_KEY}`), '$1 2'))
    await cluster.stop(0)
    cluster.start(0)
    await cluster.allReady()
    await cluster.converged()
  }))

test('no client fails during a script that uses its whole allowance, without the work credit', () =>
  LiveCluster.use({ flags: ['--no-work-credit'] }, (cluster) => {
    const runScript = async () => {
      assert.match(await ask(cluster, 0, 'eval "while true do end" 1 k'), /^-ERR .*--max-command-work-ms/)
    }
    // On a busy machine, the script takes seconds. The test above has the default timeouts of clients.
    return whileServing(cluster, runScript, { silenceMs: 20_000, requestTimeoutMs: 30_000 })
  }))

test('the first long pipeline at a cold replica completes, as that of redis-cli --pipe', () =>
  LiveCluster.use({}, async (cluster) => {
    const count = 200_000
    const socket = connectTcp(cluster.redisPort(0), '127.0.0.1').setEncoding('latin1')
    let replies = ''
    socket.on('data', (text) => {
      replies += text
    })
    socket.end(Array.from({ length: count }, (_, i) => `set key${i} value\r\n`).join(''))
    await once(socket, 'close')
    assert.is(replies.replaceAll('+OK\r\n', '').slice(0, 200), '')
    assert.is(replies.length, count * '+OK\r\n'.length)
  }))

test.run()

/** One threshold decides whether a gap is an outage, whatever its cause. */
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { SLOW_KEY } from '../../../support/store/slow-store.ts'
import { enforcesTimeLimits } from '../../../support/time-limits.ts'
import { LiveCluster, until } from '../cluster.ts'
import { slowReplicas } from './slow-replicas.ts'

const test = sideBySide('gaps on both sides of the outage threshold', 2)

/** Replica 0 needs longer than the threshold for a command whose work explains all of that time. */
const BUSY = slowReplicas(300, [3000, 0, 0])

async function connected(cluster: LiveCluster, id: number): Promise<Client> {
  const client = new Client(cluster.redisPort(id))
  await client.untilReply('set other 1', /^\+OK/)
  return client
}

/** Reads a key at replica 0 once it is ready again, and so has ended all that it had accepted. */
async function valueAfterOutage(cluster: LiveCluster, key: string): Promise<string> {
  await cluster.allReady()
  await cluster.converged()
  return await (await fetch(`${cluster.url(0)}/kv/${key}`)).text()
}

for (const [what, command, reply] of [
  ['read', `get ${SLOW_KEY}`, '$-1'],
  ['write', `incr ${SLOW_KEY}`, ':1'],
]) {
  test(`a long ${what} gets its reply, and no write that has waited behind it returns`, () =>
    LiveCluster.use(BUSY, async (cluster) => {
      const clients = await Promise.all([0, 0, 1].map((id) => connected(cluster, id)))
      const [long, waiting, moved] = clients as [Client, Client, Client]
      long.write(`${command}\r\n`)
      await until('replica 0 is busy', async () => (await cluster.status(1)).replicas[0]?.up === false)
      for (const client of [long, waiting]) client.write('set k old\r\n')
      await moved.untilReply('set k new', /^\+OK/)
      await until('replica 0 hangs up', async () => long.isClosed && waiting.isClosed)
      moved.close()
      assert.equal([long.received, waiting.received, await valueAfterOutage(cluster, 'k')], [reply, '', 'new'])
    }))
}

test('a long write gets its reply behind a pop, and although the rest of its pipeline does not run', () =>
  LiveCluster.use(BUSY, async (cluster) => {
    const client = await connected(cluster, 0)
    client.write(`set k first\r\nlpop empty\r\nincr ${SLOW_KEY}\r\nset k last\r\n`)
    await until('replica 0 hangs up', async () => client.isClosed)
    assert.equal([client.received, await valueAfterOutage(cluster, 'k')], ['+OK $-1 :1', 'first'])
  }))

test('a long write over HTTP gets its response', () =>
  LiveCluster.use(BUSY, async (cluster) => {
    const response = await fetch(`${cluster.url(0)}/kv/${SLOW_KEY}`, { method: 'PUT', body: 'v' })
    assert.ok(response.ok, await response.text())
  }))

test('two pauses of 1.7 s close no connection, and fail no request', () =>
  LiveCluster.use({}, async (cluster) => {
    const clients = await Promise.all([0, 0, 0].map((id) => connected(cluster, id)))
    let isRunning = true
    const count = async (client: Client, key: number) => {
      for (let n = 1; isRunning;) {
        client.write(`incr n${key}\r\n`)
        await until('a reply', async () => client.received !== '' || client.isClosed)
        const reply = client.take()
        // After a pause, a request waits at most 1 s for a precise heartbeat. Only an idle machine guarantees one.
        if (!enforcesTimeLimits() && reply.startsWith('-TRYAGAIN agreed time')) continue
        assert.is(reply, `:${n++}`)
      }
    }
    const pauseTwice = async () => {
      for (let round = 0; round < 2; round++) {
        cluster.signal(0, 'SIGSTOP')
        const check = fetch(`${cluster.url(0)}/readyz?for=writes`)
        await pause(1700)
        cluster.signal(0, 'SIGCONT')
        assert.is((await check).status, 200)
        // Pauses count as one until the replica has heard a quorum, as it has when a write is done.
        assert.ok((await fetch(`${cluster.url(0)}/kv/k`, { method: 'PUT', body: 'v' })).ok)
      }
    }
    const paused = pauseTwice().finally(() => {
      isRunning = false
    })
    await Promise.all([paused, ...clients.map(count)])
    for (const client of clients) client.close()
  }))

test.run()

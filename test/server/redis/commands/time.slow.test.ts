import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { until } from '../../../support/until.ts'
import { LiveCluster } from '../../../system/live/cluster.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('TIME and the run ID of real processes')

const COUNT = 5000
const NO_TIME = /^-TRYAGAIN .*agreed (on the )?time/
const STORING = `eval "local t = redis.call('time') return redis.call('sadd', KEYS[1], t[1] .. '.' .. t[2])" 1 times`

/** Resolves with what `body` returns at each replica. */
function atEach<Result>(cluster: LiveCluster, body: (client: Client) => Promise<Result>): Promise<Result[]> {
  const at = (client: Client) => body(client).finally(() => client.close())
  return Promise.all(cluster.ids.map((id) => at(new Client(cluster.redisPort(id)))))
}

async function runIdOf(client: Client): Promise<string> {
  const [, id] = / run_id:(\S*)/.exec(await client.ask('info server')) ?? []
  assert.match(String(id), /^[0-9a-f]{40}$/)
  return id as string
}

async function restartAll(cluster: LiveCluster): Promise<void> {
  await Promise.all(cluster.ids.map((id) => cluster.stop(id)))
  for (const id of cluster.ids) cluster.start(id)
  await cluster.allReady()
}

test('the scripts of three pipelines get different times, and the same ones when they are replayed', () =>
  // A busy machine must not cause timeouts.
  LiveCluster.use({ flags: ['--request-timeout-ms', '30000'] }, async (cluster) => {
    const replies = await atEach(cluster, async (client) => {
      await client.untilReply('time', /^\*2/)
      const replies: string[] = []
      // Starved replicas can lose the agreed time for a moment, so the scripts that lack it are sent again.
      await until(async () => {
        const count = COUNT - replies.length
        client.write(`${STORING}\r\n`.repeat(count))
        replies.push(...(await client.replies(count)).filter((reply) => !NO_TIME.test(reply)))
        return replies.length === COUNT
      }, 'the agreed time')
      return replies
    })
    assert.equal([...new Set(replies.flat())], [':1'])
    const stored = () => atEach(cluster, (client) => client.ask('smembers times'))
    const [before = ''] = await stored()
    assert.match(before, `*${3 * COUNT} `)
    await restartAll(cluster)
    assert.ok((await stored()).every((after) => after === before))
  }))

test('each process has a run ID of its own', () =>
  LiveCluster.use({}, async (cluster) => {
    const before = await atEach(cluster, runIdOf)
    assert.equal(await atEach(cluster, runIdOf), before)
    await restartAll(cluster)
    assert.is(new Set([...before, ...(await atEach(cluster, runIdOf))]).size, 6)
  }))

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../../../src/client/index.ts'
import { reduced, volume } from '../../../support/volumes.ts'
import { LiveCluster, until } from '../cluster.ts'
import { load, type Tally } from '../load.ts'

const test = suite('live cluster, exactly once')

/** `EPAXOS_INCREMENTS=10000` makes each client do at least that many. */
const INCREMENTS = Number(process.env.EPAXOS_INCREMENTS ?? 0)

/** Three clients, one at each replica, that increment one key. */
interface Kind {
  readonly key: string
  readonly session: boolean
  /** Increments that each client has in flight. */
  readonly outstanding: number
  /** The minimum number of increments per client; it continues until the killed replica is back. */
  readonly each: number
}

const KINDS: readonly Kind[] = [
  { key: 'one by one', session: true, outstanding: 1, each: INCREMENTS || reduced(300, 60) },
  { key: 'pipelined', session: true, outstanding: 16, each: INCREMENTS || reduced(1500, 600) },
  { key: 'without sessions', session: false, outstanding: 16, each: INCREMENTS || reduced(1500, 600) },
]

interface Outcome {
  readonly counter: number
  readonly acknowledged: number
  readonly refused: number
  readonly unknown: number
}

/** What the clients of each kind saw while a replica was killed and started again. */
async function increments(cluster: LiveCluster): Promise<Outcome[]> {
  let over = false
  const started = KINDS.map(() => 0)
  const isPast = (part: number) => KINDS.every(({ each }, kind) => (started[kind] as number) >= part * 3 * each)
  const running = KINDS.map(async ({ key, session, outstanding, each }, kind) => {
    const options = { session, requestTimeoutMs: session ? 60_000 : 3000 }
    const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id), options)))
    const call = (client: Client) => {
      started[kind] = (started[kind] as number) + 1
      return client.increment(key)
    }
    const tallies = await Promise.all(
      clients.map((client) => load(client, outstanding, call, (n) => over && n >= each)),
    )
    await Promise.all(clients.map((client) => client.close()))
    return tallies
  })
  await until('a third is in progress', async () => isPast(1 / 3))
  await cluster.stop(1, 'SIGKILL')
  await until('two thirds are in progress', async () => isPast(2 / 3))
  cluster.start(1)
  await cluster.allReady()
  over = true
  const tallies = await Promise.all(running)
  await cluster.converged()
  const reader = await connect(cluster.urls(2))
  const counters = await Promise.all(KINDS.map(async ({ key }) => Number(await reader.get(key))))
  await reader.close()
  return KINDS.map((_, kind) => {
    const sum = (of: 'acknowledged' | 'refused' | 'unknown') =>
      (tallies[kind] as Tally[]).reduce((n, tally) => n + tally[of], 0)
    return {
      counter: counters[kind] as number,
      acknowledged: sum('acknowledged'),
      refused: sum('refused'),
      unknown: sum('unknown'),
    }
  })
}

test('increments through a crash: with sessions exactly all, without them none is lost (scenarios 14, 15, 26)', () =>
  LiveCluster.use({}, async (cluster) => {
    const outcomes = await increments(cluster)
    for (const [kind, { key, session, each }] of KINDS.entries()) {
      const { counter, acknowledged, unknown, refused } = outcomes[kind] as Outcome
      volume('live increments', counter)
      assert.ok(acknowledged >= each, `${key}: ${acknowledged} acknowledged`)
      if (session) assert.equal([counter, refused, unknown], [acknowledged, 0, 0], key)
      else
        assert.ok(
          counter >= acknowledged && counter <= acknowledged + unknown,
          `${acknowledged} ≤ ${counter} ≤ + ${unknown}`,
        )
    }
  }))

test.run()

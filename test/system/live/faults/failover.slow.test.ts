import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DEFAULT_TIMING } from '../../../../src/core/protocol/timing.ts'
import { quantile } from '../../../../src/tools/planner/quantile.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { assertWithin, LONGEST_CALL_MS } from '../../../support/time-limits.ts'
import { volume } from '../../../support/volumes.ts'
import { Clients, describe } from '../lines/clients.ts'
import { LineCluster } from '../lines/cluster.ts'
import { faultsOf } from '../lines/judge.ts'

const test = suite('live cluster, fail-over')

const seed = freshSeed()
const random = new Random(seed)
const REPLICAS = [0, 1, 2]

/** The number of commands per proposer. */
const COMMANDS = 1024

/** Kills a replica at once; its clients send what they have in flight to another one. */
async function killUnderLoad(cluster: LineCluster, clients: Clients, victim: number): Promise<void> {
  const killed = cluster.kill(victim)
  clients.move(victim, random.pick(REPLICAS.filter((id) => id !== victim)))
  await killed
}

for (const [proposers, conflicts] of [
  [[0], false],
  [REPLICAS, true],
] as const) {
  const load = describe(proposers.length, conflicts)
  test(`${load}: one replica is killed, the proposers continue (scenario 19)`, () =>
    LineCluster.use(async (cluster) => {
      const victim = random.pick(proposers.length === 1 ? [1, 2] : REPLICAS)
      const total = COMMANDS * proposers.length
      const clients = new Clients(cluster, { proposers, commands: COMMANDS, conflicts, seed })
      await clients.acknowledged(total / 3)
      const [killedAt, before] = [performance.now(), clients.history.length]
      await killUnderLoad(cluster, clients, victim)
      await clients.done()
      await cluster.allExecuted()
      assert.ok(before < total, 'it was killed under load')
      assert.is(clients.history.length, total)
      assert.equal(faultsOf(cluster.transcripts(), clients.history), [], `seed ${seed}`)
      const others = proposers.filter((id) => id !== victim)
      const waits = clients.waits(others, killedAt)
      const waitsBefore = clients.waits(others, 0, killedAt)
      const usual = quantile(waitsBefore, 0.5)
      const [median, longest] = [quantile(waits, 0.5), quantile(waits, 1)]
      console.log(
        `${load}, seed ${seed}: ${victim} killed after ${before}, ` +
          `median ${usual.toFixed(1)} ms, then ${median.toFixed(1)} ms, longest ${longest.toFixed(0)} ms`,
      )
      assertWithin(median, usual + DEFAULT_TIMING.quorumTimeoutMs, `seed ${seed}: the median call`)
      assertWithin(longest, LONGEST_CALL_MS, `seed ${seed}: the longest call`)
      volume('commands of live proposers', total)
    }))
}

test('kill -9 of one of three: it comes back, catches up, and all have executed one order (scenario 14)', () =>
  LineCluster.use(async (cluster) => {
    const victim = random.pick(REPLICAS)
    const load = { proposers: REPLICAS, commands: Number.POSITIVE_INFINITY, conflicts: true, pauseMs: 20, seed }
    const clients = new Clients(cluster, load)
    await clients.acknowledged(500)
    await killUnderLoad(cluster, clients, victim)
    const killedAfter = clients.history.length
    await clients.acknowledged(killedAfter + 500)
    await cluster.start(victim)
    clients.move(victim, victim)
    const backAfter = clients.history.length
    await clients.acknowledged(backAfter + 500)
    clients.stop()
    await clients.done()
    await cluster.allExecuted()
    console.log(
      `seed ${seed}: ${victim} killed after ${killedAfter}, back after ${backAfter} of ${clients.history.length}`,
    )
    const transcripts = cluster.transcripts()
    assert.ok(transcripts.every(({ isComplete }) => isComplete))
    assert.equal(faultsOf(transcripts, clients.history), [], `seed ${seed}`)
    volume('commands of live proposers', clients.history.length)
  }))

test.run()

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { some, volume } from '../../../support/volumes.ts'
import { playGrowth } from '../../chaos/growth.ts'
import { describe } from '../../chaos/series.ts'
import { ChangingCluster, membersAt } from '../changing-cluster.ts'
import { LiveCluster, until } from '../cluster.ts'
import { load } from '../load.ts'

const test = suite('live cluster, membership changes')

const seed = freshSeed()

test('one member becomes three and five, loses two, replaces one, shrinks to three, under faults', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-growth-'))
  try {
    await ChangingCluster.use(async (cluster) => {
      const waves = some('waves of faults while members change', [1, 2, 3, 4, 5], 0).length
      const options = { random: new Random(seed), name: 'growth', folder, log: console.log, waves }
      const round = await playGrowth(cluster, options)
      console.log(`seed ${seed}: ${describe(round)}`)
      assert.ok(round.operations > 100 && round.increments > 10, 'too few operations completed')
      volume('operations while members change', round.operations)
    })
  } catch (error) {
    ;(error as Error).message += `\n(seed ${seed})`
    throw error
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
})

test('a member that stays down remains a member through any number of epoch rollovers, and rejoins', () =>
  LiveCluster.use({ flags: ['--backlog-limit-bytes', '20000'] }, async (cluster) => {
    const client = await connect(cluster.urls(0).slice(0, 2))
    let ended = false
    const tally = load(
      client,
      4,
      (c, n) => c.put(`k${n % 100}`, `${n}`),
      () => ended,
    )
    await cluster.stop(2, 'SIGKILL')
    await until('three renewals', async () => (await cluster.status(0)).rollovers >= 3)
    cluster.start(2)
    await until('it is ready', () => cluster.isReady(2))
    ended = true
    await tally
    await cluster.converged()
    const { members } = await membersAt(cluster.url(2))
    assert.equal([(await cluster.status(2)).id, members.map(({ id }) => id)], [2, [0, 1, 2]])
    await client.close()
  }))

test.run()

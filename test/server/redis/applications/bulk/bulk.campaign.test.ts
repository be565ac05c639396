import { join, parse } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../../../support/requirements.ts'
import { LiveCluster } from '../../../../system/live/cluster.ts'
import { RealRedis, redisBinary } from '../../real-redis.ts'
import { applicationsIn, runApplication } from '../programs.ts'

const test = suite('queue libraries with many jobs and with large ones')

/** The number of jobs in each state. A run with `EPAXOS_JOBS=10000` takes minutes, and needs `--timeout 3600`. */
const JOBS = Number(process.env.EPAXOS_JOBS ?? 30)
const SELECTED = applicationsIn(import.meta.dirname)

const withRedis = requiring(test, 'Redis 8')
const ifSelected = (file: string) => (SELECTED.includes(file) ? test : () => {})

/** Runs a program of this directory, and returns the lines that it printed. */
function output(file: string, port: number, steps: readonly string[] = []): Promise<string[]> {
  const args = [`127.0.0.1:${port}`, String(JOBS), ...steps]
  return runApplication(join(import.meta.dirname, file), args, 120_000 + 100 * JOBS)
}

/** A busy machine must not cause timeouts. */
const CLUSTER = { flags: ['--request-timeout-ms', '30000'] }

ifSelected('bullmq.mjs')('BullMQ removes 2,000 finished jobs at once, cleans 1,200 and drains 10,000', async () => {
  await LiveCluster.use(CLUSTER, async (cluster) => {
    assert.equal(
      await output('bullmq.mjs', cluster.redisPort(0), ['removeOnComplete=2000', 'clean=1200', 'drain=10000']),
      ['removeOnComplete: [["completed",10]]', 'clean: [1200,[]]', 'drain: [[["waiting",10000]],[],0]'],
    )
  })
})

ifSelected('laravel.php')('Laravel pops a job of 40 kB, and promotes 1,025 delayed jobs at once', async () => {
  await LiveCluster.use(CLUSTER, async (cluster) => {
    assert.equal(await output('laravel.php', cluster.redisPort(0), ['medium=1', 'promote=1025']), [
      'medium: [true,2,[0,0,0]]',
      'promote: [[1024,0,0],1024]',
    ])
  })
})

for (const file of SELECTED) {
  withRedis(`${parse(file).name} with ${JOBS} jobs in each state, and a job of 500 kB, ends as at Redis`, async () => {
    const redis = await RealRedis.start(redisBinary() as string)
    const expected = await output(file, redis.port).finally(() => redis.stop())
    await LiveCluster.use(CLUSTER, async (cluster) => assert.equal(await output(file, cluster.redisPort(0)), expected))
  })
}

test.run()

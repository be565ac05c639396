import { join, parse } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LiveCluster } from '../../../../live/cluster.ts'
import { Cli } from '../../../../support/cli.ts'
import { until } from '../../../../support/until.ts'
import { RealRedis, redisBinary } from '../../real-redis.ts'
import { programs } from '../programs.ts'

const test = suite('queue libraries with many jobs and with large ones')

/** The number of jobs in each state. docs/redis.md reports a run with `EPAXOS_JOBS=10000`, which takes minutes. */
const JOBS = Number(process.env.EPAXOS_JOBS ?? 30)
const LIBRARIES = [
  'node-resque.mjs',
  'celery-tasks.py',
  'sidekiq.rb',
  'bullmq.mjs',
  'bull.mjs',
  'laravel.php',
  'rq-jobs.py',
]
/** `EPAXOS_QUEUE=REGEXP` selects some of them. */
const SELECTED = LIBRARIES.filter((file) => file.match(process.env.EPAXOS_QUEUE ?? ''))

const redisServer = redisBinary()
const withProgram = (file: string) => (programs[parse(file).ext] ? test : test.skip)

/** Runs a program of this directory, and returns the lines that it printed. */
async function output(file: string, port: number, steps: readonly string[] = []): Promise<string[]> {
  const args = [join(import.meta.dirname, file), `127.0.0.1:${port}`, String(JOBS), ...steps]
  const cli = new Cli(args, {}, [programs[parse(file).ext] as string])
  try {
    await until(() => cli.ended, `${file} to end`, 120_000 + 100 * JOBS)
  } finally {
    if (!cli.ended) await cli.kill()
  }
  const { code, stdout, stderr } = await cli.exited()
  assert.equal([code, stderr], [0, ''], `${file} printed:\n${stdout}${stderr}`)
  return stdout.trim().split('\n')
}

/** A busy machine must not cause timeouts. */
const CLUSTER = { flags: ['--request-timeout-ms', '30000'] }

withProgram('bullmq.mjs')('BullMQ removes 2,000 finished jobs at once, cleans 1,200 and drains 10,000', async () => {
  await LiveCluster.use(CLUSTER, async (cluster) => {
    assert.equal(
      await output('bullmq.mjs', cluster.redisPort(0), ['removeOnComplete=2000', 'clean=1200', 'drain=10000']),
      ['removeOnComplete: [["completed",10]]', 'clean: [1200,[]]', 'drain: [[["waiting",10000]],[],0]'],
    )
  })
})

withProgram('laravel.php')('Laravel pops a job of 40 kB, and promotes 1,025 delayed jobs at once', async () => {
  await LiveCluster.use(CLUSTER, async (cluster) => {
    assert.equal(await output('laravel.php', cluster.redisPort(0), ['medium=1', 'promote=1025']), [
      'medium: [true,2,[0,0,0]]',
      'promote: [[1024,0,0],1024]',
    ])
  })
})

for (const file of SELECTED) {
  const compared = redisServer === null ? test.skip : withProgram(file)
  compared(`${parse(file).name} with ${JOBS} jobs in each state, and a job of 500 kB, ends as at Redis`, async () => {
    const redis = await RealRedis.start(redisServer as string)
    const expected = await output(file, redis.port).finally(() => redis.stop())
    await LiveCluster.use(CLUSTER, async (cluster) => assert.equal(await output(file, cluster.redisPort(0)), expected))
  })
}

test.run()

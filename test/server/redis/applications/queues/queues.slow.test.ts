import { join, parse } from 'node:path'
import * as assert from 'uvu/assert'
import { Cli } from '../../../../support/cli.ts'
import { sideBySide } from '../../../../support/side-by-side.ts'
import { until } from '../../../../support/until.ts'
import { volume } from '../../../../support/volumes.ts'
import { LiveCluster } from '../../../../system/live/cluster.ts'
import { applicationsIn, killTheirs, languageOf } from '../programs.ts'
import { Account } from './account.ts'

const test = sideBySide('Queues on Redis, as they are', 2)
const FOLDER = import.meta.dirname

/** The minimum number of jobs per queue. */
const JOBS = Number(process.env.EPAXOS_JOBS ?? 300)

/** More than a program has in its queue at a time. */
const MANY = 300

/** These take a job without acknowledging it: one that a worker was taking at a kill is lost. Each has 4 workers. */
const LOSING: readonly string[] = ['celery-tasks', 'sidekiq-jobs']
const MAX_LOST = 2 * 4

/** After so long, a library has given a job to another worker if it ever does. */
const RETURN_MS = 30_000

test('a lost job, and one that was done twice, are found', () => {
  const account = new Account()
  account.read(
    'added 1\nadded 2\nadded 99\ndone 1\ndone 1\ndone 2\nagain 2\ndone 2\nunknown 4: why\ntaken without a reply\ndo',
  )
  assert.equal([account.done, account.open, account.twice, account.taken], [2, ['99'], ['1'], 1])
})

for (const file of applicationsIn(FOLDER, /^bullmq/)) {
  const { name } = parse(file)
  const program = languageOf(file).interpreter
  test(`${name} does each job once while the replica that it uses is killed, and then the next one`, async () => {
    // A busy machine is no reason for an error.
    await LiveCluster.use({ flags: ['--request-timeout-ms', '10000'] }, async (cluster) => {
      const addresses = cluster.ids.map((id) => `127.0.0.1:${cluster.redisPort(id)}`)
      const cli = new Cli([join(FOLDER, file), ...addresses], { group: true }, [program])
      try {
        await killTwice(cluster, cli, name)
      } finally {
        if (!cli.ended) cli.signalGroup('SIGKILL')
        await cli.exited()
      }
    })
  })
}

async function killTwice(cluster: LiveCluster, cli: Cli, name: string): Promise<void> {
  const account = new Account()
  const poll = () => {
    account.read(cli.stdout)
    return account
  }
  const doMore = async (jobs: number) => {
    const wanted = poll().done + jobs
    await until(() => cli.ended || poll().done >= wanted, `${name} to do ${wanted} jobs`, 100 * JOBS + 120_000)
    assert.not(cli.ended, cli.stderr)
  }
  await doMore(JOBS / 3)
  const first = await killTheirs(cluster)
  await doMore(JOBS / 3)
  cluster.start(first)
  await cluster.allReady()
  await killTheirs(cluster)
  await doMore(JOBS / 3)

  const due = poll().open
  const lost = () => {
    const open = new Set(poll().open)
    return due.filter((id) => open.has(id))
  }
  const mayLose = LOSING.includes(name)
  // A job that no worker received does not come back; later jobs complete in the meantime.
  const [enough, end] = [account.done + MANY, performance.now() + RETURN_MS]
  const isOver = () => lost().length === 0 || (mayLose && account.done >= enough && performance.now() > end)
  await until(() => cli.ended || isOver(), `${name} to do ${due}`).catch(() => {})

  const { done, again, twice, taken } = account
  console.log(`${name}: ${done} jobs, ${again} begun again, ${lost().length} of ${taken} lost that a worker was taking`)
  volume('jobs of queues', done)
  assert.equal(twice, [], 'done twice')
  assert.ok(lost().length <= (mayLose ? MAX_LOST : 0), `lost: ${lost()}`)
  // Celery logs that it restores the messages that were in flight.
  assert.is(cli.stderr.replace(/^Restoring \d+ unacknowledged message.*\n/gm, ''), '')
}

test.run()

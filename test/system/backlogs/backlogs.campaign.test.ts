import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { languageOf } from '../../server/redis/applications/programs.ts'
import { Client } from '../../server/redis/compatibility/conversation.ts'
import { requiring } from '../../support/requirements.ts'
import type { LiveCluster } from '../live/cluster.ts'
import { Backlog, withRestored } from './backlog.ts'
import { type Haproxy, withHaproxy } from './haproxy.ts'

/** The runner installs the packages of test/server/redis/applications for each file that names them like this. */
const test = suite('backlogs that need one long command')

const ROUTES = ['direct', 'HAProxy'] as const

interface Setup {
  /** The program in test/server/redis/applications/backlogs, its step that builds the backlog, and the size. */
  readonly backlog: readonly [file: string, step: string, count: number]
  readonly flags?: readonly string[]
  readonly routes?: readonly (typeof ROUTES)[number][]
}

type Body = (backlog: Backlog, port: number, cluster: LiveCluster, proxy?: Haproxy) => Promise<void>

/** The routes of a scenario share its backup, which is in this directory. */
let backups = ''
test.before(() => {
  backups = mkdtempSync(join(tmpdir(), 'epaxos-backlogs-'))
})
test.after(() => rmSync(backups, { recursive: true }))

/** Defines a test for each route, on a cluster of its own. `EPAXOS_BACKLOGS` is a regular expression for the titles. */
function scenario(name: string, setup: Setup, body: Body): void {
  const { flags = [], routes = ROUTES } = setup
  const [file, step, count] = setup.backlog
  for (const route of routes) {
    const title = `${route}: ${name}`
    if (!title.match(process.env.EPAXOS_BACKLOGS ?? '')) continue
    const requirements = [...languageOf(file).requirements, ...(route === 'HAProxy' ? ['haproxy'] : [])]
    requiring(test, ...requirements)(title, async () => {
      console.log(title)
      const backup = join(backups, setup.backlog.join('-'))
      if (!existsSync(backup)) await Backlog.build(file, step, count, backup)
      await withRestored(backup, flags, async (cluster) => {
        const backlog = new Backlog(cluster, file, count)
        if (route === 'direct') await body(backlog, cluster.redisPort(0), cluster)
        else await withHaproxy(cluster, (proxy) => body(backlog, proxy.port, cluster, proxy))
      })
    })
  }
}

/** Expects that one step clears the backlog with this result, and leaves this state. */
function clears(step: string, result: unknown, state: unknown): Body {
  return async (backlog, port) => {
    assert.equal([await backlog.clear(step, port), await backlog.inspect()], [result, state])
  }
}

/** Sets a limit at every replica, because a refused attempt may have made the proxy fail over. */
async function setLimit(cluster: LiveCluster, name: string, value: number, expected = value): Promise<void> {
  for (const id of cluster.ids) {
    const client = new Client(cluster.redisPort(id))
    try {
      assert.is(await client.ask(`config set ${name} ${value}`), '+OK')
      assert.match(await client.ask(`config get ${name}`), new RegExp(` ${expected}$`))
    } finally {
      client.close()
    }
  }
}

scenario(
  'SUNIONSTORE stores 300,000 UUIDs',
  { backlog: ['ioredis.mjs', 'fillSets', 300_000] },
  clears('sunionstore', 300_000, 300_000),
)

scenario(
  'ZUNIONSTORE stores 150,000 UUIDs',
  { backlog: ['ioredis.mjs', 'fillSortedSets', 150_000] },
  clears('zunionstore', 150_000, 150_000),
)

scenario(
  'ZREMRANGEBYSCORE in MULTI removes 60 % of 500,000 UUIDs',
  { backlog: ['ioredis.mjs', 'fillResult', 500_000] },
  clears('zremrangebyscore', 200_000, 200_000),
)

scenario(
  'with a work limit of 7 s, BullMQ gets the reply to a drain of 110,000 jobs',
  { backlog: ['bullmq.mjs', 'fillWaiting', 110_000], flags: ['--max-command-work-ms', '7000'], routes: ['direct'] },
  clears('drainOnce', 'drained', { keys: 0 }),
)

scenario(
  'BullMQ runs 4,000 stalled jobs again',
  { backlog: ['bullmq.mjs', 'fillActive', 4000] },
  clears('work', 4000, { completed: 4000, keys: 4000 }),
)

scenario(
  'BullMQ completes new jobs when removeOnComplete is added with 100,000 kept jobs',
  { backlog: ['bullmq.mjs', 'fillCompleted', 100_000] },
  clears('limitKept', 200, { completed: 1000, keys: 1000 }),
)

scenario(
  'Laravel delivers jobs when 30,000 are due',
  { backlog: ['laravel.php', 'fill', 30_000] },
  clears('work', 100, { delayed: 0, doneOrQueued: 30_000 }),
)

scenario(
  'bull promotes 1,000 jobs with priorities while 4,000 wait',
  { backlog: ['bull.mjs', 'fill', 4000] },
  clears('work', 5000, { completed: 5000 }),
)

scenario(
  'BullMQ drains 100,000 jobs of 1 kB',
  { backlog: ['bullmq.mjs', 'fillWaiting', 100_000] },
  clears('drain', 'drained', { keys: 0 }),
)

scenario(
  'BullMQ drains 150,000 jobs only with the recipe',
  { backlog: ['bullmq.mjs', 'fillWaiting', 150_000] },
  async (backlog, port, cluster, proxy) => {
    assert.match(String(await backlog.clear('drain', port)), /CONFIG SET max-command-work-ms/)
    assert.equal(await backlog.inspect(), { waiting: 150_000, keys: 150_000 })

    await proxy?.raiseFall(40)
    await setLimit(cluster, 'max-command-work-ms', 7000)
    await setLimit(cluster, 'max-command-memory-bytes', 256 << 20)
    assert.is(await backlog.clear('drainOnce', port), 'drained')
    await setLimit(cluster, 'max-command-work-ms', 0, 325)
    await setLimit(cluster, 'max-command-memory-bytes', 0, 128 << 20)
    await proxy?.restore()
    assert.equal(await backlog.inspect(port), { keys: 0 })
  },
)

test.run()

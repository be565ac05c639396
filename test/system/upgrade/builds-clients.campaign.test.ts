/** The clients of the previous release and of the working tree, on the replicas of either. */
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type * as Library from '../../../src/client/index.ts'
import { Cli } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'
import { LiveCluster, until } from '../live/cluster.ts'
import { type Build, buildOf, WORKING_TREE } from './builds.ts'
import { SUPPORTED_RELEASES } from './commits.ts'

const test = suite('clients of two releases')

/** Every sequence of three clients occurs: 0 is one of the previous release. */
const QUEUE = [...'0001011100111101'].map(Number)

/** The positions in the queue whose clients give up, in each round. */
const LEAVERS = [[], [1, 5, 10, 15], [3, 8, 12]]

const OPTIONS = { ttlMs: 600_000 }

for (const [at, name] of ['the previous release', 'the working tree'].entries()) {
  requiring(test, 'git')(`their locks exclude each other, in order, on ${name}`, async () => {
    const builds = [buildOf(SUPPORTED_RELEASES[0]?.commit as string), WORKING_TREE]
    const libraries = await Promise.all(builds.map((build) => build.load<typeof Library>('client/index.js')))
    await LiveCluster.use({ program: () => builds[at]?.program ?? null }, async (cluster) => {
      const connect = (release: number, id: number) =>
        (libraries[release] as typeof Library).connect(cluster.url(id % 3))
      const dbs: Library.Client[] = []
      try {
        dbs.push(...(await Promise.all(QUEUE.map(connect))))
        let [holders, token] = [0, 0]
        const hold = async (lease: Library.Lease) => {
          assert.equal([++holders, lease.token > token], [1, true])
          token = lease.token
          await pause(2)
          holders--
          await lease.release()
        }
        for (const [round, leavers] of LEAVERS.entries()) {
          const first = await (dbs[round + 2] as Library.Client).lock('x', OPTIONS)
          const [stop, order, done] = [new AbortController(), [] as number[], [] as Promise<unknown>[]]
          for (const [position, db] of dbs.entries()) {
            const before = await db.get('locks/x/last')
            const taking = db.lock('x', { ...OPTIONS, signal: leavers.includes(position) ? stop.signal : undefined })
            const take = (lease: Library.Lease) => {
              order.push(position)
              return hold(lease)
            }
            done.push(taking.then(take, ({ code }) => assert.is(code, 'aborted')))
            await until('the client waits', async () => (await db.get('locks/x/last')) !== before)
            // Meanwhile it has read the entry of its predecessor, without which the previous release loses its place.
            for (let i = 0; i < 10; i++) await db.put('barrier', '')
          }
          stop.abort()
          await first.release()
          await Promise.all(done)
          const staying = [...dbs.keys()].filter((position) => !leavers.includes(position))
          assert.equal(order, staying)
        }
        const contend = async (db: Library.Client) => {
          for (let i = 0; i < 10; i++) await hold(await db.lock('x', OPTIONS))
        }
        await Promise.all(dbs.map(contend))
      } finally {
        await Promise.all(dbs.map((db) => db.close()))
      }
    })
  })

  requiring(test, 'git')(`the other release's client and CLI read, write and watch on ${name}`, async () => {
    const builds = [buildOf(SUPPORTED_RELEASES[0]?.commit as string), WORKING_TREE]
    const [server, other] = (at === 0 ? builds : builds.toReversed()) as [Build, Build]
    const { connect } = await other.load<typeof Library>('client/index.js')
    await LiveCluster.use({ program: () => server.program }, async (cluster) => {
      await using db = await connect(cluster.urls())
      const watch = db.watch('key', { maxAgeMs: 500 })
      const change = watch[Symbol.asyncIterator]().next()
      await until('the watch knows its age', async () => watch.ageMs < Number.POSITIVE_INFINITY)
      await db.put('key', 'value')
      assert.is(((await change).value as Library.Change).key, 'key')
      watch.close()
      await db.settle(500)
      assert.is(await db.get('key', { maxAgeMs: 500 }), 'value')
      await db.list('list').push('a', 'b')
      const { stdout } = await new Cli(['get', 'list', '--url', cluster.url(1)], {}, other.program).exited()
      assert.match(stdout, /a\n.*b\n/)
    })
  })
}

test.run()

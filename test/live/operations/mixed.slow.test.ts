import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../../src/client/index.ts'
import { requiring } from '../../support/requirements.ts'
import { volume } from '../../support/volumes.ts'
import { LiveCluster, until } from '../cluster.ts'
import { Clients } from '../lines/clients.ts'
import { LineCluster } from '../lines/cluster.ts'
import { faultsOf } from '../lines/judge.ts'
import { load } from '../load.ts'

const test = suite('live cluster, engines and syncs')

const PUTS = 800

test('wasm, reference and wasm together execute what conflicts in one order', () =>
  LineCluster.use(
    async (cluster) => {
      const clients = new Clients(cluster, { proposers: [0, 1, 2], commands: PUTS, conflicts: true, seed: 1 })
      await clients.done()
      await cluster.allExecuted()
      assert.is(clients.history.length, 3 * PUTS)
      assert.equal(faultsOf(cluster.transcripts(), clients.history), [])
      volume('live commands', 3 * PUTS)
    },
    ['wasm', 'reference', 'wasm'],
  ))

const withUws = requiring(test, 'uWebSockets.js')

withUws('replicas with both engines, and on both servers, converge under load, through a restart of each', () =>
  LiveCluster.use({ engines: ['wasm', 'reference', 'wasm'], servers: ['uws', 'node', 'uws'] }, async (cluster) => {
    const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id))))
    let over = false
    const loads = clients.map((client) =>
      load(
        client,
        8,
        () => client.increment('sum'),
        () => over,
      ),
    )
    for (const id of cluster.ids) {
      await cluster.stop(id)
      cluster.start(id)
      await cluster.allReady()
    }
    over = true
    const tallies = await Promise.all(loads)
    await cluster.converged()
    const statuses = await Promise.all(cluster.ids.map((id) => cluster.status(id)))
    assert.equal(
      statuses.map(({ engine, server }) => `${engine} ${server}`),
      ['wasm uws', 'reference node', 'wasm uws'],
    )
    const acknowledged = tallies.reduce((sum, tally) => sum + tally.acknowledged, 0)
    const unknown = tallies.reduce((sum, tally) => sum + tally.unknown, 0)
    const sum = Number(await (clients[0] as Client).get('sum'))
    assert.ok(
      sum >= acknowledged && sum <= acknowledged + unknown,
      `${sum} for ${acknowledged} acknowledged, ${unknown} unknown`,
    )
    assert.ok(acknowledged > 500, `${acknowledged} acknowledged`)
    volume('live commands', acknowledged)
    await Promise.all(clients.map((client) => client.close()))
  }),
)

const WRITES = 50
const STARTING = 20

const withStrace = requiring(test, 'strace')

withStrace(
  'a write is one write to the disk at each replica, or two where its commit is written by itself',
  async () => {
    let counts: number[] = []
    const trace = (folder: string, id: number) => join(folder, `strace-${id}`)
    const before = (folder: string, id: number) => [
      'strace',
      '-D',
      '-f',
      '-c',
      '-e',
      'trace=pwritev',
      '-o',
      trace(folder, id),
    ]
    await LiveCluster.use({ before }, async (cluster) => {
      const client = await connect(cluster.urls(0))
      for (let n = 0; n < WRITES; n++) await client.put('k', `${n}`)
      await cluster.converged()
      await client.close()
      await Promise.all(cluster.ids.map((id) => cluster.stop(id, 'SIGTERM')))
      // The tracer is a separate process, which writes its table after the end of the replica.
      const tables = cluster.ids.map((id) => trace(cluster.folder, id))
      await until('the tables are written', async () => tables.every((path) => statSync(path).size > 0))
      counts = tables.map(countWrites)
    })
    // Startup persists the members and the first slots. On a busy machine, the next write may come too late for a
    // commit record to piggyback on it; `protocol/durability/one-sync.test.ts` counts deterministically.
    const max = 2 * WRITES + STARTING
    for (const count of counts) {
      assert.ok(count >= WRITES && count <= max, `a replica wrote ${count} times for ${WRITES} puts`)
    }
  },
)

/** The writes of the journal, which alone uses this call, as a table of `strace -c` counts them. */
function countWrites(path: string): number {
  const line = readFileSync(path, 'utf8').match(/^.* pwritev$/m)?.[0] ?? ''
  return Number(line.trim().split(/\s+/)[3] ?? 0)
}

test.run()

import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { requiring } from '../../../support/requirements.ts'
import { reduced, volume } from '../../../support/volumes.ts'
import { LiveCluster, until } from '../cluster.ts'
import { Clients } from '../lines/clients.ts'
import { LineCluster } from '../lines/cluster.ts'
import { faultsOf } from '../lines/judge.ts'

const test = suite('live cluster, engines and syncs')

const PUTS = reduced(800, 300)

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

const WRITES = 50
const STARTING = 20

const withStrace = requiring(test, 'strace')

withStrace(
  'a write is one write to the disk at each replica, or two where its commit is written by itself',
  async () => {
    let counts: number[] = []
    const trace = (folder: string, id: number) => join(folder, `strace-${id}`)
    const before = (folder: string, id: number) => [
      // Node.js writes its compile cache with the same call.
      ...['env', 'NODE_DISABLE_COMPILE_CACHE=1'],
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

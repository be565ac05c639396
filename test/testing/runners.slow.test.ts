import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'

const test = suite('testCluster in a process of its own')

const IMPORTS = `
  import { test } from 'node:test'
  import { connect, KeyValueStore } from 'epaxos'
  import { testCluster } from 'epaxos/testing'
  const start = () => testCluster({ machine: () => new KeyValueStore() })
`

/** Runs a program on the built package. It must exit by itself. */
function run(program: string): { status: number | null; stdout: string; stderr: string } {
  const args = ['--test-reporter=tap', '--input-type=module', '--eval', `${IMPORTS}${program}`]
  return spawnSync(process.execPath, args, {
    cwd: join(import.meta.dirname, '../..'),
    encoding: 'utf8',
    timeout: 60_000,
  })
}

test('works under node:test with fake timers, and exits with a cluster and a client left open', () => {
  const { status, stdout } = run(`
    test('increments', async ({ mock }) => {
      mock.timers.enable()
      // The fake timers of Jest also replace this.
      mock.method(globalThis, 'queueMicrotask', () => {})
      const cluster = await start()
      await cluster.restart(1)
      const db = await connect(cluster.replica(1))
      console.log('sum', await db.increment('a', 2))
    })`)
  assert.is(status, 0, stdout)
  assert.match(stdout, 'sum 2')
})

test('lets the process exit if it waits for a lock that is never released', () => {
  const { status, stdout, stderr } = run(`
    const cluster = await start()
    await (await connect(cluster.replica(0))).lock('job')
    console.log('locked')
    await (await connect(cluster.replica(1))).lock('job')`)
  // Node exits with 13 if a top-level await is still pending.
  assert.equal([status, stdout], [13, 'locked\n'], stderr)
})

test.run()

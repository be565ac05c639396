import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../../../src/client/index.ts'
import { Cli } from '../../../support/cli.ts'
import { programLine } from '../../../support/program.ts'
import { assertWithin } from '../../../support/time-limits.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('a service registry')

const SERVICES = 200
/** This many services die with each of the two faults. */
const DYING = 20
const TTL_MS = 5000

const PROGRAM = [process.execPath, ...(await programLine(fileURLToPath(new URL('services.ts', import.meta.url))))]

const keysOf = (group: string, count: number) => Array.from({ length: count }, (_, at) => `svc/${group}/${at}`)

test('lists the live services and no dead one, after the loss of a member and of the quorum', async () => {
  await LiveCluster.use({}, async (cluster) => {
    const groups = [keysOf('live', SERVICES - 2 * DYING), keysOf('first', DYING), keysOf('second', DYING)]
    const [live, , second] = groups as [string[], string[], string[]]
    const processes = groups.map((keys) => new Cli([cluster.urls().join(), `${TTL_MS}`, ...keys], {}, PROGRAM))
    const db: Client = await connect(cluster.urls(2))
    const untilListed = async (what: string, keys: readonly string[]) => {
      const beginMs = performance.now()
      const expected = keys.toSorted().join()
      await until(what, async () => (await db.keys('svc/').catch(() => null))?.keys.join() === expected)
      console.log(`${what}: ${Math.round(performance.now() - beginMs)} ms`)
      return performance.now() - beginMs
    }
    try {
      await untilListed('all have registered', groups.flat())
      processes[1]?.process.kill('SIGKILL')
      await cluster.stop(0)
      // As for a lock, the expiry may take a second.
      assertWithin(await untilListed('without a member', [...live, ...second]), TTL_MS + 1000, 'without a member')
      await cluster.stop(1)
      processes[2]?.process.kill('SIGKILL')
      await pause(2 * TTL_MS)
      for (const id of [0, 1]) cluster.start(id)
      await until('a quorum is back', () => cluster.isReady(2))
      assertWithin(await untilListed('after the outage', live), TTL_MS, 'after the outage')
      await pause(TTL_MS)
      await untilListed('a TTL later', live)
      const told = new Set(processes[0]?.stdout.trim().split('\n'))
      assert.equal(told, new Set(live.map((key) => `restored ${key}`)))
    } finally {
      for (const { process } of processes) process.kill('SIGKILL')
      await Promise.all([db.close(), ...processes.map((one) => one.exited())])
    }
  })
})

test.run()

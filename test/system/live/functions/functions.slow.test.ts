import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { runCli } from '../../../support/cli.ts'
import { OLDER_NODE } from '../../../support/nodes.ts'
import { programLine } from '../../../support/program.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { isAvailable } from '../../../support/requirements.ts'
import { rejects } from '../../../support/throws.ts'
import { volume } from '../../../support/volumes.ts'
import { LiveCluster } from '../cluster.ts'
import { REST_MS } from '../load.ts'
import type { RELEASES } from './bank.ts'

const test = suite('live cluster of functions')

const PROGRAM = await programLine(fileURLToPath(new URL('replica.ts', import.meta.url)))
const ACCOUNTS = Array.from({ length: 20 }, (_, i) => `account ${i}`)
const CENTS = 10_000

test('replicas are killed and get a new release, on several versions of Node, and end with equal states', async () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const replicas = 3
  const releases = new Array(replicas).fill(1)
  const program = (id: number) => [
    id === 0 && isAvailable('an older Node') ? OLDER_NODE : process.execPath,
    ...PROGRAM,
    `${releases[id]}`,
  ]
  await LiveCluster.use({ replicas, program }, async (cluster) => {
    const clients = await Promise.all(cluster.ids.map((id) => connect<(typeof RELEASES)[1]>(cluster.urls(id))))
    const [client] = clients as [(typeof clients)[number]]
    for (const name of ACCOUNTS) await client.call('open', name, CENTS)
    let isDone = false
    const counts = { moved: 0, poor: 0, failed: 0 }
    const codes = new Set<string>()
    const versions = new Set<string>()
    const loads = clients.map(async (db) => {
      while (!isDone) {
        const at = random.below(ACCOUNTS.length)
        const [from, to] = [ACCOUNTS[at], ACCOUNTS[(at + 1 + random.below(ACCOUNTS.length - 1)) % ACCOUNTS.length]]
        const about = random.chance(0.5) ? { z: 'ü', 7: null, a: [0.1 + random.below(9)] } : { a: -0.5e-9, b: {} }
        const calls = [db.call('move', from as string, to as string, random.below(CENTS), about), db.call('fail', 'x')]
        for (const { status, reason } of (await Promise.allSettled(calls)) as PromiseRejectedResult[]) {
          if (status !== 'rejected') counts.moved++
          else if (reason.message === 'not enough money') counts.poor++
          else counts.failed++
          if (reason !== undefined) codes.add(reason.code)
          versions.add(/Node\.js v\d+/.exec(reason?.message)?.[0] ?? '')
        }
        await pause(REST_MS)
      }
    })
    for (const id of cluster.ids) {
      await rejects(clients[id]!.call('close', 'a', 'b'), ['bad_command', /close/], 'not all know it yet')
      await cluster.stop(id)
      releases[id] = 2
      cluster.start(id)
      await cluster.allReady()
    }
    isDone = true
    await Promise.all(loads)
    const upgraded = await runCli(['upgrade', '--url', cluster.url(0)])
    assert.is(upgraded.code, 0, upgraded.stderr)
    await cluster.allReady()
    const closed = await client.call('close', ACCOUNTS[0] as string, ACCOUNTS[1] as string)
    assert.ok(closed >= 0)
    const cents = await Promise.all(ACCOUNTS.slice(1).map((name) => client.call('cents', name)))
    assert.is(
      cents.reduce((sum, one) => sum + one, 0),
      CENTS * ACCOUNTS.length,
      `seed ${seed}`,
    )
    assert.equal([...codes], ['command_failed'])
    console.log('functions ran on', [...versions].sort().join(' ').trim())
    assert.ok(Math.min(...Object.values(counts)) > 20, JSON.stringify(counts))
    // The clients' sessions keep the replicas' last results.
    await Promise.all(clients.map((db) => rejects(db.call('fail', 'x'), ['command_failed', /^Node.js v/])))
    await cluster.converged()
    volume('live commands', counts.moved)
    await Promise.all(clients.map((db) => db.close()))
  })
})

test.run()

import { spawnSync } from 'node:child_process'
import { arch, platform } from 'node:process'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { runCli } from '../../../support/cli.ts'
import { NODES, OLDER_NODE } from '../../../support/nodes.ts'
import { requiring } from '../../../support/requirements.ts'
import { until } from '../../../support/until.ts'
import { reduced, volume } from '../../../support/volumes.ts'
import { LiveCluster } from '../cluster.ts'
import { load } from '../load.ts'

const test = suite('live cluster, versions of Node')

const INCREMENTS = reduced(1500, 400)

const title = 'replicas on several versions of Node end with equal state, one of them after kill -9'
requiring(test, 'an older Node')(title, () =>
  LiveCluster.use({ nodes: [OLDER_NODE, ...NODES] }, async (cluster) => {
    const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id))))
    const last = cluster.ids.length - 1
    const loads = clients.map((client) =>
      load(
        client,
        8,
        () => client.increment('hot'),
        (n) => n >= INCREMENTS,
      ),
    )
    await cluster.stop(last)
    cluster.start(last)
    const tallies = await Promise.all(loads)
    await cluster.allReady()
    await cluster.converged()
    // An increment whose outcome is unknown may have been applied.
    const acknowledged = tallies.reduce((sum, tally) => sum + tally.acknowledged, 0)
    const unknown = tallies.reduce((sum, tally) => sum + tally.unknown, 0)
    const counter = Number(await clients[0]?.get('hot'))
    assert.ok(acknowledged > INCREMENTS, `${acknowledged} increments were acknowledged`)
    assert.ok(
      counter >= acknowledged && counter <= acknowledged + unknown,
      `${acknowledged} + ${unknown} gave ${counter}`,
    )
    volume('live commands', acknowledged)
    await Promise.all(clients.map((client) => client.close()))
  }),
)

requiring(test, 'an older Node')('the status warns until all members run one major version of Node', () => {
  const [older, newer] = NODES as [string, string]
  const [from, to] = [older, newer].map((node) => Number.parseInt(versionOf(node).slice(1), 10))
  const nodes = [newer, newer, older]
  return LiveCluster.use({ nodes }, async (cluster) => {
    const allWarn = (isExpected: (warnings: string) => boolean) => async () => {
      const statuses = await Promise.all(cluster.ids.map((id) => cluster.status(id)))
      return statuses.every(({ warnings }) => isExpected(warnings.join()))
    }
    const runtimes = [to, to, from].map((major, id) => `Node ${major} for ${platform}-${arch} on replica ${id}`)
    const mixed = `differ in their platform or major version of Node (${runtimes.join(', ')})`
    await until(
      allWarn((warnings) => warnings.includes(mixed)),
      'a warning at every member',
    )
    await cluster.stop(2)
    const { stdout } = await runCli(['status', '--url', cluster.url(0)])
    assert.match(stdout, `1  warning: the members ${mixed}`, 'a member that is down still counts')
    nodes[2] = newer
    cluster.start(2)
    await cluster.allReady()
    await until(
      allWarn((warnings) => !warnings.includes('Node')),
      'the end of the warning',
    )
  })
})

function versionOf(node: string): string {
  return spawnSync(node, ['--version'], { encoding: 'utf8' }).stdout.trim()
}

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../../../src/client/index.ts'
import { requiring } from '../../../support/requirements.ts'
import { volume } from '../../../support/volumes.ts'
import { LiveCluster } from '../cluster.ts'
import { load } from '../load.ts'

const test = suite('live cluster, both servers of the peer port')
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

test.run()

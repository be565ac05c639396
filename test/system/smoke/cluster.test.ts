import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { reduced } from '../../support/volumes.ts'
import { LiveCluster } from '../live/cluster.ts'

const test = suite('smoke test of a real cluster')

const INCREMENTS = reduced(90, 30)

test('each increment is applied exactly once although a replica is killed, and that replica catches up', () =>
  LiveCluster.use({ flags: ['--warm-up-ms', '0'] }, async (cluster) => {
    const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id))))
    try {
      let killed = Promise.resolve()
      await Promise.all(
        clients.map(async (client, id) => {
          for (let done = 0; done < INCREMENTS; done++) {
            if (id === 1 && done === INCREMENTS / 3) killed = cluster.stop(0, 'SIGKILL')
            await client.increment('n')
          }
        }),
      )
      await killed
    } finally {
      await Promise.all(clients.map((client) => client.close()))
    }
    cluster.start(0)
    await cluster.allReady()
    await cluster.converged()
    const response = await fetch(`${cluster.url(0)}/kv/n`)
    assert.is(await response.text(), `${clients.length * INCREMENTS}`)
  }))

test.run()

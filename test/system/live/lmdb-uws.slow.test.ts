import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { JOURNAL, journalIn } from '../../../src/consensus/storage/directory.ts'
import { requiring } from '../../support/requirements.ts'
import { LiveCluster } from './cluster.ts'

const test = suite('live cluster with --journal lmdb --server uws')
const withUws = requiring(test, 'uWebSockets.js')

const INCREMENTS = 120

withUws('no write is lost or repeated when one replica is killed and restarted under load, and then all are', () =>
  LiveCluster.use({ flags: ['--journal', 'lmdb', '--server', 'uws'] }, async (cluster) => {
    const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id))))
    const writers = clients.map(async (client, id) => {
      for (let done = 0; done < INCREMENTS; done++) {
        if (id === 1 && done === INCREMENTS / 3) await cluster.stop(0, 'SIGKILL')
        if (id === 1 && done === INCREMENTS / 2) cluster.start(0)
        await client.increment('n')
      }
    })
    await Promise.all(writers).finally(() => Promise.all(clients.map((client) => client.close())))
    await assertRecovered(cluster)

    await Promise.all(cluster.ids.map((id) => cluster.stop(id, 'SIGKILL')))
    for (const id of cluster.ids) cluster.start(id)
    await assertRecovered(cluster)
  }),
)

async function assertRecovered(cluster: LiveCluster): Promise<void> {
  await cluster.allReady()
  await cluster.converged()
  for (const id of cluster.ids) {
    assert.is((await cluster.status(id)).server, 'uws')
    assert.is(journalIn(join(cluster.folder, `${id}`, JOURNAL)), 'lmdb')
    assert.is(await (await fetch(`${cluster.url(id)}/kv/n`)).text(), `${cluster.ids.length * INCREMENTS}`)
  }
}

test.run()

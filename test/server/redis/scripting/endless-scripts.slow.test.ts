import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { Client } from '../compatibility/conversation.ts'
import { countRuns, MARK } from './runs.ts'

const test = suite('endless read-only scripts')

test('ten of them run once each, at one replica, and not again after a restart', async () => {
  const runs: { count: number }[] = []
  const machine = () => {
    const store = new KeyValueStore()
    runs.push(countRuns(store))
    return store
  }
  const replicas = await Replicas.open({ durability: 'fsync', commandLimits: { maxCommandWorkMs: 20 }, machine })
  const server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
  const client = new Client(server.port)
  const counts = () => runs.map(({ count }) => count).filter((count) => count > 0)
  try {
    client.write(`${`eval_ro "while true do end" 0 ${MARK}\r\n`.repeat(10)}set k v\r\n`)
    const replies = await client.replies(11)
    assert.is(replies.pop(), '+OK')
    for (const reply of replies) assert.match(reply, /^-ERR .*--max-command-work-ms/)
    for (const id of [0, 1, 2]) await replicas.replica(id).get('k')
    assert.equal(counts(), [10])
    await replicas.stop(0)
    await replicas.start(0)
    await replicas.ready()
    assert.ok(await replicas.replica(0).get('k'))
    assert.equal(counts(), [10])
  } finally {
    client.close()
    await server.close()
    await replicas.close()
  }
})

test.run()

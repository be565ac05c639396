import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { addUser } from '../../../support/store/users.ts'
import { suite } from '../../../support/suite.ts'
import { until } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'
import { RedisPorts } from '../ports.ts'

const test = suite('the counts of subscribers on real replicas')

const SCRIPT = `eval "return redis.call('publish', 'a/' .. table.concat(redis.call('time')), 'm')" 0`

test('a pattern at another replica counts only for the channels that its user may read', async () => {
  const secret = 'open sesame'
  const replicas = await Replicas.open({ secret, machine: () => new KeyValueStore() })
  const listening = { host: '127.0.0.1', port: 0, secret }
  const servers = await Promise.all([0, 1].map((id) => serveRedis(replicas.replica(id), listening)))
  await addUser(replicas.replica(1), 'ann', 'horse', 'read:a/')
  await addUser(replicas.replica(1), 'bob', 'horse', 'read:b/')
  const [root, ann, bob] = [0, 1, 1].map((id) => new Client(servers[id]?.port as number)) as [Client, Client, Client]
  await Promise.all([root.ask(`auth "${secret}"`), ann.ask('auth ann horse'), bob.ask('auth bob horse')])
  for (const subscriber of [ann, bob]) await subscriber.ask('psubscribe *')
  await root.untilReply('publish b/news m', /^:1$/)
  await root.untilReply('time', /^\*2/)
  const replies = [await root.ask('publish a/news m'), await root.ask('publish c/news m'), await root.ask(SCRIPT)]
  assert.equal(replies, [':1', ':0', ':1'])
  for (const client of [root, ann, bob]) client.close()
  await replicas.close()
  await Promise.all(servers.map((server) => server.close()))
})

test('a replica that restarts learns the counts of the others, and they forget its former ones', async () => {
  const ports = await RedisPorts.open({ durability: 'fsync', proxies: true })
  const { replicas } = ports
  await ports.client(0).ask('subscribe news')
  await ports.client(2).ask('subscribe gone')
  const publisher = ports.client(1)
  await publisher.untilReply('publish gone m', /^:1$/)
  await replicas.stop(2)
  await replicas.start(2)
  const server = await serveRedis(replicas.replica(2), { host: '127.0.0.1', port: 0 })
  await until(() => replicas.replica(2).status().ready, 'the replica is ready')
  const restarted = new Client(server.port)
  await restarted.untilReply('publish news m', /^:1$/)
  await publisher.untilReply('publish gone m', /^:0$/)
  restarted.close()
  await ports.close()
  await server.close()
})

test.run()

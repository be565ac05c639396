import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { until } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('keyspace notifications')

test('a subscriber receives the events of all replicas and databases, without a setting', async () => {
  const replicas = await Replicas.open()
  const servers = await Promise.all(
    [0, 1].map((id) => serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0 })),
  )
  const [listener, writer] = servers.map(({ port }) => new Client(port)) as [Client, Client]
  let received = ''
  const hears = async (words: string) => {
    await until(() => {
      received += listener.take()
      return received.includes(words)
    }, words)
  }
  await listener.ask('psubscribe __key*__:*')
  await writer.ask('set k v px 100')
  await hears('__keyspace@0__:k $3 set')
  await hears('__keyevent@0__:expired $1 k')
  await writer.ask('select 3')
  await writer.ask('set other v')
  await writer.ask('del other')
  await hears('__keyevent@3__:set $5 other')
  await hears('__keyspace@3__:other $3 del')
  assert.not(received.includes('__keyevent@0__:del'))
  for (const client of [listener, writer]) client.close()
  await replicas.close()
  await Promise.all(servers.map((server) => server.close()))
})

test.run()

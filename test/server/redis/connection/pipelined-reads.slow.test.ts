import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('the order of pipelined reads')

let replicas: Replicas
let servers: RedisServer[]
let clients: [Client, Client, Client]

test.before(async () => {
  replicas = await Replicas.open({ machine: () => new KeyValueStore(), proxies: true })
  servers = await Promise.all([0, 1, 2].map((id) => serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0 })))
  clients = servers.map(({ port }) => new Client(port)) as typeof clients
})
test.after(async () => {
  for (const client of clients) client.close()
  await replicas.close()
  await Promise.all(servers.map((server) => server.close()))
})

test('a pipeline of reads takes one quorum read and no instance, also while other keys are written', async () => {
  const [reader, writer] = clients
  assert.is(await writer.ask('mset a 1 b 2 c 3'), '+OK')
  assert.is(await reader.ask('get a'), '$1 1')
  const ownSlot = () => replicas.replica(0).status().committed[0]
  const before = ownSlot()
  for (let round = 0; round < 10; round++) {
    writer.write('incr other\r\n')
    reader.write('get a\r\nget b\r\nget c\r\n')
    assert.equal(await reader.replies(3), ['$1 1', '$1 2', '$1 3'])
  }
  await writer.replies(10)
  assert.is(ownSlot(), before)
})

test('a pipeline that sees the new flag also sees the data that was written before the flag', async () => {
  const [reader, first, second] = clients
  assert.is(await reader.ask('mset data old flag old'), '+OK')
  // Replica 1 responds to the probe before the writes, but its response arrives after the flag and before the data.
  replicas.proxy(0, 2).delayMs = 900
  replicas.proxy(1, 0).delayMs = 700
  reader.write('get flag\r\nget data\r\n')
  await pause(100)
  assert.is(await first.ask('set data new'), '+OK')
  assert.is(await second.ask('set flag new'), '+OK')
  assert.not.equal(await reader.replies(2), ['$3 new', '$3 old'])
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Respond, requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { localKeys } from '../../../../src/store/requests.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { until } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('pops whose reply reaches no client')

let replicas: Replicas
let server: RedisServer
const clients: Client[] = []

test.before(async () => {
  replicas = await Replicas.open({ machine: () => new KeyValueStore(), proxies: true, requestTimeoutMs: 2000 })
  server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
})
test.after(async () => {
  for (const client of clients) client.close()
  await replicas.close()
  await server.close()
})

function connect(): Client {
  const client = new Client(server.port)
  clients.push(client)
  return client
}

/** Holds back the next write of the Redis port until the returned function is called. */
async function holdNextWrite(cause: () => void): Promise<() => void> {
  const replica = replicas.replica(0)
  const submit = requestsOf(replica).submit.bind(requestsOf(replica))
  const held = new Promise<[Uint8Array, Respond]>((resolve) => {
    requestsOf(replica).submit = (group, respond) => resolve([group, respond])
  })
  cause()
  const [group, respond] = await held
  requestsOf(replica).submit = submit
  return () => requestsOf(replica).submit(group, respond)
}

test('a pop that is applied after the replica has hung up is put back; other commands are not', async () => {
  const admin = connect()
  for (const key of ['jobs', 'left', 'moved', 'multi', 'script']) await admin.ask(`rpush ${key} a b c`)
  await admin.ask('zadd ranks 1 a 2 b 3 c')
  await admin.ask('set text v')
  const pipelines = [
    ['brpop jobs 1'],
    ['brpop jobs 1'],
    ['lpop left', 'lpop left', 'zpopmin ranks 2', 'getdel text', 'rpoplpush moved target'],
    ['multi', 'lpop multi', 'exec'],
    [`eval "return redis.call('lpop', KEYS[1])" 1 script`],
  ]
  const workers = pipelines.map(connect)
  for (const worker of workers) await worker.ask('ping')
  // The peers receive the proposal, and recover it, but replica 0 hears nothing of that.
  const [inbound, outbound] = [[1, 2].map((id) => replicas.proxy(id, 0)), [1, 2].map((id) => replicas.proxy(0, id))]
  for (const proxy of inbound) proxy.shut()
  for (const [at, lines] of pipelines.entries()) workers[at]?.write(`${lines.join('\r\n')}\r\n`)
  await until(() => replicas.replica(0).notReady !== null, 'the loss of the quorum')
  for (const proxy of outbound) proxy.shut()
  await until(() => workers.every(({ isClosed }) => isClosed), 'the replica to hang up')
  for (const { received } of workers) assert.not.match(received, /[-$]/)
  await until(
    async () =>
      (await replicas
        .replica(1)
        .get('text')
        .catch(() => '')) === null,
    'the recovery',
  )
  for (const proxy of [...inbound, ...outbound]) proxy.reopen()
  await until(() => localKeys(requestsOf(replicas.replica(0)))?.has(Buffer.from('text')) === false, 'the late commands')
  await replicas.ready()
  const reader = connect()
  await reader.untilReply('sort jobs alpha', /^\*3 \$1 a \$1 b \$1 c$/)
  await reader.untilReply('lrange left 0 -1', /^\*3 \$1 a \$1 b \$1 c$/)
  await reader.untilReply('zrange ranks 0 -1 withscores', /^\*6 \$1 a \$1 1 \$1 b \$1 2 \$1 c \$1 3$/)
  for (const key of ['moved', 'multi', 'script']) await reader.untilReply(`llen ${key}`, /^:2$/)
})

test('a pop that does not block is put back if its connection is closed before the reply', async () => {
  const [worker, admin] = [connect(), connect()]
  await admin.ask('rpush killed a b')
  const id = (await worker.ask('client id')).slice(1)
  const release = await holdNextWrite(() => worker.write('lpop killed\r\nset popped 1\r\n'))
  await admin.ask(`client kill id ${id}`)
  release()
  await admin.untilReply('get popped', /^\$1 1$/)
  await admin.untilReply('lrange killed 0 -1', /^\*2 \$1 a \$1 b$/)
})

test('a pop is put back even if the cluster is full', async () => {
  const [worker, admin] = [connect(), connect()]
  for (const command of ['rpush full a', 'set marker 1']) await admin.ask(command)
  await admin.ask('config set maxmemory 1')
  const id = (await worker.ask('client id')).slice(1)
  const release = await holdNextWrite(() => worker.write('lpop full\r\ndel marker\r\n'))
  await admin.ask(`client kill id ${id}`)
  release()
  await admin.untilReply('exists marker', /^:0$/)
  await admin.untilReply('lrange full 0 -1', /^\*1 \$1 a$/)
  await admin.ask('config set maxmemory 0')
})

test('a pop is put back if its connection is closed while the replies behind it are computed', async () => {
  const [worker, admin] = [connect(), connect()]
  await admin.ask('rpush computed a')
  const id = (await worker.ask('client id')).slice(1)
  // The port writes these replies over many turns, and sends them together with that of the pop.
  worker.write(`lpop computed\r\n${'command docs\r\n'.repeat(1000)}`)
  await admin.untilReply('llen computed', /^:0$/)
  await admin.ask(`client kill id ${id}`)
  await until(() => worker.isClosed, 'the end of the connection')
  assert.is(worker.received, '')
  await admin.untilReply('lrange computed 0 -1', /^\*1 \$1 a$/)
})

for (const [when, endsWait] of [
  ['between the wake-up and the pop', false],
  ['during the pop, after its wait has timed out', true],
] as const) {
  test(`an element is put back if its blocked client disconnects ${when}`, async () => {
    const [worker, admin] = [connect(), connect()]
    const id = (await worker.ask('client id')).slice(1)
    await admin.ask('del woken')
    worker.write('blpop woken 0\r\n')
    await admin.untilReply('info clients', /blocked_clients:1/)
    const other = await serveRedis(replicas.replica(1), { host: '127.0.0.1', port: 0 })
    const producer = new Client(other.port)
    try {
      // That replica may not know yet that an earlier test has lifted its memory limit.
      await producer.untilReply('set room 1', /^\+OK$/)
      const release = await holdNextWrite(() => producer.write('rpush woken job\r\n'))
      if (endsWait) assert.is(await admin.ask(`client unblock ${id} timeout`), ':1')
      worker.end()
      // Two round trips over the same loopback: the port has seen the end of the stream by then.
      for (let i = 0; i < 2; i++) await admin.ask('ping')
      release()
      await until(() => worker.isClosed, 'the end of the connection')
      assert.is(worker.received, '')
      await admin.untilReply('lrange woken 0 -1', /^\*1 \$3 job$/)
    } finally {
      producer.close()
      await other.close()
    }
  })
}

test.run()

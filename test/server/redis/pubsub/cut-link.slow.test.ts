import * as assert from 'uvu/assert'
import { requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { suite } from '../../../support/suite.ts'
import { until } from '../../../support/until.ts'
import { RedisPorts } from '../ports.ts'

const test = suite('Redis clients across a cut link')

test('messages, notifications, blocked clients, scripts, TTLs and reads work through the third member', async () => {
  const ports = await RedisPorts.open({ proxies: true })
  const [here, there, subscriber, events] = [ports.client(0), ports.client(1), ports.client(1), ports.client(1)]
  await subscriber.ask('subscribe news')
  await events.ask('subscribe __keyevent@0__:expired')
  ports.replicas.proxy(0, 1).shut()
  ports.replicas.proxy(1, 0).shut()
  const numbers = [0, 1, 2, 3, 4]
  for (const number of numbers) await here.ask(`publish news ${number}`)
  assert.equal(
    await subscriber.replies(numbers.length),
    numbers.map((number) => `*3 $7 message $4 news $1 ${number}`),
  )
  await until(() => ports.replicas.replica(0).members().members[1]?.up === false, 'the link is down')

  const popped = there.ask('blpop jobs 0')
  await here.ask('rpush jobs a')
  assert.is(await popped, '*2 $4 jobs $1 a')
  const name = (await here.ask('script load return(7)')).split(' ')[1]
  assert.is(await here.ask(`evalsha ${name} 0`), ':7')
  await there.untilReply(`evalsha ${name} 0`, /^:7$/)
  await here.ask('set key value')
  assert.is(await there.ask('get key'), '$5 value')
  await here.untilReply('pexpire key 100', /^:1$/)
  assert.match((await events.replies(1)).join(), /expired \$3 key$/)
  assert.match(await there.ask('sentinel get-master-addr-by-name mymaster'), String(ports.port(1)))
  assert.equal([subscriber.isClosed, subscriber.received], [false, ''])
  await ports.close()
})

test('a gap that cannot be filled disconnects only the subscribers of published messages', async () => {
  const ports = await RedisPorts.open({ availableMemoryBytes: 512 << 20 })
  const [subscriber, others] = [ports.client(1), ports.client(1)]
  await subscriber.ask('psubscribe n*')
  await others.ask('subscribe +switch-master __keyevent@0__:expired')
  // These exceed the memory for notices before any of them is sent.
  for (let i = 0; i < 6; i++) requestsOf(ports.replicas.replica(0)).broadcast(new Uint8Array(1e6))
  await until(() => subscriber.isClosed, 'the subscriber is disconnected')
  const again = ports.client(1)
  await again.ask('subscribe news')
  await ports.client(0).ask('publish news x')
  assert.equal(await again.replies(1), ['*3 $7 message $4 news $1 x'])
  assert.not(others.isClosed)

  const late = ports.client(0)
  await ports.replicas.replica(0).close()
  late.write('publish news y\r\n')
  assert.match((await late.replies(1)).join(), /^-LOADING/)
  await ports.close()
})

test.run()

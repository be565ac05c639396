import * as assert from 'uvu/assert'
import { CLOSED, type SiteConnection } from '../../../support/sites/site-connection.ts'
import { type Sites, withSites } from '../../../support/sites/sites.ts'
import { suite } from '../../../support/suite.ts'
import { until } from '../../../support/until.ts'
import { RedisPorts } from '../ports.ts'

const test = suite('subscribers when another member has restarted')

const TIMEOUT_MS = 2000

test('the commands in flight of a subscriber get their replies before its connection closes', async () => {
  const ports = await RedisPorts.open({ durability: 'fsync', proxies: true })
  const { replicas } = ports
  const [client, idle] = [ports.client(0), ports.client(0)]
  await client.ask('hello 3')
  for (const subscriber of [client, idle]) await subscriber.ask('subscribe news')
  // To the others, a shutdown that they do not see is a crash.
  replicas.cutOff(2)
  await replicas.stop(2)
  await client.ask('multi')
  for (const id of [0, 1]) for (const proxy of [replicas.proxy(id, 2), replicas.proxy(2, id)]) proxy.sever()
  for (const id of [0, 1]) for (const proxy of [replicas.proxy(id, 2), replicas.proxy(2, id)]) proxy.reopen()
  await replicas.start(2)
  await until(() => idle.isClosed, 'the idle subscriber is disconnected')
  assert.is(await ports.client(0).ask('publish news late'), ':1')
  assert.equal(await client.replies(1, true), ['>3 $7 message $4 news $4 late'])
  client.write('incr count\r\nexec\r\n')
  assert.equal(await client.replies(2, true), ['+QUEUED', '*1 :1'])
  await until(() => client.isClosed, 'the other subscriber is disconnected')
  await ports.close()
})

/** Runs `body` with a RESP3 subscriber, and a function that reports a loss to its replica. */
function withSubscriber(body: (client: SiteConnection, lose: (hasEnded: boolean) => void, all: Sites) => unknown) {
  return withSites(
    async (all) => {
      const [site] = all.sites
      const client = site.redis()
      // The decoder of the connection knows only RESP2, so the session gets its subscription directly.
      await client.call('ping')
      for (const session of site.port.sessions) {
        session.version = 3
        site.port.channels.add('channels', 'news', session)
      }
      const lose = (hasEnded: boolean) =>
        site.process.run(() => site.runner.shared.listeners.noticeLoss.emit(2, hasEnded))
      await body(client, lose, all)
    },
    { requestTimeoutMs: TIMEOUT_MS },
  )
}

for (const hasEnded of [true, false]) {
  test(`after ${hasEnded ? 'a restart, a write in flight completes' : 'any other loss, it is cut off'}`, () =>
    withSubscriber(async (client, lose, { sleep }) => {
      const reply = client.call('incr', 'count')
      await sleep(10)
      lose(hasEnded)
      assert.is(await reply, hasEnded ? 1 : CLOSED)
      await sleep(1)
      assert.not(client.isOpen)
    }))
}

test('until it is closed, a busy subscriber misses only the messages of the member that has restarted', () =>
  withSubscriber(async (client, lose, { sites, sleep }) => {
    const publish = (when: string) => sites.map((site, id) => site.redis().call('publish', 'news', `${when} ${id}`))
    await client.call('multi')
    publish('before')
    await sleep(200)
    lose(true)
    publish('after')
    await sleep(200)
    assert.equal(client.messages, ['before 0', 'before 1', 'before 2', 'after 0', 'after 1'])
    await client.call('exec')
    await sleep(1)
    assert.not(client.isOpen)
  }))

test('a client that is never between requests is closed in time, and no write is applied without its reply', () =>
  withSubscriber(async (client, lose, { sites, sleep }) => {
    const replies = []
    for (let ms = 0; ms < TIMEOUT_MS; ms += 10) {
      replies.push(client.call('incr', 'count'))
      if (ms === 0) lose(true)
      await sleep(10)
    }
    assert.not(client.isOpen)
    const acknowledged = (await Promise.all(replies)).filter((reply) => reply !== CLOSED)
    assert.is(await sites[0].redis().call('get', 'count'), `${acknowledged.length}`)
  }))

test('neither a blocking command nor an open transaction keeps the connection', async () => {
  for (const command of [['blpop', 'jobs', '0'], ['multi']] as const) {
    await withSubscriber(async (client, lose, { sleep }) => {
      void client.call(...command)
      await sleep(500)
      lose(true)
      await sleep(TIMEOUT_MS)
      assert.not(client.isOpen, command[0])
    })
  }
})

test.run()

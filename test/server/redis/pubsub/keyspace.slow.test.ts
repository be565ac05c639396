import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { rollOver } from '../../../support/sites/epochs.ts'
import type { SiteConnection } from '../../../support/sites/site-connection.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('keyspace notifications on three replicas')

const LAN = { roundTripMs: [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 1))) }

const split = (commands: string) => commands.split('; ').map((command) => command.split(' '))

async function subscribe(site: Site, ...channels: readonly string[]): Promise<SiteConnection> {
  const connection = site.redis()
  for (const channel of channels) await connection.call('subscribe', channel)
  return connection
}

test('every replica reports the events of Redis, from the reply to SUBSCRIBE on', () =>
  withSites(async ({ sites, sleep }) => {
    const writer = sites[0].redis()
    assert.is(await writer.call('config', 'set', 'notify-keyspace-events', 'KEA'), 'OK')
    const subscribers: SiteConnection[] = []
    for (const site of sites) subscribers.push(await subscribe(site, '__keyevent@0__:evicted', '__keyspace@0__:k'))
    await writer.pipeline(split('hset k f v; expire k 100; hdel k f; rpush k a; flushall; set k v; flushdb'))
    await sleep(1000)
    for (const { isOpen, messages } of subscribers) {
      assert.equal([isOpen, messages], [true, ['hset', 'expire', 'hdel', 'del', 'rpush', 'set']])
    }
  }))

test('a pattern gets the events without another subscriber if it names them, or after CONFIG SET', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const redis = site.redis()
    const eventsOf = async (pattern: string) => {
      const subscriber = site.redis()
      await subscriber.call('psubscribe', pattern)
      await redis.call('set', 'k', 'v')
      await sleep(10)
      subscriber.reset()
      await sleep(10)
      return subscriber.messages
    }
    for (const pattern of ['*keyevent*', '*@0__:set', '__*:set', '_?keyevent@0__:*'])
      assert.equal(await eventsOf(pattern), ['k'], pattern)
    assert.equal(await eventsOf('*'), [])
    await redis.call('config', 'set', 'notify-keyspace-events', 'KEA')
    assert.equal([await eventsOf('*'), await eventsOf('*:set')], [['set', 'k'], ['k']])
    await redis.call('config', 'set', 'notify-keyspace-events', '')
    assert.equal(await eventsOf('*'), [])
  }, LAN))

test('a change that is rolled back has no event', () =>
  withSites(async ({ sites, sleep }) => {
    const [writer, subscriber] = [sites[0].redis(), await subscribe(sites[1], '__keyspace@0__:k')]
    const endless = "redis.call('lpush', KEYS[1], 'a') while true do end"
    assert.match(JSON.stringify(await writer.call('eval', endless, 1, 'k')), /work/)
    await writer.pipeline([['multi'], ['rpush', 'k', 'a'], ['eval', endless, 1, 'k'], ['exec']])
    await writer.pipeline(split('watch other; set other v; multi; hset k f v; exec'))
    // The first run stops at the key that the script has not declared.
    await writer.call('eval', "redis.call('incr', KEYS[1]) redis.call('set', 'undeclared', 1)", 1, 'k')
    await sleep(1000)
    assert.equal([await writer.call('get', 'k'), subscriber.messages], ['1', ['incrby']])
  }, LAN))

test('an event names the database of its key', () =>
  withSites(async ({ sites, sleep }) => {
    const [zero, three] = [await subscribe(sites[1], '__keyspace@0__:k'), await subscribe(sites[2], '__keyspace@3__:k')]
    await sites[0].redis().pipeline(split('set k v; move k 3; select 3; copy k k DB 0; del k'))
    await sleep(100)
    assert.equal(zero.messages, ['set', 'move_from', 'copy_to'])
    assert.equal(three.messages, ['move_to', 'del'])
  }, LAN))

test('keys and fields that expire are reported once, whether or not a command accesses them', () =>
  withSites(async ({ sites, sleep }) => {
    const writer = sites[0].redis()
    const [key, hash] = [await subscribe(sites[0], '__keyspace@0__:k'), await subscribe(sites[1], '__keyspace@0__:h')]
    for (const isAccessed of [false, true]) {
      await writer.pipeline(split('set k v px 50; hsetex h px 50 fields 1 a 1; hsetex h px 900 fields 1 b 1'))
      const script = "return redis.call('exists', KEYS[1]) + redis.call('hlen', KEYS[2])"
      while (isAccessed && (await writer.call('eval', script, 2, 'k', 'h')) !== 0);
      await sleep(3000)
      assert.equal(key.messages.splice(0), ['set', 'expire', 'expired'])
      assert.equal(hash.messages.splice(0), ['hset', 'hexpire', 'hset', 'hexpire', 'hexpired', 'hexpired', 'del'])
    }
  }, LAN))

test('the calls of the library have the events of the matching commands, except on reserved keys', () => {
  const commands = { swap: { keys: () => ['k'], run: ([value]: unknown[]) => ({ values: [value ? undefined : 1] }) } }
  const body = async ({ sites, sleep }: Sites) => {
    const subscriber = await subscribe(sites[1], '__keyspace@0__:k')
    const keys = await subscribe(sites[2], '__keyevent@0__:set', '__keyevent@0__:incrby', '__keyevent@0__:expire')
    const db = await sites[0].library<KeyValueStore<typeof commands>>()
    const expect = async (events: string, call: Promise<unknown>) => {
      await call
      await sleep(100)
      assert.is(subscriber.messages.splice(0).join(' '), events)
    }
    await expect('set expire', db.put('k', '1', { ttlMs: 60_000 }))
    await expect('incrby', db.increment('k'))
    await expect('incrby', db.increment('k', 1n))
    await expect('expire', db.expire('k', 70_000))
    await expect('persist', db.expire('k', null))
    await expect('', db.compareAndSet('k', 'other', 'text'))
    await expect('set', db.compareAndSet('k', '3', 'text'))
    const failing = db.transaction({ then: [{ put: 'k', value: 'no number' }, { increment: 'k' }] })
    await expect('', failing.then(assert.unreachable as never, String))
    await expect('del incrby', db.transaction({ then: [{ delete: 'k' }, { increment: 'k' }] }))
    await expect('del', db.call('swap'))
    await expect('set', db.call('swap'))
    await expect('del', db.delete('k'))
    await expect('', db.delete('k'))
    await expect('', db.lock('k'))
    assert.equal([...new Set(keys.messages)], ['k'])
    await db.close()
  }
  return withSites(body, { ...LAN, storeOf: () => new KeyValueStore({ commands }) })
})

test('a batch with large values loses no event', () =>
  withSites(async ({ sites, sleep }) => {
    const subscriber = await subscribe(sites[1], '__keyspace@0__:counter', '__keyspace@0__:document')
    const calls = Array.from({ length: 20 }, (_, i) =>
      sites[0]
        .redis()
        .pipeline([['multi'], ['incr', 'counter'], ['set', 'document', `${i}`.padEnd(500_000)], ['exec']]),
    )
    await Promise.all(calls)
    await sleep(1000)
    assert.equal([subscriber.isOpen, subscriber.messages], [true, calls.flatMap(() => ['incrby', 'set'])])
  }, LAN))

test('a replica that installs a checkpoint disconnects its subscribers, and serves new ones', () =>
  withSites(async ({ sites: [other, , site], sleep, network }) => {
    const subscriber = await subscribe(site, '__keyspace@0__:k')
    for (const id of [0, 1]) {
      network.cut(id, 2)
      network.cut(2, id)
    }
    await other.redis().call('sadd', 'k', 'missed')
    await rollOver(other)
    await sleep(500)
    assert.ok(subscriber.isOpen)
    network.healAll()
    await sleep(10_000)
    assert.equal([subscriber.isOpen, subscriber.messages], [false, []])
    const again = await subscribe(site, '__keyspace@0__:k')
    await other.redis().call('srem', 'k', 'missed')
    await sleep(100)
    assert.equal(again.messages, ['srem', 'del'])
  }, LAN))

test('a burst of events reaches a pattern, and one beyond the limit disconnects only its subscribers', () =>
  withSites(async ({ sites, sleep }) => {
    const [writer, news, matching] = [sites[0].redis(), await subscribe(sites[1], 'news'), sites[1].redis()]
    await matching.call('psubscribe', '__keyevent@0__:none*')
    const subscriber = await subscribe(sites[1], '__keyevent@0__:set')
    const burst = "for i = 1, ARGV[1] do redis.call('set', KEYS[1], '') end redis.call('publish', 'news', ARGV[1])"
    await writer.call('eval', burst, 1, 'k', 60_000)
    await sleep(1000)
    assert.equal([matching.isOpen, subscriber.messages.length], [true, 60_000])
    await writer.call('eval', burst, 1, 'k'.repeat(8000), 5000)
    await sleep(1000)
    assert.equal([matching.isOpen, subscriber.isOpen, subscriber.messages.length], [false, false, 60_000])
    assert.equal([news.isOpen, news.messages], [true, ['60000', '5000']])
    const next = await subscribe(sites[1], '__keyevent@0__:set')
    await writer.call('set', 'next', 1)
    await sleep(100)
    assert.equal(next.messages, ['next'])
  }, LAN))

test.run()

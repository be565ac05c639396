import * as assert from 'uvu/assert'
import { encodeSubscription } from '../../../../src/server/redis/pubsub/audience.ts'
import { parseGrant, Roles } from '../../../../src/store/encoding/roles.ts'
import { type Site, withSites } from '../../../support/sites/sites.ts'
import { suite } from '../../../support/suite.ts'
import { Failure, type RedisCommand } from '../../../verify/simulator/applications/redis-client.ts'
import { times } from '../connection/pipelines.ts'

const test = suite('the counts of subscribers')

const NEAR = { roundTripMs: times(3, (from) => times(3, (to) => (from === to ? 0 : 30))) }

async function subscribe(site: Site, ...command: RedisCommand) {
  const connection = site.redis()
  await connection.call(...command)
  return connection
}

test('PUBLISH counts the subscribers of all replicas after half a round trip, in every way', () =>
  withSites(async ({ sites, sleep }) => {
    const subscribers = await Promise.all([
      ...sites.map((site) => subscribe(site, 'SUBSCRIBE', 'news')),
      subscribe(sites[1], 'PSUBSCRIBE', 'n*'),
      subscribe(sites[1], 'PSUBSCRIBE', 'n*'),
      subscribe(sites[2], 'PSUBSCRIBE', 'x*'),
      subscribe(sites[2], 'SSUBSCRIBE', 'news'),
    ])
    await sleep(16)
    const redis = sites[0].redis()
    const counts = async (command: string, channel: string) => [
      await redis.call(command, channel, 'm'),
      (
        await redis.pipeline([
          ['INCR', 'k'],
          [command, channel, 'm'],
        ])
      )[1],
      ((await redis.pipeline([['MULTI'], ['GET', 'k'], [command, channel, 'm'], ['EXEC']]))[3] as number[])[1],
      await redis.call('EVAL', "return redis.call(ARGV[1], ARGV[2], 'm')", 0, command, channel),
    ]
    assert.equal(await counts('PUBLISH', 'news'), [5, 5, 5, 5])
    assert.equal(await counts('PUBLISH', 'notes'), [2, 2, 2, 2])
    assert.equal(await counts('SPUBLISH', 'news'), [1, 1, 1, 1])
    assert.equal(await counts('PUBLISH', ''), [0, 0, 0, 0])
    await subscribers[1]?.call('UNSUBSCRIBE')
    subscribers[3]?.reset()
    await sleep(20)
    assert.equal(await counts('PUBLISH', 'news'), [3, 3, 3, 3])
    for (const subscriber of subscribers) subscriber.reset()
    await sleep(20)
    assert.equal(await counts('PUBLISH', 'news'), [0, 0, 0, 0])
    for (const { port } of sites) assert.ok(port.counts.isEmpty)
  }, NEAR))

/** Scripts that publish to `room:N`, where `N` is their first argument, and the round trips of their later calls. */
const SPELLINGS: Readonly<Record<string, readonly [text: string, roundTrips: number]>> = {
  'a prefix and an argument': ["return redis.call('publish', 'room:' .. ARGV[1], 'm')", 1],
  'a protected call': ["return select(2, pcall(redis.call, 'PUBLISH', 'room:' .. ARGV[1], 'm'))", 1],
  'a coroutine': [
    "return coroutine.wrap(function() local n = redis.pcall('publish', 'room:' .. ARGV[1], 'm') return n end)()",
    1,
  ],
  'a computed name': ["return redis.call('publish', 'room:' .. cjson.decode(ARGV[2]).room, 'm')", 2],
  'many channels': [
    "local n = 0 for i = 1, 100 do n = n + redis.call('publish', 'none:' .. i, 'm') end " +
      "return n + redis.call('publish', 'room:' .. ARGV[1], 'm')",
    1,
  ],
}

for (const [spelling, [text, roundTrips]] of Object.entries(SPELLINGS)) {
  test(`a script gets the count of a channel, and publishes once: ${spelling}`, () =>
    withSites(async ({ sites, sleep }) => {
      const rooms = ['red', 'green', 'blue']
      const subscribers = await Promise.all(
        rooms.flatMap((room, at) => times(at + 1, () => subscribe(sites[1], 'SUBSCRIBE', `room:${room}`))),
      )
      await sleep(20)
      const redis = sites[0].redis()
      for (const [at, room] of rooms.entries()) {
        const args = [spelling === 'a computed name' ? '' : room, JSON.stringify({ room })]
        const cost = await sites[0].cost(() => redis.call('EVAL', text, 0, ...args))
        assert.is(cost.result, at + 1)
        if (at > 0) assert.is(Math.round(cost.roundTrips), roundTrips)
      }
      await sleep(100)
      for (const { messages } of subscribers) assert.equal(messages, ['m'])
    }, NEAR))
}

test('a script that discards the count is never repeated', () =>
  withSites(async ({ sites, sleep }) => {
    await subscribe(sites[1], 'PSUBSCRIBE', '*')
    await sleep(20)
    const text = "local rcall = redis.call rcall('publish', 'job:' .. rcall('incr', KEYS[1]), 'm') return 1"
    assert.is(Math.round((await sites[0].cost(() => sites[0].redis().call('EVAL', text, 1, 'k'))).roundTrips), 1)
  }, NEAR))

test('a script whose channel changes in each attempt gets its count, also in a transaction and a pipeline', () =>
  withSites(async ({ sites, sleep }) => {
    const subscriber = await subscribe(sites[1], 'PSUBSCRIBE', 'at:*')
    await sleep(20)
    const call = ['EVAL', "return redis.call('publish', 'at:' .. table.concat(redis.call('time')), 'm')", 0]
    const redis = sites[0].redis()
    assert.equal((await redis.pipeline([['MULTI'], ['INCR', 'k'], call, call, ['EXEC']])).at(-1), [1, 1, 1])
    const { result, roundTrips } = await sites[0].cost(() => redis.pipeline(times(50, () => call)))
    assert.equal([result, Math.round(roundTrips)], [times(50, () => 1), 1])
    subscriber.reset()
  }, NEAR))

test('such a script is refused if the subscriptions do not fit into it', () =>
  withSites(async ({ sites, sleep }) => {
    const names = times(1100, (i) => String(i).padEnd(1000, '.'))
    await subscribe(sites[1], 'SUBSCRIBE', ...names)
    await sleep(500)
    const text = "redis.call('incr', KEYS[1]) return redis.call('publish', table.concat(redis.call('time')), 'm')"
    const redis = sites[0].redis()
    assert.match(((await redis.call('EVAL', text, 1, 'k')) as Failure).text, /^ERR .* too many subscriptions/)
    assert.equal([await redis.call('GET', 'k'), await redis.call('PUBLISH', names.at(-1) as string, 'm')], [null, 1])
  }, NEAR))

test('the subscribers behind a cut link count, and those of a silent member do not', () =>
  withSites(async ({ sites, sleep, network }) => {
    await subscribe(sites[1], 'SUBSCRIBE', 'news')
    const redis = sites[0].redis()
    const counts = () =>
      redis.pipeline([
        ['PUBLISH', 'news', 'm'],
        ['PUBSUB', 'NUMSUB', 'news'],
        ['PUBSUB', 'CHANNELS'],
      ])
    network.cut(0, 1)
    network.cut(1, 0)
    await sleep(10_000)
    assert.equal(await counts(), [1, ['news', 1], ['news']])
    sites[1].process.pause()
    await sleep(4000)
    assert.equal(await counts(), [0, ['news', 0], []])
    network.healAll()
    sites[1].process.resume()
    await sleep(10_000)
    await subscribe(sites[1], 'SUBSCRIBE', 'news')
    await sleep(20)
    assert.equal(await counts(), [1, ['news', 1], ['news']])
  }, NEAR))

test('NUMSUB counts the subscribers of a member that responds too late', () =>
  withSites(async ({ sites, sleep }) => {
    await subscribe(sites[1], 'SUBSCRIBE', 'news')
    await sleep(20)
    sites[1].process.pause()
    assert.equal(await sites[0].redis().call('PUBSUB', 'NUMSUB', 'news'), ['news', 1])
    sites[1].process.resume()
  }, NEAR))

test('NUMSUB does not count a subscriber twice that has left a failed member', () =>
  withSites(async ({ sites, sleep, network }) => {
    await subscribe(sites[1], 'SUBSCRIBE', 'news')
    await sleep(20)
    sites[1].process.pause()
    for (const other of [0, 2]) {
      network.cut(other, 1)
      network.cut(1, other)
    }
    while (sites[0].port.replica.members().members[1]?.up) await sleep(10)
    await subscribe(sites[2], 'SUBSCRIBE', 'news')
    assert.equal(await sites[0].redis().call('PUBSUB', 'NUMSUB', 'news'), ['news', 1])
    network.healAll()
    sites[1].process.resume()
  }, NEAR))

test('the counts of others are in the memory budget, and a channel beyond their share is not taken for empty', () =>
  withSites(
    async ({ sites, sleep }) => {
      const { counts, replica } = sites[0].port
      const { limitBytes } = replica.budget
      const announce = (count: number) => {
        const listeners = count === 0 ? [] : [{ count, roles: null }]
        const names = times(limitBytes / 8 / 2000, (i) => String(i).padEnd(1000, '.'))
        counts.received(
          1,
          Buffer.concat(names.map((name) => encodeSubscription({ kind: 'channels', name, listeners }))),
        )
        return names
      }
      const names = announce(3)
      const { budgetUsedBytes } = replica.budget.metrics
      assert.ok(budgetUsedBytes > limitBytes / 9 && budgetUsedBytes <= limitBytes / 8)
      const redis = sites[0].redis()
      const publish = (name = '') => redis.call('PUBLISH', name, 'm')
      assert.equal([await publish(names[0]), await publish(names.at(-1))], [3, 1])
      announce(0)
      await sleep(1000)
      assert.equal([await publish(names.at(-1)), counts.isEmpty], [0, true])
      assert.not.instance(await redis.call('PING'), Failure)
    },
    { ...NEAR, clientBudgetBytes: 1 },
  ))

test('a script that needs all subscriptions is refused while some are beyond that share', () =>
  withSites(
    async ({ sites }) => {
      const { counts, replica } = sites[0].port
      const name = 'x'.repeat(250)
      // Roles take much more memory than their encoding.
      const roles = new Roles([parseGrant(`read:${name}`)])
      const patterns = times(replica.budget.limitBytes / 8 / 10_000, (i) =>
        encodeSubscription({ kind: 'patterns', name: `${i}`, listeners: [{ count: 1, roles }] }),
      )
      counts.received(1, Buffer.concat(patterns))
      const text = "return redis.call('publish', 'at:' .. table.concat(redis.call('time')), 'm')"
      const reply = await sites[0].redis().call('EVAL', text, 0)
      assert.match(reply instanceof Failure ? reply.text : `${reply}`, /too many subscriptions/)
    },
    { ...NEAR, clientBudgetBytes: 1 },
  ))

test('a flood of subscriptions that end at once is not announced, and a large one arrives in pieces', () =>
  withSites(async ({ sites, sleep }) => {
    const { channels } = sites[1].port
    const names = times(20_000, (i) => `channel ${i}`.padEnd(100, '.'))
    const subscriber = await subscribe(sites[1], 'SUBSCRIBE', ...names)
    assert.ok(channels.changed.size > 15_000)
    await subscriber.call('UNSUBSCRIBE')
    assert.ok(channels.changed.size < 5000)
    await subscribe(sites[1], 'SUBSCRIBE', ...names)
    await sleep(1000)
    assert.is(await sites[0].redis().call('PUBLISH', names.at(-1) as string, 'm'), 1)
  }, NEAR))

test.run()

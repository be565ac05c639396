import * as assert from 'uvu/assert'
import type { SiteConnection } from '../../../support/sites/site-connection.ts'
import { type Sites, withSites } from '../../../support/sites/sites.ts'
import { suite } from '../../../support/suite.ts'
import { Failure, type RedisCommand, type Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { brief, times } from './pipelines.ts'

const test = suite('the age of writes whose client reads slowly, in virtual time')

const INCR = "return redis.call('incr', KEYS[1])"

function withCluster(apartMs: number, body: (all: Sites) => Promise<void>): Promise<void> {
  const roundTripMs = times(3, (from) => times(3, (to) => (from === to ? 0 : apartMs)))
  return withSites(body, { roundTripMs, requestTimeoutMs: 2000 })
}

const MIB = 'x'.repeat(1 << 20)

/** Lets a connection read 256 KiB after each pause, until it has the replies. Returns the errors among them. */
async function readSlowly(redis: SiteConnection, replies: Promise<Reply[]>, pause: () => Promise<unknown>) {
  let isDone = false
  void replies.then(() => (isDone = true))
  while (!isDone) {
    await pause()
    redis.resumeReading()
    redis.stopReading()
  }
  return (await replies).filter((reply) => reply instanceof Failure)
}

/** A group has at most 32 MiB of replies, so the last of these pairs wait until the client has read the first. */
const PAIRS = 40

const SLOW_READERS: [name: string, apartMs: number, pauseMs: (step: number) => number, write: RedisCommand][] = [
  ['at 3 MB a second', 1, () => 85, ['incr', 'n']],
  ['across regions', 152, () => 85, ['incr', 'n']],
  ['with scripts', 1, () => 40, ['eval', INCR, 1, 'n']],
  ['with one pause above the timeout', 1, (step) => (step === 50 ? 5000 : 5), ['incr', 'n']],
]

for (const [name, apartMs, pauseMs, write] of SLOW_READERS) {
  test(`writes do not age while their client reads earlier replies, ${name}`, () =>
    withCluster(apartMs, async ({ sites: [site], sleep }) => {
      const redis = site.redis()
      await redis.call('set', 'large', MIB)
      redis.stopReading()
      const replies = redis.pipeline(times(2 * PAIRS, (at) => (at % 2 === 0 ? ['get', 'large'] : write)))
      const others: Promise<Reply>[] = []
      // Whenever the pipeline continues, a newer write of its key is in flight.
      const pause = () => sleep(pauseMs(others.length)).then(() => others.push(site.redis().call('incr', 'n')))
      assert.equal((await readSlowly(redis, replies, pause)).map(brief), [])
      await Promise.all(others)
      assert.is(await site.redis().call('get', 'n'), String(PAIRS + others.length))
    }))
}

test('a write keeps the age that it had before its client read slowly', () =>
  withCluster(1, async (all) => {
    const [[site, other], redis] = [all.sites, all.sites[0].redis()]
    await redis.call('set', 'large', MIB)
    const refuse = (isFull: boolean) =>
      Object.defineProperty(site.runner.member.limits, 'isJournalFull', {
        get: () => isFull,
        set() {},
        configurable: true,
      })
    refuse(true)
    redis.stopReading()
    // The port retries the first writes for 4 s, and the rest waits behind them.
    const first = redis.pipeline(times(30, (id) => ['set', `k${id}`, 'v']))
    const rest = redis.pipeline([...times<RedisCommand>(PAIRS, () => ['get', 'large']), ['set', 'k', 'old']])
    await all.sleep(3000)
    await other.redis().call('set', 'k', 'new')
    await all.sleep(1000)
    refuse(false)
    assert.equal((await readSlowly(redis, rest, () => all.sleep(5))).map(brief), ['TRYAGAIN'])
    assert.equal([new Set(await first), await other.redis().call('get', 'k')], [new Set(['OK']), 'new'])
  }))

test.run()

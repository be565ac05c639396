/** Writes that wait beyond the request timeout: for their results, for their turn, or for a quorum. */
import * as assert from 'uvu/assert'
import { rollOver } from '../../../support/sites/epochs.ts'
import { CLOSED } from '../../../support/sites/site-connection.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { LaboriousStore, working } from '../../../support/store/laborious-store.ts'
import { suite } from '../../../support/suite.ts'
import { Failure, type RedisCommand, type Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { assertNoFailure, brief, times } from './pipelines.ts'

const test = suite('writes that wait, in virtual time')

const TIMEOUT_MS = 2000

/** When a client gives up on its write without closing the connection, and writes again on another one. */
const GIVE_UP_MS = 3000

/** A script that is sent this long after a burst waits behind all of it. */
const BEHIND_MS = 1500

/** @param slowdowns how long each ms of work takes at each site, in ms */
function withCluster(apartMs: number, body: (all: Sites) => Promise<void>, slowdowns = [1, 1, 1]): Promise<void> {
  return withSites(body, {
    roundTripMs: times(3, (from) => times(3, (to) => (from === to ? 0 : apartMs))),
    requestTimeoutMs: TIMEOUT_MS,
    storeOf: (id, process) => new LaboriousStore(slowdowns[id], (ms) => process.blocks(ms)),
  })
}

/** An expensive script, which gets one key and the argument `old`. */
const script = (text: string, key: string): RedisCommand => ['eval', text, 1, key, 'old', working(80)]
const SET = "return redis.call('set', KEYS[1], ARGV[1])"
const INCR = "return redis.call('incr', KEYS[1])"

/** Starts expensive scripts that take more than twice the timeout, and resolves with their replies. */
function burst(site: Site, keyOf = (id: number) => `burst/${id}`): Promise<Reply[]> {
  return Promise.all(times(site.floorMs > 1 ? 34 : 70, (id) => site.redis().call(...script(INCR, keyOf(id)))))
}

for (const apartMs of [1, 152]) {
  const where = `with members ${apartMs} ms apart`

  for (const at of [0, 1]) {
    test(`a script that waits for its turn overwrites no newer value from site ${at}, ${where}`, () =>
      withCluster(apartMs, async ({ sites, sleep }) => {
        const others = burst(sites[0])
        await sleep(BEHIND_MS)
        const old = sites[0].redis().call(...script(SET, 'k'))
        await sleep(GIVE_UP_MS)
        assert.is(await sites[at]?.redis().call('set', 'k', 'new'), 'OK')
        assert.match(((await old) as Failure).text, /^TRYAGAIN .* could overwrite a newer one/)
        assert.equal(new Set(await others), new Set([1]))
        assert.is(await sites[2].redis().call('get', 'k'), 'new')
      }))
  }

  test(`whenever the newer writes come, each is the last of its key, ${where}`, () =>
    withCluster(apartMs, async ({ sites: [site], sleep }) => {
      const count = apartMs > 1 ? 35 : 70
      const writeTwice = async (id: number) => {
        const old = site.redis().call(...script(SET, `k${id}`))
        // The newer writes come faster than the scripts run, so some are in flight at the turn of their script.
        await sleep(GIVE_UP_MS + (count - id) * 37)
        assert.is(await site.redis().call('set', `k${id}`, 'new'), 'OK')
        return brief(await old)
      }
      assert.equal(new Set(await Promise.all(times(count, writeTwice))), new Set(['OK', 'TRYAGAIN']))
      assert.equal(await site.redis().call('mget', ...times(count, (id) => `k${id}`)), Array(count).fill('new'))
    }))

  test(`nor does the rest of a pipeline overwrite one, ${where}`, () =>
    withCluster(apartMs, async ({ sites: [site], sleep }) => {
      const [others, redis] = [burst(site), site.redis()]
      await sleep(BEHIND_MS)
      const first = redis.pipeline([['incr', 'n'], script(SET, 'a'), ['set', 'c', 'old']])
      await sleep(20)
      const second = redis.pipeline([['set', 'b', 'old']])
      await sleep(GIVE_UP_MS)
      await site.redis().call('mset', 'a', 'new', 'b', 'new', 'c', 'new')
      assert.equal((await first).map(brief), [1, 'TRYAGAIN', 'TRYAGAIN'])
      assert.equal((await second).map(brief), ['TRYAGAIN'])
      await others
      assert.equal(await site.redis().call('mget', 'n', 'a', 'b', 'c'), ['1', 'new', 'new', 'new'])
    }))

  test(`nor does a write of a shared connection, whose recent writes and reads go on, ${where}`, () =>
    withCluster(apartMs, async ({ sites: [site], sleep }) => {
      const [others, redis] = [burst(site), site.redis()]
      await sleep(BEHIND_MS)
      let turnMs = 0
      const ahead = redis.call(...script(SET, 'a')).then(() => (turnMs = site.process.now()))
      await sleep(20)
      const old = redis.call('set', 'k', 'old')
      const send = async (id: number) => {
        await sleep(100 * (id + 1))
        const sentMs = site.process.now()
        const isRead = id === 10
        return { sentMs, isRead, reply: await redis.call(isRead ? 'get' : 'incr', `n${id}`) }
      }
      const later = Promise.all(times(80, send))
      await sleep(GIVE_UP_MS)
      await site.redis().call('set', 'k', 'new')
      await Promise.all([ahead, others])
      assert.equal([brief(await old), await site.redis().call('get', 'k')], ['TRYAGAIN', 'new'])
      const spared = (await later).filter(({ sentMs, isRead }) => isRead || sentMs > turnMs - TIMEOUT_MS / 2)
      assertNoFailure(spared.map(({ reply }) => reply))
    }))

  test(`nor a script with undeclared keys, nor one that waits across a change of epoch, ${where}`, () =>
    withCluster(apartMs, async ({ sites: [site, other], sleep }) => {
      const undeclared = script("return redis.call('set', 'user:1', ARGV[1])", 'user:0')
      assert.is(await site.redis().call(...undeclared), 'OK')
      const others = burst(site)
      await sleep(BEHIND_MS)
      const old = Promise.all([undeclared, script(SET, 'k')].map((command) => site.redis().call(...command)))
      await sleep(GIVE_UP_MS)
      await other.redis().call('mset', 'user:1', 'new', 'k', 'new')
      await sleep(apartMs)
      await Promise.all([rollOver(other), old, others])
      await sleep(3000)
      assert.equal(await other.redis().call('mget', 'user:1', 'k'), ['new', 'new'])
    }))

  test(`a waiting script is not refused for reads in the log, or for the text of a new script, ${where}`, () =>
    withCluster(apartMs, async ({ sites, sleep }) => {
      const [waiting, readers] = [burst(sites[0]), [sites[0].redis(), sites[1].redis()]]
      const keys = times(70, (id) => `burst/${id}`)
      await sleep(BEHIND_MS)
      for (const [id, redis] of readers.entries())
        await redis.pipeline([
          ['incr', `n${id}`],
          ['keys', '*'],
        ])
      for (const [id, redis] of readers.entries()) await redis.call('eval', `return ${id}`, 1, `n${id}`)
      for (let left = 60; left > 0; left--, await sleep(100))
        for (const [id, redis] of readers.entries())
          void redis.pipeline([
            ['incr', `n${id}`],
            ['mget', ...keys],
          ])
      assertNoFailure(await waiting)
    }))

  test(`waiting scripts of one key all run, beside reads of it and later scripts that wait too, ${where}`, () =>
    withCluster(apartMs, async ({ sites: [site, other], sleep }) => {
      const first = burst(site, () => 'n')
      const later: Promise<Reply>[] = []
      for (let left = 10; left > 0; left--) {
        await sleep(400)
        later.push(site.redis().call(...script(INCR, 'n')))
        for (const each of [site, other]) void each.redis().call('get', 'n')
        for (const each of [site, other]) void each.redis().call('incr', 'light')
      }
      const counts = [...(await first), ...(await Promise.all(later))]
      assert.equal(
        counts.filter((count) => count instanceof Failure),
        [],
      )
      assert.is(new Set(counts).size, counts.length)
    }))

  for (const [key, expected] of [
    ['k7', 'TRYAGAIN'],
    ['another', 'OK'],
  ] as const) {
    test(`a pipeline that the port retries for 4 s gets ${expected} after a newer write of ${key}, ${where}`, () =>
      withCluster(apartMs, async ({ sites: [site, other], sleep }) => {
        const { limits } = site.runner.member
        const refuse = (isFull: boolean) =>
          Object.defineProperty(limits, 'isJournalFull', { get: () => isFull, set() {}, configurable: true })
        refuse(true)
        const old = site.redis().pipeline(times(100, (id) => ['set', `k${id}`, 'old']))
        await sleep(GIVE_UP_MS)
        assert.is(await other.redis().call('set', key, 'new'), 'OK')
        await sleep(1000)
        refuse(false)
        const replies = (await old).map(brief)
        assert.equal([replies[7], replies[99], await other.redis().call('get', key)], [expected, 'OK', 'new'])
      }))
  }

  for (const [cause, cut] of [
    ['silent links', 'silent'],
    ['closed links', 'closed'],
    ['silent links after a stall of the peers', 'silent'],
  ] as const) {
    test(`workers whose replica is cut off by ${cause} get LOADING or a close, ${where}`, () =>
      withCluster(apartMs, async ({ sites: [site, ...peers], network, sleep }) => {
        await site.redis().call('rpush', 'jobs', ...times(5000, String))
        if (cause.includes('stall')) {
          for (const { process } of peers) process.pause()
          await sleep(1400)
          for (const { process } of peers) process.resume()
          await sleep(3000)
        }
        const work = async (id: number) => {
          // Each pop gets an instance of its own, so the window fills.
          await sleep(id * 23)
          for (const redis = site.redis(); ;) {
            const reply = await redis.call(...(id % 4 === 3 ? ['incr', 'n'] : ['brpop', 'jobs', 2]))
            if (reply instanceof Failure) return reply === CLOSED ? 'LOADING' : brief(reply)
            await sleep(1 + id * 13)
          }
        }
        const errors = Promise.all(times(40, work))
        await sleep(1500)
        for (const peer of [1, 2]) network.cut(0, peer, cut)
        for (const peer of [1, 2]) network.cut(peer, 0, cut)
        assert.equal([...new Set(await errors)], ['LOADING'])
      }))
  }
}

test('a command does not inherit the age of those that its connection has sent again before it', () =>
  withCluster(152, async ({ sites: [site], sleep }) => {
    const [shared, other] = [site.redis(), site.redis()]
    // Each script accesses another undeclared namespace, and so takes two attempts.
    const send = async (id: number) => {
      await sleep(140 * id)
      void other.call('incr', 'hot')
      return shared.call('eval', `redis.call('set', 'space${id}:x', 1) ${INCR}`, 1, 'hot')
    }
    assertNoFailure(await Promise.all(times(60, send)))
  }))

test('a queue that stands still while the quorum responds is an overload, and is refused as early', () =>
  withCluster(1, async ({ sites: [site], sleep, addedSyncMs }) => {
    addedSyncMs.fill(400)
    const startMs = site.process.now()
    const write = async (id: number) => {
      await sleep(id * 2)
      return brief(await site.redis().call('incr', `n${id}`)) === 'TRYAGAIN' ? site.process.now() - startMs : 1e9
    }
    const firstMs = Math.min(...(await Promise.all(times(400, write))))
    assert.ok(firstMs < TIMEOUT_MS / 4 + 200, `${firstMs} ms`)
  }))

test.run()

import * as assert from 'uvu/assert'
import { type Sites, withSites } from '../../../support/sites/sites.ts'
import { suite } from '../../../support/suite.ts'
import { Failure } from '../../../verify/simulator/applications/redis-client.ts'

const test = suite('blocking commands on a key of another type')

/** The first two sites are a quorum, which acknowledges a write long before the third has executed it. */
const FAR = {
  roundTripMs: [
    [0, 2, 200],
    [2, 0, 200],
    [200, 200, 0],
  ],
}

const prefixOf = (reply: unknown) => (reply instanceof Failure ? reply.text.split(' ')[0] : reply)

for (const words of ['BLPOP k 0', 'BRPOP none k 0.01', 'BZPOPMIN k 5', 'BLMOVE k to LEFT LEFT 0', 'BZMPOP 0 1 k MIN']) {
  test(`${words} fails although its replica lacks the key so far`, () =>
    withSites(async ({ sites, sleep }) => {
      await sites[0].redis().call('SET', 'k', 'text')
      assert.not(sites[2].machine.has(Buffer.from('k')))
      const reply = sites[2].redis().call(...words.split(' '))
      assert.is(prefixOf(await Promise.race([reply, sleep(2000)])), 'WRONGTYPE')
    }, FAR))
}

async function untilBlocked({ sites, sleep }: Sites, count: number): Promise<void> {
  while (sites[2].port.waiters.count < count) await sleep(1)
}

test('a client that counts as blocked stays so when its key gets another type', () =>
  withSites(async (all) => {
    const [redis, reply] = [all.sites[0].redis(), all.sites[2].redis().call('BLPOP', 'k', 0)]
    await untilBlocked(all, 1)
    await redis.call('SET', 'k', 'text')
    await all.sleep(1000)
    await redis.pipeline([
      ['DEL', 'k'],
      ['RPUSH', 'k', 'job'],
    ])
    assert.equal(await reply, ['k', 'job'])
  }, FAR))

test('clients that block share their reads, and write nothing to the log', () =>
  withSites(async (all) => {
    const [, , site] = all.sites
    const { replica } = site.port
    const read = replica.read.bind(replica)
    let reads = 0
    replica.read = (...request) => {
      reads++
      read(...request)
    }
    const { instances } = await site.cost(async () => {
      for (let at = 0; at < 50; at++) {
        void site.redis().call('BLPOP', `k${at}`, 0)
        await all.sleep(1)
      }
      await untilBlocked(all, 50)
      await all.sleep(1000)
    })
    assert.equal({ reads, instances }, { reads: 2, instances: 0 })
  }, FAR))

test.run()

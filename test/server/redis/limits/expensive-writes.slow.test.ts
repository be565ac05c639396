import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Sites, withSites } from '../../../support/sites/sites.ts'
import type { RedisCommand, Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { assertAtMost, send, times } from '../connection/pipelines.ts'

const test = suite('other clients get their turn between expensive writes, in virtual time')

const LAN = times(3, (from) => times(3, (to) => (from === to ? 0 : 1)))
const COUNT = 10

const EXPENSIVE: RedisCommand = ['EVAL', "return redis.call('incr', KEYS[1])", 1, 'n', 'expensive']

/** What that script is charged in addition, in ns: a real loop would only make the test slow. */
const WORK = 250e6

function chargeExpensiveWrites({ sites }: Sites): void {
  for (const { machine } of sites) {
    const apply = machine.apply.bind(machine)
    machine.apply = (bytes, start, end, result) => {
      const work = Buffer.from(bytes.subarray(start, end)).includes('expensive') ? WORK : 0
      if (work > result.allowance.work) result.exceed('work', work)
      else apply(bytes, start, end, result)
      result.addWork(Math.min(work, result.allowance.work))
    }
  }
}

/** Ways to send the expensive writes without waiting for a reply. */
const SENDERS: Readonly<Record<string, (cluster: Sites) => Promise<Reply[]>>> = {
  'one pipeline': ({ sites: [site] }) => site.redis().pipeline(times(COUNT, () => EXPENSIVE)),
  'one connection with a group for each': (cluster) =>
    send(
      cluster,
      cluster.sites[0].redis(),
      times(COUNT, () => [EXPENSIVE]),
      0.05,
    ),
  'a connection for each': ({ sites: [site] }) => Promise.all(times(COUNT, () => site.redis().call(...EXPENSIVE))),
}

for (const [name, sender] of Object.entries(SENDERS)) {
  test(`a small client waits for at most two of ten writes from ${name}`, () =>
    withSites(async (cluster) => {
      const small = cluster.sites[0].redis()
      chargeExpensiveWrites(cluster)
      const replies = sender(cluster)
      await cluster.sleep(1)
      for (let seen = 0; seen < COUNT;) {
        const executed = (await small.call('INCRBY', 'n', 0)) as number
        assertAtMost(executed - seen, 2, 'expensive writes before the next small one')
        seen = executed
      }
      const all = (await replies) as number[]
      assert.equal(
        all,
        times(COUNT, (i) => i + 1),
      )
    }))
}

test('two pipelines of expensive writes take turns', () =>
  withSites(
    async (cluster) => {
      const [site] = cluster.sites
      chargeExpensiveWrites(cluster)
      const replies = await Promise.all(times(2, () => site.redis().pipeline(times(3, () => EXPENSIVE))))
      assert.equal(replies.map(String), ['1,3,5', '2,4,6'])
    },
    { roundTripMs: LAN },
  ))

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { GroupResponse, ReadMode, Requester } from '../../../../src/consensus/node/base/requests.ts'
import { getCommand } from '../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { pageCommand } from '../../../../src/store/encoding/queries.ts'
import { withSites } from '../../../support/sites/sites.ts'

const test = suite('large results in a spent memory budget')

const LARGE = 'v'.repeat(100_000)

const pop = (key: string) => dataCommand('lpop', [Buffer.from(key)], [], 2, true, 0)

const CASES: readonly (readonly [what: string, mode: ReadMode, command: (key: string) => Uint8Array])[] = [
  ['a quorum read', 'linearizable', (key) => getCommand(key)],
  ['a stale read', 'stale', (key) => getCommand(key)],
  ['a query', 'linearizable', (key) => pageCommand({ prefix: key }, true)],
  ['a write', 'log', (key) => pop(`list:${key}`)],
]

function describe(response: GroupResponse): string {
  if (response.outcome !== 'done') return response.outcome
  return response.results.length > LARGE.length ? 'large' : 'small'
}

for (const [what, mode, command] of CASES) {
  test(`${what} waits for room without a timeout, unless it is small or its client has left`, () =>
    withSites(
      async ({ sites: [site], sleep }) => {
        const { requests, shared } = site.runner
        const budget = shared.memoryBudget
        const redis = site.redis()
        await redis.call('mset', 'large', LARGE, 'small', 'v')
        await redis.call('rpush', 'list:large', LARGE, LARGE)
        redis.reset()
        const crowd = budget.open()
        crowd.take(budget.limitBytes)
        const [responses, account] = [[] as string[], budget.open()]
        const ask = (key: string, requester: Requester) =>
          requests.route(encodeGroup([command(key)]), mode, (one) => responses.push(describe(one)), '', requester)
        ask('large', { acceptsLargeReplies: true, account })
        ask('large', { acceptsLargeReplies: true })
        ask('small', { acceptsLargeReplies: true })
        await sleep(5000)
        assert.equal(responses.splice(0), ['small'])
        account.close()
        crowd.close()
        await sleep(100)
        assert.equal(responses, ['refused', 'large'])
        assert.is(budget.metrics.budgetUsedBytes, 0)
        assert.is(await site.redis().call('llen', 'list:large'), mode === 'log' ? 1 : 2)
      },
      { roundTripMs: [[0]], requestTimeoutMs: 2000 },
    ))
}

test.run()

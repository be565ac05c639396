import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../../src/consensus/execution/groups.ts'
import { ResultReader, Status } from '../../../../../src/consensus/execution/results.ts'
import type { Account } from '../../../../../src/consensus/flow/memory-budget.ts'
import { type Respond, whenSettled } from '../../../../../src/consensus/node/base/requests.ts'
import { getCommand, putCommand } from '../../../../../src/store/encoding/commands.ts'
import { type Site, withSites } from '../../../../support/sites/sites.ts'

const test = suite('reads for which no client waits')

const { applied, crowded } = Status
const COMMANDS = [getCommand('k'), putCommand('k', 'v')]

/** Submits a read and a write, and resolves with their final statuses. */
function submit({ runner }: Site, client: 'stays' | 'leaves', group = encodeGroup(COMMANDS)): Promise<Status[]> {
  const account = runner.shared.memoryBudget.open()
  return new Promise((resolve, reject) => {
    runner.requests.submit(
      group,
      (first) =>
        whenSettled(first, (response) => {
          account.close()
          if (response.outcome !== 'done') return reject(new Error(response.message))
          const [reader, statuses] = [new ResultReader(response.results), [] as Status[]]
          while (reader.next()) statuses.push(reader.status)
          resolve(statuses)
        }),
      { acceptsLargeReplies: false, account },
    )
    if (client === 'leaves') account.close()
  })
}

test('only the read of a closed connection is skipped, whether or not its batch is forwarded', () =>
  withSites(async ({ sites }) => {
    const clients = ['stays', 'leaves', 'stays'] as const
    const expected = clients.map((client) => [client === 'stays' ? applied : crowded, applied])
    const contend = async (site: Site) => {
      for (let round = 0; round < 30; round++) {
        assert.equal(await Promise.all(clients.map((client) => submit(site, client))), expected)
      }
    }
    await Promise.all(sites.map(contend))
    assert.ok(sites.some(({ runner }) => runner.metrics.forwardedCommands > 0))
  }))

for (const mode of ['stale', 'linearizable'] as const) {
  test(`the waiting ${mode} reads of a closed connection are refused, and not applied`, () =>
    withSites(async ({ sites: [site] }) => {
      await site.redis().call('set', 'k', 'v'.repeat(1e6))
      const { requests, shared } = site.runner
      const [leaves, stays] = [shared.memoryBudget.open(), shared.memoryBudget.open()]
      const read = (account: Account) =>
        new Promise((resolve) => {
          const respond: Respond = (response) => resolve(response.outcome === 'done' ? 'done' : response.code)
          requests.route(encodeGroup([getCommand('k')]), mode, respond, '', { acceptsLargeReplies: false, account })
        })
      const outcomes = [...Array(100).fill(leaves), stays].map(read)
      leaves.close()
      assert.equal((await Promise.all(outcomes)).slice(50), [...Array(50).fill('closed'), 'done'])
    }))
}

test('a read is skipped after its timeout', () =>
  withSites(
    async ({ sites: [site], sleep }) => {
      const { executor } = site.runner.member
      executor.waitsForCheckpoint = true
      const statuses = submit(site, 'stays')
      await sleep(3000)
      executor.waitsForCheckpoint = false
      assert.equal(await statuses, [crowded, applied])
    },
    { requestTimeoutMs: 2000 },
  ))

test('a retry from a new connection gets the read of the group that it joins', () =>
  withSites(async ({ sites: [site] }) => {
    const group = encodeGroup(COMMANDS, { session: 's', first: 1, acknowledged: 0 })
    const [, retry] = await Promise.all([submit(site, 'leaves', group), submit(site, 'stays', group)])
    assert.equal(retry, [applied, applied])
  }))

test.run()

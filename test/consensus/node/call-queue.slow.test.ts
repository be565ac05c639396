import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { CallQueue } from '../../../src/consensus/node/call-queue.ts'
import { resolveOptions } from '../../../src/consensus/node/options.ts'
import type { CommandError } from '../../../src/core/base/errors.ts'
import { readResult } from '../../../src/store/encoding/command-results.ts'
import { incrementCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { type Site, withSites } from '../../support/sites/sites.ts'
import { throws } from '../../support/throws.ts'

const test = suite('embedded calls')

/** Returns a function that calls the replica of a site, and resolves with the value or the failure. */
function callerAt({ runner, process: clock }: Site, isOrdered: boolean): (command: Uint8Array) => Promise<string> {
  const { requests } = runner
  const replica = {
    get notReady() {
      return runner.notReady
    },
    read: requests.route.bind(requests),
    openStream: () => requests.openStream(),
    budget: runner.shared.memoryBudget,
  }
  const hasEnded = () => runner.isLeaving
  const queue = new CallQueue({ replica, clock, requestTimeoutMs: 5000, isOrdered, hasEnded })
  return (command) =>
    queue.call(encodeGroup([command])).then(
      (result) => Buffer.from(readResult(result).value).toString(),
      ({ outcome, code }: CommandError) => `${outcome} ${code}`,
    )
}

for (const isOrdered of [false, true]) {
  test(`${isOrdered ? 'ordered' : 'unordered'} calls all succeed across a halt and a membership change`, () =>
    withSites(
      async ({ sites: [site], sleep }) => {
        const call = callerAt(site, isOrdered)
        const changed = site.runner.change({ kind: 'remove', id: 2 }, true)
        const calls: Promise<string>[] = []
        let whileNotReady = 0
        for (let i = 0; i < 100; i++) {
          if (i === 1) void call(dataCommand('setrange', ['b'], ['1000000', 'x']))
          if (i % 10 === 5) void call(Uint8Array.of(255))
          if (site.runner.notReady !== null) whileNotReady++
          calls.push(call(incrementCommand('n', 1)))
          await sleep(10)
        }
        await changed
        const results = await Promise.all(calls)
        if (!isOrdered) results.sort((a, b) => Number(a) - Number(b))
        assert.equal(
          results,
          calls.map((_, i) => `${i + 1}`),
        )
        assert.ok(whileNotReady > 0)
      },
      { memoryLimitBytes: 128 << 20 },
    ))
}

test('a removed replica refuses calls without waiting', () =>
  withSites(async ({ sites: [site, , removed], sleep }) => {
    await site.runner.change({ kind: 'remove', id: 2 }, true)
    while (!removed.runner.isLeaving) await sleep(10)
    for (const isOrdered of [false, true]) {
      const refused = callerAt(removed, isOrdered)(putCommand('k', 'v'))
      assert.is(await Promise.race([refused, sleep(100)]), 'refused not_ready')
    }
  }))

test('none of 5,000 concurrent calls halts for lack of growth', () =>
  withSites(async ({ sites: [site] }) => {
    const call = callerAt(site, false)
    const results = await Promise.all(Array.from({ length: 5000 }, (_, i) => call(incrementCommand(`k${i}`, 1))))
    assert.equal([...new Set(results)], ['1'])
    assert.is(site.runner.metrics.resends.growth, 0)
  }))

test('the option ordered must be a boolean', () => {
  const options = { id: 0, peers: ['127.0.0.1:1'], durability: 'memory' as const, machine: new KeyValueMachine() }
  const message = /invalid ordered: must be true or false, got string false/
  throws(() => resolveOptions({ ...options, ordered: 'false' as never }), ['configuration', message])
})

test.run()

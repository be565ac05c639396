import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Clock } from '../../../../src/consensus/base/clock.ts'
import type { Account } from '../../../../src/consensus/flow/memory-budget.ts'
import {
  type FeedingMember,
  FollowerFeed,
  MAX_FOLLOWERS,
} from '../../../../src/consensus/node/followers/follower-feed.ts'
import { encodeFollowRequest, type FollowRequest } from '../../../../src/consensus/node/followers/messages.ts'
import { initialMembership } from '../../../../src/core/protocol/membership.ts'
import { testBudget } from '../../../support/clusters/test-budget.ts'

const test = suite('followers that fall silent while their connections stay open')

function setUp() {
  let [nowMs, beat, pinned] = [0, () => {}, 0]
  const clock = { now: () => nowMs, after() {}, every: (_: number, action: () => void) => (beat = action) }
  const memoryBudget = testBudget({ requestTimeoutMs: 1000 })
  const feed = new FollowerFeed({
    node: { notReady: null },
    clock: clock as unknown as Clock,
    memoryBudget,
    flush() {},
  })
  const members = initialMembership(['127.0.0.1:1'])
  const take = async () => {
    pinned++
    return { close: () => pinned-- }
  }
  const member = {
    options: { identity: { cluster: 'local', members }, machine: {} },
    core: { executed: { runs: { prefix: [0], runs: [] } } },
    checkpointer: { take },
    freshness: { freshMs: null, ask() {} },
    time: { now: () => null },
    arm() {},
  }
  feed.enter(member as unknown as FeedingMember, true)
  const ask = (account: Account, request: FollowRequest) => {
    let code = ''
    feed.request(encodeFollowRequest(request), (to) => (code = to.outcome === 'done' ? 'done' : to.code), account)
    return code
  }
  return {
    feed,
    pinned: () => pinned,
    connect(name: string) {
      const account = memoryBudget.open()
      const report = { type: 'keep', name, known: members.clusterVersion, ageMs: 5, isWatched: false } as const
      return {
        report: () => ask(account, report),
        load: () => ask(account, { type: 'open', from: null }),
        leave: () => ask(account, { type: 'leave' }),
        disconnect: () => account.close(),
      }
    },
    /** Only these followers report meanwhile. */
    async pass(seconds: number, ...live: { report(): string }[]) {
      for (let i = 0; i < seconds; i++) {
        nowMs += 1000
        for (const follower of live) follower.report()
        beat()
        await null
      }
    },
  }
}

test('one that has reconnected is listed once, and raises no alert', async () => {
  const { feed, connect, pass } = setUp()
  const twins = [connect('twin'), connect('twin')]
  connect('a').report()
  await pass(60, connect('a'), ...twins)
  assert.equal(feed.status.map(({ name }) => name).sort(), ['a', 'twin', 'twin'])
  assert.is(feed.metrics.followersMaxAgeMs, 5)
})

test('one that stays away is listed for long enough to raise the alert, and again if it wakes', async () => {
  const { feed, connect, pass } = setUp()
  const [live, frozen] = [connect('live'), connect('frozen')]
  frozen.report()
  await pass(590, live)
  assert.ok(feed.metrics.followersMaxAgeMs > 500_000)
  await pass(20, live)
  assert.is(feed.metrics.followers, 1)
  assert.equal([frozen.report(), feed.metrics.followers], ['done', 2])
})

test('one whose connection closes is listed for ten minutes, unless it has left or come back', async () => {
  const { feed, connect, pass } = setUp()
  const [killed, left, restarted] = [connect('killed'), connect('left'), connect('restarted')]
  for (const follower of [killed, left, restarted]) follower.report()
  assert.equal([left.leave(), left.report(), connect('unlisted').leave()], ['done', 'done', 'done'])
  for (const follower of [killed, left, restarted]) follower.disconnect()
  const successor = connect('restarted')
  const listed = () => feed.status.map(({ name, isConnected, lastSeenMs }) => `${name} ${isConnected} ${lastSeenMs}`)
  await pass(20, successor)
  assert.equal(listed(), ['killed false 20000', 'restarted true 0'])
  assert.equal([feed.metrics.followers, feed.metrics.followersMaxAgeMs], [1, 5])
  assert.equal(feed.lacking({ format: 1000, machine: 0 }), ['restarted'])
  await pass(590, successor)
  assert.equal(listed(), ['restarted true 0'])
})

test('they keep no other follower out', async () => {
  const { feed, connect, pass } = setUp()
  for (let i = 0; i < MAX_FOLLOWERS; i++) connect(`gone ${i}`).report()
  assert.is(connect('new').report(), 'busy')
  await pass(60)
  assert.equal([connect('new').report(), feed.metrics.followers], ['done', MAX_FOLLOWERS])
})

test('one that was loading pins no checkpoint', async () => {
  const { connect, pass, pinned } = setUp()
  const [live, frozen] = [connect('live'), connect('frozen')]
  assert.equal([frozen.report(), frozen.load()], ['done', 'done'])
  await pass(100, live, frozen)
  assert.is(pinned(), 1)
  await pass(100, live)
  assert.is(pinned(), 0)
})

test.run()

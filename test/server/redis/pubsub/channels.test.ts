import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { systemRuntime } from '../../../../src/consensus/base/runtime.ts'
import { Channels, type Source, type SubscriptionKind } from '../../../../src/server/redis/pubsub/channels.ts'
import type { RedisSession } from '../../../../src/server/redis/state/session.ts'
import { ALL_ROLES } from '../../../../src/store/encoding/roles.ts'
import { FakeRequests } from '../../../support/clusters/fake-requests.ts'

const test = suite('subscribers after a loss of published messages')

function isDisconnected(kind: SubscriptionKind, name: string, source: Source = 'published'): boolean {
  const channels = new Channels(systemRuntime, new FakeRequests(0).budget, () => {})
  const subscriptions = { channels: new Set(), patterns: new Set(), shardChannels: new Set(), subscriptionCost: 0 }
  channels.add(kind, name, { ...subscriptions, wire: { close() {} } } as unknown as RedisSession)
  return channels.disconnect(source) === 1
}

test('those of keyspace notifications stay connected', () => {
  assert.not.ok(isDisconnected('channels', '__keyevent@0__:del'))
  for (const pattern of ['__keyspace@*__:*', '__key*__:*', '__key*@0__:*']) {
    assert.not.ok(isDisconnected('patterns', pattern), pattern)
  }
})

test('those of other channels are disconnected, even if the name starts like that of a notification', () => {
  assert.ok(isDisconnected('channels', '__keys:invalidate'))
  assert.ok(isDisconnected('patterns', '__key*'))
  assert.ok(isDisconnected('shardChannels', '__keyspace@0__:key'))
})

test('after a loss of notifications, exactly the patterns that get them are disconnected', () => {
  const lost = (pattern: string) => isDisconnected('patterns', pattern, 'keyspace')
  assert.equal(['*keyevent*', '__*', '*', 'app:keyspace:*', '_app*'].map(lost), [true, true, false, false, false])
})

test('the notification of a long key is matched over several turns, and no later message overtakes it', () => {
  let nowMs = 0
  const turns: (() => void)[] = []
  const runtime = { ...systemRuntime, now: () => nowMs, soon: (turn: () => void) => void turns.push(turn) }
  const { budget } = new FakeRequests(0)
  const channels = new Channels(runtime, budget, () => {})
  const received: string[] = []
  const push = (bytes: Uint8Array) => {
    nowMs += 10
    received.push(Buffer.from(bytes).toString().split('\r\n').at(-2) as string)
  }
  const names = { channels: new Set(), patterns: new Set(), subscriptionCost: 0 }
  const session = { ...names, version: 2, principal: { roles: ALL_ROLES }, wire: { push } } as unknown as RedisSession
  const long = `__keyspace@0__:${'k'.repeat(8192)}`
  channels.add('channels', 'news', session)
  for (let i = 1; i <= 12; i++) channels.add('patterns', `__key*${'k'.repeat(i)}*`, session)
  const publish = (channel: string, text: string) =>
    channels.publish({
      kind: 'channels',
      channel: Buffer.from(channel),
      payload: Buffer.from(text),
      about: null,
      from: 1,
    })
  for (const event of ['set', 'del']) publish(long, event)
  publish('news', 'later')
  const counts = [received.length]
  for (const turn of turns) {
    turn()
    counts.push(received.length)
  }
  assert.equal(counts.slice(0, 3), [5, 10, 17])
  assert.equal(received, [...Array(12).fill('set'), ...Array(12).fill('del'), 'later'])
})

test('counting the receivers for a script matches no patterns once the time of the turn is spent', () => {
  let nowMs = 0
  const runtime = { ...systemRuntime, now: () => (nowMs += 30), soon() {} }
  const channels = new Channels(runtime, new FakeRequests(0).budget, () => {})
  const session = { channels: new Set(), patterns: new Set(), subscriptionCost: 0, principal: { roles: ALL_ROLES } }
  channels.add('channels', 'news', session as unknown as RedisSession)
  channels.add('patterns', 'n*', session as unknown as RedisSession)
  assert.equal(
    [1, 2, 3].map(() => channels.receivers('channels', Buffer.from('news'))),
    [2, 2, 1],
  )
})

test.run()

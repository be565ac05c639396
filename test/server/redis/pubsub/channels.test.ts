import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { systemRuntime } from '../../../../src/consensus/base/runtime.ts'
import { Channels, type SubscriptionKind } from '../../../../src/server/redis/pubsub/channels.ts'
import type { RedisSession } from '../../../../src/server/redis/state/session.ts'
import { FakeRequests } from '../../../support/clusters/fake-requests.ts'

const test = suite('subscribers after a loss of published messages')

function isDisconnected(kind: SubscriptionKind, name: string): boolean {
  const channels = new Channels(systemRuntime, new FakeRequests(0).budget, () => {})
  const subscriptions = { channels: new Set(), patterns: new Set(), shardChannels: new Set(), subscriptionCost: 0 }
  channels.add(kind, name, { ...subscriptions, wire: { close() {} } } as unknown as RedisSession)
  return channels.disconnect('published') === 1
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

test.run()

import { mock } from 'node:test'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { BroadcastListener } from '../../../src/consensus/node/requests.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/consensus/protocol/cluster-version.ts'
import { systemRuntime } from '../../../src/consensus/runtime.ts'
import { Channels } from '../../../src/server/redis/channels.ts'
import { Notices } from '../../../src/server/redis/notices.ts'
import type { StoreRequests } from '../../../src/store/requests.ts'

const test = suite('notices between Redis ports')

/** Opens member 0 of three, with its port; the test controls which of the others are up. */
function open(up: Set<number>, hosts = '127.0.0.') {
  const broadcasts: string[] = []
  let onBroadcast: BroadcastListener = () => {}
  const replica: Partial<StoreRequests> = {
    id: 0,
    members: () => ({
      epoch: 0,
      nextId: 3,
      leaving: false,
      readOnly: false,
      clusterVersion: OWN_CLUSTER_VERSION,
      members: [0, 1, 2].map((id) => ({ id, address: `${hosts}${id}:7100`, client: '', up: up.has(id) })),
    }),
    broadcast: (notice) => broadcasts.push(Buffer.from(notice).toString('latin1').replaceAll('\r\n', ' ')),
    onBroadcast(listener) {
      onBroadcast = listener
      return () => {}
    },
  }
  const notices = new Notices(replica as StoreRequests, new Channels(systemRuntime, () => {}))
  const deliver = (from: number, ...words: readonly string[]) => {
    const parts = words.map((word) => `$${word.length}\r\n${word}\r\n`)
    onBroadcast(from, Buffer.from(`*${words.length}\r\n${parts.join('')}`, 'latin1'))
  }
  return { notices, told: broadcasts, say: deliver }
}

test('a port announces its address as soon as a member comes up, however long that took', () => {
  mock.timers.enable({ apis: ['setTimeout'] })
  try {
    const up = new Set([0])
    const { notices, told: broadcasts, say: deliver } = open(up)
    notices.start('here:1')
    mock.timers.tick(100_000)
    for (const id of [1, 2]) {
      const { length } = broadcasts
      up.add(id)
      mock.timers.tick(500)
      assert.is(broadcasts.length, length + 1)
    }
    const { length } = broadcasts
    mock.timers.tick(100_000)
    assert.ok(broadcasts.length > length && broadcasts.length < length + 12, 'rarely if no member responds')
    deliver(1, 'here', 'there:1')
    deliver(2, 'here', 'there:2')
    const last = broadcasts.length
    mock.timers.tick(1_000_000)
    assert.is(broadcasts.length, last)
    notices.close()
  } finally {
    mock.timers.reset()
  }
})

test('a port with a wildcard address is known to others by its peer host', () => {
  const { notices, say: deliver } = open(new Set([0, 1, 2]), '10.0.0.')
  notices.start('here:1')
  deliver(1, 'here', '0.0.0.0:6400')
  deliver(2, 'here', '[::]:6400')
  assert.equal([...notices.addresses.values()], ['10.0.0.1:6400', '10.0.0.2:6400'])
  deliver(1, 'here', 'db-1.example:6400')
  assert.is(notices.addresses.get(1), 'db-1.example:6400')
  notices.close()
})

test('a malformed notice does no harm', () => {
  const { notices, told: broadcasts, say: deliver } = open(new Set([0, 1, 2]))
  notices.start('here:1')
  deliver(1, 'here', 'there:1')
  const counted = new Map<string, number>()
  let isDone = false
  notices.count({ kind: 'channels', names: ['a'] }, counted, () => {
    isDone = true
  })
  const { length } = broadcasts
  deliver(1, 'count', '1', 'nothing', 'all')
  deliver(1, 'count', '1')
  deliver(1, 'publish', 'patterns', 'a', 'b')
  deliver(1, 'publish', 'a')
  deliver(1, 'nothing', 'a')
  deliver(1, 'count')
  assert.is(broadcasts.length, length)
  deliver(1, 'counted', '1', 'more', 'a', 'many', 'a')
  deliver(1, 'counted', '1', 'last', 'a', '2')
  assert.ok(isDone)
  assert.equal([...counted], [['a', 2]])
  notices.close()
})

test.run()

import { mock } from 'node:test'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { BroadcastListener, Requests } from '../../../../src/consensus/node/base/requests.ts'
import { OWN_CLUSTER_VERSION } from '../../../../src/core/protocol/cluster-version.ts'
import { Notices } from '../../../../src/server/redis/pubsub/notices.ts'

const test = suite('notices between Redis ports')

/** Opens member 0 of three, with its port; the test controls which of the others are up. */
function open(up: Set<number>, hosts = '127.0.0.') {
  const broadcasts: string[] = []
  let onBroadcast: BroadcastListener = () => {}
  const replica: Partial<Requests> = {
    id: 0,
    members: () => ({
      epoch: 0,
      nextId: 3,
      leaving: false,
      readOnly: false,
      clusterVersion: OWN_CLUSTER_VERSION,
      members: [0, 1, 2].map((id) => ({ id, address: `${hosts}${id}:7100`, client: '', up: up.has(id) })),
    }),
    broadcast: (notice) => broadcasts.push(Buffer.from(notice).toString('latin1').replaceAll('\r\n', ' ')) > 0,
    onBroadcast(listener) {
      onBroadcast = listener
      return () => {}
    },
  }
  const unused = { heard() {}, published() {}, counted() {}, askedForCounts() {} }
  const notices = new Notices(replica as Requests, { ...unused, respond: ([word]) => JSON.parse(word ?? '') })
  const deliver = (from: number, ...words: readonly string[]) => {
    const parts = words.map((word) => `$${word.length}\r\n${word}\r\n`)
    onBroadcast(from, Buffer.from(`*${words.length}\r\n${parts.join('')}`, 'latin1'), 0)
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
  const { length } = broadcasts
  deliver(1, 'query', '1', 'no JSON')
  deliver(1, 'query', '1')
  deliver(1, 'publish', 'patterns', 'a', 'b')
  deliver(1, 'publish', 'a')
  deliver(1, 'nothing', 'a')
  deliver(1, 'query')
  deliver(1, 'response', '1')
  assert.is(broadcasts.length, length)
  notices.close()
})

/** Queries the members 1 and 2. */
function query() {
  const { notices, told: broadcasts, say: deliver } = open(new Set([0, 1, 2]))
  notices.start('here:1')
  const results: string[][][] = []
  notices.query([1, 2], ['topic'], (responses) => results.push([...responses.values()]))
  return { notices, deliver, results, id: broadcasts.at(-1)?.split(' ')[4] as string }
}

test('a query ignores the responses to a simultaneous query of another member', () => {
  const { notices, deliver, results, id } = query()
  deliver(1, 'response', id.replace(/^0\./, '2.'), '0', 'last', 'other')
  deliver(1, 'response', id, '0', 'more', 'a')
  deliver(2, 'response', id, '0', 'last', 'c')
  deliver(1, 'response', id, '1', 'last', 'b')
  assert.equal(results, [[['c'], ['a', 'b']]])
  notices.close()
})

test('a query omits a member whose response is not complete after 500 ms', () => {
  mock.timers.enable({ apis: ['setTimeout'] })
  try {
    const { notices, deliver, results, id } = query()
    deliver(1, 'response', id, '0', 'more', 'a')
    deliver(1, 'response', id, '2', 'last', 'b')
    deliver(2, 'response', id, '0', 'last', 'c')
    mock.timers.tick(499)
    assert.equal(results, [])
    mock.timers.tick(1)
    assert.equal(results, [[['c']]])
    notices.close()
  } finally {
    mock.timers.reset()
  }
})

test.run()

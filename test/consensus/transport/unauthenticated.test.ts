import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UnauthenticatedConnections } from '../../../src/consensus/transport/unauthenticated.ts'
import { until } from '../../support/until.ts'

const test = suite('unauthenticated connections')

function open(limit: number, graceMs = 0) {
  const evicted: string[] = []
  const connections = new UnauthenticatedConnections<string>({ limit, graceMs, evict: (name) => evicted.push(name) })
  return { connections, evicted }
}

test('beyond the limit the oldest connection is evicted', () => {
  const { connections, evicted } = open(3)
  for (const name of ['a', 'b', 'c', 'd', 'e']) connections.add(name, '10.0.0.1')
  assert.equal(evicted, ['a', 'b'])
  assert.ok(['c', 'd', 'e'].every((name) => connections.has(name)))
})

test('an address with many unauthenticated connections loses them before others lose one', () => {
  const { connections, evicted } = open(4)
  connections.add('victim', '10.0.0.1')
  for (let n = 0; n < 10; n++) connections.add(`flood ${n}`, '10.0.0.2')
  connections.add('another victim', '10.0.0.3')
  assert.not.ok(evicted.includes('victim') || evicted.includes('another victim'))
  assert.is(evicted[0], 'flood 0')
  assert.is(evicted.length, 8)
})

test('an authenticated connection is not evicted', () => {
  const { connections, evicted } = open(2)
  connections.add('friend', '10.0.0.1')
  assert.ok(connections.delete('friend'))
  assert.not.ok(connections.delete('friend'))
  for (const name of ['a', 'b', 'c']) connections.add(name, '10.0.0.1')
  assert.equal(evicted, ['a'])
})

test('within the grace period no connection is evicted, after it all beyond the limit', async () => {
  const { connections, evicted } = open(2, 40)
  for (const name of ['a', 'b', 'c', 'd']) connections.add(name, '10.0.0.1')
  assert.equal(evicted, [])
  connections.delete('b')
  await until(() => evicted.length > 0, 'an eviction')
  assert.equal([evicted, connections.has('c'), connections.has('d')], [['a'], true, true])
  connections.close()
})

test('one connection can be evicted on demand, regardless of the limit', () => {
  const { connections, evicted } = open(10)
  assert.not.ok(connections.evictOne())
  connections.add('a', '10.0.0.1')
  connections.add('b', '10.0.0.1')
  assert.ok(connections.evictOne())
  assert.equal(evicted, ['a'])
})

test.run()

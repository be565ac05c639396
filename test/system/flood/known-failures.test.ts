import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isKnownStarvation } from './known-failures.ts'

const test = suite('the known failures of the flood')

const CROWD = {
  replica: 1,
  port: 'websocket',
  request: 'transaction',
  size: 200_000,
  connections: 600,
  depth: 2000,
  sessions: false,
  client: 'reads',
} as const

const OTHER_CLIENTS = [{ kind: 'http' }, { kind: '/livez' }, { replica: 0 }, { lastError: 'got y' }] as const

test('the library is known not to connect only beside many connections, while a member catches up', () => {
  const client = { kind: 'websocket', replica: 1, lastError: 'no response from http://a within 1000 ms' } as const
  const shallow = { ...CROWD, depth: 100 }
  const crowds = [shallow, { ...shallow, connections: 300 }]
  assert.ok(isKnownStarvation(client, crowds, true))
  for (const other of OTHER_CLIENTS) assert.not(isKnownStarvation({ ...client, ...other }, crowds, true))
  assert.not(isKnownStarvation(client, crowds, false))
  assert.not(isKnownStarvation(client, [shallow], true))
})

test('only the replica of 1,500 pipelines of large HTTP transactions is known to give up its clients', () => {
  const client = { kind: 'redis', replica: 1, lastError: 'got -LOADING catching up' } as const
  const crowd = { ...CROWD, port: 'http', size: 1_000_000, connections: 1500, depth: 100 } as const
  assert.ok(isKnownStarvation(client, [crowd], false))
  assert.not(isKnownStarvation({ ...client, lastError: 'got y' }, [crowd], false))
  for (const other of [{ replica: 0 }, { connections: 600 }, { depth: 10 }, { size: 200_000 }, { request: 'put' }]) {
    assert.not(isKnownStarvation(client, [{ ...crowd, ...other }], false))
  }
})

test.run()

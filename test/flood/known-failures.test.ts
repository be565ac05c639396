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

test('a Redis client is known to get no reply only beside deep pipelines of transactions', () => {
  const client = { kind: 'redis', replica: 1, lastError: 'no reply' } as const
  assert.ok(isKnownStarvation(client, [CROWD], false))
  for (const other of OTHER_CLIENTS) assert.not(isKnownStarvation({ ...client, ...other }, [CROWD], false))
  const crowds = [{ port: 'http' }, { request: 'put' }, { connections: 300 }, { depth: 100 }] as const
  for (const other of crowds) assert.not(isKnownStarvation(client, [{ ...CROWD, ...other }], false))
})

test('the library is known not to connect only beside many connections, while a member catches up', () => {
  const client = { kind: 'websocket', replica: 1, lastError: 'no response from http://a within 1000 ms' } as const
  const crowds = [CROWD, { ...CROWD, connections: 300 }]
  assert.ok(isKnownStarvation(client, crowds, true))
  for (const other of OTHER_CLIENTS) assert.not(isKnownStarvation({ ...client, ...other }, crowds, true))
  assert.not(isKnownStarvation(client, crowds, false))
  assert.not(isKnownStarvation(client, [CROWD], true))
})

test('all clients of a replica are known to starve only beside both unread listings and watches', () => {
  const client = { kind: '/livez', replica: 1, lastError: '' } as const
  const crowds = [
    { ...CROWD, request: 'watch' },
    { ...CROWD, port: 'http', request: 'keys', connections: 1500, client: 'never reads' },
  ] as const
  assert.ok(isKnownStarvation(client, crowds, false))
  assert.not(isKnownStarvation({ ...client, replica: 0 }, crowds, false))
  for (const crowd of crowds) assert.not(isKnownStarvation(client, [crowd], false))
})

test('writes are known to time out only beside both pipelined large reads and deep pipelines of pushes', () => {
  const client = { kind: 'http', replica: 1, lastError: 'got 504 request timed out' } as const
  const crowds = ['smembers', 'push'].map((request) => ({ ...CROWD, port: 'redis', request }) as const)
  assert.ok(isKnownStarvation(client, crowds, false))
  for (const other of OTHER_CLIENTS.slice(1)) assert.not(isKnownStarvation({ ...client, ...other }, crowds, false))
  for (const crowd of crowds) assert.not(isKnownStarvation(client, [crowd], false))
})

test('a client is known to be refused as busy only beside a crowd that reads through the log', () => {
  const client = { kind: 'websocket', replica: 1, lastError: 'too many commands are waiting' } as const
  const crowd = { ...CROWD, port: 'http', request: 'get through the log', connections: 1500 } as const
  assert.ok(isKnownStarvation(client, [crowd], false))
  for (const other of [{ replica: 0 }, { request: 'put' }, { connections: 600 }])
    assert.not(isKnownStarvation(client, [{ ...crowd, ...other }], false))
})

test.run()

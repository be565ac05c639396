import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Connection } from '../../src/client/connection/connection.ts'
import { LOG, type RequestGroup } from '../../src/client/connection/group.ts'
import { RequestStream } from '../../src/client/connection/stream.ts'

const test = suite('the request numbers behind a refused command')

const ASSIGNED_SESSION = Uint8Array.of(1)
const WRITE = {
  command: Uint8Array.of(0),
  reads: false,
  mode: LOG,
  order: 0,
  deadlineMs: 0,
  isAwaited: true,
  done() {},
  fail() {},
}

/** Returns a stream that has numbered three writes from 1, and has dropped the second. */
function withGap(session: string | Uint8Array): RequestStream {
  const stream = new RequestStream(session, 1)
  for (let i = 0; i < 3; i++) stream.add([WRITE])
  stream.replace(stream.groups[1] as RequestGroup, [])
  return stream
}

/** Sends all groups on a new connection, and returns their request numbers. */
function sentNumbers(stream: RequestStream): number[] {
  const connection = {} as Connection
  for (let group = stream.peek(connection); group !== undefined; group = stream.peek(connection)) stream.take(group)
  return stream.groups.map(({ first }) => first)
}

test('a command that cannot have run closes the gap', () => {
  assert.equal(sentNumbers(withGap(ASSIGNED_SESSION)), [1, 2])
})

test('a command that may have run keeps its number, or it would run twice', () => {
  const stream = withGap(ASSIGNED_SESSION)
  stream.markUsed(4)
  assert.equal(sentNumbers(stream), [1, 3])
})

test('a named session keeps the numbers that its application knows', () => {
  assert.equal(sentNumbers(withGap('importer')), [1, 3])
})

test.run()

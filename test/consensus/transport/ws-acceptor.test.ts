import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WsAcceptor } from '../../../src/consensus/transport/ws-acceptor.ts'

const test = suite('the acceptor of ws')

const UPGRADE = {
  method: 'GET',
  headers: { upgrade: 'websocket', 'sec-websocket-version': '13', 'sec-websocket-key': `${'A'.repeat(22)}==` },
} as IncomingMessage

/** Passes one chunk to a new WebSocket of the installed `ws`, and returns what the acceptor reports for it. */
async function reportOf(chunk: Buffer): Promise<{ partialBytes: number; declaredBytes: number }> {
  const stream = new Duplex({ read: () => {}, write: (_, __, written) => written() })
  const connection = Object.assign(stream, { bytesRead: 0, setNoDelay: () => {} }) as unknown as Socket
  const options = { maxMessageBytes: 1 << 20, maxUnsentBytes: 1 << 20, silentMs: 60_000, pings: false }
  const acceptor = new WsAcceptor(options, () => {})
  const problem = acceptor.accept(UPGRADE, connection, Buffer.alloc(0), () => ({
    message: () => {},
    received: (partialBytes, declaredBytes) => stream.emit('report', { partialBytes, declaredBytes }),
    closed: () => {},
  }))
  assert.is(problem, null)
  stream.push(chunk)
  const [report] = await once(stream, 'report')
  acceptor.close()
  return report
}

/** Returns the header of a client's frame that does not end its binary message. `bytes` must be below 126. */
function header(isFirst: boolean, bytes: number): Buffer {
  return Buffer.of(isFirst ? 2 : 0, 0x80 | bytes, 0, 0, 0, 0)
}

// The acceptor counts 0 for a private field that a release of `ws` no longer has, so these tests must fail then.

test('the private field _totalPayloadLength of ws gives the declared size of an incomplete message', async () => {
  const { declaredBytes } = await reportOf(Buffer.concat([header(true, 20), Buffer.alloc(20), header(false, 100)]))
  assert.is(declaredBytes, 120)
})

test('the private field _fragments of ws gives the fragments of an incomplete message, and each counts', async () => {
  const fragments = Array.from({ length: 100 }, (_, i) => [header(i === 0, 1), Buffer.alloc(1)])
  const chunk = Buffer.concat(fragments.flat())
  const { partialBytes } = await reportOf(chunk)
  // The chunk and each fragment have an overhead of 256 bytes.
  assert.is(partialBytes, chunk.length + 101 * 256)
})

test.run()

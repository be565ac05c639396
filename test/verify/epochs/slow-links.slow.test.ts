import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeFrame } from '../../../src/core/codec/core.ts'
import { type Unsealed, unsealed } from '../../../src/core/codec/frame.ts'
import { initialMembership } from '../../../src/core/protocol/membership.ts'
import { ask, bootstrapped, type Replica } from './steps.ts'

const test = suite('replicas on slow links')

/** 1 Mbit/s. */
const BYTES_PER_MS = 125

const LONG_BYTES = 20_000

test('decide values that take seconds, and send each of them about once', async () => {
  const members = initialMembership(['a:1', 'b:1', 'c:1'])
  let copies = 0
  const fate = (_from: number, _to: number, frame: Uint8Array) => {
    if (frame.length > LONG_BYTES) {
      decodeFrame((unsealed(frame) as Unsealed).content, members, (message) => {
        if ('batch' in message && (message.batch?.commands.length ?? 0) > LONG_BYTES) copies++
      })
    }
    return [1]
  }
  const network = { ordered: true, bytesPerMs: () => BYTES_PER_MS, fate }
  const world = await bootstrapped(3, { requestTimeoutMs: 10_000, network })
  const responses = [0, 0, 0]
  const write = async (replica: Replica, id: number, bytes: number) => {
    while (world.time.now < endMs) {
      const response = await ask(replica, `a ${id} ${'x'.repeat(bytes)}`)
      if (/^\d+$/.test(response)) responses[id] = (responses[id] ?? 0) + 1
    }
  }
  const endMs = world.time.now + 30_000
  for (const [id, replica] of world.replicas.entries()) void write(replica, id, id === 0 ? 300_000 : 100_000)
  await world.run(30_000)
  const [large = 0, ...smaller] = responses
  assert.ok(large >= 8 && smaller.every((count) => count >= 15), `${responses} got a response`)
  const needed = 2 * responses.reduce((sum, count) => sum + count)
  assert.ok(copies < 1.5 * needed, `${copies} copies, and ${needed} are needed`)
})

test.run()

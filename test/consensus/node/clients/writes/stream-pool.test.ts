import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Respond, Stream } from '../../../../../src/consensus/node/base/requests.ts'
import { MAX_RESTING, StreamPool } from '../../../../../src/consensus/node/clients/writes/groups/stream-pool.ts'
import { ErrorCode } from '../../../../../src/core/base/errors.ts'
import { MAX_TRANSFER_MS } from '../../../../../src/core/protocol/timing.ts'

const test = suite('the pool of streams')

test('a stream is lent again only when its unknown group can no longer execute', () => {
  let chains = 0
  const pool = new StreamPool(
    () => ++chains,
    () => 0,
    () => 1 << 17,
  )
  const stream = pool.open() as Stream
  const late: Respond[] = []
  const { respond } = stream.add(1, () => {})
  respond({ outcome: 'unknown', code: ErrorCode.timeout, message: '', onSettled: (listener) => late.push(listener) })
  stream.close()
  assert.is.not(pool.open(), stream)
  for (const listener of late) listener({ outcome: 'refused', code: ErrorCode.busy, message: '' })
  assert.is(pool.open(), stream)
})

test('a stream rests after a large group, for a limited time, and only a limited number do', () => {
  let [chains, nowMs] = [0, 0]
  const pool = new StreamPool(
    () => ++chains,
    () => nowMs,
    () => 1 << 17,
  )
  const borrow = (bytes: number) => {
    const stream = pool.open() as Stream
    const { place, respond } = stream.add(1, () => {})
    const { chain } = place as { chain: number }
    pool.carries(chain, bytes)
    respond({ outcome: 'refused', code: ErrorCode.busy, message: '' })
    stream.close()
    return chain
  }
  assert.equal([100, 1e6, 100, 1e6].map(borrow), [1, 1, 2, 2])
  nowMs += MAX_TRANSFER_MS
  assert.is(borrow(100), 1)
  for (let i = 0; i < 2 * MAX_RESTING; i++) borrow(1e6)
  assert.is(chains, MAX_RESTING)
})

test.run()

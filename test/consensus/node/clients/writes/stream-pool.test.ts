import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ErrorCode } from '../../../../../src/consensus/base/errors.ts'
import type { Respond, Stream } from '../../../../../src/consensus/node/base/requests.ts'
import { StreamPool } from '../../../../../src/consensus/node/clients/writes/stream-pool.ts'

const test = suite('the pool of streams')

test('a stream is lent again only when its unknown group can no longer execute', () => {
  let chains = 0
  const pool = new StreamPool(() => ++chains)
  const stream = pool.open() as Stream
  const late: Respond[] = []
  const { respond } = stream.add(1, () => {})
  respond({ outcome: 'unknown', code: ErrorCode.timeout, message: '', onSettled: (listener) => late.push(listener) })
  stream.close()
  assert.is.not(pool.open(), stream)
  for (const listener of late) listener({ outcome: 'refused', code: ErrorCode.busy, message: '' })
  assert.is(pool.open(), stream)
})

test.run()

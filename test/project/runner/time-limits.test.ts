import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { throws } from '../../support/throws.ts'
import { assertWithin, timeoutFor } from '../../support/time-limits.ts'
import { HANG_MS } from '../../support/until.ts'

const test = suite('time limits')

test('with EPAXOS_TIME_LIMITS=1, a time above its limit fails', () => {
  process.env.EPAXOS_TIME_LIMITS = '1'
  assertWithin(9, 10, 'a call')
  throws(() => assertWithin(11, 10, 'a call'), /^a call: 11.0 ms, limit 10.0 ms$/)
  assert.is(timeoutFor(10), 10)
})

test('without the variable, only a broken measurement or a hang fails', () => {
  delete process.env.EPAXOS_TIME_LIMITS
  assertWithin(11, 10, 'a call')
  throws(() => assertWithin(Number.NaN, 10, 'a call'), /not measured/)
  assert.is(timeoutFor(10), HANG_MS)
})

test.run()

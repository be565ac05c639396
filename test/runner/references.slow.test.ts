/** This measures CPU time, which Windows counts too coarsely for a test of the fast tier. */
import { suite } from 'uvu'
import { throws } from '../support/throws.ts'
import { assertWithin, quickestMs, references, referenceWork } from '../support/time-limits.ts'

const test = suite('limits on speed')

test('a limit passes work that is well below it, and fails work that is well above it', () => {
  process.env.EPAXOS_TIME_LIMITS = '1'
  const tookMs = quickestMs(referenceWork)
  assertWithin(tookMs, references(10), 'the work')
  throws(() => assertWithin(tookMs, references(0.1), 'the work'), /^the work: /)
})

test.run()

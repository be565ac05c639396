/** This measures CPU time, which Windows counts too coarsely for a test of the fast tier. */
import { suite } from 'uvu'
import { throws } from '../../support/throws.ts'
import { assertRunsWithin, assertWithin, quickestMs, references, referenceWork } from '../../support/time-limits.ts'

const test = suite('limits on speed')

test('a limit passes work that is well below it, and fails work that is well above it', () => {
  process.env.EPAXOS_TIME_LIMITS = '1'
  const tookMs = quickestMs(referenceWork)
  assertWithin(tookMs, references(10), 'the work')
  throws(() => assertWithin(tookMs, references(0.1), 'the work'), /^the work: /)
})

test('so does a limit that is calibrated beside the run', () => {
  process.env.EPAXOS_TIME_LIMITS = '1'
  const run = () => Array.from({ length: 20 }, referenceWork)
  assertRunsWithin(run, 400, Number.POSITIVE_INFINITY, 'the run')
  throws(() => assertRunsWithin(run, 5, Number.POSITIVE_INFINITY, 'the run'), /^the run: /)
})

test.run()

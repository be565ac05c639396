import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { jobsFor } from './jobs.ts'

const test = suite('the jobs of the test runner')

const GIB = 2 ** 30

test('fast files use all cores, as far as the memory allows', () => {
  assert.is(jobsFor(['a.test.ts'], 2, 16 * GIB), 3)
  assert.is(jobsFor(['a.test.ts'], 16, 16 * GIB), 17)
  assert.is(jobsFor(['a.test.ts'], 64, 2 * GIB), 4)
})

test('a run with a slow file has at most three jobs', () => {
  assert.is(jobsFor(['a.test.ts', 'b.slow.test.ts'], 16, 16 * GIB), 3)
})

test.run()

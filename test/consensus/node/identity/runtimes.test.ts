import { suite } from 'uvu'
import { assertRuntime } from '../../../../src/consensus/node/identity/runtimes.ts'
import { throws } from '../../../support/throws.ts'

const test = suite('the version of Node')

test('a replica refuses a version that lacks the functions that it calls, and names the one that it needs', () => {
  for (const major of [18, 20]) {
    throws(() => assertRuntime(major), ['configuration', new RegExp(`needs Node 26, got Node ${major}$`)])
  }
  for (const major of [26, 28]) assertRuntime(major)
})

test.run()

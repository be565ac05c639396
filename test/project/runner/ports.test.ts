import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freePortRange } from '../../../src/cli/base/ports.ts'
import { freePorts } from '../../support/ports.ts'

const test = suite('the ports of tests')

test('concurrent callers get different ports, all below those that the CLI picks for itself', async () => {
  const ports = (await Promise.all(Array.from({ length: 120 }, () => freePorts(1)))).flat()
  assert.is(new Set(ports).size, 120)
  assert.ok(Math.max(...ports) < (await freePortRange(1)))
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { SimulatedProcess } from './process.ts'

const test = suite('a simulated process')

test('dates a reading of its clock back to the start of the work during which the clock stood still', () => {
  const time = { now: 100 }
  const process = new SimulatedProcess(time as VirtualTime, { rate: 1, turnMs: 0 })
  process.works(20)
  process.works(20)
  const reading = process.now()
  time.now = 130
  assert.is(process.now(), reading)
  time.now = 200
  process.works(0)
  assert.equal(
    [99, 130, 140, 141, 200].map((atMs) => process.firstShownMs(atMs)),
    [99, 100, 100, 141, 200],
  )
})

test.run()

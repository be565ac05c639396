import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { repeat } from '../../../src/consensus/system/housekeeping.ts'

const test = suite('housekeeping')

const timers = () => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length

test('intervals of whole seconds share one timer, which ends with the last of them', async () => {
  const before = timers()
  const runs: string[] = []
  const stopFirst = repeat(1000, () => {
    runs.push('first')
    stopCancelled()
  })
  const stopCancelled = repeat(1000, () => runs.push('cancelled'))
  const stopSlow = repeat(2000, () => {
    runs.push('slow')
    stopFirst()
    stopSlow()
  })
  assert.is(timers(), before + 1)
  while (!runs.includes('slow')) await pause(50)
  await new Promise(setImmediate)
  assert.equal([runs, timers()], [['first', 'first', 'slow'], before])
})

test.run()

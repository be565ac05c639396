import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { until } from '../../../support/until.ts'

const test = suite('maintenance of the state machine')

test('a replica runs a step after commands, and then idle steps until no more are due', async () => {
  const steps: boolean[] = []
  let left = 0
  const maintenance = {
    get isDue() {
      return left > 0
    },
    step(isIdle: boolean) {
      steps.push(isIdle)
      if (isIdle) left--
    },
  }
  const machine = Object.assign(new KeyValueMachine(), { maintenance })
  const replicas = await Replicas.open({ count: 1, machine: () => machine })
  try {
    left = 4
    await replicas.replica(0).put('k', 'v'.repeat(10_000))
    await until(() => left === 0, 'the idle steps')
    assert.ok(steps.includes(false))
  } finally {
    await replicas.close()
  }
})

test.run()

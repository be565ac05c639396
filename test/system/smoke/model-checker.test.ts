import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { volume } from '../../support/volumes.ts'
import { search } from '../../verify/model-checker/search.ts'

const test = suite('smoke test of the model checker')

test('no state of one instance and its recovery at three replicas violates an invariant', () => {
  const bounds = { replicas: 3, instances: 1, proposers: [0, 1, 2], recoveries: 1, crashes: 0, restarts: 0 }
  const { violation, exhausted, states } = search(bounds, { states: 1e6, minutes: 1 }, {}, [])
  volume('model checker states', states)
  assert.is(violation, null)
  assert.ok(exhausted && states > 400, `${states} states`)
})

test.run()

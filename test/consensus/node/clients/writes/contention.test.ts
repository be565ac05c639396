import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  Contention,
  MAX_CONTENDED_KEYS,
} from '../../../../../src/consensus/node/clients/writes/conflicts/contention.ts'

const test = suite('contended keys')

test('the table is bounded, and has room again when its keys expire', () => {
  const contention = new Contention()
  for (let key = 0; key < 2 * MAX_CONTENDED_KEYS; key++) contention.add(key, 0)
  assert.is(contention.size, MAX_CONTENDED_KEYS)
  contention.expire(3000)
  contention.add(0, 3000)
  assert.is(contention.size, 1)
})

test.run()

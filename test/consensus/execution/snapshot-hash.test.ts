import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SnapshotHash } from '../../../src/consensus/execution/executor.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'

const test = suite('the hash of a snapshot')

test('a large state is read only until it exceeds the limit, and only once', () => {
  let made = 0
  const machine: StateMachine = {
    footprint: () => {},
    apply: () => {},
    restore: () => {},
    *snapshot() {
      for (let i = 0; i < 1000; i++) {
        made++
        yield new Uint8Array(1 << 16)
      }
    },
  }
  const hash = new SnapshotHash(machine, () => {})
  assert.is(hash.after([1]), null)
  assert.is(hash.after([2]), null)
  assert.is(made, 5)
})

test.run()

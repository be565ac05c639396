import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { BootstrapGuard, LISTEN_MS } from '../../../../src/consensus/node/identity/bootstrap-guard.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { suite } from '../../../support/suite.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'
import { identityOf } from '../../transport/observer.ts'

const test = suite('a replica with a new directory')

test('does not bootstrap while a member sends it the state, nor later with that state', async () => {
  const time = new VirtualTime()
  let isLearning = false
  const bootstrappedMs: number[] = []
  const newcomer = new BootstrapGuard({
    initialMember: identityOf(0, 1),
    exits: false,
    address: '127.0.0.1:7100',
    clock: new SimulatedProcess(time, { rate: 1, turnMs: 0 }),
    logger: SILENT,
    wait: assert.unreachable,
    failed: assert.unreachable,
    isLearning: () => isLearning,
    bootstrap: () => bootstrappedMs.push(time.now),
  })
  newcomer.begin(true)
  await time.run(LISTEN_MS / 2)
  isLearning = true
  await time.run(10 * LISTEN_MS)
  assert.equal(bootstrappedMs, [])
  isLearning = false
  await time.run(10.9 * LISTEN_MS)
  assert.equal(bootstrappedMs, [], 'it starts listening again')
  await time.run(20 * LISTEN_MS)
  assert.is(bootstrappedMs.length, 1)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { realClock } from '../../../../../src/consensus/node/base/clock.ts'
import { SILENT } from '../../../../../src/consensus/node/base/logger.ts'
import { EpochRunner } from '../../../../../src/consensus/node/epochs/epoch-runner.ts'
import { INCARNATION_BYTES, START_NONCE_BYTES } from '../../../../../src/core/codec/primitives/limits.ts'
import { KeyValueMachine } from '../../../../../src/store/key-value/machine.ts'
import { MemoryNetwork, MemoryTransport } from '../../../../../src/testing/memory/memory-links.ts'
import { wasmEngine } from '../../../../support/clusters/engine-makers.ts'
import { memberAddress, members } from '../../../../support/clusters/members.ts'
import { until } from '../../../../support/until.ts'

const test = suite('stale reads')

test('stale reads are served once the journal is replayed, ready or not, even on a full disk', async () => {
  const incarnation = new Uint8Array(INCARNATION_BYTES)
  const identity = {
    cluster: 'stale',
    members: members(1),
    id: 0,
    incarnation,
    address: memberAddress(0),
    clientUrl: '',
  }
  const network = new MemoryNetwork({ schedule: (ms, action) => setTimeout(action, ms) })
  let free = 2
  const space = { nearlyFullBytes: 2, fullBytes: 1, free: async () => free }
  const member = new EpochRunner({
    startNonce: new Uint8Array(START_NONCE_BYTES),
    identity,
    engine: wasmEngine.make(1),
    machine: new KeyValueMachine(),
    journal: null,
    space,
    transport: new MemoryTransport(network, { identity }),
    clock: realClock,
    random: Math.random,
    logger: SILENT,
    requestTimeoutMs: 5000,
    failed: assert.unreachable,
  })
  assert.match(member.node.notReadable?.text ?? '', /journal is being replayed/)
  await member.start()
  assert.is(member.node.notReadable, null)
  await until(() => member.notReady === null, 'the member to be ready')
  free = 0
  await until(() => member.notReady?.text === 'the disk is full', 'the member to see that the disk is full')
  assert.is(member.node.notReadable, null)
  free = 2
  await member.close()
  assert.match(member.node.notReadable?.text ?? '', /shutting down/)
})

test.run()

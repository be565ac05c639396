import { setImmediate as turn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { realClock } from '../../../../src/consensus/node/base/clock.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import type { GroupResponse } from '../../../../src/consensus/node/base/requests.ts'
import { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { INCARNATION_BYTES } from '../../../../src/core/codec/primitives/limits.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { MemoryDisk } from '../../../../src/testing/memory/memory-disk.ts'
import { MemoryNetwork, MemoryTransport } from '../../../../src/testing/memory/memory-links.ts'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { memberAddress, members } from '../../../support/clusters/members.ts'
import { until } from '../../../support/until.ts'

const test = suite('closing a replica whose storage fails')

test('requests in flight get the outcome unknown, and the failure is reported', async () => {
  let write = (): void => {}
  const disk = new MemoryDisk({
    schedule: (written) => {
      write = written
    },
  })
  const failures: Error[] = []
  const incarnation = new Uint8Array(INCARNATION_BYTES)
  const identity = {
    cluster: 'closing',
    members: members(1),
    id: 0,
    incarnation,
    address: memberAddress(0),
    clientUrl: '',
  }
  const network = new MemoryNetwork({ schedule: (ms, action) => setTimeout(action, ms) })
  const member = new EpochRunner({
    startNonce: new Uint8Array(16),
    identity,
    engine: wasmEngine.make(1),
    machine: new KeyValueMachine(),
    journal: disk.open(),
    transport: new MemoryTransport(network, { identity }),
    clock: realClock,
    random: Math.random,
    logger: SILENT,
    requestTimeoutMs: 5000,
    failed: (error) => failures.push(error),
  })
  const started = member.start()
  await until(() => {
    write()
    return member.notReady === null
  }, 'the member to be ready')
  await started
  const responses: GroupResponse[] = []
  member.requests.submit(encodeGroup([putCommand('k', 'v')]), (response) => responses.push({ ...response }))
  const closed = member.close()
  await turn()
  disk.full = true
  write()
  await closed
  assert.equal(
    failures.map((error) => (error as { code?: string }).code),
    ['storage'],
  )
  assert.equal(
    responses.map(({ outcome }) => outcome),
    ['unknown'],
  )
})

test.run()

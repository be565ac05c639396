import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { ReferenceEngine } from '../../../../src/core/engine/index.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { MemoryDisk } from '../../../../src/testing/memory/memory-disk.ts'
import { MemoryNetwork, MemoryTransport } from '../../../../src/testing/memory/memory-links.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'
import { identityOf } from '../../transport/observer.ts'

const test = suite('a replica whose disk hangs')

test('is not ready, reports that the disk hangs, and completes pending requests when the disk recovers', async () => {
  const time = new VirtualTime()
  const clock = new SimulatedProcess(time, { rate: 1, turnMs: 0.1 })
  let hangs = false
  const held: (() => void)[] = []
  const disk = new MemoryDisk({ schedule: (written) => (hangs ? held.push(written) : time.after(1, written)) })
  const identity = identityOf(0, 1)
  const network = new MemoryNetwork({ schedule: (ms, action) => time.after(ms, action) })
  const member = new EpochRunner({
    identity,
    startNonce: new Uint8Array(16),
    engine: new ReferenceEngine(1),
    machine: new KeyValueMachine(),
    journal: disk.open(),
    transport: new MemoryTransport(network, { identity }),
    clock,
    random: () => 0.5,
    logger: SILENT,
    requestTimeoutMs: 60_000,
    failed: assert.unreachable,
  })
  const outcomes: string[] = []
  const put = () => member.requests.submit(encodeGroup([putCommand('k', 'v')]), ({ outcome }) => outcomes.push(outcome))
  const wait = async (ms: number) => {
    for (const end = time.now + ms; time.now < end;) {
      await new Promise((resolve) => setImmediate(resolve))
      await time.run(time.now + 1)
    }
  }

  await Promise.all([member.start(), wait(500)])
  assert.is(member.notReady, null)
  put()
  await wait(100)
  assert.equal(outcomes, ['done'])

  hangs = true
  put()
  await wait(400)
  assert.is(member.notReady, null, 'it may only be slow')
  await wait(200)
  assert.is(member.notReady?.text, 'the disk is unresponsive')
  put()
  assert.equal(outcomes, ['done', 'refused'])

  hangs = false
  for (const written of held) written()
  await wait(100)
  assert.is(member.notReady, null)
  assert.equal(outcomes, ['done', 'refused', 'done'])
  await Promise.all([member.close(), wait(1000)])
})

test.run()

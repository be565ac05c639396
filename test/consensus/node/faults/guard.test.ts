import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { INCARNATION_BYTES, START_NONCE_BYTES } from '../../../../src/core/codec/primitives/limits.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { MemoryCheckpoints } from '../../../../src/testing/memory/memory-checkpoints.ts'
import { MemoryDisk } from '../../../../src/testing/memory/memory-disk.ts'
import { MemoryNetwork, MemoryTransport } from '../../../../src/testing/memory/memory-links.ts'
import { settled, VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { memberAddress, members } from '../../../support/clusters/members.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'

const test = suite('an exception in a callback stops only the replica')

const ERROR = new Error('injected')

function raise(): never {
  throw ERROR
}

/** Starts two members, and returns the first. */
async function start() {
  const time = new VirtualTime()
  time.unsettled = 1
  const network = new MemoryNetwork({ schedule: (ms, action) => time.after(ms, action) })
  const disk = { schedule: (written: () => void) => time.after(1, written) }
  const failures: Error[] = []
  const runners = [0, 1].map((id) => {
    const incarnation = new Uint8Array(INCARNATION_BYTES).fill(id + 1)
    const identity = {
      cluster: 'guard',
      members: members(2),
      id,
      incarnation,
      address: memberAddress(id),
      clientUrl: '',
    }
    return new EpochRunner({
      identity,
      startNonce: new Uint8Array(START_NONCE_BYTES).fill(id + 1),
      engine: wasmEngine.make(2),
      makeEngine: async () => wasmEngine.make(2),
      machine: new KeyValueMachine(),
      journal: new MemoryDisk(disk).open(),
      checkpoints: new MemoryCheckpoints(disk).open(),
      transport: new MemoryTransport(network, { identity }),
      clock: new SimulatedProcess(time, { rate: 1, turnMs: 0.01 }),
      random: () => 0.5,
      logger: SILENT,
      requestTimeoutMs: 2000,
      failed: (error) => failures.push(error),
    })
  })
  for (const runner of runners) void runner.start()
  await settled()
  assert.ok(await time.run(10_000, () => runners.every(({ notReady }) => notReady === null)))
  return { time, network, failures, runner: runners[0] as EpochRunner }
}

function changeEpoch(runner: EpochRunner): void {
  runner.change({ kind: 'writes', isReadOnly: true }, true).catch(() => {})
}

const CASES: Record<string, (runner: EpochRunner, network: MemoryNetwork) => unknown> = {
  'an immediate': ({ member }) => member.options.clock.soon(raise),
  'a timer': ({ member }) => member.options.clock.after(1, raise),
  'a periodic timer': ({ member }) => member.options.clock.every(100, raise),
  'a frame': ({ member }) => Object.assign(member.peerInput, { receive: raise }),
  'a listener that throws while the member stops'({ member }) {
    member.options.clock.soon(() => {
      member.options.listeners.turn.add(raise)
      raise()
    })
  },
  'a link that closes'({ member }, network) {
    member.peerInput.linkDown = raise
    network.cut(0, 1)
  },
  'a sync of the journal'(runner) {
    Object.assign(runner.member.core, { durable: raise })
    changeEpoch(runner)
  },
  'the end of a checkpoint'({ member }) {
    Object.assign(member.options.journal as object, { trim: raise })
    member.checkpointer?.take().catch(() => {})
  },
  'the end of an epoch'(runner) {
    runner.member.handOver = raise
    changeEpoch(runner)
  },
}

for (const [name, provoke] of Object.entries(CASES)) {
  test(name, async () => {
    const { time, network, failures, runner } = await start()
    provoke(runner, network)
    await time.run(time.now + 1000)
    assert.equal([failures, runner.notReady?.kind], [[ERROR], 'failed'])
  })
}

test.run()

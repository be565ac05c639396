import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { realClock } from '../../../../src/consensus/node/base/clock.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { OfflineReplica, restoreCheckpoint } from '../../../../src/consensus/node/checkpoints/restore.ts'
import { writeFirstCheckpoint } from '../../../../src/consensus/node/checkpoints/write-checkpoint.ts'
import { ReferenceEngine } from '../../../../src/core/engine/index.ts'
import { OLDEST_MEMBER_FORMAT } from '../../../../src/core/protocol/cluster-version.ts'
import { initialMembership, rolledOver } from '../../../../src/core/protocol/membership.ts'
import { MemoryCheckpoints } from '../../../../src/testing/memory/memory-checkpoints.ts'
import { MemoryDisk } from '../../../../src/testing/memory/memory-disk.ts'
import { ListMachine } from '../../../simulator/workloads/list-machine.ts'

const test = suite('the cluster version of a state that is restored')

test('is one that the binary supports, even if the state is that of the previous epoch', async () => {
  const incarnation = new Uint8Array(16).fill(1)
  const initial = initialMembership(['a:1'])
  const members = rolledOver(initial, () => incarnation)
  const previous = { ...initial, clusterVersion: { format: OLDEST_MEMBER_FORMAT - 1, machine: 0 } }
  const store = new MemoryCheckpoints().open()
  const journal = new MemoryDisk().open()
  await writeFirstCheckpoint({
    start: { clusterId: '0'.repeat(32), members, previous },
    execution: null,
    store,
    cluster: 'lists',
    id: 0,
    clock: realClock,
    throwIfAborted: () => {},
    seal: async () => ({ members: [], journal: 0 }),
  })
  const machine = new ListMachine()
  const makeEngine = async () => new ReferenceEngine(1)
  const { core, executor } = new OfflineReplica({
    members,
    row: 0,
    engine: await makeEngine(),
    machine,
    readBatch: null,
  })
  const restored = restoreCheckpoint({
    core,
    executor,
    machine,
    store,
    journal,
    makeEngine,
    clock: realClock,
    logger: SILENT,
    hasState: false,
    identity: { cluster: 'lists', members, id: 0, incarnation, address: '', clientUrl: '' },
    incarnations: { restore: () => {} },
  })
  const error = await restored.then(
    () => null,
    (why) => why,
  )
  assert.is(error?.code, 'foreign_directory', String(error?.stack))
  assert.match(error.message, /run version \d\S+ until it logs "checkpoint taken"/)
})

test.run()

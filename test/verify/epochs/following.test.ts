import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EPOCH_SECTION, encodeEpochStart } from '../../../src/consensus/node/checkpoints/epoch-start.ts'
import { follow } from '../../../src/consensus/node/epochs/follow-epoch.ts'
import type { NodeState } from '../../../src/consensus/node/epochs/node-state.ts'
import type { CheckpointReader, CheckpointStore } from '../../../src/consensus/storage/checkpoints.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { initialMembership, membership } from '../../../src/core/protocol/membership.ts'

/** A replica follows its cluster into a later epoch, by the checkpoint of a peer (protocol.md §11). */
const test = suite('following')

const CLUSTER_ID = 'ab'.repeat(16)

test('a replica that is still recording the version of a new epoch does not follow into another', async () => {
  const previous = initialMembership(['a:1', 'b:2', 'c:3'])
  const started = previous.members.map((member) => ({ ...member, incarnation: new Uint8Array(16).fill(1 + member.id) }))
  const members = membership(1, started)
  const start = encodeEpochStart({ clusterId: CLUSTER_ID, members, previous })
  const reader = {
    header: { cluster: 'test', epoch: 1 },
    sections: [{ name: 'state', chunks: 3, bytes: 3 }],
    chunks: (name: string) => (name === EPOCH_SECTION ? [start] : [start, start, start]),
  } as unknown as CheckpointReader
  let gaveWay = 0
  const epochEnd = {
    giveWay: () => {
      gaveWay++
      throw new Error('too far')
    },
  }
  const identity = { cluster: 'test', members: previous, id: 0, incarnation: new Uint8Array(16).fill(1) }
  const current = { identity, beginning: Promise.resolve(), member: { epochEnd }, joining: null }
  let nowMs = 0
  const following = (meanwhile: () => void) =>
    follow({
      reader,
      clusterId: CLUSTER_ID,
      store: {} as CheckpointStore,
      journal: null,
      clock: {
        now: () => (nowMs += 1000),
        wall: () => 0,
        cpu: () => 0,
        after: () => {},
        every: () => () => {},
        soon: (action) => {
          meanwhile()
          queueMicrotask(action)
        },
      },
      node: current as unknown as NodeState,
      failed: () => {},
    }).then(
      () => 'followed',
      (error) => (error instanceof EpaxosError ? error.code : error.message),
    )
  assert.is(await following(() => {}), 'too far')
  const begin = () => {
    current.beginning = new Promise(() => {})
  }
  assert.is(await following(begin), 'closed')
  assert.is(gaveWay, 1)
})

test.run()

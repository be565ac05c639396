import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { ClusterView } from '../../../../src/consensus/node/epochs/cluster-view.ts'
import { EpochLinks, type EpochLinksOptions } from '../../../../src/consensus/node/epochs/epoch-links.ts'
import { NodeState } from '../../../../src/consensus/node/epochs/node-state.ts'
import type { Member } from '../../../../src/consensus/node/member/member.ts'
import type { Claim, Identity } from '../../../../src/consensus/transport/transport.ts'
import { Refuses } from '../../../../src/core/protocol/messages.ts'
import { memberAddress, members } from '../../../support/clusters/members.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('the links of a replica over its epochs')

function nodeOf(replicas: number, member: object): NodeState {
  const node = new NodeState({ members: members(replicas), id: 1 } as Identity)
  node.member = member as Member
  return node
}

/** Returns the links of replica 1 of epoch 0, which is adding a learner as replica 2. */
function links(): EpochLinks {
  const handshakes = { admit: async () => 'yes', handshakeState: { bootstrapped: true, clusterId: 'c' } }
  const node = nodeOf(2, { handshakes })
  return new EpochLinks({
    node,
    cluster: new ClusterView(node, true),
    reconfiguration: { expects: ({ replicas }: Claim) => replicas === 0 },
    startNonce: new Uint8Array(16),
    transport: { dial: () => {} },
    logger: SILENT,
  } as unknown as EpochLinksOptions)
}

/** Where a replica that calls itself replica 2 is, and which directory it has. */
const machine = (number: number) => ({ address: memberAddress(number), incarnation: new Uint8Array(16).fill(number) })

const learner = { id: 2, epoch: 0, replicas: 0, bootstrapped: false, clusterId: null, ...machine(4) }
const member = { id: 2, epoch: 1, replicas: 3, bootstrapped: true, clusterId: 'c', ...machine(5) }

test('a learner does not displace the links of a replica that got its id in a later epoch', async () => {
  const handlers = links().handlers(assert.unreachable)
  const admit = (claim: object, dialled = false) => handlers.admit(2, claim as Claim, dialled, 1)
  assert.is(await admit(learner), 'yes', 'it is to become replica 2')
  assert.is(await admit(member), 'yes', 'this one is')
  for (const dialled of [true, false]) assert.is(await admit(learner, dialled), 'row')
  assert.is(await admit(member), 'yes')
})

test('in the next epoch each id may be used again', async () => {
  const replica = links()
  await replica.handlers(assert.unreachable).admit(2, member as unknown as Claim, false, 1)
  replica.reset()
  assert.is(await replica.handlers(assert.unreachable).admit(2, learner as unknown as Claim, false, 1), 'yes')
})

test('a new member is down, and no error, while the member of the previous epoch is still the current one', () => {
  const peers = [
    { alive: true, refuses: Refuses.nothing },
    { alive: true, refuses: Refuses.nothing },
  ]
  const of = (row: number) => peers[row] as (typeof peers)[number]
  const core = { peers: { alive: (row: number) => of(row).alive }, refuses: (row: number) => of(row).refuses }
  const member = { core, options: { identity: { members: members(2) } } }
  const replica = new ClusterView(nodeOf(3, member), true)
  assert.equal([replica.isUp(0), replica.isUp(2), replica.refusesOf(2)], [true, false, Refuses.everything])
})

test.run()

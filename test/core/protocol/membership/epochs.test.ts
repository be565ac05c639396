import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  applyChange,
  Epochs,
  epochRelation,
  INCARNATION_BYTES,
  type MemberInfo,
  type Membership,
  type MembershipChange,
  membership,
} from '../../../../src/core/protocol/membership.ts'
import { members } from '../../../support/clusters/members.ts'
import { throws } from '../../../support/throws.ts'

const test = suite('epochs')

const INITIAL_MEMBERS = members(3)

function directory(of: number): Uint8Array {
  return new Uint8Array(INCARNATION_BYTES).fill(of)
}

function after(current: Membership, change: MembershipChange): Membership {
  return applyChange(current, change, ({ id }: MemberInfo) => directory(id + 1))
}

const learner = { address: 'learner:7100', incarnation: directory(50) }
const without2 = after(INITIAL_MEMBERS, { kind: 'remove', id: 2 })
const with3 = after(INITIAL_MEMBERS, { kind: 'add', learner })

test('the first Reconfigure closes the epoch, and nothing of it executes afterwards', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 0)
  assert.equal([epochs.isOpen, epochs.next, epochs.row], [true, null, 0])
  assert.ok(epochs.executed(without2))
  assert.equal([epochs.isOpen, epochs.next], [false, without2])
})

test('a second Reconfigure in an epoch is void, whatever it contains', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 0)
  epochs.executed(without2)
  for (const second of [with3, without2]) assert.not(epochs.executed(second))
  assert.is(epochs.next, without2)
})

test('a Reconfigure of another epoch is void, and closes nothing', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 0)
  const ofLater = applyChange(without2, { kind: 'remove', id: 1 })
  assert.not(epochs.executed(ofLater))
  assert.ok(epochs.isOpen)
  epochs.executed(without2)
  epochs.holds(without2)
  assert.not(epochs.executed(with3), 'that of the epoch before')
  assert.ok(epochs.isOpen)
  assert.ok(epochs.executed(ofLater))
})

test('the epoch changes when its closing checkpoint is durable, not before', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 1)
  epochs.executed(without2)
  assert.is(epochs.members.epoch, 0)
  assert.ok(epochs.holds(without2))
  assert.equal([epochs.members.epoch, epochs.isOpen], [1, true])
})

test('a checkpoint of the current epoch, or of an earlier one, starts no epoch', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 1)
  assert.not(epochs.holds(INITIAL_MEMBERS))
  epochs.executed(without2)
  assert.not(epochs.holds(INITIAL_MEMBERS))
  assert.not(epochs.isOpen, 'the Reconfigure that executed still counts')
  epochs.holds(without2)
  for (const earlier of [INITIAL_MEMBERS, without2]) assert.not(epochs.holds(earlier))
})

test('a replica that is behind enters a later epoch with the checkpoint of a peer, over several epochs at once', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 1)
  const later = applyChange(applyChange(without2, { kind: 'add', learner }), { kind: 'remove', id: 0 })
  assert.ok(epochs.holds(later))
  assert.equal([epochs.members, epochs.row, epochs.isOpen], [later, 0, true])
})

test('rows follow the positions in each epoch', () => {
  const without0 = after(INITIAL_MEMBERS, { kind: 'remove', id: 0 })
  const rows = [0, 1, 2].map((id) => {
    const epochs = new Epochs(INITIAL_MEMBERS, id)
    epochs.holds(without0)
    return epochs.row
  })
  assert.equal(rows, [-1, 0, 1])
})

test('another membership for the same epoch is a contradiction', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 0)
  epochs.executed(without2)
  throws(() => epochs.holds(with3), /same members everywhere/)
})

test('a removed replica stays until a quorum of the next epoch holds the checkpoint durably', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 2)
  const replaced = after(INITIAL_MEMBERS, { kind: 'replace', id: 2, learner })
  epochs.executed(replaced)
  for (const id of [0, 1, 3]) epochs.notePeerEpoch(id, 1)
  assert.not(epochs.mayLeave, 'it is still a member')
  epochs.holds(replaced)
  assert.equal([epochs.row, epochs.mayLeave, epochs.membersWithoutCheckpoint], [-1, false, [0, 1, 3]])
  epochs.notePeerEpoch(0, 1)
  epochs.notePeerEpoch(0, 1)
  assert.not(epochs.mayLeave, 'one member, heard twice')
  epochs.notePeerEpoch(2, 1)
  epochs.notePeerEpoch(9, 1)
  assert.not(epochs.mayLeave, 'itself, and a non-member')
  epochs.notePeerEpoch(1, 0)
  assert.not(epochs.mayLeave, 'a member that is still in the old epoch')
  epochs.notePeerEpoch(1, 5)
  assert.ok(epochs.mayLeave, 'a member of a later epoch holds even more')
  assert.equal(epochs.membersWithoutCheckpoint, [3])
})

test('a member never leaves, however many hold the checkpoint', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 0)
  epochs.holds(without2)
  epochs.notePeerEpoch(1, 1)
  assert.equal([epochs.membersWithoutCheckpoint, epochs.mayLeave], [[], false])
})

test('the holders of a checkpoint are counted separately in each epoch', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 2)
  epochs.holds(with3)
  for (const id of [0, 1, 3]) epochs.notePeerEpoch(id, 1)
  const removed = applyChange(with3, { kind: 'remove', id: 2 })
  epochs.holds(removed)
  assert.equal([epochs.mayLeave, epochs.membersWithoutCheckpoint], [false, [0, 1, 3]])
})

test('both members of a pair must hold the checkpoint before the third may leave', () => {
  const epochs = new Epochs(INITIAL_MEMBERS, 2)
  epochs.holds(without2)
  epochs.notePeerEpoch(0, 1)
  assert.not(epochs.mayLeave)
  epochs.notePeerEpoch(1, 1)
  assert.ok(epochs.mayLeave)
})

test('a restarted replica starts in the epoch of its durable checkpoint', () => {
  const epochs = new Epochs(membership(4, without2.members), 1)
  assert.equal([epochs.members.epoch, epochs.row], [4, 1])
})

test('the messages of a peer count only in the same epoch', () => {
  assert.equal(
    [3, 4, 5].map((epoch) => epochRelation(4, epoch)),
    ['past', 'present', 'future'],
  )
})

test.run()

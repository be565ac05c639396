import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  applyChange,
  hasQuorumUp,
  INCARNATION_BYTES,
  isSameMembership,
  type MemberInfo,
  type Membership,
  type MembershipChange,
  mayFollow,
  membership,
  rolledOver,
} from '../../../../src/core/protocol/membership.ts'
import { MAX_REPLICAS } from '../../../../src/core/protocol/quorums.ts'
import { members } from '../../../support/clusters/members.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { throws } from '../../../support/throws.ts'

const test = suite('membership changes')

function directory(of: number): Uint8Array {
  return new Uint8Array(INCARNATION_BYTES).fill(of)
}

/** The incarnation of an initial member. */
const initialIncarnation = ({ id }: MemberInfo) => directory(id + 1)

/** The epoch after bootstrap, with the same members. */
function later(count: number): Membership {
  const initialMembers = members(count).members.map((member) => ({
    ...member,
    incarnation: initialIncarnation(member),
  }))
  return membership(1, initialMembers)
}

function learner(of: number) {
  return { address: `learner-${of}:7100`, incarnation: directory(of) }
}

function ids({ members }: Membership): number[] {
  return members.map(({ id }) => id)
}

function refused(current: Membership, change: MembershipChange, why: RegExp): void {
  throws(() => applyChange(current, change, initialIncarnation), ['bad_change', why], String(why))
}

test('an added replica comes last, with an unused id', () => {
  const next = applyChange(later(3), { kind: 'add', learner: learner(50) })
  assert.equal([next.epoch, ids(next), next.nextId, next.quorums.replicas], [2, [0, 1, 2, 3], 4, 4])
  assert.equal(next.members[3], { id: 3, ...learner(50) })
})

test('the first change records the incarnations of the initial members', () => {
  const next = applyChange(members(3), { kind: 'add', learner: learner(50) }, initialIncarnation)
  assert.is(next.epoch, 1)
  assert.equal(
    next.members.map(({ incarnation }) => incarnation),
    [directory(1), directory(2), directory(3), directory(50)],
  )
  assert.ok(mayFollow(members(3), next))
})

test('after a removal the others move up in the rows and keep their ids', () => {
  const next = applyChange(later(3), { kind: 'remove', id: 1 })
  assert.equal([ids(next), next.nextId, next.quorums.replicas], [[0, 2], 3, 2])
})

test('the id of a removed member is not used again', () => {
  const two = applyChange(later(3), { kind: 'remove', id: 2 })
  const three = applyChange(two, { kind: 'add', learner: learner(50) })
  assert.equal([ids(three), three.nextId], [[0, 1, 3], 4])
})

test('a rollover keeps the members in their rows, and records their incarnations', () => {
  const initialMembers = members(3)
  const next = rolledOver(initialMembers, initialIncarnation)
  assert.equal([next.epoch, ids(next), next.nextId], [1, [0, 1, 2], 3])
  assert.ok(mayFollow(initialMembers, next))
  const again = rolledOver(next, ({ incarnation }) => incarnation as Uint8Array)
  assert.equal(again.members, next.members)
  assert.ok(mayFollow(next, again))
  assert.not.ok(mayFollow(initialMembers, again))
})

test('a replacement takes the row of the replaced member, in one step, even at the same address', () => {
  const next = applyChange(later(3), { kind: 'replace', id: 1, learner: learner(50) })
  assert.equal([ids(next), next.nextId, next.quorums.replicas], [[0, 3, 2], 4, 3])
  const address = later(3).members[1]!.address
  const sameMachine = applyChange(later(3), {
    kind: 'replace',
    id: 1,
    learner: { address, incarnation: directory(50) },
  })
  assert.equal(sameMachine.members[1], { id: 3, address, incarnation: directory(50) })
})

test('the last member cannot be removed', () => {
  refused(later(1), { kind: 'remove', id: 0 }, /last member/)
  assert.equal(ids(applyChange(later(1), { kind: 'replace', id: 0, learner: learner(50) })), [1])
})

test('a member that is not there can be neither removed nor replaced', () => {
  refused(later(3), { kind: 'remove', id: 3 }, /member 3 not found: the members are 0, 1, 2/)
  refused(later(3), { kind: 'replace', id: 7, learner: learner(50) }, /member 7 not found/)
  const without = applyChange(later(3), { kind: 'remove', id: 1 })
  refused(without, { kind: 'remove', id: 1 }, /the members are 0, 2/)
})

test('a member joins once', () => {
  const again = { address: 'elsewhere:7100', incarnation: directory(2) }
  refused(later(3), { kind: 'add', learner: again }, /already a member: replica 1/)
  refused(later(3), { kind: 'replace', id: 1, learner: again }, /already a member: replica 1/)
  refused(members(3), { kind: 'add', learner: again }, /already a member: replica 1/)
})

test('the address of a member that stays is taken', () => {
  const taken = { address: later(3).members[1]!.address, incarnation: directory(50) }
  refused(later(3), { kind: 'add', learner: taken }, /is in use by replica 1/)
  refused(later(3), { kind: 'replace', id: 0, learner: taken }, /is in use by replica 1/)
})

test('a full cluster refuses an addition, but allows a replacement', () => {
  refused(later(MAX_REPLICAS), { kind: 'add', learner: learner(50) }, /at most 16/)
  const next = applyChange(later(MAX_REPLICAS), { kind: 'replace', id: 15, learner: learner(50) })
  assert.is(next.quorums.replicas, MAX_REPLICAS)
})

test('the cluster stays read-only through other changes, until writes are enabled again', () => {
  const ended = applyChange(later(3), { kind: 'writes', isReadOnly: true })
  assert.equal([ended.epoch, ids(ended), ended.isReadOnly], [2, [0, 1, 2], true])
  assert.not(isSameMembership(ended, rolledOver(later(3), initialIncarnation)), 'an epoch of its own')
  const others = [
    rolledOver(ended, initialIncarnation),
    ...(
      [
        { kind: 'add', learner: learner(50) },
        { kind: 'remove', id: 1 },
      ] as const
    ).map((one) => applyChange(ended, one)),
    applyChange(ended, { kind: 'replace', id: 1, learner: learner(50) }),
  ]
  for (const other of others) assert.ok(other.isReadOnly && mayFollow(ended, other))
  const resumed = applyChange(ended, { kind: 'writes', isReadOnly: false })
  assert.ok(!resumed.isReadOnly && mayFollow(ended, resumed))
})

test('a change leaves the membership as it was', () => {
  const before = later(3)
  applyChange(before, { kind: 'remove', id: 1 })
  applyChange(before, { kind: 'add', learner: learner(50) })
  assert.ok(isSameMembership(before, later(3)))
})

test('every change may follow its membership, and no other one: from 1 member to 9 and back', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const epochs = [later(1)]
  const used = new Set(ids(epochs[0]!))
  for (let joined = 60; joined < 160; joined++) {
    const current = epochs.at(-1)!
    const { replicas } = current.quorums
    const grows = replicas === 1 || (replicas < 9 && random.chance(0.5))
    const id = random.pick(ids(current))
    const change: MembershipChange = grows
      ? { kind: 'add', learner: learner(joined) }
      : random.chance(0.3)
        ? { kind: 'replace', id, learner: learner(joined) }
        : { kind: 'remove', id }
    const next = applyChange(current, change)
    for (const [epoch, earlier] of epochs.entries()) {
      assert.is(mayFollow(earlier, next), epoch === epochs.length - 1, `EPAXOS_SEED=${seed}, joined ${joined}`)
    }
    for (const fresh of ids(next).filter((each) => !ids(current).includes(each))) {
      assert.not(used.has(fresh), `EPAXOS_SEED=${seed}: id ${fresh} was used before`)
      used.add(fresh)
    }
    epochs.push(next)
  }
})

test('of two concurrent changes, the second one no longer follows the membership', () => {
  const current = later(3)
  const first = applyChange(current, { kind: 'add', learner: learner(50) })
  const second = applyChange(current, { kind: 'remove', id: 1 })
  assert.ok(mayFollow(current, first) && mayFollow(current, second))
  assert.not(mayFollow(first, second))
  assert.not(mayFollow(second, first))
})

test('no member returns under an old id, with another directory, or under a new id', () => {
  const current = later(3)
  const [a, b, c] = current.members as [MemberInfo, MemberInfo, MemberInfo]
  const impossible: [string, readonly MemberInfo[], number][] = [
    ['another directory under its id', [a, b, { ...c, incarnation: directory(50) }], 3],
    ['a new replica with an id that was used', [a, b, { id: 2, ...learner(50) }], 3],
    ['a member under a second id', [a, b, { ...c, id: 3 }], 4],
  ]
  for (const [what, list, nextId] of impossible) {
    assert.not(mayFollow(current, membership(2, list, { nextId })), what)
  }
  const shrunk = applyChange(applyChange(current, { kind: 'remove', id: 2 }), { kind: 'add', learner: learner(50) })
  assert.equal(ids(shrunk), [0, 1, 3])
  assert.not(mayFollow(shrunk, membership(4, [...shrunk.members, c], { nextId: 4 })), 'the id of a removed member')
  assert.not(mayFollow(shrunk, membership(4, shrunk.members.slice(0, 2), { nextId: 3 })), 'a next id that falls')
  for (const epoch of [3, 5]) assert.not(mayFollow(shrunk, membership(epoch, shrunk.members)), `epoch ${epoch}`)
})

test('the new members have a quorum up, or not', () => {
  const next = applyChange(later(3), { kind: 'add', learner: learner(50) })
  const up = (...those: number[]) => hasQuorumUp(next, ({ id }) => those.includes(id))
  assert.equal([up(0, 1, 2), up(0, 1, 3), up(0, 3), up()], [true, true, false, false])
  const pair = applyChange(later(1), { kind: 'add', learner: learner(50) })
  assert.not(
    hasQuorumUp(pair, ({ id }) => id === 0),
    'two members need both',
  )
})

test.run()

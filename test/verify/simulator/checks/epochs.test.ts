import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Claim } from '../../../../src/consensus/transport/transport.ts'
import { initialMembership, type Membership, membership } from '../../../../src/core/protocol/membership.ts'
import { type AnyMessage, MessageType } from '../../../../src/core/protocol/messages.ts'
import { type DirectoryEpochs, Epochs } from './epochs.ts'

/** Returns 16 bytes derived from a name. */
function bytesOf(name: string): Uint8Array {
  return Uint8Array.from({ length: 16 }, (_, i) => name.charCodeAt(i % name.length) + i)
}

/** Every check can fail. */
const test = suite('what must hold over all epochs')

const ACCEPT_OK = { type: MessageType.acceptOk, epoch: 0, row: 0, slot: 1, ballot: 0 } satisfies AnyMessage
const HEARTBEAT = { type: MessageType.notYet, epoch: 0, percent: 0 } satisfies AnyMessage

class Case {
  readonly found: string[] = []
  readonly watch = new Epochs((what) => this.found.push(what))
  readonly directories: readonly DirectoryEpochs[] = [0, 1, 2].map((id) => directoryOf(id))

  constructor() {
    for (const directory of this.directories) this.watch.add(directory)
    this.watch.members('zero', initialMembership(['a:1', 'b:1', 'c:1']))
  }

  directory(id: number): DirectoryEpochs {
    return this.directories[id] as DirectoryEpochs
  }
}

function directoryOf(id: number): DirectoryEpochs {
  return { incarnation: bytesOf(`${id}`), initialMember: id, durableEpoch: 0, epoch: 0 }
}

function epochOf(epoch: number, ids: readonly number[]): Membership {
  const members = ids.map((id) => ({ id, address: `${'abc'[id]}:1`, incarnation: bytesOf(`${id}`) }))
  return membership(epoch, members, { nextId: 3 })
}

function finds(what: string, harmless: (one: Case) => void, wrong: (one: Case) => void): void {
  test(`finds ${what}`, () => {
    const one = new Case()
    harmless(one)
    assert.equal(one.found, [])
    wrong(one)
    assert.is(one.found.length, 1, one.found.join())
  })
}

finds(
  'two lists of members for one epoch',
  ({ watch }) => {
    watch.members('zero', epochOf(1, [0, 1]))
    watch.members('one', epochOf(1, [0, 1]))
    watch.members('one', epochOf(2, [0]))
  },
  ({ watch }) => watch.members('two', epochOf(1, [0, 2])),
)

finds(
  'a vote in a closed epoch',
  (one) => {
    one.watch.sent('zero', one.directory(0), 0, 0, [ACCEPT_OK])
    one.directory(0).durableEpoch = 1
    one.watch.sent('zero', one.directory(0), 0, 1, [ACCEPT_OK])
    one.watch.sent('zero', one.directory(0), 0, 0, [HEARTBEAT])
  },
  (one) => one.watch.sent('zero', one.directory(0), 0, 0, [HEARTBEAT, ACCEPT_OK]),
)

finds(
  'a vote in an epoch that is not durable yet',
  () => {},
  (one) => one.watch.sent('zero', one.directory(0), 0, 1, [ACCEPT_OK]),
)

finds(
  'a vote of a non-member',
  (one) => one.watch.members('zero', epochOf(1, [0, 1])),
  (one) => {
    one.directory(2).durableEpoch = 1
    one.watch.sent('two', one.directory(2), 2, 1, [ACCEPT_OK])
  },
)

finds(
  'two states at the end of an epoch',
  ({ watch }) => {
    watch.closed('zero', 0, 'x')
    watch.closed('one', 0, 'x')
    watch.closed('one', 1, 'y')
  },
  ({ watch }) => watch.closed('two', 0, 'y'),
)

finds(
  'a change in a read-only epoch',
  ({ watch }) => {
    watch.members('zero', membership(1, epochOf(1, [0, 1]).members, { isReadOnly: true }))
    watch.closed('zero', 0, 'x-1')
    watch.closed('zero', 1, 'x-2')
  },
  ({ watch }) => {
    watch.members('zero', membership(2, epochOf(2, [0, 1]).members, { isReadOnly: true }))
    watch.closed('zero', 2, 'y-2')
  },
)

finds(
  'a replica that goes back',
  (one) => {
    one.watch.isIn('zero', one.directory(0), 1)
    one.watch.isIn('zero', one.directory(0), 3)
    one.watch.isIn('zero', one.directory(0), 3)
  },
  (one) => one.watch.isIn('zero', one.directory(0), 2),
)

finds(
  'a replica that leaves before a quorum has a checkpoint',
  (one) => {
    one.watch.members('zero', epochOf(1, [0, 1]))
    for (const id of [0, 1]) one.directory(id).durableEpoch = 1
    one.watch.left('two', one.directory(2))
  },
  (one) => {
    one.directory(1).durableEpoch = 0
    one.watch.left('two', one.directory(2))
  },
)

finds(
  'a replica that leaves and is still a member',
  (one) => one.watch.members('zero', epochOf(1, [0, 1, 2])),
  (one) => {
    for (const id of [0, 1]) one.directory(id).durableEpoch = 1
    one.watch.left('two', one.directory(2))
  },
)

function claim(id: number, incarnation: string, number: number, nonce: string): Claim {
  const start = { number, nonce: bytesOf(nonce) }
  return { id, incarnation: bytesOf(incarnation), start } as Claim
}

finds(
  'a copy that is admitted by a replica that has met a later start',
  ({ watch }) => {
    watch.foreignReplica(bytesOf('copy'))
    watch.admits('zero', 0, claim(1, '1', 2, 'one'))
    watch.admits('two', 0, claim(1, '1', 2, 'copy'))
    watch.admits('zero', 0, claim(1, '1', 3, 'copy'))
  },
  ({ watch }) => watch.admits('zero', 0, claim(1, '1', 2, 'copy')),
)

finds(
  'another directory that is admitted',
  ({ watch }) => watch.foreignReplica(bytesOf('foreign')),
  ({ watch }) => watch.admits('zero', 0, claim(1, 'another', 1, 'foreign')),
)

finds(
  'a change that was reported and is not there',
  ({ watch }) => {
    watch.members('zero', epochOf(1, [0, 1]))
    watch.changed('zero', 0, { kind: 'remove', id: 2 })
    watch.changed('zero', 0, { kind: 'add', address: 'b:1' })
  },
  ({ watch }) => watch.changed('zero', 0, { kind: 'replace', id: 1, address: 'b:1' }),
)

test.run()

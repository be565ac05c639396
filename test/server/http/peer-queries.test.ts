import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { BroadcastListener, Instances } from '../../../src/consensus/node/base/requests.ts'
import type { InstanceReport } from '../../../src/consensus/trace/events.ts'
import { readPage, shownStatus } from '../../../src/server/http/diagnostics.ts'
import { historiesOf, PeerQueries } from '../../../src/server/http/peer-queries.ts'
import { FakeRequests, fakeMember } from '../../support/clusters/fake-requests.ts'

const test = suite('peer queries between client ports')

/** A replica whose broadcasts reach the others immediately. */
class Linked extends FakeRequests {
  readonly others: Linked[] = []
  readonly #listeners = new Set<BroadcastListener>()

  override broadcast(notice?: Uint8Array): boolean {
    for (const other of this.others)
      for (const received of other.#listeners) received(this.id as number, notice as Uint8Array, 0)
    return true
  }

  override onBroadcast(listener?: BroadcastListener): () => void {
    this.#listeners.add(listener as BroadcastListener)
    return () => {}
  }
}

/** Three members: the first one queries, and the others respond with the result of `response`. */
function asking(response: (id: number) => unknown): { readonly own: Linked; readonly peers: PeerQueries } {
  const all = [0, 1, 2].map((id) => new Linked(id))
  for (const one of all) one.others.push(...all.filter((other) => other !== one))
  const [peers] = all.map((one) => {
    const questions = new PeerQueries(one, () => response(one.id as number))
    questions.start()
    return questions
  })
  return { own: all[0] as Linked, peers: peers as PeerQueries }
}

test('a member whose handler throws responds with null, and keeps running', async () => {
  const { peers } = asking((id) => {
    if (id === 2) throw new RangeError('no such row')
    return 'fine'
  })
  for (let i = 0; i < 2; i++) {
    const { responses, silent } = await peers.ask('?')
    assert.equal(
      [[...responses], silent],
      [
        [
          [1, 'fine'],
          [2, null],
        ],
        [],
      ],
    )
  }
})

test('during a membership change the old epoch is reported, and members in the new epoch count as silent', async () => {
  const account = (row: number): InstanceReport => ({ replica: row, state: 'unknown', events: [], waitsFor: '' })
  const { own, peers } = asking((id) => {
    // One member remains, so the queried row no longer exists.
    own.enter(1, [fakeMember(0)])
    return id === 1 ? account(1) : null
  })
  const present: Instances = {
    ...own.instances,
    account(row) {
      if (row >= own.present.length) throw new RangeError(`no row ${row}`)
      return account(0)
    },
  }
  Object.assign(own, { instances: present })
  const { epoch, members, instances, silent } = await historiesOf(own, peers, { row: 2, slot: 1 })
  assert.equal([epoch, members, silent], [0, [0, 1, 2], [2]])
  assert.equal(
    instances.map(({ accounts }) => accounts.map(({ replica }) => replica)),
    [[0, 1]],
  )
})

test('the state of the cluster is shown without a hash of the state', () => {
  const replica = new FakeRequests(0)
  replica.status = () => {
    throw new Error('this may read the whole state')
  }
  assert.is(shownStatus(replica).epoch, 0)
  assert.not('stateHash' in shownStatus(replica))
})

test('an unreadable page counts as missing', () => {
  // A directory: to read it fails, but not with ENOENT.
  assert.is(readPage([new URL('.', import.meta.url)]), null)
})

test.run()

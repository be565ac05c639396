import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { GroupReader } from '../../src/consensus/execution/group-reader.ts'
import { GroupKind } from '../../src/consensus/execution/groups.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { connect, jsonMachine, type Tx, type View } from '../../src/index.ts'
import { testCluster } from '../../src/testing/index.ts'
import { rejects } from '../support/throws.ts'

const test = suite('the first call of a JSON command, while writes are refused')

const keys = (key: string) => [key]
const machine = () =>
  jsonMachine({
    add: { keys, update: (tx: Tx, key: string) => tx.put(key, ((tx.get(key) as number) ?? 0) + 1) },
    count: { keys, view: (tx: View, key: string) => tx.get(key) },
    fail: {
      keys,
      view(_: View, key: string) {
        throw new Error(`no ${key}`)
      },
    },
  })

const open = () => testCluster({ machine })
type Cluster = Awaited<ReturnType<typeof open>>

async function setReadOnly(cluster: Cluster, isReadOnly: boolean): Promise<void> {
  const changed = requestsOf(cluster.replica(0)).change({ kind: 'writes', isReadOnly }, false)
  await Promise.all([changed, cluster.advance(2000)])
}

test('in a read-only cluster, a view works for a new client, and an update is refused', async () => {
  await using cluster = await open()
  await cluster.replica(0).call('add', 'n')
  await using known = await connect(cluster.replica(1))
  await known.put('opens', 'the session')
  await setReadOnly(cluster, true)
  for (const session of [true, false, 'named']) {
    await using db = await connect(cluster.replica(2), { session })
    await rejects(db.call('fail', 'n'), /no n/)
    assert.equal([await db.call('count', 'n'), await db.call('count', 'n')], [1, 1])
    await rejects(db.call('add', 'n'), 'read_only')
  }
  // The view shares its group with a write.
  const [, count] = await Promise.all([rejects(known.call('add', 'n'), 'read_only'), known.call('count', 'n')])
  assert.is(count, 1)
  await setReadOnly(cluster, false)
  await known.call('add', 'n')
  assert.is(await known.call('count', 'n'), 2)
})

for (const code of ['read_only', 'disk_full'] as const) {
  test(`if only the session is refused with ${code}, a view works, and no update runs without a session`, async () => {
    await using cluster = await open()
    await cluster.replica(0).call('add', 'n')
    const requests = requestsOf(cluster.replica(1))
    const submit = requests.submit.bind(requests)
    requests.submit = (group, respond, requester) => {
      const reader = new GroupReader()
      reader.open(group, 0)
      if (reader.kind === GroupKind.open) respond({ outcome: 'refused', code, message: '' })
      else submit(group, respond, requester)
    }
    await using db = await connect(cluster.replica(1))
    await rejects(db.call('add', 'n'), code)
    assert.is(await db.call('count', 'n'), 1)
  })
}

test.run()

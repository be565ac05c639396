import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, type CommandError, connect } from '../../src/client/index.ts'
import { Replica as ConsensusReplica } from '../../src/consensus/index.ts'
import { jsonMachine, KeyValueStore, putCommand, Replica } from '../../src/index.ts'
import { Replicas, type ReplicasOptions } from '../support/clusters/replicas.ts'
import { freePorts } from '../support/ports.ts'
import { addUser } from '../support/store/users.ts'
import { rejects } from '../support/throws.ts'
import { until } from '../support/until.ts'

const test = suite('the client of a replica in the same process')

async function withReplicas(run: (replicas: Replicas) => Promise<void>, options: ReplicasOptions = {}): Promise<void> {
  const replicas = await Replicas.open(options)
  try {
    await run(replicas)
  } finally {
    await replicas.close()
  }
}

async function removeLast(replicas: Replicas): Promise<void> {
  const replica = replicas.replica(1)
  await until(() => replica.members().members.every(({ up }) => up), 'all links')
  await replica.change({ kind: 'remove', id: 2 }, false)
}

const failureOf = ({ code, outcome }: CommandError) => `${code} ${outcome}`

test('it has keys, collections, watches, locks and elections, shared with remote clients', async () => {
  await withReplicas(async (replicas) => {
    const [db, remote] = await Promise.all([connect(replicas.replica(0)), connect(replicas.url(1))])
    assert.is(db.clusterId, remote.clusterId)
    const changes = db.watch('user/', { present: true })[Symbol.asyncIterator]()
    assert.is((await changes.next()).value?.type, 'current')
    await remote.put('user/7', 'Ada')
    assert.is((await changes.next()).value?.value, 'Ada')
    assert.equal((await db.keys('user/')).keys, ['user/7'])
    assert.equal(await Promise.all(['a', 'b', 'c'].map((job) => db.list('jobs').push(job))), [1, 2, 3])
    await db.lock('reports')
    await rejects(remote.lock('reports', { waitMs: 0 }), 'held')
    await db.elect('scheduler', { value: 'here' })
    assert.equal((await remote.leaders('scheduler').next()).value, { term: 1, value: 'here' })
    await db.close()
    assert.is((await remote.lock('reports', { waitMs: 0 })).token, 2)
    assert.is(await replicas.replica(0).get('user/7'), 'Ada', 'the replica outlives its client')
    await remote.close()
  })
})

test('it waits for the replica to be ready, and has the types of its machine', async () => {
  const add = {
    keys: (key: string, _by: number) => [key],
    run: ([count = 0]: [number?], _key: string, by: number) => ({ values: [count + by], result: count + by }),
  }
  const machine = jsonMachine({ add })
  const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const open = (id: number) => Replica.open({ id, peers, machine, durability: 'memory' })
  const first = await open(0)
  const connecting = connect(first)
  const others = await Promise.all([open(1), open(2)])
  try {
    const db = await connecting
    const sum: number = await db.call('add', 'n', 2)
    assert.is(sum, 2)
    // @ts-expect-error: the machine has no such command.
    await rejects(db.call('subtract', 'n', 2), 'bad_command')
  } finally {
    await Promise.all([first, ...others].map((replica) => replica.close()))
  }
})

test('it rejects options for the network, other objects, and a replica that closes first', async () => {
  await withReplicas(
    async (replicas) => {
      const replica = replicas.replica(0)
      for (const name of ['secret', 'user', 'password', 'tls', 'learn', 'silenceMs', 'openTimeoutMs']) {
        await rejects(connect(replica, { [name]: 1 }), ['configuration', new RegExp(name)])
      }
      await rejects(connect({} as never), 'configuration')
      await rejects(connect(Object.create(ConsensusReplica.prototype)), ['configuration', /epaxos\/consensus/])
      const waiting = rejects(connect(replica), 'closed')
      await replica.close()
      await waiting
      await rejects(connect(replica), 'closed')
    },
    { open: [0] },
  )
})

test('it needs no credentials, and a caller may reuse its buffers', async () => {
  await withReplicas(
    async (replicas) => {
      await addUser(replicas.replica(0), 'ada', 'a long password', 'admin')
      await rejects(connect(replicas.url(0)), 'unauthorized')
      await rejects(connect(replicas.replica(0), { clusterId: '0'.repeat(32) }), 'foreign_cluster')
      const db = await connect(replicas.replica(0))
      const [value, command] = [Buffer.from('one'), putCommand('b', 'two')]
      const writes = [db.put('a', value), db.execute(command)]
      for (const buffer of [value, command]) buffer.fill(0)
      await Promise.all(writes)
      const read = await db.getBytes('a', { consistency: 'stale' })
      read?.fill(0)
      assert.equal([await db.get('a'), await db.get('b')], ['one', 'two'])
    },
    { secret: 'open sesame' },
  )
})

test('its writes are applied once and in order across membership changes', async () => {
  await withReplicas(
    async (replicas) => {
      const db = await connect(replicas.replica(0), { requestTimeoutMs: 60_000 })
      const counts: Promise<number | string>[] = []
      const load = setInterval(() => counts.push(db.increment('n').catch(failureOf)), 2)
      try {
        await until(() => counts.length > 10, 'some writes')
        await removeLast(replicas)
      } finally {
        clearInterval(load)
      }
      assert.equal(
        await Promise.all(counts),
        counts.map((_, at) => at + 1),
      )
    },
    { durability: 'fsync' },
  )
})

/** Fails unless all that is pending on the client ends when `stop` stops its replica, and later calls are refused. */
async function assertEnds(db: Client, other: Client, stop: () => Promise<unknown>): Promise<void> {
  const lock = await db.lock('mine', { ttlMs: 600_000 })
  await other.lock('theirs', { ttlMs: 600_000 })
  const waiting = db.lock('theirs').catch(failureOf)
  await until(async () => (await db.get('locks/theirs/last')) !== null, 'the waiter')
  const watch = db.watch('none/')
  await watch.ready
  const watching = watch[Symbol.asyncIterator]().next()
  await stop()
  assert.equal([await waiting, (await watching).done, lock.held], ['closed refused', true, false])
  assert.ok(lock.signal.aborted)
  assert.is(await db.put('k', 'v').catch(failureOf), 'closed refused')
  await Promise.all([db.close(), other.close()])
}

test('it is closed with its replica: a write in flight completes, and one that was not sent is refused', async () => {
  await withReplicas(async (replicas) => {
    const replica = replicas.replica(0)
    const db = await connect(replica, { requestTimeoutMs: 600_000 })
    await assertEnds(db, await connect(replicas.replica(1)), async () => {
      const sent = db.increment('n')
      // The first turn sends the write, and the replica proposes it in the second.
      for (let turn = 0; turn < 2; turn++) await new Promise(setImmediate)
      const unsent = db.increment('n').catch(failureOf)
      await replica.close()
      assert.equal([await sent, await unsent, await replicas.replica(1).get('n')], [1, 'closed refused', '1'])
    })
  })
})

test('it is closed when its replica stops after its removal', async () => {
  await withReplicas(
    async (replicas) => {
      const [db, other] = await Promise.all([connect(replicas.replica(2)), connect(replicas.replica(1))])
      await assertEnds(db, other, () => removeLast(replicas))
    },
    { durability: 'fsync' },
  )
})

test('it is closed when its replica fails, and the outcome of the write in flight is unknown', async () => {
  const machines: KeyValueStore[] = []
  const machine = () => machines[machines.push(new KeyValueStore()) - 1] as KeyValueStore
  await withReplicas(
    async (replicas) => {
      const db = await connect(replicas.replica(0), { requestTimeoutMs: 600_000 })
      await assertEnds(db, await connect(replicas.replica(1)), async () => {
        const store = machines[0] as KeyValueStore
        const apply = store.apply.bind(store)
        // Only the write throws: a read of the waiter that threw would be refused, and end the waiter too early.
        store.apply = (bytes, start, end, result) => {
          assert.not.ok(Buffer.from(bytes.subarray(start, end)).includes('poison'), 'a broken machine')
          apply(bytes, start, end, result)
        }
        assert.is(await db.put('k', 'poison').catch(failureOf), 'closed unknown')
      })
    },
    { machine },
  )
})

test.run()

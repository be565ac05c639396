import { Readable } from 'node:stream'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Change, connect, type Watch } from '../../src/client/index.ts'
import { isWatch } from '../../src/consensus/execution/watch.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { freePorts } from '../support/ports.ts'
import { rejects } from '../support/throws.ts'
import { timeoutFor } from '../support/time-limits.ts'
import { until } from '../support/until.ts'

const test = suite('watching')

const describe = ({ type, key, value }: Change) => `${type} ${key} ${value}`.trim()

async function take(watch: Watch, count: number): Promise<string[]> {
  const taken: string[] = []
  for await (const change of watch) if (taken.push(describe(change)) === count) break
  return taken
}

test('a watch yields changes, in the library as well, preceded by the existing keys on request', async () => {
  const replicas = await Replicas.open()
  const db = await connect(replicas.urls)
  await db.put('k/1', 'one')
  const watch = db.watch('k/', { present: true })
  const batches = watch.batches()
  assert.equal((await batches.next()).value?.changes.map(describe), ['put k/1 one'])
  const listed = await batches.next()
  assert.equal(listed.value?.changes.map(describe), ['current'])
  const seen = take(db.watch('k/', { token: listed.value?.token as string }), 2)
  await db.put('k/1', 'two')
  await db.delete('k/1')
  assert.equal(await seen, ['put k/1 two', 'delete k/1'])
  // This replica has executed all of that, too.
  assert.is(await replicas.replica(1).get('k/1'), null)
  const own = replicas.replica(1).watch('k/')
  const next = take(own, 1)
  await until(() => own.token !== '', 'the first response')
  await db.put('k/2', 'x')
  assert.equal(await next, ['put k/2 x'])
  await rejects(take(db.watch('k/', { token: 'nonsense' }), 1), 'malformed')
  const open = take(db.watch(), 1)
  await db.close()
  assert.equal(await open, [], 'closing the client ends its watches')
  await replicas.close()
})

test('a stream that is made of a watch ends when it is destroyed, not at the next change', async () => {
  const replicas = await Replicas.open({ count: 1 })
  const db = await connect(replicas.urls)
  // A stream cannot carry null, which means that there is no leader.
  await db.elect('job')
  const watches = [() => db.watch('k/'), () => replicas.replica(0).watch('k/'), () => db.leaders('job')]
  for (const watch of watches) {
    for (const error of [undefined, new Error('the reader is gone')]) {
      const stream = Readable.from(watch())
      stream.on('error', () => {}).resume()
      // By then the watch waits for a change.
      await pause(50)
      stream.destroy(error)
      await until(() => stream.closed, 'the end of the stream', timeoutFor(10_000))
    }
  }
  await db.close()
  await replicas.close()
})

test('a waiter acquires the lock even if its replica is at the watch limit', async () => {
  const replicas = await Replicas.open()
  const full = replicas.replica(0)
  const read = requestsOf(full).read.bind(requestsOf(full))
  requestsOf(full).read = (group, consistency, respond, min) => {
    if (!isWatch(group)) return read(group, consistency, respond, min)
    respond({ outcome: 'refused', code: 'busy', message: 'too many concurrent watches' })
  }
  const [holder, other] = await Promise.all([connect(replicas.url(1)), connect(replicas.urls)])
  const held = await holder.lock('job')
  const next = other.lock('job', { waitMs: timeoutFor(8000) })
  await pause(500)
  await held.release()
  await (await next).release()
  await Promise.all([holder.close(), other.close()])
  await replicas.close()
})

test('after a restore a watch reports that the cluster has changed, and then yields all keys', async () => {
  const [port] = (await freePorts(1)) as [number]
  const first = await Replicas.open({ count: 1, clientPorts: [port] })
  const db = await connect(first.urls)
  const watch = db.watch('k')
  const ending = take(watch, 1).catch((error) => error.code)
  await until(() => watch.token !== '', 'the first response')
  await first.close()
  const restored = await Replicas.open({ count: 1, clientPorts: [port] })
  assert.is(await ending, 'foreign_cluster')
  await db.close()
  const again = await connect(restored.urls)
  await again.put('k', '1')
  assert.equal(await take(again.watch('k', { token: watch.token }), 3), ['compacted', 'put k 1', 'current'])
  await again.close()
  await restored.close()
})

test('a watch resumes on a replica that was restarted before the changes, and misses none', async () => {
  const replicas = await Replicas.open({ durability: 'fsync' })
  const at = (id: number) => connect(replicas.url(id), { learn: false })
  const [first, writer] = await Promise.all([at(0), at(2)])
  await writer.put('a', '1')
  // From then on this replica has it, too.
  await first.get('a')
  const watch = first.watch('a')
  const seen = take(watch, 1)
  await until(() => watch.token !== '', 'the first response')
  await replicas.stop(1)
  await replicas.start(1)
  await replicas.ready()
  const { token } = watch
  for (const value of ['2', '3', '4']) await writer.put('a', value)
  assert.equal(await seen, ['put a 2'])
  const second = await at(1)
  assert.equal(await take(second.watch('a', { token }), 3), ['put a 2', 'put a 3', 'put a 4'])
  await Promise.all([first, second, writer].map((client) => client.close()))
  await replicas.close()
})

test('a watch lists the longest keys, and resumes among them on another replica', async () => {
  const replicas = await Replicas.open()
  const db = await connect(replicas.urls)
  // With these values, each response ends after one key.
  const keys = [1024, 1025, 1026, 1027, 8191, 8192].map((length) => new Uint8Array(length).fill(0xfb))
  await Promise.all(keys.map((key) => db.put(key, new Uint8Array(256 << 10))))
  const lengths: number[] = []
  for (let [token, id] = ['present', 0]; lengths.at(-1) !== 0; id++) {
    const replica = replicas.replica(id % 3)
    await replica.get('barrier')
    for await (const batch of replica.watch('', { token }).batches()) {
      for (const { keyBytes } of batch.changes) if (!lengths.includes(keyBytes.length)) lengths.push(keyBytes.length)
      token = batch.token
      break
    }
  }
  assert.equal(lengths.sort(), [0, ...keys.map(({ length }) => length)])
  await db.close()
  await replicas.close()
})

test.run()

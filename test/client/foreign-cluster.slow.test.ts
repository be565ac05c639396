import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, type CommandError, Connection, connect } from '../../src/client/index.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { serveClients } from '../../src/server/http/server.ts'
import { FakeRequests } from '../support/clusters/fake-requests.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { freePorts } from '../support/ports.ts'
import { addUser } from '../support/store/users.ts'
import { TcpProxy } from '../support/tcp-proxy.ts'
import { until, untilDone } from '../support/until.ts'

const test = suite('Client and the wrong cluster')

/** Two clusters of one replica each: A advertises an address at which, on the client's side, B runs. */
let a: Replicas
let b: Replicas

test.before(async () => {
  b = await Replicas.open({ count: 1 })
  a = await Replicas.open({ count: 1, advertise: [b.url(0)] })
})
test.after(async () => {
  await a.close()
  await b.close()
})

async function rejection(call: Promise<unknown>): Promise<CommandError> {
  try {
    await call
  } catch (error) {
    return error as CommandError
  }
  throw new Error('it did not reject')
}

/** Counts what cluster B has executed. */
function doneByB(): number {
  return b.replica(0).status().counts.commands
}

/** Puts until the connection is known to be gone: none of the puts may reach B. */
async function putsAfterTheCut(client: Client): Promise<CommandError[]> {
  const errors: CommandError[] = []
  for (let i = 0; i < 3; i++) errors.push(await rejection(client.put(`k${i}`, 'for A')))
  return errors
}

test('a client never follows a learned address into another cluster', async () => {
  const before = doneByB()
  const proxy = await TcpProxy.open(a.port(0))
  const client = await connect(`http://127.0.0.1:${proxy.port}`, { requestTimeoutMs: 1000 })
  await untilDone(() => client.put('k', 'v'))
  await proxy.close()
  const errors = await putsAfterTheCut(client)
  for (const { code } of errors) assert.match(code, /^(timeout|foreign_cluster)$/)
  assert.is(errors.at(-1)?.outcome, 'refused')
  assert.is(doneByB(), before)
  await client.close()
})

test('where all given addresses lead to another cluster, calls fail at once, as refused', async () => {
  const before = doneByB()
  const first = await Replicas.open({ count: 1 })
  const { port: firstPort } = first.served[0]!.server
  const client = await connect([`http://127.0.0.1:${firstPort}`, b.url(0)], { learn: false })
  await client.put('k', 'v')
  await first.close()
  const other = await Replicas.open({ count: 1, clientPorts: [firstPort] })
  const error = await rejection(client.put('k', 'w'))
  assert.equal([error.code, error.outcome], ['foreign_cluster', 'refused'])
  assert.is(other.replica(0).status().counts.commands, 0)
  assert.is(doneByB(), before)
  await client.close()
  await other.close()
})

test('after a restore, all that waits fails, although one of the URLs stays dead', async () => {
  const [port, dead] = (await freePorts(2)) as [number, number]
  const first = await Replicas.open({ count: 1, clientPorts: [port] })
  await using client = await connect([first.url(0), `http://127.0.0.1:${dead}`], { requestTimeoutMs: 1000 })
  const [watch, leaders] = [client.watch('k'), client.leaders('job')]
  await Promise.all([watch.ready, leaders.next()])
  const waits = [watch, client.feed('events').follow(), leaders].map((all) => rejection(Array.fromAsync<unknown>(all)))
  await first.close()
  const restored = await Replicas.open({ count: 1, clientPorts: [port] })
  for (const { code } of await Promise.all(waits)) assert.is(code, 'foreign_cluster')
  await until(async () => (await rejection(client.put('k', 'v'))).code === 'foreign_cluster', 'a refused write')
  assert.is(restored.replica(0).status().counts.commands, 0)
  await restored.close()
})

test('a watch also fails if the restored cluster does not accept its credentials', async () => {
  for (const credentials of [{}, { secret: 'the old secret' }, { user: 'ann', password: 'correct horse' }]) {
    const first = await Replicas.open({
      count: 1,
      ...(Object.keys(credentials).length > 0 && { secret: 'the old secret' }),
    })
    if ('user' in credentials) await addUser(first.replica(0), 'ann', 'correct horse', 'read:k')
    const clientPorts = [first.port(0)]
    await using client = await connect(first.url(0), credentials)
    const watch = client.watch('k', { signal: AbortSignal.timeout(20_000) })
    await watch.ready
    const failure = rejection(Array.fromAsync(watch))
    await first.close()
    const restored = await Replicas.open({ count: 1, clientPorts, secret: 'the new secret' })
    const { code } = await failure.finally(() => restored.close())
    assert.is(code, 'foreign_cluster')
  }
})

test('a watch uses the URLs that its client has learned, and fails if they lead to a restored cluster', async () => {
  const first = await Replicas.open()
  await until(() => requestsOf(first.replica(0)).clientUrls.every((url) => url !== ''), 'addresses learned')
  await using client = await connect(first.url(0), { requestTimeoutMs: 1000 })
  await first.stop(0)
  await untilDone(() => client.put('k', 'v'))
  const changes = client.watch('k')[Symbol.asyncIterator]()
  await untilDone(() => client.put('k', 'w'))
  assert.ok((await changes.next()).value)
  await changes.return?.()
  await first.close()
  const restored = await Replicas.open({ count: 1, clientPorts: [first.port(1)] })
  assert.is((await rejection(Array.fromAsync(client.watch('k')))).code, 'foreign_cluster')
  await restored.close()
})

test('a watch outlasts an outage of any length if no other cluster appears, and a short one if one does', async () => {
  for (const [others, requestTimeoutMs] of [[[], 100] as const, [b.urls, 120_000] as const]) {
    const own = await Replicas.open({ count: 1, durability: 'fsync' })
    await using client = await connect([own.url(0), ...others], { requestTimeoutMs })
    const watch = client.watch('k')
    await watch.ready
    const next = watch[Symbol.asyncIterator]().next()
    await own.stop(0)
    const read = client.withSignal(AbortSignal.timeout(500))
    for (let i = 0; i < 3; i++) assert.match((await rejection(read.get('k'))).code, /^(timeout|aborted)$/)
    await own.start(0)
    await own.ready()
    await own.replica(0).put('k', 'v')
    assert.ok((await next).value)
    await client.close()
    await own.close()
  }
})

test('a client that knows its cluster meets no other one, and the replica refuses as well', async () => {
  const first = await connect(a.url(0), { learn: false })
  const { clusterId } = first
  await first.close()
  const error = await rejection(connect(b.url(0), { clusterId }))
  assert.is(error.code, 'foreign_cluster')
  assert.is((await rejection(Connection.open(b.url(0), { clusterId }))).code, 'foreign_cluster')
  const known = await connect([b.url(0), a.url(0)], { clusterId, learn: false })
  await known.put('mine', 'v')
  assert.is(await known.get('mine'), 'v')
  await known.close()
})

test('a replica that does not know the id of its cluster yet tells a client its own reason', async () => {
  const replica = Object.assign(new FakeRequests(0), { clusterId: null })
  await using server = await serveClients(replica, { host: '127.0.0.1', port: 0 })
  for (const kind of ['replaying', 'failed', 'closed', 'needs checkpoint'] as const) {
    replica.notReady = { kind, text: `the reason is ${kind}` }
    const { code, message } = await rejection(Connection.open(`http://127.0.0.1:${server.port}`))
    assert.equal([code, message.includes(replica.notReady.text)], ['not_ready', true], message)
  }
})

test('a cluster that is not bootstrapped has no id yet, so no request is sent to it', async () => {
  const replicas = await Replicas.open({ open: [0] })
  const refusal = await rejection(connect(replicas.url(0)))
  assert.is(refusal.code, 'not_ready')
  assert.match(refusal.message, /bootstrap: waiting for .* the first start needs all members/)
  await Promise.all([replicas.start(1), replicas.start(2)])
  await replicas.ready()
  const client = await connect(replicas.url(0))
  await client.put('k', 'v')
  assert.ok(client.clusterId.length >= 32)
  await client.close()
  await replicas.close()
})

test('a client with discovery disabled uses only the given addresses', async () => {
  const replicas = await Replicas.open()
  await until(() => requestsOf(replicas.replica(2)).clientUrls.every((url) => url !== ''), 'addresses learned')
  const client = await connect(replicas.url(2), { learn: false, requestTimeoutMs: 500 })
  await untilDone(() => client.put('k', 'v'))
  await replicas.stop(2)
  assert.is((await rejection(client.get('k'))).code, 'timeout')
  await client.close()
  await replicas.close()
})

test.run()

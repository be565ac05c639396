import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WebSocketServer } from 'ws'
import { Connection, connect } from '../../src/client/index.ts'
import { encodeChallenge, encodeWelcome } from '../../src/consensus/codec/client.ts'
import { CLIENT_VERSION, NONCE_BYTES } from '../../src/consensus/codec/limits.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import type { EpaxosError } from '../../src/core/base/errors.ts'
import { frame } from '../../src/core/codec/frame.ts'
import { Replica } from '../../src/embedded/replica.ts'
import { type ClientServer, serveClients } from '../../src/server/http/server.ts'
import { KeyValueMachine } from '../../src/store/key-value/machine.ts'
import { type FakeMember, FakeRequests, fakeMember } from '../support/clusters/fake-requests.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { freePorts } from '../support/ports.ts'
import { HANG_MS, until } from '../support/until.ts'

const test = suite('a client and changes of the members')

/** A fake replica and its client port. */
class Endpoint {
  readonly fake: FakeRequests
  readonly #server: ClientServer

  static async open(id: number): Promise<Endpoint> {
    const fake = new FakeRequests(id)
    return new Endpoint(fake, await serveClients(fake, { host: '127.0.0.1', port: 0 }))
  }

  private constructor(fake: FakeRequests, server: ClientServer) {
    this.fake = fake
    this.#server = server
  }

  get url(): string {
    return `http://127.0.0.1:${this.#server.port}`
  }

  get member(): FakeMember {
    return fakeMember(this.fake.id as number, this.url)
  }

  /** Resolves when a client has a connection, or is about to get it. */
  async linked(): Promise<void> {
    const deadline = performance.now() + HANG_MS
    while (!/^epaxos_client_websockets 1$/m.test(await (await fetch(`${this.url}/metrics`)).text())) {
      if (performance.now() > deadline) throw new Error(`no client comes to ${this.url}`)
      await pause(5)
    }
  }

  close(): Promise<void> {
    return this.#server.close()
  }
}

async function rejection(call: Promise<unknown>): Promise<EpaxosError> {
  try {
    await call
  } catch (error) {
    return error as EpaxosError
  }
  throw new Error('it did not reject')
}

let endpoints: Endpoint[]
let a: Endpoint
let b: Endpoint
let c: Endpoint

test.before.each(async () => {
  endpoints = await Promise.all([0, 1, 2].map((id) => Endpoint.open(id)))
  ;[a, b, c] = endpoints as [Endpoint, Endpoint, Endpoint]
})
test.after.each(async () => {
  await Promise.all(endpoints.map((endpoint) => endpoint.close()))
})

test('the client discovers the URL of a new member over its connection, and drops that of a removed one', async () => {
  a.fake.enter(0, [a.member, b.member])
  const client = await connect(a.url, { session: false })
  await client.put('k', 'v')
  a.fake.enter(1, [a.member, c.member])
  await client.put('k', 'v')
  await a.close()
  // A read is asked again elsewhere.
  await client.execute(new Uint8Array(0), { reads: true })
  assert.equal([a.fake.done, b.fake.done, c.fake.done], [2, 0, 1])
  await client.close()
})

test('an idle connection gets the URLs too, and only when they have changed', async () => {
  a.fake.enter(0, [a.member, fakeMember(1)])
  const connection = await Connection.open(a.url)
  assert.equal([connection.epoch, connection.clientUrls], [0, [a.url, '']])
  let changes = 0
  connection.onUrls = () => changes++
  a.fake.turn()
  a.fake.enter(0, [a.member, b.member])
  a.fake.turn()
  await until(() => changes > 0, 'URLs')
  a.fake.enter(4, [c.member, a.member])
  await until(() => changes > 1, 'URLs')
  assert.equal([connection.epoch, connection.clientUrls, connection.id], [4, [c.url, a.url], 0])
  assert.is(changes, 2)
  connection.close()
})

test('a removed replica completes requests in flight, and later ones go elsewhere', async () => {
  a.fake.enter(0, [a.member, b.member])
  const client = await connect(a.url, { session: false })
  const connection = await Connection.open(a.url)
  a.fake.waits = true
  const put = client.put('k', 'v')
  await until(() => a.fake.waiting.length > 0, 'the put')
  a.fake.enter(1, [c.member], true)
  await until(() => connection.leaving, 'the last welcome')
  assert.equal([connection.epoch, connection.clientUrls], [1, [c.url]])
  const next = client.put('k', 'w')
  for (const response of a.fake.waiting) response()
  await Promise.all([put, next])
  assert.equal([a.fake.done, a.fake.refused, b.fake.done, c.fake.done], [1, 0, 0, 1])
  connection.close()
  await client.close()
})

test('an idle client follows the membership, even after all replicas that it knew are gone', async () => {
  a.fake.enter(0, [a.member])
  const client = await connect(a.url, { session: false })
  a.fake.enter(1, [a.member, b.member])
  b.fake.enter(2, [b.member])
  a.fake.enter(2, [b.member], true)
  await b.linked()
  await client.put('k', 'v')
  b.fake.enter(3, [b.member, c.member])
  b.fake.enter(4, [c.member], true)
  await c.linked()
  await Promise.all([a.close(), b.close()])
  await client.put('k', 'v')
  assert.equal([b.fake.done, c.fake.done], [1, 1])
  await client.close()
})

test('a ready replica is reached eventually, whatever the others respond and in any URL order', async () => {
  const all = [a, b, c].map(({ member }) => member)
  for (const { fake } of [a, b, c]) fake.enter(0, all)
  for (const { fake } of [a, b]) fake.notReady = { kind: 'no quorum', text: 'no quorum of replicas is connected' }
  for (const given of [[a.url], [b.url, a.url]]) {
    const client = await connect(given, { session: false })
    await client.put('k', 'v')
    await client.close()
  }
  assert.is(c.fake.done, 2)
})

test('a request that a removed replica refuses is applied at another one', async () => {
  a.fake.enter(0, [a.member, b.member])
  const client = await connect(a.url, { session: false, learn: false, requestTimeoutMs: 300 })
  a.fake.notReady = { kind: 'removed', text: 'this replica was removed from the cluster' }
  let error = await rejection(client.put('k', 'v'))
  // A call that has a retry in flight at its deadline rightly ends as unknown, and not with the last refusal.
  for (let left = 5; left > 0 && error.code === 'timeout'; left--) error = await rejection(client.put('k', 'v'))
  assert.equal([error.code, error.message], ['not_ready', 'this replica was removed from the cluster'])
  await client.close()
  a.fake.notReady = null
  const learning = await connect(a.url, { session: false })
  a.fake.notReady = { kind: 'removed', text: 'this replica was removed from the cluster' }
  await learning.put('k', 'v')
  assert.equal([a.fake.done, b.fake.done], [0, 1])
  await learning.close()
})

test('a removed replica accepts no connections, and the next one is tried', async () => {
  a.fake.enter(1, [b.member], true)
  const error = await rejection(Connection.open(a.url))
  assert.equal([error.code, error.message], ['not_ready', 'this replica was removed from the cluster'])
  const client = await connect([a.url, b.url], { session: false })
  await client.put('k', 'v')
  assert.is(b.fake.done, 1)
  await client.close()
})

test('the client fails over from a replica that disconnects right after its welcome', async () => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0, perMessageDeflate: false })
  await once(server, 'listening')
  a.fake.enter(0, [a.member])
  const welcome = { version: CLIENT_VERSION, id: 1, clusterId: a.fake.clusterId as string, epoch: 0, leaving: false }
  server.on('connection', (socket) => {
    socket.send(frame([encodeChallenge({ nonce: new Uint8Array(NONCE_BYTES), needsSecret: false })]))
    socket.once('message', () => {
      socket.send(Buffer.concat([encodeWelcome({ ...welcome, clientUrls: [a.url] }), Buffer.of(1, 2, 3)]))
    })
  })
  const wrong = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`
  const client = await connect([wrong, a.url], { session: false, requestTimeoutMs: 500 })
  await client.put('k', 'v')
  assert.is(a.fake.done, 1)
  await client.close()
  server.close()
})

test('the client refuses a replica of release 0.7.0, and says what to do', async () => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0, perMessageDeflate: false })
  await once(server, 'listening')
  const welcome = { version: 9, id: 0, clusterId: 'c1', clientUrls: [], epoch: 0, leaving: false }
  server.on('connection', (socket) => {
    socket.send(frame([encodeChallenge({ nonce: new Uint8Array(NONCE_BYTES), needsSecret: false })]))
    socket.once('message', () => socket.send(frame([encodeWelcome(welcome)])))
  })
  const opened = Connection.open(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const outcome = await opened.then((connection) => connection.close(), String)
  server.close()
  assert.match(`${outcome}`, 'client protocol version 9: upgrade it')
})

test('the client disconnects from a replica whose identity changes', async () => {
  for (const wrong of [{ id: 1 }, { clusterId: 'c2' }]) {
    const server = new WebSocketServer({ host: '127.0.0.1', port: 0, perMessageDeflate: false })
    await once(server, 'listening')
    const first = { version: CLIENT_VERSION, id: 0, clusterId: 'c1', clientUrls: [], epoch: 0, leaving: false }
    server.on('connection', (socket) => {
      socket.send(frame([encodeChallenge({ nonce: new Uint8Array(NONCE_BYTES), needsSecret: false })]))
      socket.once('message', () => {
        socket.send(frame([encodeWelcome(first)]))
        socket.once('message', () => socket.send(frame([encodeWelcome({ ...first, ...wrong })])))
      })
    })
    const connection = await Connection.open(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`)
    const acknowledged = new Promise((resolve) => connection.send(new Uint8Array(0), resolve))
    assert.equal(await acknowledged, {
      outcome: 'unknown',
      code: 'closed',
      message: 'the replica changed its id or cluster id',
    })
    for (const socket of server.clients) socket.terminate()
    server.close()
  }
})

test('of real replicas: a client learns the URLs of those that start after it', async () => {
  const replicas = await Replicas.open({ durability: 'fsync', requestTimeoutMs: 2000 })
  try {
    await replicas.stop(2)
    await replicas.stop(0)
    await replicas.start(0)
    await replicas.ready()
    const connection = await Connection.open(replicas.url(0))
    assert.is(connection.clientUrls[2], '')
    await replicas.start(2)
    await until(() => connection.clientUrls[2] === replicas.url(2), 'its URL')
    connection.close()
  } finally {
    await replicas.close()
  }
})

test('a real replica always reports the URLs of exactly the members that it lists', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-urls-'))
  const [first, second] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const open = (endpoint: object, name: string) =>
    Replica.open({ ...endpoint, data: join(folder, name), machine: new KeyValueMachine(), advertise: `http://${name}` })
  const replicas = await Promise.all([open({ id: 0, peers: [first] }, 'one'), open({ join: second }, 'two')])
  const seen = new Set<string>()
  let isAdded = false
  const poll = () => {
    for (const replica of replicas)
      seen.add(`${requestsOf(replica).clientUrls.length} of ${replica.members().members.length}`)
    if (!isAdded) setImmediate(poll)
  }
  try {
    await (replicas[0] as Replica).ready()
    poll()
    await (replicas[0] as Replica).change({ kind: 'add', address: second }, false)
    await (replicas[1] as Replica).ready()
    assert.equal([...seen].sort(), ['0 of 0', '1 of 1', '2 of 2'])
  } finally {
    isAdded = true
    await Promise.all(replicas.map((replica) => replica.close()))
    rmSync(folder, { recursive: true, force: true })
  }
})

test.run()

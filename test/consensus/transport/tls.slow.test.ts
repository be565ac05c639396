import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { descriptorsForUnauthenticated } from '../../../src/consensus/system/limits.ts'
import { Credentials, type TlsFiles } from '../../../src/consensus/tls/credentials.ts'
import { MAX_UNAUTHENTICATED } from '../../../src/consensus/transport/listener.ts'
import { WebSocketTransport } from '../../../src/consensus/transport/websocket.ts'
import { TestCa, validFor } from '../../support/clusters/certificates.ts'
import { freePorts, peersAt } from '../../support/ports.ts'
import { until } from '../../support/until.ts'
import { claimOf, identityOf, Observer } from './observer.ts'
import { RawPeer } from './raw-peer.ts'

const test = suite('The port of the other replicas, with TLS')

const secret = new TextEncoder().encode('known to replicas, and to clients')
const ca = await TestCa.make()
const other = await TestCa.make()

/** The credentials of replica 0, and of replica 2, at the host by which the members know it. */
const own = await ca.sign(['127.0.0.1', 'replica-0'])
const friendly = await ca.sign(['replica-2'])

interface Victim {
  readonly port: number
  readonly seen: Observer
}

function greet(port: number, files: Partial<TlsFiles>, id = 2): Promise<RawPeer> {
  return new RawPeer(port, { ...files, ca: ca.ca }).greet(claimOf(id, 3), 0, secret)
}

/** Replica 0 of 3, alone; at the end it must still welcome another replica. */
async function withVictim(story: (victim: Victim) => Promise<void>): Promise<void> {
  const ports = await freePorts(3)
  const port = ports[0] as number
  const tls = await Credentials.open(own, '127.0.0.1')
  const listen = { host: '127.0.0.1', port }
  const parts = { identity: identityOf(0, 3), listen, peers: peersAt(ports), namedHosts: ['replica-new'] }
  const transport = new WebSocketTransport({ ...parts, secret, tls })
  const seen = new Observer()
  await transport.start(seen)
  try {
    await story({ port, seen })
    const friend = await greet(port, friendly)
    friend.socket.terminate()
  } finally {
    await transport.close()
  }
}

const expired = { notBefore: validFor(1).notBefore, notAfter: new Date(Date.now() - 1000) }

const rawPeers: readonly (readonly [string, Partial<TlsFiles>, RegExp])[] = [
  ['no certificate', {}, /no certificate was presented/],
  ['a certificate of another authority', await other.sign(['replica-2']), /UNABLE_TO_|SELF_SIGNED/],
  ['an expired certificate', await ca.sign(['replica-2'], expired), /CERT_HAS_EXPIRED/],
  [
    'the certificate of a client',
    await ca.sign(['replica-2'], { usages: ['client'] }),
    /does not allow server authentication/,
  ],
  ['the certificate of a mere server', await ca.sign(['replica-2'], { usages: ['server'] }), /PURPOSE/],
]

for (const [title, files, expected] of rawPeers) {
  test(`a client that presents ${title} is disconnected before it can send anything`, () =>
    withVictim(async ({ port, seen }) => {
      const rawPeer = new RawPeer(port, { ...files, ca: ca.ca })
      await rawPeer.hungUp()
      await until(() => seen.drops.length > 0, 'the drop')
      assert.equal(rawPeer.received, [])
      assert.match(seen.drops.join(), expected)
    }))
}

test('a certificate that names another host serves for no replica, although its owner knows the secret', () =>
  withVictim(async ({ port }) => {
    const ofClient = await ca.sign(['app.example.org'], { usages: null })
    for (const files of [ofClient, await ca.sign(['replica-1'])]) {
      const rawPeer = new RawPeer(port, { ...files, ca: ca.ca })
      await rawPeer.hello(claimOf(2, 3, { address: 'app.example.org:7100' }), 0, secret)
      await until(() => rawPeer.received.length > 1, 'a response')
      assert.equal([rawPeer.received[1]?.type, rawPeer.received[1]?.reason], ['refusal', 'certificate'])
      await rawPeer.hungUp()
    }
  }))

test('only the host of a member, or one that the operator has named, may announce a later epoch', () =>
  withVictim(async ({ port, seen }) => {
    const later = { epoch: 5, clusterId: '0'.repeat(32), bootstrapped: true }
    const ask = async (host: string) => {
      const files = await ca.sign([host], { usages: null })
      const rawPeer = new RawPeer(port, { ...files, ca: ca.ca })
      await rawPeer.hello(claimOf(0, 3, { ...later, id: 7, address: `${host}:7100` }), 0, secret)
      await until(() => rawPeer.received.length > 1 || rawPeer.closed, 'a response')
      rawPeer.socket.terminate()
      return rawPeer.received[1]?.type
    }
    assert.is(await ask('app.example.org'), undefined)
    assert.match(seen.drops.join(), /from a host that belongs to no member: app.*--peers/)
    assert.is(await ask('replica-new'), 'welcome', 'it is named in --peers')
    assert.is(await ask('replica-1'), 'welcome', 'it has taken the place of replica 1')
  }))

test('a certificate without usages, as cert-manager makes them, serves for the replica that it names', () =>
  withVictim(async ({ port }) => {
    const rawPeer = await greet(port, await ca.sign(['replica-1'], { usages: null }), 1)
    rawPeer.socket.terminate()
  }))

/** Resolves with the code of the error when the connection has ended; '' if there was none. */
function endOf(socket: Socket): Promise<string> {
  let code = ''
  socket.on('error', (error: NodeJS.ErrnoException) => {
    code = error.code ?? ''
  })
  return new Promise((resolve) => socket.once('close', () => resolve(code)))
}

test('TLS 1.0 and 1.1 are refused, and so is a link without TLS', () =>
  withVictim(async ({ port, seen }) => {
    for (const version of ['TLSv1', 'TLSv1.1'] as const) {
      const old = { minVersion: version, maxVersion: version, ciphers: 'ALL:@SECLEVEL=0' }
      const code = await endOf(connectTls({ ...friendly, ...old, port, host: '127.0.0.1' }))
      assert.match(code, /PROTOCOL_VERSION|UNSUPPORTED_PROTOCOL/)
    }
    const plain = new RawPeer(port)
    await plain.hungUp()
    assert.equal([plain.received, plain.status], [[], 0])
    await until(() => seen.drops.length === 3, 'the drops')
    assert.match(seen.drops[2] as string, /connection without TLS/)
  }))

for (const version of ['TLSv1.2', 'TLSv1.3'] as const) {
  test(`no session of ${version} is resumed: its certificate would not be checked again`, () =>
    withVictim(async ({ port }) => {
      const versions = { minVersion: version, maxVersion: version }
      const options: ConnectionOptions = { ...friendly, ...versions, port, host: '127.0.0.1' }
      const first = connectTls(options)
      const sessions: Buffer[] = []
      first.on('session', (session) => sessions.push(session))
      // What the server gives for later connections comes before its first response.
      first.write('GET / HTTP/1.1\r\nHost: replica-0\r\n\r\n')
      await once(first, 'data')
      sessions.push(first.getSession() as Buffer)
      first.destroy()
      for (const session of sessions) {
        const second: TLSSocket = connectTls({ ...options, session })
        await once(second, 'secureConnect')
        assert.equal([second.getProtocol(), second.isSessionReused()], [version, false])
        second.destroy()
      }
    }))
}

test('handshakes that do not end keep no replica out, and are cut off', () =>
  withVictim(async ({ port, seen }) => {
    const limit = descriptorsForUnauthenticated(MAX_UNAUTHENTICATED)
    const idle = Array.from({ length: limit + 5 }, () => connect(port, '127.0.0.1'))
    const ends = idle.map(endOf)
    await until(() => seen.drops.length >= 5, 'room for others')
    const friend = await greet(port, friendly)
    friend.socket.terminate()
    await Promise.all(ends)
    await until(() => seen.drops.length >= limit, 'the time limit')
  }))

test('a replica rejects and reports a peer whose certificate does not cover the dialled host', async () => {
  const ports = await freePorts(2)
  const open = async (id: number, files: TlsFiles, host: string) => {
    const listen = { host: '127.0.0.1', port: ports[id] as number }
    const tls = await Credentials.open(files, host)
    const options = { identity: identityOf(id, 2), listen, peers: peersAt(ports), secret: null, tls }
    const transport = new WebSocketTransport(options)
    const seen = new Observer()
    await transport.start(seen)
    return { transport, seen }
  }
  const one = await open(0, own, '127.0.0.1')
  const impostor = await open(1, await ca.sign(['replica-1']), 'replica-1')
  try {
    await until(() => one.seen.drops.length > 0, 'the error')
    assert.match(one.seen.drops[0] as string, /does not match certificate's altnames/)
    assert.is(one.seen.linked.size, 0)
  } finally {
    await Promise.all([one, impostor].map(({ transport }) => transport.close()))
  }
})

test.run()

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import * as assert from 'uvu/assert'
import { descriptorsForUnauthenticated } from '../../../src/consensus/system/limits.ts'
import type { Schedule } from '../../../src/consensus/transport/backoff.ts'
import { helloText, MAX_HANDSHAKE_BYTES, newNonce } from '../../../src/consensus/transport/handshake.ts'
import { PING_INTERVAL_MS } from '../../../src/consensus/transport/links.ts'
import { MAX_UNAUTHENTICATED } from '../../../src/consensus/transport/listener.ts'
import { MAX_FRAME_BYTES, type Verdict } from '../../../src/consensus/transport/transport.ts'
import { MAX_AWAITING_REQUEST } from '../../../src/consensus/transport/uws-server.ts'
import { WebSocketTransport } from '../../../src/consensus/transport/websocket.ts'
import { FORMAT_VERSION } from '../../../src/core/codec/primitives/limits.ts'
import { freePorts, isFree, peersAt } from '../../support/ports.ts'
import { serverSuite } from '../../support/servers.ts'
import { assertWithin } from '../../support/time-limits.ts'
import { until } from '../../support/until.ts'
import { volume } from '../../support/volumes.ts'
import { claimOf, identityOf, Observer } from './observer.ts'
import { RawPeer } from './raw-peer.ts'
import { SimulatedTime } from './simulated-time.ts'

const test = serverSuite('peer port')

const secret = new TextEncoder().encode('known to replicas only')

interface Victim {
  readonly port: number
  readonly seen: Observer
  readonly transport: WebSocketTransport
}

/** Replica 0 of 3, alone; at the end it must still welcome a legitimate peer. */
async function withVictim(story: (victim: Victim) => Promise<void>, schedule?: Schedule): Promise<void> {
  const ports = await freePorts(3)
  const listen = { host: '127.0.0.1', port: ports[0] as number }
  const options = { identity: identityOf(0, 3), listen, peers: peersAt(ports), secret, server: test.server() }
  const transport = new WebSocketTransport(schedule === undefined ? options : { ...options, schedule })
  const seen = new Observer()
  await transport.start(seen)
  try {
    await story({ port: ports[0] as number, seen, transport })
    const friend = await new RawPeer(ports[0] as number).greet(claimOf(2, 3), 0, secret)
    friend.socket.send(Uint8Array.of(42))
    await until(() => seen.from(2).at(-1)?.[0] === 42, 'a frame from a friend')
    friend.socket.terminate()
  } finally {
    await transport.close()
  }
}

const upgrade = [
  'GET /peer HTTP/1.1',
  'Host: replica',
  'Upgrade: websocket',
  'Connection: Upgrade',
  'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==',
  'Sec-WebSocket-Version: 13',
  '\r\n',
].join('\r\n')

/** Bytes written to the port, and how the drop is reported. */
const rawBytes: readonly (readonly [string, Uint8Array, RegExp])[] = [
  ['nothing', Buffer.alloc(0), /closed without a request/],
  ['a zero', Buffer.alloc(1), /closed without a request/],
  ['binary garbage', Buffer.from([0, 1, 2, 255, 254, 13, 10, 13, 10]), /closed without a request/],
  ['much garbage', Buffer.alloc(1 << 20, 7), /closed without a request/],
  ['half a request', Buffer.from('GET /peer HTT'), /closed without a request/],
  ['a request', Buffer.from('GET /kv/a HTTP/1.1\r\nHost: a\r\n\r\n'), /request is not a peer WebSocket upgrade/],
  ['another path', Buffer.from(upgrade.replace('/peer', '/other')), /request is not a peer WebSocket upgrade/],
  [
    'a plain request for the path',
    Buffer.from('GET /peer HTTP/1.1\r\nHost: a\r\n\r\n'),
    /request is not a peer WebSocket upgrade/,
  ],
  ['a browser', Buffer.from(upgrade.replace('Host:', 'Origin: http://evil\r\nHost:')), /browser/],
  ['garbage after the upgrade', Buffer.concat([Buffer.from(upgrade), Buffer.alloc(64, 255)]), /closed before hello/],
  ['an unmasked frame', Buffer.concat([Buffer.from(upgrade), Buffer.from([0x82, 1, 65])]), /closed before hello/],
  [
    'a frame of 2⁶³ bytes',
    Buffer.concat([Buffer.from(upgrade), Buffer.from([0x82, 255, 255, 255, 255, 255, 255, 255, 255, 255, 0, 0])]),
    /closed before hello/,
  ],
]

for (const [title, bytes, expected] of rawBytes) {
  test(`${title} on the port is dropped and does no harm (scenario 18)`, () =>
    withVictim(async ({ port, seen }) => {
      const socket = connect(port, '127.0.0.1')
      socket.on('error', () => {})
      socket.resume()
      await once(socket, 'connect')
      if (bytes.length > 0) socket.write(bytes)
      socket.end()
      await until(() => seen.drops.length > 0, 'the drop')
      socket.destroy()
      assert.match(seen.drops[0] as string, expected)
      assert.is(seen.drops.length, 1)
      volume('hostile links', 1)
    }))
}

const friend = claimOf(1, 3)
type Step = (rawPeer: RawPeer) => unknown
const lawless: readonly (readonly [string, Step, RegExp])[] = [
  ['a frame before its hello', (s) => s.socket.send(Uint8Array.of(1)), /frame before hello/],
  ['a text that is no hello', (s) => s.socket.send('hello?'), /not JSON/],
  ['an empty text', (s) => s.socket.send(''), /not JSON/],
  ['a welcome', (s) => s.socket.send('{"type":"welcome"}'), /not a hello/],
  ['a hello without fields', (s) => s.socket.send(`{"type":"hello","version":${FORMAT_VERSION}}`), /handshake: /],
  ['a hello that is too long', (s) => s.socket.send(' '.repeat(MAX_HANDSHAKE_BYTES + 1)), /longer than/],
  ['a first message above the limit', (s) => s.socket.send(Buffer.alloc(MAX_FRAME_BYTES + 1)), /too big/],
  [
    'its hello twice',
    (s) => s.greet(friend, 0, secret).then(() => s.hello(friend, 0, secret)),
    /unexpected text message/,
  ],
  [
    'a frame above the limit',
    (s) => s.greet(friend, 0, secret).then(() => s.socket.send(Buffer.alloc(MAX_FRAME_BYTES + 1))),
    /replica 1: .*too big/,
  ],
  [
    'a text that is not UTF-8',
    (s) => s.greet(friend, 0, secret).then(() => s.socket.send(Uint8Array.of(0xff), { binary: false })),
    /UTF-8/,
  ],
]

for (const [title, step, expected] of lawless) {
  test(`a link that sends ${title} is closed (scenario 18)`, () =>
    withVictim(async ({ port, seen }) => {
      const rawPeer = new RawPeer(port)
      await rawPeer.challenged()
      await step(rawPeer)
      await rawPeer.hungUp()
      await until(() => seen.drops.length > 0, 'the drop')
      assert.match(seen.drops.join(), expected)
      assert.equal([seen.drops.length, seen.from(1).length], [1, 0])
      volume('hostile links', 1)
    }))
}

test('a link that never sends a hello is closed in time', () =>
  withVictim(
    async ({ port, seen }) => {
      const rawPeer = new RawPeer(port)
      await rawPeer.hungUp()
      assert.ok(seen.drops.includes('timed out waiting for hello'))
    },
    (delayMs, action) => {
      const timer = setTimeout(action, delayMs / 20)
      return () => clearTimeout(timer)
    },
  ))

test('refusals name the first reason: version, cluster, replicas, row, secret, incarnation', () =>
  withVictim(async ({ port, seen }) => {
    seen.known.set(1, 'another incarnation')
    const wrong = claimOf(0, 5, { cluster: 'other' })
    const steps: readonly (readonly [string, Step])[] = [
      ['version', (s) => s.socket.send(`{"type":"hello","version":${FORMAT_VERSION + 1}}`)],
      ['cluster', (s) => s.hello(wrong, 7, null)],
      ['replicas', (s) => s.hello(claimOf(0, 5), 7, null)],
      ['row', (s) => s.hello(claimOf(0, 3), 0, null)],
      ['row', (s) => s.hello(claimOf(3, 3), 0, null)],
      ['row', (s) => s.hello(friend, 2, secret)],
      ['secret', (s) => s.hello(friend, 0, null)],
      ['secret', (s) => s.socket.send(helloText(friend, 0, { challenge: newNonce(), hello: newNonce() }, secret))],
      ['amnesiac', (s) => s.hello(friend, 0, secret)],
    ]
    for (const [reason, step] of steps) {
      const rawPeer = new RawPeer(port)
      await rawPeer.challenged()
      await step(rawPeer)
      await rawPeer.hungUp()
      assert.is(rawPeer.received[1]?.reason, reason)
      assert.is(seen.drops.at(-1), `link refused: ${reason}`)
    }
    assert.is(seen.drops.length, steps.length)
  }))

test('a newer link of a peer replaces the older one, even if that is admitted later', () =>
  withVictim(async ({ port, seen }) => {
    const older = await new RawPeer(port).greet(friend, 0, secret)
    const newer = await new RawPeer(port).greet(friend, 0, secret)
    await older.hungUp()
    assert.not(newer.closed)

    const admissions: ((verdict: Verdict) => void)[] = []
    seen.admit = () => new Promise((resolve) => admissions.push(resolve))
    const late = new RawPeer(port)
    await late.hello(friend, 0, secret)
    await until(() => admissions.length === 1, 'the first admission')
    const last = new RawPeer(port)
    await last.hello(friend, 0, secret)
    await until(() => admissions.length === 2, 'the second admission')
    admissions[1]?.('yes')
    await newer.hungUp()
    admissions[0]?.('yes')
    await late.hungUp()
    last.socket.send(Uint8Array.of(9))
    await until(() => seen.from(1).length === 1, 'a frame on the newest link')
    last.socket.terminate()
    seen.admit = async () => 'yes'
  }))

test('a frame before the welcome ends the link, whatever becomes of its admission', () =>
  withVictim(async ({ port, seen }) => {
    let admit: (verdict: Verdict) => void = () => {}
    seen.admit = () =>
      new Promise((resolve) => {
        admit = resolve
      })
    const hasty = new RawPeer(port)
    await hasty.hello(friend, 0, secret)
    hasty.socket.send(Uint8Array.of(1))
    await hasty.hungUp()
    admit('yes')
    seen.admit = async () => 'yes'
    assert.equal([seen.drops, seen.from(1)], [['unexpected message before welcome'], []])
  }))

test('an opening request that arrives in two packets opens the link, or is refused at once', () =>
  withVictim(async ({ port }) => {
    const bytes = Buffer.from(upgrade)
    const cuts = Array.from({ length: bytes.length }, (_, cut) => cut)
    // uWebSockets' parser does not wait for the rest of a request line: it responds with 505, and the dialler dials
    // again.
    const expected = test.server().kind === 'uws' ? /^HTTP\/1\.1 (101|505)/ : /^HTTP\/1\.1 101/
    for (let i = 0; i < cuts.length; i += 32) {
      const responses = await Promise.all(cuts.slice(i, i + 32).map((cut) => inTwoPackets(port, bytes, cut)))
      for (const [n, response] of responses.entries()) assert.match(response, expected, `cut at ${i + n}`)
    }
    volume('hostile links', cuts.length)
  }))

/** Returns the first response to a request whose bytes after `cut` arrive in a separate packet. */
function inTwoPackets(port: number, bytes: Buffer, cut: number): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1').setNoDelay(true)
    socket.on('error', () => {})
    socket.once('data', (chunk) => {
      resolve(chunk.toString('latin1'))
      socket.destroy()
    })
    socket.once('close', () => resolve(''))
    if (cut > 0) socket.write(bytes.subarray(0, cut))
    setTimeout(() => socket.write(bytes.subarray(cut)), 5)
  })
}

test('the oldest unauthenticated link beyond the limit is evicted, and a member gets in at once', () =>
  withVictim(async ({ port, seen }) => {
    const rawPeers: RawPeer[] = []
    for (let n = 0; n < MAX_UNAUTHENTICATED + 6; n++) {
      const rawPeer = new RawPeer(port)
      rawPeers.push(rawPeer)
      await rawPeer.challenged()
    }
    const [oldest, rest] = [rawPeers.slice(0, 6), rawPeers.slice(6)]
    await Promise.all(oldest.map((rawPeer) => rawPeer.hungUp()))
    assert.ok(rest.every(({ closed }) => !closed))
    const startedAt = performance.now()
    const member = await new RawPeer(port).greet(friend, 0, secret)
    assertWithin(performance.now() - startedAt, 1000, 'admitting a member')
    await (rawPeers[6] as RawPeer).hungUp()
    for (let n = 0; n < MAX_UNAUTHENTICATED; n++) await new RawPeer(port).challenged()
    assert.not(member.closed, 'an admitted peer does not count as unauthenticated')
    member.socket.terminate()
    for (const rawPeer of rawPeers) rawPeer.socket.terminate()
    await until(() => seen.drops.length >= MAX_UNAUTHENTICATED + 6, 'the drops')
    volume('hostile links', 2 * MAX_UNAUTHENTICATED + 6)
  }))

test('connections that ask for nothing, however many, keep no member out and end no link', () =>
  withVictim(async ({ port, seen }) => {
    const linked = await new RawPeer(port).greet(friend, 0, secret)
    const count = descriptorsForUnauthenticated(MAX_AWAITING_REQUEST) + 200
    const silent = Array.from({ length: count }, () => connect(port, '127.0.0.1').on('error', () => {}))
    await until(() => seen.drops.length > 0, 'the limit')
    const startedAt = performance.now()
    let member = new RawPeer(port)
    await until(() => {
      if (member.closed) member = new RawPeer(port)
      return member.received.length > 0
    }, 'the challenge of a member')
    assertWithin(performance.now() - startedAt, 4000, 'admitting a member before silent connections time out')
    linked.socket.send(Uint8Array.of(7))
    await until(() => seen.from(1).length === 1, 'a frame on the standing link')
    linked.socket.terminate()
    member.socket.terminate()
    for (const socket of silent) socket.destroy()
    volume('hostile links', count)
  }))

type Flooding = readonly [string, (rawPeer: RawPeer) => Promise<unknown>]
const flooding: readonly Flooding[] = [
  ['an unauthenticated peer', (rawPeer) => rawPeer.challenged()],
  ['a member', (rawPeer) => rawPeer.greet(friend, 0, secret)],
]

for (const [who, begin] of flooding) {
  test(`responses that ${who} does not read are not buffered`, () =>
    withVictim(
      async ({ port }) => {
        const flood = new RawPeer(port)
        await begin(flood)
        flood.socket.pause()
        const bytes = Buffer.alloc(125)
        const before = process.memoryUsage().rss
        let sentBytes = 0
        while (sentBytes < 32 << 20 && !flood.closed) {
          for (let n = 0; n < 1000; n++) flood.socket.ping(bytes)
          sentBytes += 1000 * bytes.length
          await new Promise((resolve) => setImmediate(resolve))
        }
        await until(() => flood.closed || flood.socket.bufferedAmount === 0, 'the port to have read it all')
        const growth = process.memoryUsage().rss - before
        // No more is kept than was sent: after little, the memory is that of Node.js, whose heap grows in large steps.
        const isLittle = sentBytes < 8 << 20
        assert.ok(isLittle || growth < 20 << 20, `${growth} bytes more for ${sentBytes} bytes of responses`)
        flood.socket.terminate()
      },
      () => () => {},
    ))
}

for (const how of ['end', 'resetAndDestroy'] as const) {
  test(`a linked peer that leaves by ${how}() of its socket is not reported as a drop`, () =>
    withVictim(async ({ port, seen }) => {
      const { socket } = await new RawPeer(port).greet(friend, 0, secret)
      ;(socket as unknown as { _socket: Socket })._socket[how]()
      await once(socket, 'close')
      // The server handles the close before it admits the next link.
      const next = await new RawPeer(port).greet(claimOf(2, 3), 0, secret)
      assert.equal(seen.drops, [])
      next.socket.terminate()
    }))
}

test('a peer that leaves while it is being admitted changes nothing', () =>
  withVictim(async ({ port, seen }) => {
    const linked = await new RawPeer(port).greet(friend, 0, secret)
    const admissions: ((verdict: Verdict) => void)[] = []
    seen.admit = () => new Promise((resolve) => admissions.push(resolve))
    const fickle = new RawPeer(port)
    await fickle.hello(friend, 0, secret)
    await until(() => admissions.length === 1, 'its admission')
    fickle.socket.terminate()
    await until(() => fickle.closed, 'it to leave')
    const probe = new RawPeer(port)
    await probe.challenged()
    admissions[0]?.('yes')
    seen.admit = async () => 'yes'
    linked.socket.send(Uint8Array.of(5))
    await until(() => seen.from(1).length === 1, 'a frame on the standing link')
    assert.not(linked.closed)
    linked.socket.terminate()
    probe.socket.terminate()
  }))

test('a linked peer is pinged while no frame is complete: a large one may be on its way', async () => {
  const time = new SimulatedTime()
  await withVictim(async ({ port }) => {
    const linked = await new RawPeer(port).greet(friend, 0, secret)
    let pings = 0
    linked.socket.on('ping', () => pings++)
    await time.pass(PING_INTERVAL_MS)
    for (let ping = 1; ping <= 3; ping++) {
      await time.pass(PING_INTERVAL_MS)
      await until(() => pings >= ping, 'a ping')
    }
    linked.socket.terminate()
  }, time.schedule)
})

test('a linked peer that sends much is pinged: its own pings may wait behind a backlog', async () => {
  const time = new SimulatedTime()
  await withVictim(async ({ port, seen }) => {
    const linked = await new RawPeer(port).greet(friend, 0, secret)
    let pings = 0
    linked.socket.on('ping', () => pings++)
    await time.pass(PING_INTERVAL_MS)
    for (let ping = 1; ping <= 3; ping++) {
      const before = seen.from(1).length
      linked.socket.send(new Uint8Array(10_000))
      await until(() => seen.from(1).length > before, 'a frame')
      await time.pass(PING_INTERVAL_MS)
      await until(() => pings === ping, 'a ping')
    }
    linked.socket.terminate()
  }, time.schedule)
})

test('closing disconnects all peers and frees the port', () =>
  withVictim(async ({ port }) => {
    const ports = await freePorts(3)
    const [own] = ports
    const listen = { host: '127.0.0.1', port: own as number }
    const parts = { identity: identityOf(0, 3), listen, peers: peersAt(ports), server: test.server() }
    const transport = new WebSocketTransport({ ...parts, secret: null })
    const seen = new Observer()
    await transport.start(seen)
    const friendly = await new RawPeer(own as number).greet(friend, 0)
    const silent = new RawPeer(own as number)
    await silent.challenged()
    await transport.close()
    await friendly.hungUp()
    await silent.hungUp()
    assert.equal([await isFree(own as number), await isFree(port), seen.drops], [true, false, []])
  }))

test('a second process on the port is refused with a clear error', () =>
  withVictim(async ({ port }) => {
    const module = new URL('../../../src/consensus/transport/websocket.ts', import.meta.url).href
    const servers = new URL('../../../src/consensus/transport/server.ts', import.meta.url).href
    const membership = new URL('../../../src/core/protocol/membership.ts', import.meta.url).href
    const script = `
      const { WebSocketTransport } = await import('${module}')
      const { chooseServer } = await import('${servers}')
      const { initialMembership } = await import('${membership}')
      const server = await chooseServer('${test.server().kind}')
      const listen = { host: '127.0.0.1', port: ${port} }
      const incarnation = new Uint8Array(16)
      const members = initialMembership(['127.0.0.1:${port}'])
      const identity = { cluster: 'local', members, id: 0, incarnation, address: '', clientUrl: '' }
      const transport = new WebSocketTransport({ identity, listen, peers: new Map(), secret: null, server })
      const failed = (error) => console.log(error.code + ' ' + error.message)
      await transport.start({}).then(() => console.log('listens'), failed)
      process.exit()`
    const child = spawn(process.execPath, [...process.execArgv, '--input-type=module', '-e', script])
    let said = ''
    child.stdout.on('data', (data) => {
      said += data
    })
    await once(child, 'close')
    assert.is(
      said.trim(),
      `configuration cannot listen on 127.0.0.1:${port}: address in use, permission denied, or not a local address`,
    )
  }))

test('one bulk connection joins a link, if it knows the secret and the challenge of that link', () =>
  withVictim(async ({ port, seen }) => {
    const main = await new RawPeer(port).greet(claimOf(1, 3), 0, secret)
    const { challenge } = await main.challenged()
    const join = async (id: number, joins: string, proof: Uint8Array | null) => {
      const bulk = new RawPeer(port)
      const nonces = await bulk.challenged()
      bulk.socket.send(helloText(claimOf(id, 3), 0, nonces, proof, joins))
      await until(() => bulk.closed || bulk.received[1]?.type === 'welcome', 'a verdict')
      return bulk
    }
    assert.ok((await join(1, newNonce(), secret)).closed, 'another link')
    assert.ok((await join(2, challenge, secret)).closed, 'another replica')
    assert.ok((await join(1, challenge, null)).closed, 'no secret')
    const bulk = await join(1, challenge, secret)
    assert.ok((await join(1, challenge, secret)).closed, 'a second one')
    bulk.socket.send(new Uint8Array(1 << 20))
    await until(() => seen.from(1).length === 1, 'its frame')
    assert.is(seen.pieces > 0, test.server().kind === 'node')
    bulk.socket.terminate()
    await main.hungUp()
  }))

test.run()

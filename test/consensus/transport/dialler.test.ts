import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { connect, createServer, type Server, type Socket } from 'node:net'
import * as assert from 'uvu/assert'
import { type ServerOptions, type WebSocket, WebSocketServer } from 'ws'
import { FIRST_PAUSE_MS, LONGEST_PAUSE_MS, type Schedule } from '../../../src/consensus/transport/backoff.ts'
import { WARM_INTERVAL_MS } from '../../../src/consensus/transport/bulk.ts'
import { MAX_SILENT_PINGS } from '../../../src/consensus/transport/dialler.ts'
import {
  challengeText,
  type Hello,
  MAX_HANDSHAKE_BYTES,
  type Nonces,
  newNonce,
  readHello,
  refusalText,
  welcomeText,
} from '../../../src/consensus/transport/handshake.ts'
import { HANDSHAKE_TIMEOUT_MS, PING_INTERVAL_MS } from '../../../src/consensus/transport/links.ts'
import { MAX_BACKPRESSURE_BYTES } from '../../../src/consensus/transport/transport.ts'
import { WebSocketTransport, type WebSocketTransportOptions } from '../../../src/consensus/transport/websocket.ts'
import { assertRetainsNoPools } from '../../support/pools.ts'
import { freePorts, peersAt } from '../../support/ports.ts'
import { serverSuite } from '../../support/servers.ts'
import { rejects, throws } from '../../support/throws.ts'
import { assertWithin } from '../../support/time-limits.ts'
import { until } from '../../support/until.ts'
import { volume } from '../../support/volumes.ts'
import { claimOf, identityOf, Observer } from './observer.ts'
import { SimulatedTime } from './simulated-time.ts'

const test = serverSuite('dialler')

const secret = new TextEncoder().encode('known to replicas only')
const peer = claimOf(1, 2)

/** Twenty times as fast as the real schedule. */
const hasty: Schedule = (delayMs, action) => {
  const timer = setTimeout(action, delayMs / 20)
  return () => clearTimeout(timer)
}

interface Dialling {
  readonly transport: WebSocketTransport
  readonly seen: Observer
  /** Where replica 1 is dialled. */
  readonly port: number
  readonly ports: readonly number[]
  /** Listens as replica 1, until the story ends. */
  impostor(onLink: (link: WebSocket) => void, options?: ServerOptions): Impostor
}

/** Replica 0, which dials replica 1 at a port where nothing listens yet. */
async function withDialling(
  story: (dialling: Dialling) => Promise<void>,
  changes: Partial<Pick<WebSocketTransportOptions, 'identity' | 'random' | 'schedule'>> = {},
): Promise<void> {
  const ports = await freePorts(2)
  const listen = { host: '127.0.0.1', port: ports[0] as number }
  const options = { identity: identityOf(0, 2), listen, peers: peersAt(ports), secret, server: test.server() }
  const transport = new WebSocketTransport({ ...options, ...changes })
  const seen = new Observer()
  await transport.start(seen)
  const impostors: Impostor[] = []
  const impostor: Dialling['impostor'] = (onLink, options) => {
    const one = new Impostor(ports[1] as number, () => seen.linked.has(1), onLink, options)
    impostors.push(one)
    return one
  }
  try {
    await story({ transport, seen, port: ports[1] as number, ports, impostor })
  } finally {
    await transport.close()
    for (const one of impostors) await one.close()
  }
  assert.is(seen.linked.size, 0)
}

/** A hand-driven replica 1. */
class Impostor {
  /** The main connections, and the bulk connections, which are dialled while a link is up. */
  readonly links: WebSocket[] = []
  readonly bulk: WebSocket[] = []
  readonly #server: WebSocketServer

  constructor(port: number, isUp: () => boolean, onLink: (link: WebSocket) => void, options: ServerOptions = {}) {
    this.#server = new WebSocketServer({ host: '127.0.0.1', port, perMessageDeflate: false, ...options })
    this.#server.on('connection', (link) => {
      link.on('error', () => {})
      const connections = isUp() ? this.bulk : this.links
      connections.push(link)
      onLink(link)
    })
  }

  async close(): Promise<void> {
    for (const link of this.#server.clients) link.terminate()
    await new Promise((resolve) => this.#server.close(resolve))
  }
}

/** Sends the challenge, and responds to the hello. */
function responding(response: (link: WebSocket, nonces: Nonces) => void): (link: WebSocket) => void {
  return (link) => {
    const challenge = newNonce()
    link.send(challengeText(challenge))
    link.once('message', (data: Buffer) => response(link, { challenge, hello: (readHello(data) as Hello).nonce }))
  }
}

const welcoming = responding((link, nonces) => link.send(welcomeText(peer, 0, nonces, secret)))

const challenge = challengeText(newNonce())
type Misbehaviour = readonly [string, (link: WebSocket) => void, RegExp]

const impostors: readonly Misbehaviour[] = [
  ['sends frames', (link) => link.send(Uint8Array.of(1)), /unexpected frame on an outgoing link/],
  ['sends garbage', (link) => link.send('garbage'), /not JSON/],
  ['sends too much', (link) => link.send(' '.repeat(1 << 20)), /payload size exceeded/],
  ['sends bytes that are no WebSocket', (link) => rawSocket(link).write(Buffer.alloc(64, 255)), /Invalid WebSocket/],
  ['challenges twice', (link) => [challenge, challenge].map((text) => link.send(text)), /unexpected challenge/],
  ['welcomes at once', (link) => link.send(welcomeText(peer, 0, nonces(), secret)), /unexpected welcome/],
  ['refuses at once', (link) => link.send(refusalText('amnesiac', null, nonces(), secret)), /unexpected refusal/],
  ['has no secret', responding((link, n) => link.send(welcomeText(peer, 0, n, null))), /secret mismatch/],
  ['repeats an old proof', responding((link) => link.send(welcomeText(peer, 0, nonces(), secret))), /secret mismatch/],
  ['means another', responding((link, n) => link.send(welcomeText(peer, 1, n, secret))), /secret mismatch/],
  ['is another', responding((l, n) => l.send(welcomeText(claimOf(0, 2), 0, n, secret))), /replica id mismatch/],
  [
    'is of another cluster',
    responding((link, n) => link.send(welcomeText(claimOf(1, 2, { cluster: 'x' }), 0, n, secret))),
    /cluster name mismatch/,
  ],
  ...(['foreign', 'amnesiac', 'copy'] as const).map(
    (reason): Misbehaviour => [
      `refuses as ${reason} without the secret`,
      responding((l, n) => l.send(refusalText(reason, null, n, null))),
      /without proof of the secret/,
    ],
  ),
]

/** Lets the pauses between dials pass until the link is up. */
async function linked(time: SimulatedTime, seen: Observer): Promise<void> {
  const pausing = () => time.waiting.some((delayMs) => delayMs <= LONGEST_PAUSE_MS)
  while (!seen.linked.has(1)) {
    await until(() => seen.linked.has(1) || pausing(), 'the link, or a pause')
    if (!seen.linked.has(1)) await time.pass(Math.min(...time.waiting))
  }
}

/** Waits until the bulk connection's handshake has no timeout left. After a random pause, delays are inexact. */
function bulkWelcomed(time: SimulatedTime): Promise<void> {
  return until(() => time.waiting.every((delayMs) => Math.round(delayMs) <= PING_INTERVAL_MS), 'the bulk connection')
}

/** Waits until a frame has crossed the bulk connection. */
async function bulkOpened(transport: WebSocketTransport): Promise<void> {
  transport.sendBulk(1, Uint8Array.of(1))
  await until(() => transport.bulkInFlight(1) === 0, 'the bulk connection')
}

function nonces(): Nonces {
  return { challenge: newNonce(), hello: newNonce() }
}

function rawSocket(link: WebSocket): Socket {
  return (link as unknown as { _socket: Socket })._socket
}

for (const [title, onLink, expected] of impostors) {
  test(`a replica that ${title} is disconnected and dialled again`, () =>
    withDialling(
      async ({ impostor, seen }) => {
        const one = impostor(onLink)
        await until(() => one.links.length > 1, 'the second dial')
        assert.match(seen.drops[0] as string, expected)
        assert.equal([seen.ups, seen.refusals, [...seen.known]], [[], [], []])
        volume('hostile links', 1)
      },
      { schedule: hasty },
    ))
}

/** The error code of a probe of such a replica, unless it is `unreachable`. */
const CODES: Readonly<Record<string, string>> = {
  'has no secret': 'unauthorized',
  'repeats an old proof': 'unauthorized',
  'means another': 'unauthorized',
  'is another': 'bad_change',
  'is of another cluster': 'foreign_cluster',
  'refuses as foreign without the secret': 'unauthorized',
  'refuses as amnesiac without the secret': 'unauthorized',
  'refuses as copy without the secret': 'unauthorized',
}

test('a probe trusts no replica that breaks the rules or has no proof', async () => {
  for (const [title, onLink] of impostors) {
    await withDialling(async ({ impostor, transport, port }) => {
      impostor(onLink)
      const code = await transport.probe(`127.0.0.1:${port}`, 1).then(
        () => 'believed',
        (error) => error.code,
      )
      assert.is(code, CODES[title] ?? 'unreachable', title)
      volume('hostile links', 1)
    })
  }
})

test('a probe reports a refusal by a peer that knows the secret', () =>
  withDialling(async ({ impostor, transport, port }) => {
    impostor(responding((link, n) => link.send(refusalText('amnesiac', null, n, secret))))
    const error = await transport.probe(`127.0.0.1:${port}`, 1).catch((reason) => reason)
    assert.is(error.code, 'bad_change')
    assert.match(error.message, /refused this replica: incarnation mismatch/)
  }))

test('an address that cannot be dialled is a wrong configuration, and changes nothing', () =>
  withDialling(async ({ impostor, seen, transport }) => {
    impostor(welcoming)
    await until(() => seen.linked.has(1), 'the link')
    for (const address of ['', 'no host:1', '127.0.0.1', '127.0.0.1:0', 'u@127.0.0.1:1']) {
      throws(() => transport.dial(1, address), 'configuration')
      throws(() => transport.become(identityOf(0, 2), new Map([[1, address]])), 'configuration')
      await rejects(transport.probe(address, 1), 'configuration')
    }
    throws(
      () => transport.become(identityOf(0, 2, { cluster: 'x'.repeat(MAX_HANDSHAKE_BYTES) }), new Map()),
      'configuration',
    )
    assert.equal([seen.downs, transport.send(1, Uint8Array.of(1))], [[], true])
  }))

test('a frame after the welcome ends the link', () =>
  withDialling(async ({ impostor, seen }) => {
    const one = impostor(welcoming)
    await until(() => seen.linked.has(1), 'the link')
    one.links[0]?.send(Uint8Array.of(1))
    await until(() => seen.downs.length === 1, 'its end')
    assert.match(seen.drops[0] as string, /unexpected frame/)
    assert.is(seen.frames.size, 0)
  }))

test('a refusal by a peer that knows the secret is reported', () =>
  withDialling(async ({ impostor, seen }) => {
    const refuse = responding((link, n) => link.send(refusalText('amnesiac', null, n, secret)))
    impostor(refuse)
    await until(() => seen.refusals.length > 1, 'refusals')
    assert.equal([seen.refusals[0], seen.drops], [{ peer: 1, reason: 'amnesiac', clusterId: null }, []])
  }))

test('a port that accepts and sends nothing is given up in time, and does not hold up closing', () =>
  withDialling(
    async ({ port }) => {
      const sockets: Socket[] = []
      const server = await listening(
        createServer((socket) => sockets.push(socket.on('error', () => {}))),
        port,
      )
      await until(() => sockets.length > 1, 'the second dial')
      await until(
        () => sockets[0]?.destroyed !== false || sockets[0].readableEnded || sockets.length > 2,
        'the first to end',
      )
      for (const socket of sockets) socket.destroy()
      server.close()
    },
    { schedule: hasty },
  ))

test('a distant peer has the whole timeout for each step of the handshake', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ impostor, seen }) => {
      const steps: (() => void)[] = []
      impostor(
        responding((link, nonces) => steps.push(() => link.send(welcomeText(peer, 0, nonces, secret)))),
        { verifyClient: (_, accept) => (seen.ups.length > 0 ? accept(true) : steps.push(() => accept(true))) },
      )
      while (steps.length === 0) await time.pass(1)
      for (const step of ['the upgrade', 'the hello']) {
        await until(() => steps.length > 0, step)
        await time.pass(0.6 * HANDSHAKE_TIMEOUT_MS)
        steps.shift()?.()
      }
      await until(() => seen.linked.has(1), 'the link')
    },
    { schedule: time.schedule },
  )
})

test('closing does not wait for a peer that does not respond', () =>
  withDialling(async ({ transport, port }) => {
    const sockets: Socket[] = []
    const server = await listening(
      createServer((socket) => sockets.push(socket.on('error', () => {}))),
      port,
    )
    await until(() => sockets.length > 0, 'the dial')
    const beginMs = performance.now()
    await transport.close()
    assertWithin(performance.now() - beginMs, HANDSHAKE_TIMEOUT_MS / 2, 'closing')
    for (const socket of sockets) socket.destroy()
    server.close()
  }))

test('another server at the address is noted', () =>
  withDialling(async ({ port, seen }) => {
    const server = createHttpServer((_, response) => response.writeHead(404).end())
    await listening(server, port)
    await until(() => seen.drops.length > 0, 'the drop')
    server.closeAllConnections()
    server.close()
    assert.match(seen.drops[0] as string, /404/)
  }))

function listening(server: Server, port: number): Promise<Server> {
  return new Promise((resolve) => server.listen(port, '127.0.0.1', () => resolve(server)))
}

test('pauses between dials double up to a second, jittered', async () => {
  for (const [random, part] of [
    [() => 0, 0.5],
    [() => 0.5, 0.75],
  ] as const) {
    const pauses: number[] = []
    const schedule: Schedule = (delayMs, action) => {
      if (delayMs < HANDSHAKE_TIMEOUT_MS) pauses.push(delayMs)
      return hasty(delayMs / 10, action)
    }
    await withDialling(async () => until(() => pauses.length >= 7, 'seven pauses'), { schedule, random })
    const full = [FIRST_PAUSE_MS, 100, 200, 400, 800, LONGEST_PAUSE_MS, LONGEST_PAUSE_MS]
    assert.equal(
      pauses.slice(0, 7),
      full.map((ms) => ms * part),
    )
  }
})

test('a short-lived link does not reset the backoff, a lasting one does', async () => {
  const time = new SimulatedTime()
  const pauses: number[] = []
  const schedule: Schedule = (delayMs, action) => {
    if (delayMs < PING_INTERVAL_MS) pauses.push(delayMs)
    return time.schedule(delayMs, action)
  }
  await withDialling(
    async ({ impostor, seen }) => {
      const one = impostor(welcoming)
      const relink = async (standsMs: number) => {
        await linked(time, seen)
        await time.pass(standsMs)
        const downs = seen.downs.length
        one.links.at(-1)?.terminate()
        await until(() => seen.downs.length > downs, 'its end')
      }
      for (const standsMs of [10, 10, 10, 1001, 10]) await relink(standsMs)
      const [first] = pauses
      assert.is(first, FIRST_PAUSE_MS / 2)
      assert.equal(pauses.slice(-5), [...backoffs(pauses.length - 5), FIRST_PAUSE_MS / 2, FIRST_PAUSE_MS])
    },
    { schedule, random: () => 0 },
  )
})

/** Returns three doubling backoff delays, starting at `from`. */
function backoffs(from: number): number[] {
  return [0, 1, 2].map((i) => (FIRST_PAUSE_MS / 2) * 2 ** (from + i))
}

test('a peer that links to this replica is dialled at once', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ seen, ports }) => {
      const waiting = () => time.waiting.some((delayMs) => delayMs <= LONGEST_PAUSE_MS)
      while (time.nowMs < 5000) {
        await until(waiting, 'a pause')
        await time.pass(LONGEST_PAUSE_MS)
      }
      await until(waiting, 'a long pause')
      const other = new WebSocketTransport({
        identity: identityOf(1, 2),
        listen: { host: '127.0.0.1', port: ports[1] as number },
        peers: peersAt(ports),
        secret,
        server: test.server(),
      })
      const seenThere = new Observer()
      await other.start(seenThere)
      await until(() => seenThere.linked.has(0), "the peer's link")
      await time.pass(1)
      await until(() => seen.linked.has(1), 'the link back')
      await other.close()
    },
    { schedule: time.schedule, random: () => 0.9 },
  )
})

test('a dial whose request arrives in two packets comes up, at the second try at the latest', () =>
  withDialling(async ({ seen, port, ports, transport }) => {
    const [target] = (await freePorts(1)) as [number]
    const peers = peersAt(ports)
    const listen = { host: '127.0.0.1', port: target }
    const other = new WebSocketTransport({ identity: identityOf(1, 2), listen, peers, secret, server: test.server() })
    await other.start(new Observer())
    let dials = 0
    const splitter = createServer((near) => {
      const far = connect(target, '127.0.0.1').setNoDelay(true)
      for (const socket of [near, far]) socket.on('error', () => {})
      near.once('close', () => far.destroy())
      // A pipe does not pass a reset on, and the splitter cannot close while a socket is open.
      far.once('error', () => near.destroy())
      far.pipe(near)
      if (++dials > 1) return void near.pipe(far)
      near.once('data', (bytes: Buffer) => {
        far.write(bytes.subarray(0, 10))
        setTimeout(() => {
          far.write(bytes.subarray(10))
          near.pipe(far)
        }, 20)
      })
    }).listen(port, '127.0.0.1')
    try {
      await until(() => seen.linked.has(1), 'the link')
      await bulkOpened(transport)
      // uWebSockets.js fails the first dial, unless a slow network stack has joined the packets again.
      assert.ok(dials <= (test.server().kind === 'uws' ? 3 : 2), `${dials} dials, including the bulk connection`)
    } finally {
      await other.close()
      await new Promise((resolve) => splitter.close(resolve))
    }
    await until(() => seen.linked.size === 0, 'the end of the link')
  }))

test('a peer that falls silent is noticed after some pings, whatever else it sends', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ impostor, seen }) => {
      const one = impostor(welcoming, { autoPong: false })
      await linked(time, seen)
      const link = one.links[0] as WebSocket
      let pings = 0
      link.on('ping', () => {
        pings++
        if (pings === 2) link.pong()
        link.ping()
      })
      await time.pass(1)
      for (let ping = 1; ping <= 2 + MAX_SILENT_PINGS; ping++) {
        await time.pass(PING_INTERVAL_MS)
        await until(() => pings === ping, 'the ping')
        assert.equal(seen.downs, [])
      }
      await time.pass(PING_INTERVAL_MS)
      await until(() => seen.downs.length === 1, 'the end of the link')
    },
    { schedule: time.schedule },
  )
})

test('on a link with frames, each ping shares the write of a frame, and a silent peer is noticed as soon', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ impostor, seen, transport }) => {
      const one = impostor(welcoming, { autoPong: false })
      await linked(time, seen)
      const link = one.links[0] as WebSocket
      const events: string[] = []
      link.on('ping', () => events.push('ping')).on('message', () => events.push('frame'))
      rawSocket(link).on('data', () => events.push('end of chunk'))
      const sendFrame = async () => {
        assert.ok(transport.send(1, new Uint8Array(4)))
        await until(() => events.includes('frame'), 'the frame')
        return events.splice(0)
      }
      await sendFrame()
      for (let ping = 0; ping < MAX_SILENT_PINGS; ping++) {
        await time.pass(PING_INTERVAL_MS)
        assert.equal(await sendFrame(), ['ping', 'frame', 'end of chunk'])
        assert.equal(await sendFrame(), ['frame', 'end of chunk'])
      }
      await time.pass(PING_INTERVAL_MS)
      assert.not(transport.send(1, new Uint8Array(4)))
      await until(() => seen.downs.length === 1, 'the end of the link')
    },
    { schedule: time.schedule },
  )
})

test('a link whose frames have ceased is still pinged, and its bulk connection shows that it is alive', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ impostor, seen, transport }) => {
      const one = impostor(welcoming)
      await linked(time, seen)
      await bulkWelcomed(time)
      assert.ok(transport.send(1, new Uint8Array(4)))
      await Promise.all([
        once(one.links[0] as WebSocket, 'ping'),
        once(one.bulk[0] as WebSocket, 'pong'),
        time.pass(2 * PING_INTERVAL_MS + 1),
      ])
      assert.equal(seen.downs, [])
    },
    { schedule: time.schedule },
  )
})

test('an idle bulk connection shows life in one of two intervals', async () => {
  const time = new SimulatedTime()
  const claim = claimOf(1, 2)
  await withDialling(
    async ({ impostor, seen, transport }) => {
      const one = impostor(responding((link, nonces) => link.send(welcomeText(claim, 0, nonces, secret))))
      await linked(time, seen)
      await bulkWelcomed(time)
      const bulk = one.bulk[0] as WebSocket
      let pongs = 0
      bulk.on('pong', () => pongs++)
      await time.pass(2 * PING_INTERVAL_MS + 1)
      // This frame arrives after all pongs.
      transport.sendBulk(1, new Uint8Array(4))
      await once(bulk, 'message')
      assert.is(pongs, 1)
    },
    { schedule: time.schedule },
  )
})

test('a peer with a backlog to read is given time while it pings, and no longer', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ impostor, seen, transport }) => {
      const one = impostor(welcoming, { autoPong: false })
      await linked(time, seen)
      const link = one.links[0] as WebSocket
      link.pause()
      while (transport.buffered(1) < 16 << 20) assert.ok(transport.send(1, new Uint8Array(8 << 20)))
      for (let round = 0; round < 3 * MAX_SILENT_PINGS; round++) {
        link.ping()
        await time.pass(PING_INTERVAL_MS)
        assert.equal(seen.downs, [], `round ${round}`)
      }
      await time.pass((MAX_SILENT_PINGS + 1) * PING_INTERVAL_MS)
      await until(() => seen.downs.length === 1, 'the end of the link')
    },
    { schedule: time.schedule },
  )
})

test('bytes that the kernel has accepted but a slow network has not delivered count as in flight', () =>
  withDialling(async ({ impostor, seen, transport }) => {
    const one = impostor(welcoming)
    await until(() => seen.linked.has(1), 'the link')
    const frame = new Uint8Array(200 << 10)
    const link = one.links[0] as WebSocket
    link.pause()
    assert.ok(transport.send(1, frame))
    await until(() => transport.buffered(1) >= frame.length, 'the frame is on its way')
    link.resume()
    await until(() => transport.buffered(1) === 0, 'it has arrived')
  }))

test('a link behind by more than the limit is closed and dialled again, without a copy of the backlog', () =>
  withDialling(async ({ impostor, seen, transport }) => {
    const one = impostor(welcoming)
    await until(() => seen.linked.has(1), 'the link')
    one.links[0]?.pause()
    const frame = new Uint8Array(1 << 20)
    const before = process.memoryUsage().arrayBuffers
    let sent = 0
    while (transport.send(1, frame)) {
      sent++
      assert.ok(transport.buffered(1) <= MAX_BACKPRESSURE_BYTES + 1000)
      if (sent % 8 === 0) await new Promise((resolve) => setImmediate(resolve))
    }
    assert.ok(sent >= MAX_BACKPRESSURE_BYTES / frame.length - 1, `${sent} frames`)
    assert.ok(process.memoryUsage().arrayBuffers - before < MAX_BACKPRESSURE_BYTES / 4, 'the frames are not copied')
    assert.is(transport.buffered(1), 0)
    assert.equal(seen.downs, [], 'reported later, not within send')
    await until(() => seen.ups.length === 2, 'the link again')
    assert.equal([seen.downs, seen.drops], [[1], ['link to replica 1 closed: send buffer is full']])
    assert.ok(transport.send(1, frame))
  }))

test('the small frames that wait for a stalled peer keep no pool alive, and arrive intact', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ impostor, seen, transport }) => {
      const one = impostor(welcoming)
      await linked(time, seen)
      const [link, received] = [one.links[0] as WebSocket, [] as string[]]
      link.pause()
      // The kernel does not take all of this, and the queue holds the same array several times.
      const filler = new Uint8Array(1 << 20)
      for (let count = 0; count < 24; count++) assert.ok(transport.send(1, filler))
      const indices = await assertRetainsNoPools((index) => assert.ok(transport.send(1, Buffer.from(`${index}`))))
      link.on('message', (data: Buffer) => data.length < filler.length && received.push(`${data}`)).resume()
      await until(() => received.length === indices.length, 'all frames')
      assert.equal(received, indices.map(String))
    },
    { schedule: time.schedule },
  )
})

test('frames on the main connection do not wait for a bulk connection that is stuck', () =>
  withDialling(async ({ impostor, seen, transport }) => {
    const one = impostor(welcoming)
    await until(() => seen.linked.has(1), 'the link')
    await bulkOpened(transport)
    one.bulk[0]?.pause()
    assert.ok(transport.sendBulk(1, new Uint8Array(8 << 20)))
    assert.ok(transport.send(1, Uint8Array.of(1)))
    await once(one.links[0] as WebSocket, 'message')
    assert.equal([transport.buffered(1), transport.bulkInFlight(1)], [0, 8 << 20])
    one.bulk[0]?.resume()
    await until(() => transport.bulkInFlight(1) === 0, 'its arrival')
  }))

for (const [first, second] of [
  ['links', 'bulk'],
  ['bulk', 'links'],
] as const) {
  test(`both connections of a link close when the ${first === 'bulk' ? 'bulk' : 'main'} one does`, () =>
    withDialling(async ({ impostor, seen, transport }) => {
      const one = impostor(welcoming)
      await until(() => seen.linked.has(1), 'the link')
      await bulkOpened(transport)
      one[first][0]?.terminate()
      await once(one[second][0] as WebSocket, 'close')
      await until(() => seen.ups.length === 2, 'the link again')
    }))
}

test('a bulk connection whose listener lacks the secret gets no frame, and ends the link', () =>
  withDialling(async ({ impostor, seen, transport }) => {
    let frames = 0
    const unproved = responding((link, n) => {
      transport.sendBulk(1, Uint8Array.of(1))
      link.on('message', () => frames++).send(welcomeText(peer, 0, n, null))
    })
    impostor((link) => (seen.linked.has(1) ? unproved : welcoming)(link))
    await until(() => seen.downs.length > 1, 'two links to end')
    assert.match(seen.drops[0] as string, /failed to open the bulk connection: .*secret mismatch/)
    assert.is(frames, 0)
  }))

test('a bulk connection that has carried a frame is kept warm', async () => {
  const time = new SimulatedTime()
  await withDialling(
    async ({ impostor, seen, transport }) => {
      const one = impostor(welcoming)
      await linked(time, seen)
      await bulkOpened(transport)
      for (let i = 0; i < 3; i++)
        await Promise.all([once(one.bulk[0] as WebSocket, 'pong'), time.pass(WARM_INTERVAL_MS)])
    },
    { schedule: time.schedule },
  )
})

test.run()

import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type WebSocket, WebSocketServer } from 'ws'
import { Congestion } from '../../src/client/connection/congestion.ts'
import { type CommandError, connect, ErrorCode } from '../../src/client/index.ts'
import {
  ClientMessageType,
  decodeFromClient,
  encodeChallenge,
  encodeDone,
  encodeNotDone,
  encodeWelcome,
} from '../../src/consensus/codec/client.ts'
import { CLIENT_VERSION, NONCE_BYTES } from '../../src/consensus/codec/limits.ts'
import { ResultWriter, Status } from '../../src/consensus/execution/results.ts'
import { readU32 } from '../../src/core/base/bytes.ts'

const test = suite('a busy replica')

const PUT_DONE = Uint8Array.of(0)

/** A fake replica that completes the handshake, and then applies requests or refuses them as busy. */
class BusyServer {
  busy = true
  /** The refusal that it sends while it is busy. */
  why: ErrorCode = ErrorCode.busy
  /** The number of requests that time out. */
  late = 0
  requests = 0
  connections = 0
  /** The groups that it has applied, as text. */
  readonly done: string[] = []
  readonly #server = new WebSocketServer({ host: '127.0.0.1', port: 0, perMessageDeflate: false })

  async open(): Promise<string> {
    this.#server.on('connection', (socket) => this.#greet(socket))
    if (this.#server.address() === null) await once(this.#server, 'listening')
    return `ws://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  close(): void {
    for (const socket of this.#server.clients) socket.terminate()
    this.#server.close()
  }

  #greet(socket: WebSocket): void {
    this.connections++
    socket.send(encodeChallenge({ nonce: new Uint8Array(NONCE_BYTES), needsSecret: false }))
    socket.on('message', (bytes: Buffer) => {
      decodeFromClient(bytes.slice(), (message) => {
        if (message.type === ClientMessageType.hello) {
          const welcome = { version: CLIENT_VERSION, id: 0, epoch: 0, leaving: false }
          socket.send(encodeWelcome({ ...welcome, clusterId: 'busy', clientUrls: [] }))
        } else if (message.type === ClientMessageType.request) {
          this.requests++
          if (this.late > 0) {
            this.late--
            socket.send(encodeNotDone(message.id, 'unknown', 'timeout', 'it takes longer'))
            return
          }
          if (!this.busy) this.done.push(Buffer.from(message.group).toString('latin1'))
          socket.send(this.#response(message.id, readU32(message.group, 8)))
        }
      })
    })
  }

  #response(id: number, commands: number): Uint8Array {
    if (this.busy) return encodeNotDone(id, 'refused', this.why, 'not now')
    const results = new ResultWriter()
    results.beginGroup()
    for (let i = 0; i < commands; i++) results.add(Status.applied, PUT_DONE)
    results.endGroup()
    return encodeDone(id, results.take())
  }
}

test('gets ever fewer requests on few connections, and unsent commands are refused at their deadline', async () => {
  const server = new BusyServer()
  const client = await connect([await server.open()], { requestTimeoutMs: 1000, session: false })
  try {
    const calls: Promise<CommandError>[] = []
    for (let i = 0; i < 50; i++) {
      calls.push(
        client.put(`k${i}`, 'v').then(
          () => assert.unreachable(),
          (error) => error,
        ),
      )
      await pause(10)
    }
    // A slow machine may send each call once before the first refusal arrives.
    const before = server.requests
    const refused = (await Promise.all(calls)).filter(({ outcome, code }) => outcome === 'refused' && code === 'busy')
    // A command in flight at its deadline is unknown: on a slow machine that may be a probe.
    assert.ok(refused.length >= 45, `${refused.length} of 50 are refused`)
    // Usually one or two; too many if the pauses do not grow.
    const probes = server.requests - before
    assert.ok(probes <= 15, `${probes} requests after the last call`)
    assert.ok(server.connections <= 6, `${server.connections} connections`)
  } finally {
    await client.close()
    server.close()
  }
})

test('gets one retry after a timeout, because another replica would start over', async () => {
  const [first, second] = [new BusyServer(), new BusyServer()]
  for (const server of [first, second]) server.busy = false
  try {
    const client = await connect([await first.open(), await second.open()], { session: 'one' })
    await client.put('k', '1')
    first.late = 1
    await client.put('k', '2')
    assert.equal([first.done.length > 0, second.requests], [true, 0])
    first.late = 2
    await client.put('k', '3')
    assert.is(second.requests, 1, 'after the second time')
    await client.close()
  } finally {
    first.close()
    second.close()
  }
})

test('that is read-only does not get each of many writes separately', async () => {
  const server = new BusyServer()
  server.why = ErrorCode.readOnly
  const client = await connect([await server.open()], { session: 'one' })
  try {
    const calls = Array.from({ length: 100 }, (_, i) => client.put(`k${i}`, 'v').catch((error) => error))
    const errors = (await Promise.all(calls)) as CommandError[]
    assert.ok(errors.every(({ outcome, code }) => outcome === 'refused' && code === 'read_only'))
    assert.is(server.requests, 1)
  } finally {
    await client.close()
    server.close()
  }
})

test('gets the queued commands in call order once it recovers', async () => {
  const server = new BusyServer()
  const client = await connect([await server.open()], { requestTimeoutMs: 5000, session: false })
  try {
    const calls: Promise<void>[] = []
    for (let i = 0; i < 20; i++) {
      calls.push(client.put(`key-${i}.`, 'v'))
      if (i >= 10) await pause(5)
      else await turn()
    }
    server.busy = false
    await Promise.all(calls)
    const keys = server.done.flatMap((group) => group.match(/key-\d+/g))
    assert.equal(
      keys,
      calls.map((_, i) => `key-${i}`),
    )
  } finally {
    await client.close()
    server.close()
  }
})

test('refusals of groups sent before the last refusal are ignored; the backoff grows until a success', () => {
  const congestion = new Congestion(8 << 20, () => 1)
  assert.is(congestion.limitBytes, 8 << 20)
  let nowMs = 1000
  const pauses: number[] = []
  const elsewhere: boolean[] = []
  for (let i = 0; i < 7; i++) {
    const sentMs = nowMs
    congestion.sent(sentMs)
    if (i > 0) assert.is(congestion.pauseMs(nowMs), pauses.at(-1), 'the first one after a pause goes alone')
    nowMs += 10
    elsewhere.push(congestion.refused(1 << 20, sentMs, nowMs))
    assert.not.ok(congestion.refused(1 << 20, sentMs, nowMs))
    pauses.push(congestion.pauseMs(nowMs))
    nowMs += pauses.at(-1) as number
  }
  assert.equal(pauses, [25, 50, 100, 200, 400, 800, 800])
  assert.equal(elsewhere, [false, false, true, false, false, true, false])
  assert.is(congestion.limitBytes, 64 << 10)
  congestion.done(1 << 20)
  assert.is(congestion.limitBytes, (1 << 20) + (64 << 10))
  assert.ok(congestion.pauseMs(nowMs) <= 0, 'the probe is done: the others may follow')
  congestion.refused(1 << 20, nowMs, nowMs)
  congestion.done(1 << 10)
  assert.is(congestion.pauseMs(nowMs), 25, 'what was done before the probe ends no pause')
})

test.run()

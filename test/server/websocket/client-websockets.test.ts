import { setImmediate as turn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as assert from 'uvu/assert'
import { systemRuntime } from '../../../src/consensus/base/runtime.ts'
import { ClientMessageType, decodeFromServer, encodeHello, encodeRequest } from '../../../src/consensus/codec/client.ts'
import { CLIENT_VERSION } from '../../../src/consensus/codec/limits.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { NO_QUEUE } from '../../../src/consensus/flow/memory-budget.ts'
import { Scheduler } from '../../../src/consensus/flow/scheduler.ts'
import { SILENT } from '../../../src/consensus/node/base/logger.ts'
import { type Requests, type Respond, requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { frame } from '../../../src/core/codec/frame.ts'
import {
  type Authenticator,
  ClientWebSockets,
  MAX_IN_FLIGHT_BYTES,
} from '../../../src/server/websocket/client-websockets.ts'
import { putCommand } from '../../../src/store/encoding/commands.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { withholdQuanta } from '../../support/quanta.ts'
import { suite } from '../../support/suite.ts'

const test = suite('the time and the memory that client WebSockets take')

const REFUSAL_MS = 0.01

const NO_WINDOW = { ...NO_QUEUE.pipelineRoom, roundTripMs: Number.POSITIVE_INFINITY }

/** A port on a virtual clock, whose requests get no response. */
class Port {
  /** The keys of the submitted requests. */
  readonly submitted: string[] = []
  readonly pending: { readonly frame: WeakRef<ArrayBufferLike>; readonly respond: Respond }[] = []
  /** The error codes of the responses. */
  readonly codes: string[] = []
  nowMs = 0
  readonly paused = new Set<string>()
  readonly due: (() => void)[] = []
  readonly webSockets: ClientWebSockets
  room = NO_QUEUE.pipelineRoom

  constructor(replica: Requests) {
    const submit = (group: Uint8Array, respond: Respond) => {
      this.pending.push({ frame: new WeakRef(group.buffer), respond })
      this.submitted.push(/[a-z]\d+(?=-)/.exec(Buffer.from(group).toString('latin1'))?.[0] as string)
    }
    const accounts = { isOpen: true, anonymous: { submit }, onInvalidated: () => () => {} } as unknown as Authenticator
    const runtime = {
      ...systemRuntime,
      now: () => this.nowMs + this.codes.length * REFUSAL_MS,
      soon: (action: () => void) => void this.due.push(action),
    }
    Object.assign(replica.budget, { scheduler: new Scheduler(runtime, () => this.room) })
    this.webSockets = new ClientWebSockets(replica, accounts, SILENT, runtime)
  }

  /**
   * Returns a function that sends this many messages. Each has `depth` writes of this size, to the keys NAME1, NAME2
   * and so on.
   */
  connect(name: string): (count: number, bytes: number, depth?: number) => void {
    const send = (bytes: Uint8Array) =>
      decodeFromServer(bytes, (message) => message.type === ClientMessageType.response && this.codes.push(message.code))
    const ignored = { markAuthenticated() {}, end() {}, close() {} }
    const flow = { pause: () => void this.paused.add(name), resume: () => void this.paused.delete(name) }
    const events = this.webSockets.opened({ remoteAddress: '', bufferedBytes: 0, send, ...ignored, ...flow })
    events.message(encodeHello({ version: CLIENT_VERSION, proof: new Uint8Array(0) }), true)
    return (count, bytes, depth = 1) => {
      for (let id = 1; id <= count; id++) {
        const request = encodeRequest(id, encodeGroup([putCommand(`${name}${id}`, '-'.repeat(bytes))]))
        // The encoder shares its buffer between messages, whereas a socket gives each frame its own.
        events.message(frame(Array(depth).fill(request.slice())), true)
        // Under TLS, each record is a chunk.
        events.received?.(0, 0)
      }
    }
  }

  /** Runs the next iteration of the event loop, and returns the keys that were submitted since the last one. */
  iteration(): string {
    for (const action of this.due.splice(0)) action()
    return this.submitted.splice(0).join(' ')
  }
}

async function withPort(body: (port: Port, replica: Requests) => void | Promise<void>): Promise<void> {
  const replicas = await Replicas.open({ count: 1 })
  const replica = requestsOf(replicas.replica(0))
  const port = new Port(replica)
  try {
    await body(port, replica)
  } finally {
    port.webSockets.close()
    await replicas.close()
  }
}

test('a crowd waits for quanta, each connection in order, and a light client passes it', () =>
  withPort((port) => {
    const [a, b, small] = [port.connect('a'), port.connect('b'), port.connect('s')]
    a(4, 400_000)
    b(3, 400_000)
    small(2, 1)
    assert.is(port.submitted.splice(0).join(' '), 'a1 a2 s1 s2')
    const iterations = Array.from({ length: 2 }, () => {
      small(1, 1)
      return port.iteration()
    })
    assert.equal(iterations, ['s1 b1 b2 a3 a4', 's1 b3'])
  }))

test('a connection that waits reads 2 MiB ahead, but nothing if memory is short', () =>
  withPort((port, { budget }) => {
    const release = withholdQuanta(budget)
    const [a, b] = [port.connect('a'), port.connect('b')]
    a(20, 100_000)
    assert.equal([...port.paused], [])
    a(1, 100_000)
    const others = budget.holdReply(budget.limitBytes / 2)
    b(1, 100_000)
    assert.equal([...port.paused], ['a', 'b'])
    others.close()
    release()
    port.room = NO_WINDOW
    while (port.due.length > 0) port.due.shift()?.()
    assert.equal([port.submitted.length, [...port.paused]], [22, []])
  }))

test('a quantum ends between two requests of a message, and covers many small messages', () =>
  withPort((port, { budget }) => {
    const release = withholdQuanta(budget)
    const [a, b] = [port.connect('a'), port.connect('b')]
    a(1, 1, 5000)
    b(5000, 1)
    release()
    const count = (keys: string, name: string) => keys.split(name).length - 1
    const keys = port.iteration()
    assert.ok([count(keys, 'a'), count(keys, 'b')].every((requests) => requests > 300 && requests < 1000))
  }))

test('late requests are refused only in slices, however many were read ahead', () =>
  withPort((port, { budget }) => {
    withholdQuanta(budget)
    const send = port.connect('a')
    send(100, 1, 100)
    port.nowMs = 2100
    send(1, 1)
    assert.is(port.codes.length, 0)
    port.iteration()
    assert.ok(port.codes.length >= 1000 && port.codes.length < 1500, `${port.codes.length} refusals`)
  }))

test('old requests are refused only after their connection has had no quantum for 2 s', () =>
  withPort((port, { budget }) => {
    port.room = NO_WINDOW
    for (const name of ['a', 'b']) port.connect(name)(200, 1, 100)
    for (; port.nowMs < 5000; port.nowMs += 500) assert.match(port.iteration(), /^[ab]\d/)
    assert.equal([port.codes.length, budget.scheduler.waiting], [0, 2])
    port.nowMs += 2000
    port.iteration()
    assert.equal([...new Set(port.codes)], ['busy'])
  }))

// The window usually keeps a connection below this limit. It does not count watches, or work that is stalled.
test('requests beyond the in-flight byte limit are refused', () =>
  withPort((port) => {
    port.room = NO_WINDOW
    port.connect('a')(20, 1 << 20)
    while (port.due.length > 0) port.due.shift()?.()
    assert.equal([port.submitted.length, port.codes], [MAX_IN_FLIGHT_BYTES >> 20, Array(4).fill('busy')])
  }))

test('the first small request of a client needs no quantum, however expensive other newcomers were', () =>
  withPort((port, { budget }) => {
    withholdQuanta(budget)
    budget.scheduler.newcomerWork.set('', 30e6)
    port.connect('s')(1, 1)
    assert.equal(port.submitted, ['s1'])
  }))

test('a client whose requests are all refused at once stays a newcomer, but needs quanta after the first few', () =>
  withPort((port, { budget }) => {
    withholdQuanta(budget)
    budget.scheduler.newcomerWork.set('', 30e6)
    const send = port.connect('s')
    for (let count = 0; count < 10; count++) {
      send(1, 1)
      port.pending.pop()?.respond({ outcome: 'refused', code: 'busy', message: 'no room' })
    }
    assert.equal([port.submitted.length, budget.scheduler.waiting], [4, 1])
  }))

/** Runs `body` with a client past its first 4 KiB, while a crowd has all quanta until `release` is called. */
function besideCrowd(body: (port: Port, send: ReturnType<Port['connect']>, release: () => void) => void) {
  return withPort((port, { budget }) => {
    const send = port.connect('s')
    send(1, 4000)
    port.iteration()
    body(port, send, withholdQuanta(budget))
  })
}

for (const [count, depth, passed] of [
  [100, 1, 8],
  [20, 5, 5],
  [1, 100, 0],
] as const) {
  test(`a burst of ${count} × ${depth} requests needs quanta, although none stays in flight`, () =>
    besideCrowd((port, send, release) => {
      send(count, 1, depth)
      assert.equal(port.submitted.length, passed)
      release()
      while (port.due.length > 0) port.due.shift()?.()
      assert.equal(port.submitted.length, 100)
    }))
}

test('requests that arrive a few at a time need no quantum, also after a burst', () =>
  withPort((port, { budget }) => {
    const send = port.connect('s')
    const release = withholdQuanta(budget)
    send(1, 1, 100)
    release()
    port.iteration()
    withholdQuanta(budget)
    for (let count = 0; count < 10; count++) {
      port.iteration()
      send(2, 1, 4)
      assert.equal(port.submitted.length, 8)
    }
  }))

test('a pending request does not retain its frame, which the budget does not count', () =>
  withPort(async (port) => {
    port.connect('a')(2, 100_000)
    assert.is(port.iteration(), 'a1 a2')
    setFlagsFromString('--expose-gc')
    await turn()
    runInNewContext('gc')()
    assert.not.ok(port.pending[0]?.frame.deref())
  }))

test.run()

import * as assert from 'uvu/assert'
import { systemRuntime } from '../../src/consensus/base/runtime.ts'
import { encodeHello, encodeRequest } from '../../src/consensus/codec/client.ts'
import { CLIENT_VERSION } from '../../src/consensus/codec/primitives/limits.ts'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import { SILENT } from '../../src/consensus/node/base/logger.ts'
import { type Authenticator, ClientWebSockets } from '../../src/store/client-websockets.ts'
import { putCommand } from '../../src/store/encoding/commands.ts'
import { storeRequestsOf } from '../../src/store/requests.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { suite } from '../support/suite.ts'

const test = suite('the input of client WebSockets')

test('a crowd gets 10 ms of each iteration, in turns and in order, and a small client passes it', async () => {
  const replicas = await Replicas.open({ count: 1 })
  let nowMs = 0
  const due: (() => void)[] = []
  const submitted: string[] = []
  const paused = new Set<string>()
  const submit = (group: Uint8Array) => {
    submitted.push(/[a-z]\d/.exec(Buffer.from(group).toString('latin1'))?.[0] as string)
    nowMs += 5
  }
  const accounts = { isOpen: true, anonymous: { submit }, onInvalidated: () => () => {} } as unknown as Authenticator
  const runtime = { ...systemRuntime, now: () => nowMs, soon: (action: () => void) => void due.push(action) }
  const port = new ClientWebSockets(storeRequestsOf(replicas.replica(0)), accounts, null, SILENT, runtime)
  const connect = (name: string) => {
    const ignored = { send() {}, markAuthenticated() {}, end() {}, close() {} }
    const flow = { pause: () => void paused.add(name), resume: () => void paused.delete(name) }
    const events = port.opened({ remoteAddress: '', bufferedBytes: 0, ...ignored, ...flow })
    events.message(encodeHello({ version: CLIENT_VERSION, proof: new Uint8Array(0) }), true)
    return (id: number, bytes: number) =>
      events.message(encodeRequest(id, encodeGroup([putCommand(`${name}${id}`, '-'.repeat(bytes))])), true)
  }
  const iteration = () => {
    for (const action of due.splice(0)) action()
    return submitted.splice(0).join(' ')
  }
  try {
    const [a, b, small] = [connect('a'), connect('b'), connect('s')]
    for (const send of [a, b]) for (const id of [1, 2, 3, 4]) send(id, 1000)
    for (const id of [1, 2]) small(id, 1)
    assert.equal([submitted.splice(0).join(' '), [...paused]], ['a1 a2 s1', ['a', 'b', 's']])
    assert.equal([iteration(), iteration(), iteration(), iteration()], ['a3 b1', 's2 a4', 'b2 b3', 'b4'])
    assert.equal([due.length, paused.size], [0, 0])
  } finally {
    port.close()
    await replicas.close()
  }
})

test.run()

import { once } from 'node:events'
import { connect } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { ChangeWait } from '../../../src/consensus/node/clients/change-wait.ts'
import { NodeState } from '../../../src/consensus/node/epochs/node-state.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { until } from '../../support/until.ts'

const test = suite('HTTP requests wait during an epoch change')

test('all routes are served afterwards, except for a client that has left', async () => {
  const replicas = await Replicas.open({ count: 2, durability: 'fsync', onFailure: () => {} })
  const { begin, wait } = ChangeWait.prototype
  const stalled = { kind: 'changing', text: 'stalled' }
  let [waits, resume] = [0, () => {}]
  // The change neither ends nor expires until `resume` is called, however slow the machine is.
  ChangeWait.prototype.begin = function () {
    this.sinceMs = performance.now() + 60_000
  }
  ChangeWait.prototype.wait = function (...args) {
    waits++
    wait.apply(this, args)
  }
  const requests = requestsOf(replicas.replica(0))
  try {
    const notReady = Object.getOwnPropertyDescriptor(NodeState.prototype, 'notReady') as PropertyDescriptor
    await replicas.replica(0).change({ kind: 'remove', id: 1 })
    resume = () => void Object.defineProperty(NodeState.prototype, 'notReady', notReady)
    Object.defineProperty(NodeState.prototype, 'notReady', { configurable: true, get: () => stalled })
    assert.ok(requests.isChanging)

    const calls = [
      ['PUT', '/kv/k', 'v', 204],
      ['GET', '/kv/absent', null, 404],
      ['POST', '/kv/n/increment', '', 200],
      ['POST', '/transaction', '{"then":[{"increment":"m"}]}', 200],
      ['GET', '/keys', null, 200],
      ['GET', '/users', null, 200],
      ['GET', '/readyz', null, 200],
      ['GET', '/readyz?for=writes', null, 200],
      ['GET', '/backup', null, 200],
      ['POST', '/members', '{}', 400],
    ] as const
    const statuses = calls.map(async ([method, path, body]) => {
      const response = await fetch(replicas.url(0) + path, { method, body })
      await response.arrayBuffer()
      return response.status
    })
    const watch = fetch(`${replicas.url(0)}/watch?prefix=none`)
    const leaving = connect(replicas.port(0), '127.0.0.1')
    let received = ''
    leaving.on('data', (chunk) => (received += chunk))
    leaving.write('POST /kv/left/increment HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n'.repeat(2))
    await until(() => waits === calls.length + 2, 'all to wait')
    await once(leaving.end(), 'close')
    assert.equal(received.match(/HTTP\/1.1 \d+/g), ['HTTP/1.1 503', 'HTTP/1.1 503'])

    resume()
    assert.equal(
      await Promise.all(statuses),
      calls.map((call) => call[3]),
    )
    const events = ((await watch).body as ReadableStream<Uint8Array>).getReader()
    assert.match(Buffer.from((await events.read()).value as Uint8Array).toString(), /^id: /)
    await events.cancel()
    assert.is((await fetch(`${replicas.url(0)}/kv/left`)).status, 404)
  } finally {
    resume()
    Object.assign(ChangeWait.prototype, { begin, wait })
    await replicas.close()
  }
})

test.run()

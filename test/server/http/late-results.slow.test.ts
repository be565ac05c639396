import * as assert from 'uvu/assert'
import { List } from '../../../src/client/calls/collections.ts'
import { Executor } from '../../../src/consensus/execution/executor.ts'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import * as epaxos from '../../../src/index.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { suite } from '../../support/suite.ts'
import { until } from '../../support/until.ts'
import { ask } from './ask.ts'

const test = suite('writes without a session that outlast the request timeout')

const options = { machine: () => new epaxos.KeyValueStore(), requestTimeoutMs: 1000 }
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ ...options, durability: 'fsync' })
})
test.after(() => replicas.close())

/** Keeps all members from executing until a write in a session, which is sent after the others, has timed out. */
async function withSlowExecution<Result>(session: string, count: number, send: () => Promise<Result>) {
  const methods = Object.getOwnPropertyDescriptors(Executor.prototype)
  Object.defineProperties(Executor.prototype, { pending: { get: () => false }, run: { value: () => 0 } })
  try {
    const results = send()
    await until(() => requestsOf(replicas.replica(0)).metrics().waiting >= count, 'the writes')
    const headers = { 'Epaxos-Session': session, 'Epaxos-Request': '1' }
    assert.is((await ask(replicas.url(0), 'PUT', '/kv/session', 'x', headers)).status, 504)
    return results
  } finally {
    Object.defineProperties(Executor.prototype, methods)
  }
}

test('HTTP responds with the element or the number, instead of 504', async () => {
  await ask(replicas.url(0), 'POST', '/list/jobs/push', '["a", "b"]')
  const paths = ['/list/jobs/shift', '/list/jobs/pop', '/kv/n/increment']
  const send = () => Promise.all(paths.map((path) => ask(replicas.url(0), 'POST', path, '')))
  const responses = await withSlowExecution('member', paths.length, send)
  assert.equal(
    responses.map(({ status, text }) => `${status} ${text}`),
    ['200 "a"', '200 "b"', '200 1'],
  )
})

test('so do the calls of an embedded replica', async () => {
  const replica = replicas.replica(0)
  await ask(replicas.url(0), 'POST', '/list/tasks/push', '["a"]')
  const tasks = new List({ execute: (command) => replica.propose(command) }, 'tasks')
  const send = () => Promise.all([tasks.shift(), replica.increment('embedded')])
  assert.equal(await withSlowExecution('embedded', 2, send), ['a', 1])
})

test('so does a follower', async () => {
  await ask(replicas.url(0), 'POST', '/list/mails/push', '["a"]')
  const follower = await epaxos.Replica.open({ ...options, machine: options.machine(), follow: [replicas.url(0)] })
  const web = await epaxos.serveClients(follower, { host: '127.0.0.1', port: 0 })
  try {
    await follower.ready()
    const shift = () => ask(`http://127.0.0.1:${web.port}`, 'POST', '/list/mails/shift', '')
    assert.is((await withSlowExecution('follower', 1, shift)).text, '"a"')
    assert.is(await withSlowExecution('embedded-follower', 1, () => follower.increment('at the follower')), 1)
  } finally {
    await follower.close()
    await web.close()
  }
})

test.run()

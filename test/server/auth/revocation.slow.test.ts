import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { connect, KeyValueStore, Replica, serveClients, serveRedis } from '../../../src/index.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { addUser, basic } from '../../support/store/users.ts'
import { until } from '../../support/until.ts'
import { Client } from '../redis/compatibility/conversation.ts'

const test = suite('the reply to a change of a user, with a member 300 ms away')
const FAR = 2
const FOLLOWER_SECRET = 'the secret of the followers'
const LOOPBACK = { host: '127.0.0.1', port: 0 }
const machine = () => new KeyValueStore()
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ machine, proxies: true, durability: 'fsync', followerSecret: FOLLOWER_SECRET })
  for (const near of [0, 1]) replicas.proxy(near, FAR).delayMs = replicas.proxy(FAR, near).delayMs = 150
})
test.after(() => replicas.close())

/** Puts a user, or without a body removes it, at a near member. */
async function change(name: string, body?: { roles: string[]; password?: string }): Promise<void> {
  const request = body === undefined ? { method: 'DELETE' } : { method: 'PUT', body: JSON.stringify(body) }
  const response = await fetch(`${replicas.url(0)}/users/${name}`, { ...request, headers: basic('root', 'root') })
  assert.is(response.status, 204, await response.text())
}

async function write(url: string, user?: string): Promise<number> {
  const response = await fetch(`${url}/kv/k`, { method: 'PUT', body: 'v', headers: user ? basic(user, 'old') : {} })
  await response.arrayBuffer()
  return response.status
}

/** Adds a user, whose password the port at `url` then knows, so that no hashing delays its next write. */
async function addWriter(name: string, url = replicas.url(FAR)): Promise<void> {
  await addUser(replicas.replica(0), name, 'old', 'write')
  await until(async () => (await write(url, name)) === 204, 'a write of the user')
}

test('after the first user is added, no member accepts a client without a password', async () => {
  await until(async () => (await write(replicas.url(FAR))) === 204, 'a write without a password')
  const body = JSON.stringify({ roles: ['admin'], password: 'root' })
  assert.is((await fetch(`${replicas.url(0)}/users/root`, { method: 'PUT', body })).status, 204)
  assert.is(await write(replicas.url(FAR)), 401)
})

for (const [name, body, status] of [
  ['removed', undefined, 401],
  ['demoted', { roles: ['read'] }, 403],
  ['rekeyed', { roles: ['write'], password: 'new' }, 401],
] as const) {
  test(`a user that was ${name} cannot write at the distant member`, async () => {
    await addWriter(name)
    await change(name, body && { ...body, roles: [...body.roles] })
    assert.is(await write(replicas.url(FAR), name), status)
  })
}

test('nor can a removed user write on an open connection, or through a follower of the distant member', async () => {
  await using follower = await Replica.open({
    follow: [replicas.url(FAR)],
    followerSecret: FOLLOWER_SECRET,
    machine: machine(),
  })
  const [web, resp] = [await serveClients(follower, LOOPBACK), await serveRedis(replicas.replica(FAR), LOOPBACK)]
  const [url, redis] = [`http://127.0.0.1:${web.port}`, new Client(resp.port)]
  try {
    await addWriter('ann', url)
    const login = { user: 'ann', password: 'old', openTimeoutMs: 30_000 }
    await using db = await connect(replicas.url(FAR), {
      ...login,
      learn: false,
      session: false,
      requestTimeoutMs: 2000,
    })
    assert.is(await redis.ask('auth ann old'), '+OK')
    await replicas.replica(0).put('k', 'before')
    await change('ann')
    redis.write('set k redis\r\n')
    await Promise.allSettled([write(url, 'ann'), db.put('k', 'library')])
    await until(() => redis.isClosed, 'the end of the Redis connection')
    assert.is(await replicas.replica(0).get('k'), 'before')
  } finally {
    redis.close()
    await Promise.all([web.close(), resp.close()])
  }
})

test('the reply follows from the reports of the members, and a new user waits for none', async () => {
  const requests = requestsOf(replicas.replica(0))
  const isExecutedByAll = requests.progress.isExecutedByAll.bind(requests.progress)
  const verdicts: boolean[] = []
  requests.progress.isExecutedByAll = (token) => verdicts[verdicts.push(isExecutedByAll(token)) - 1] as boolean
  await change('bob', { roles: ['write'], password: 'old' })
  assert.equal(verdicts, [])
  // On a busy machine, the limit may end one wait.
  await until(() => change('bob', { roles: ['read'] }).then(() => verdicts.includes(true)), 'a reported change')
  assert.is(verdicts.indexOf(true), verdicts.length - 1)
})

test('a member that is down blocks no removal', async () => {
  await addWriter('eve')
  await replicas.stop(FAR)
  await change('eve')
  assert.is(await write(replicas.url(1), 'eve'), 401)
})

test.run()

import { request } from 'node:http'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { localUsers } from '../../../src/store/requests.ts'
import { credentialsOf } from '../../../src/store/users/credentials.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { addUser, basic, removeUser } from '../../support/store/users.ts'
import { rejects } from '../../support/throws.ts'
import { assertWithin } from '../../support/time-limits.ts'
import { until } from '../../support/until.ts'
import { ask, codeOf, type HttpResponse } from './ask.ts'

const test = suite('Users over HTTP')
const SECRET = 'open sesame'
const ROOT = { Authorization: `Bearer ${SECRET}` }
const ANN = basic('ann', 'correct horse')
let replicas: Replicas
let url: string

test.before(async () => {
  replicas = await Replicas.open({ secret: SECRET })
  url = replicas.url(0)
  await addUser(replicas.replica(0), 'ann', 'correct horse', 'read:r/', 'write:w/')
  await addUser(replicas.replica(0), 'admin', 'battery', 'admin')
  for (const key of ['r/1', 'w/1', 'x/1']) assert.is((await ask(url, 'PUT', `/kv/${key}`, 'v', ROOT)).status, 204)
  await until(
    () => [0, 1, 2].every((id) => localUsers(requestsOf(replicas.replica(id)))?.size === 2),
    'users at all replicas',
  )
})
test.after(() => replicas.close())

const statusOf = async (method: string, path: string, body = '', headers: Record<string, string> = ANN) =>
  (await ask(url, method, path, body, headers)).status

test('a user can do exactly what its roles allow, on every replica', async () => {
  for (const at of replicas.urls) assert.is((await ask(at, 'GET', '/kv/r/1', '', ANN)).text, 'v')
  const allowed = [
    ['PUT', '/kv/w/2', 'v'],
    ['POST', '/kv/w/n/increment'],
    ['DELETE', '/kv/w/2'],
    ['GET', '/keys?prefix=r/'],
    ['GET', '/list/r/list'],
    ['POST', '/list/w/list/push', '["v"]'],
    ['GET', '/kv/r/1?consistency=stale'],
    ['POST', '/transaction', '{"if":[{"key":"r/1","equals":"v"}],"then":[{"put":"w/1","value":"v"}]}'],
  ] as const
  for (const [method, path, body] of allowed) assert.match(String(await statusOf(method, path, body)), /^20/, path)
  const forbidden = [
    ['GET', '/kv/x/1'],
    ['GET', '/kv/x/none'],
    ['GET', '/kv/x/1?consistency=stale'],
    ['PUT', '/kv/r/1', 'v'],
    ['PUT', '/kv/w', 'v'],
    ['DELETE', '/kv/r/1'],
    ['POST', '/kv/r/1/increment'],
    ['GET', '/list/x/list'],
    ['POST', '/list/r/list/push', '["v"]'],
    ['GET', '/browse/x/a'],
    ['GET', '/keys'],
    ['GET', '/keys?prefix=r'],
    ['GET', '/keys?prefix=x/&values=true'],
    ['GET', '/watch'],
    ['GET', '/watch?prefix=x/&present=true'],
    ['POST', '/transaction', '{"if":[{"key":"x/1","absent":true}],"then":[{"put":"w/1","value":"v"}]}'],
    ['POST', '/transaction', '{"if":[{"key":"r/1","absent":true}],"else":[{"get":"x/1"}]}'],
    ['GET', '/status'],
    ['GET', '/metrics'],
    ['GET', '/members'],
    ['POST', '/members', '{"remove":1}'],
    ['GET', '/backup'],
    ['GET', '/users'],
    ['DELETE', '/users/ann'],
    ['PUT', '/users/ann', '{"roles":["admin"]}'],
  ] as const
  for (const [method, path, body] of forbidden) assert.is(await statusOf(method, path, body), 403, `${method} ${path}`)
  assert.equal((await ask(url, 'GET', '/users', '', ROOT)).status, 200)
})

test('no password is hashed for an unauthorized user change', async () => {
  const { subtle } = globalThis.crypto
  const derive = subtle.deriveBits.bind(subtle)
  let hashed = 0
  subtle.deriveBits = (...args) => {
    hashed++
    return derive(...args)
  }
  try {
    const put = (name: string, roles: string[], headers: Record<string, string>) =>
      statusOf('PUT', `/users/${name}`, JSON.stringify({ roles, password: 'staple' }), headers)
    await addUser(replicas.replica(0), 'app', 'battery', 'admin:app/')
    const app = basic('app', 'battery')
    assert.is(await statusOf('GET', '/kv/app/1', '', app), 404)
    hashed = 0
    assert.is(await put('new', [], ANN), 403)
    assert.is(await put('new', ['read'], app), 403)
    assert.is(await put('admin', [], app), 403)
    assert.is(hashed, 0)
    assert.is(await put('new', ['read:app/'], app), 204)
    assert.is(hashed, 1)
  } finally {
    Reflect.deleteProperty(subtle, 'deriveBits')
  }
  for (const name of ['app', 'new']) await removeUser(replicas.replica(0), name)
})

test('a wrong password, an unknown user and no user get 401 with the same message', async () => {
  const wrong = [
    ...[basic('ann', 'correct horsf'), basic('absent', 'correct horse'), basic('ann', ''), basic('default', SECRET)],
    ...['ann', 'Basic !', 'Bearer ann:', 'Bearer :correct horse', 'Digest ann:correct horse'],
  ].map((line) => (typeof line === 'string' ? { Authorization: line } : line))
  const responses: HttpResponse[] = []
  for (const headers of wrong) responses.push(await ask(url, 'GET', '/kv/r/1', '', headers))
  for (const response of responses) {
    assert.is(codeOf(response), 'unauthorized')
    assert.is(response.headers['www-authenticate'], undefined, 'a browser must not keep the password for other pages')
  }
  assert.is(responses[0]?.text, responses[1]?.text)
  assert.is(await statusOf('GET', '/kv/r/1', '', { Authorization: 'Bearer ann:correct horse' }), 200)
})

test('a page of another origin may not use the password of a user', async () => {
  for (const [method, path] of [
    ['PUT', '/kv/w/1'],
    ['GET', '/kv/r/1'],
    ['DELETE', '/users/ann'],
  ] as const) {
    assert.is(await statusOf(method, path, '', { ...ANN, Origin: 'https://evil.example' }), 403)
  }
})

test('administrators make, change, list and remove users', async () => {
  const root = basic('admin', 'battery')
  const { salt, iterations, storedKey, serverKey } = await credentialsOf('staple')
  const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64')
  const kept = { salt: base64(salt), iterations, storedKey: base64(storedKey), serverKey: base64(serverKey) }
  const put = (body: object) => ask(url, 'PUT', '/users/bob', JSON.stringify(body), root)
  assert.is((await put({ roles: ['read'] })).status, 404, 'the user has no password yet')
  assert.is((await put({ roles: ['read'], ...kept })).status, 204)
  assert.is(await statusOf('GET', '/kv/x/1', '', basic('bob', 'staple')), 200)
  assert.is((await put({ roles: ['write:b/', 'read:ü/'] })).status, 204)
  assert.is(await statusOf('GET', '/kv/x/1', '', basic('bob', 'staple')), 403, 'the same password, other roles')
  assert.is((await put({ roles: [], password: 'other' })).status, 204)
  assert.is(await statusOf('GET', '/kv/b/1', '', basic('bob', 'other')), 403)
  assert.is((await put({ roles: ['write:b/', 'read:ü/'] })).status, 204)
  const { users } = JSON.parse((await ask(replicas.url(2), 'GET', '/users', '', root)).text)
  assert.equal(users, [
    { name: 'admin', roles: ['admin'] },
    { name: 'ann', roles: ['read:r/', 'write:w/'] },
    { name: 'bob', roles: ['write:b/', 'read:ü/'] },
  ])
  assert.is(await statusOf('DELETE', '/users/bob', '', root), 204)
  assert.is(await statusOf('DELETE', '/users/bob', '', root), 404)
  assert.is(await statusOf('GET', '/kv/b/1', '', basic('bob', 'other')), 401)
  const wrong = [
    ...[
      {},
      { roles: 'read' },
      { roles: ['root'] },
      { roles: [7] },
      { roles: [], password: '' },
      { roles: [], salt: '' },
    ],
    ...[
      { roles: [], ...kept, iterations: 100_000 },
      { roles: [], ...kept, password: 'x' },
      { roles: [], ...kept, salt: 'AA==' },
    ],
    ...[
      { roles: [], password: 'x'.repeat(1025) },
      { roles: [], more: 1 },
    ],
  ]
  for (const body of wrong) assert.is((await put(body)).status, 400, JSON.stringify(body).slice(0, 80))
  const right = JSON.stringify({ roles: ['read'], password: 'correct horse' })
  assert.is(await statusOf('PUT', '/users/bob?ttl=60', right, root), 400, 'users have no TTL')
  const large = [{ roles: Array(33).fill('read') }, { roles: [`read:${'x'.repeat(257)}`] }]
  for (const body of large) assert.is((await put(body)).status, 413)
  for (const name of ['a%20b', 'default', 'x'.repeat(65), 'a%3Ab', '%C3%BC']) {
    assert.is(await statusOf('DELETE', `/users/${name}`, '', root), 400, name)
  }
})

test('of two administrators who remove each other at the same moment, one stays', async () => {
  for (const name of ['one', 'two']) await addUser(replicas.replica(0), name, 'battery', 'admin')
  await until(() => localUsers(requestsOf(replicas.replica(1)))?.find('two') !== undefined, 'both at the other replica')
  const [one, two] = [basic('one', 'battery'), basic('two', 'battery')]
  assert.is((await ask(url, 'GET', '/users', '', one)).status, 200)
  assert.is((await ask(replicas.url(1), 'GET', '/users', '', two)).status, 200)
  const responses = await Promise.all([
    ask(url, 'DELETE', '/users/two', '', one),
    ask(replicas.url(1), 'DELETE', '/users/one', '', two),
  ])
  const statuses = responses.map(({ status }) => status)
  assert.is(statuses.filter((status) => status === 204).length, 1, statuses.join())
  const left = statuses[0] === 204 ? 'one' : 'two'
  await removeUser(replicas.replica(0), left)
})

test("a user's watch ends when the user is removed, even through another replica", async () => {
  await addUser(replicas.replica(0), 'eve', 'watching', 'read:r/')
  await until(() => localUsers(requestsOf(replicas.replica(1)))?.find('eve') !== undefined, 'eve at the other replica')
  const ended = new Promise<void>((resolve, reject) => {
    const asked = request(`${replicas.url(1)}/watch?prefix=r/&present=true`, { headers: basic('eve', 'watching') })
    asked.on('response', (response) => {
      assert.is(response.statusCode, 200)
      response.resume()
      response.on('error', () => {})
      response.on('close', resolve)
      removeUser(replicas.replica(0), 'eve').catch(reject)
    })
    asked.on('error', reject)
    asked.end()
  })
  const sinceMs = performance.now()
  await ended
  assertWithin(performance.now() - sinceMs, 4000, 'ending the watch before its next message')
})

test('client-chosen session names are scoped to the user', async () => {
  await addUser(replicas.replica(0), 'bob', 'staple', 'write:w/')
  const numbered = { 'Epaxos-Session': 'import', 'Epaxos-Request': '1' }
  const increment = (headers: object) => ask(url, 'POST', '/kv/w/s/increment', '', { ...headers, ...numbered })
  assert.is((await increment(ANN)).text, '1')
  assert.is((await increment(ANN)).text, '1', 'it was done once')
  assert.is((await increment(basic('bob', 'staple'))).text, '2', 'no user gets the results of another')
  assert.is((await increment(ROOT)).text, '3')
  await removeUser(replicas.replica(0), 'bob')
})

test('users survive a restart, and outdated credentials are not accepted during replay', async () => {
  const durable = await Replicas.open({ count: 1, durability: 'fsync', secret: SECRET })
  try {
    await addUser(durable.replica(0), 'ann', 'correct horse', 'read')
    await addUser(durable.replica(0), 'eve', 'watching', 'read')
    await removeUser(durable.replica(0), 'eve')
    await durable.stop(0)
    await durable.start(0)
    await durable.ready()
    const status = async (headers: Record<string, string>) =>
      (await ask(durable.url(0), 'GET', '/status', '', headers)).status
    assert.equal([await status(ANN), await status(basic('eve', 'watching'))], [200, 401])
  } finally {
    await durable.close()
  }
})

test('the operator can open /metrics, and nothing else, to unauthenticated clients', async () => {
  const options = { host: '127.0.0.1', port: 0, secret: SECRET }
  const server = await serveClients(new FakeRequests(0), { ...options, openPaths: ['metrics'] })
  const at = `http://127.0.0.1:${server.port}`
  const paths = ['/metrics', '/livez', '/readyz', '/status', '/kv/metrics']
  const statuses = await Promise.all(paths.map(async (path) => (await ask(at, 'GET', path)).status))
  await server.close()
  assert.equal(statuses, [200, 401, 401, 401, 401])
  await rejects(serveClients(new FakeRequests(0), { ...options, openPaths: ['status'] }), 'configuration')
})

test('all replicas end in one state', async () => {
  const hashes = () => new Set(replicas.served.map(({ replica }) => replica.status().stateHash))
  await until(() => hashes().size === 1, 'one hash')
})

test('without a secret the port is open until there is a user, who must be an administrator', async () => {
  const alone = await Replicas.open({ count: 1 })
  try {
    const at = alone.url(0)
    assert.is((await ask(at, 'PUT', '/kv/a', 'v')).status, 204)
    const put = (name: string, roles: string[], headers = {}) =>
      ask(at, 'PUT', `/users/${name}`, JSON.stringify({ roles, password: 'battery' }), headers)
    const refused = await put('ann', ['write'])
    assert.equal([refused.status, codeOf(refused)], [409, 'bad_change'])
    assert.is((await put('admin', ['admin'])).status, 204)
    for (const path of ['/kv/a', '/status', '/keys']) assert.is((await ask(at, 'GET', path)).status, 401)
    assert.is((await ask(at, 'GET', '/readyz')).status, 200)
    const root = basic('admin', 'battery')
    assert.is((await put('ann', ['write'], root)).status, 204)
    assert.is((await ask(at, 'DELETE', '/users/admin', '', root)).status, 409)
    assert.is((await ask(at, 'DELETE', '/users/ann', '', root)).status, 204)
    assert.is((await ask(at, 'DELETE', '/users/admin', '', root)).status, 204)
    assert.is((await ask(at, 'GET', '/kv/a')).text, 'v', 'open as before')
  } finally {
    await alone.close()
  }
})

test.run()

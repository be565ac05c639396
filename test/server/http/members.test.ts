import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Members } from '../../../src/consensus/node/base/requests.ts'
import { CommandError, EpaxosError } from '../../../src/core/base/errors.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { type ClientServer, serveClients } from '../../../src/server/http/server.ts'
import { FakeRequests, fakeMember } from '../../support/clusters/fake-requests.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { until } from '../../support/until.ts'
import { ask, codeOf, type HttpResponse } from './ask.ts'

const test = suite('members over HTTP')

let fake: FakeRequests
let server: ClientServer
let url: string

test.before.each(async () => {
  fake = new FakeRequests(1)
  server = await serveClients(fake, { host: '127.0.0.1', port: 0 })
  url = `http://127.0.0.1:${server.port}`
})
test.after.each(() => server.close())

const change = (body: unknown): Promise<HttpResponse> =>
  ask(url, 'POST', '/members', typeof body === 'string' ? body : JSON.stringify(body))

const messageOf = ({ text }: HttpResponse): string => (JSON.parse(text) as { error: { message: string } }).error.message

test('GET lists the members, even on a replica that is not ready; HEAD has no body', async () => {
  fake.enter(7, [fakeMember(1, 'http://a'), { ...fakeMember(4), up: false }])
  fake.notReady = { kind: 'catching up', text: 'catching up' }
  const response = await ask(url, 'GET', '/members')
  assert.is(response.status, 200)
  assert.equal(JSON.parse(response.text), {
    epoch: 7,
    nextId: 3,
    members: [
      { id: 1, address: '127.0.0.1:7101', client: 'http://a', up: true },
      { id: 4, address: '127.0.0.1:7104', client: '', up: false },
    ],
    leaving: false,
    readOnly: false,
    clusterVersion: OWN_CLUSTER_VERSION,
  })
  const head = await ask(url, 'HEAD', '/members')
  assert.equal([head.status, head.text], [200, ''])
})

test('a learner has no id yet in status and metrics, and admits no client', async () => {
  fake.id = null
  fake.clusterId = null
  fake.present = []
  fake.notReady = { kind: 'waiting', text: 'it waits for a member to call' }
  assert.equal((JSON.parse((await ask(url, 'GET', '/members')).text) as Members).members, [])
  assert.is(JSON.parse((await ask(url, 'GET', '/status')).text).id, null)
  assert.match((await ask(url, 'GET', '/metrics')).text, /epaxos_info\{id="",cluster="local"/)
  fake.id = 5
  assert.match((await ask(url, 'GET', '/metrics')).text, /epaxos_info\{id="5",cluster="local"/)
})

test('each change is passed on in full, and the response lists the new members', async () => {
  const bodies = [
    { add: '127.0.0.1:7105' },
    { remove: 0 },
    { replace: 2, by: '[::1]:07105', force: true },
    { replace: 2 },
    { force: false, remove: 4_294_967_294 },
  ]
  fake.onChange = async () => fake.enter(fake.epoch + 1, [fakeMember(1)])
  for (const [i, body] of bodies.entries()) {
    const response = await change(body)
    assert.is(response.status, 200)
    assert.is((JSON.parse(response.text) as Members).epoch, i + 1)
  }
  assert.equal(fake.changes, [
    { change: { kind: 'add', address: '127.0.0.1:7105' }, force: false },
    { change: { kind: 'remove', id: 0 }, force: false },
    { change: { kind: 'replace', id: 2, address: '[::1]:7105' }, force: true },
    { change: { kind: 'replace', id: 2 }, force: false },
    { change: { kind: 'remove', id: 4_294_967_294 }, force: false },
  ])
})

test('an invalid change gets 400 with the location of the error, and never reaches the replica', async () => {
  const cases: [body: unknown, why: RegExp][] = [
    ['', /must be JSON/],
    ['{"add"', /must be JSON/],
    ['{"remove":1,"remove":2}', /duplicate field "remove"/],
    [[], /the change must be an object/],
    [null, /the change must be an object/],
    [{}, /a membership change must be \{"add"\}, \{"remove"\}/],
    [{ force: true }, /a membership change must be/],
    [{ add: 'a:1', remove: 1 }, /a membership change must be/],
    [{ by: 'a:1' }, /a membership change must be/],
    [{ remove: 1, by: 'a:1' }, /a membership change must be/],
    [{ remove: 1, forced: true }, /unknown field "forced" in the change/],
    [{ remove: 1, force: 1 }, /"force" must be true or false/],
    [{ remove: 1, force: null }, /"force" must be true or false/],
    [{ remove: '1' }, /"remove" must be a member id/],
    [{ remove: -1 }, /"remove" must be a member id/],
    [{ remove: 0.5 }, /"remove" must be a member id/],
    [{ remove: 4_294_967_295 }, /"remove" must be a member id/],
    [{ replace: [1], by: 'a:1' }, /"replace" must be a member id/],
    [{ add: 7105 }, /"add" must be a string/],
    [{ add: '127.0.0.1' }, /"add": invalid address: must be HOST:PORT, got 127\.0\.0\.1/],
    [{ replace: 1, by: 'a b:1' }, /"by": invalid address: must be HOST:PORT/],
    [{ add: 'http://a:1' }, /"add": invalid address/],
    [{ add: 'a:0' }, /"add": invalid replica address: the port must not be 0/],
    [{ add: '0.0.0.0:7105' }, /"add": invalid replica address: must not be a wildcard address/],
    [{ add: '[::]:7105' }, /must not be a wildcard address/],
    [{ add: `${'a'.repeat(300)}:1` }, /must be at most 262 bytes long/],
  ]
  for (const [body, why] of cases) {
    const response = await change(body)
    assert.equal([response.status, codeOf(response)], [400, 'malformed'], JSON.stringify(body))
    assert.match(messageOf(response), why)
  }
  const large = await change(`{"add":"${'a'.repeat(5000)}"}`)
  assert.equal([large.status, codeOf(large)], [413, 'too_large'])
  assert.is((await ask(url, 'POST', '/members?consistency=stale', '{"remove":1}')).status, 400)
  for (const method of ['PUT', 'DELETE']) {
    const other = await ask(url, method, '/members', '{"remove":1}')
    assert.equal([other.status, other.headers.allow], [405, 'GET, HEAD, POST'])
  }
  assert.equal(fake.changes, [])
})

test('a refused change gets the status of its code; an unknown outcome gets 504', async () => {
  const cases: [error: Error, status: number, code: string][] = [
    [new EpaxosError('bad_change', 'the last member stays'), 409, 'bad_change'],
    [new EpaxosError('busy', 'another change is under way'), 429, 'busy'],
    [new EpaxosError('no_quorum', '1 of 2 would be up'), 503, 'no_quorum'],
    [new EpaxosError('unreachable', 'no response from a:1'), 503, 'unreachable'],
    [new CommandError('not_ready', 'refused', 'no quorum'), 503, 'not_ready'],
    [new CommandError('timeout', 'unknown', 'not decided in 2000 ms'), 504, 'timeout'],
  ]
  for (const [error, status, code] of cases) {
    fake.onChange = () => Promise.reject(error)
    const response = await change({ remove: 1 })
    assert.equal([response.status, codeOf(response), messageOf(response)], [status, code, error.message])
  }
  fake.notReady = { kind: 'catching up', text: 'catching up' }
  assert.equal(codeOf(await change({ remove: 1 })), 'not_ready')
  assert.is(fake.changes.length, cases.length)
})

test('changing members requires the secret', async () => {
  const guarded = await serveClients(fake, { host: '127.0.0.1', port: 0, secret: 'open sesame' })
  const at = `http://127.0.0.1:${guarded.port}`
  for (const method of ['GET', 'POST']) {
    const response = await ask(at, method, '/members', '{"remove":1}')
    assert.equal([response.status, codeOf(response)], [401, 'unauthorized'])
  }
  assert.equal(fake.changes, [])
  const proved = await ask(at, 'POST', '/members', '{"remove":1}', { Authorization: 'Bearer open sesame' })
  assert.is(proved.status, 200)
  await guarded.close()
})

test.run()

const real = suite('members of a running cluster')

real('are those that found it: epoch 0, where ids are positions', async () => {
  const replicas = await Replicas.open()
  try {
    const all = () => replicas.replica(2).members().members
    await until(() => all().every(({ up, client }) => up && client !== ''), 'all members linked')
    const response = await ask(replicas.url(2), 'GET', '/members')
    const { epoch, nextId, leaving, members } = JSON.parse(response.text) as Members
    assert.equal([epoch, nextId, leaving], [0, 3, false])
    assert.equal(
      members.map(({ id, address, up }) => [id, address, up]),
      [0, 1, 2].map((id) => [id, `127.0.0.1:${replicas.peerPort(id)}`, true]),
    )
    assert.is(members[2]?.client, replicas.url(2))
    const { replicas: shown, epoch: its } = JSON.parse((await ask(replicas.url(2), 'GET', '/status')).text)
    assert.equal([its, shown], [0, members.map(({ id, client, up }) => ({ id, client, up }))])
    assert.match((await ask(replicas.url(2), 'GET', '/metrics')).text, /^epaxos_epoch 0$/m)
  } finally {
    await replicas.close()
  }
})

real('a change responds with the members of the next epoch; a concurrent one gets busy', async () => {
  const replicas = await Replicas.open({ count: 4, durability: 'fsync' })
  try {
    const remove = (id: number) => ask(replicas.url(0), 'POST', '/members', `{"remove":${id}}`)
    const responses = await Promise.all([remove(2), remove(3)])
    const [done, refused] = responses.sort((a, b) => a.status - b.status) as [HttpResponse, HttpResponse]
    assert.equal([done.status, refused.status, codeOf(refused)], [200, 429, 'busy'])
    const { epoch, members } = JSON.parse(done.text) as Members
    assert.is(epoch, 1)
    assert.equal(
      members.map(({ up }) => up),
      [true, true, true],
    )
    // A replica that is closed while it catches up waits for its peers, which are closed, too.
    const left = members.map(({ id }) => replicas.replica(id))
    await until(() => left.every(({ notReady }) => notReady === null), 'the others take part in the next epoch')
  } finally {
    await replicas.close()
  }
})

real.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect, encodeGroup } from '../../src/client/index.ts'
import { type Challenge, encodeHello, encodeRequest } from '../../src/consensus/codec/client.ts'
import { CLIENT_VERSION } from '../../src/consensus/codec/limits.ts'
import { encodeExpire } from '../../src/consensus/execution/groups.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { getCommand } from '../../src/store/encoding/commands.ts'
import { localUsers } from '../../src/store/requests.ts'
import { proveUser, saltedPassword } from '../../src/store/users/credentials.ts'
import { RawClient } from '../server/http/raw-client.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { addUser, removeUser } from '../support/store/users.ts'
import { rejects } from '../support/throws.ts'
import { until } from '../support/until.ts'

const test = suite('Users of the client library')
const NONCE = new Uint8Array(32).fill(7)
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ secret: 'open sesame' })
  await addUser(replicas.replica(0), 'ann', 'correct horse', 'read:r/', 'write:w/')
  await replicas.replica(0).put('r/1', 'v')
  await until(
    () => [0, 1, 2].every((id) => localUsers(requestsOf(replicas.replica(id)))?.size === 1),
    'the user at all replicas',
  )
})
test.after(() => replicas.close())

/** A hand-driven client that has named its user: its connection, and the challenge for the proof. */
async function named(user: string): Promise<{ readonly outsider: RawClient; readonly challenge: Challenge }> {
  const outsider = await RawClient.open(replicas.url(0))
  outsider.socket.send(encodeHello({ version: CLIENT_VERSION, user, proof: NONCE }))
  await outsider.hears(2, 'the second challenge')
  return { outsider, challenge: outsider.messages[1] as Challenge }
}

async function proofFor({ nonce, salt, iterations }: Challenge, password: string): Promise<Uint8Array> {
  const exchange = { user: 'ann', clientNonce: NONCE, serverNonce: nonce, salt, iterations }
  return (await proveUser(await saltedPassword(password, salt, iterations), exchange)).proof
}

test('a user can do what the roles allow; a forbidden command does not affect others of the same turn', async () => {
  const db = await connect(replicas.url(1), { user: 'ann', password: 'correct horse' })
  const results = await Promise.allSettled([
    ...[db.get('r/1'), db.put('w/1', 'v'), db.put('r/1', 'x'), db.increment('w/n'), db.get('x'), db.keys()],
    ...[db.keys({ prefix: 'r/' }), db.transaction({ if: [{ key: 'x', absent: true }] })],
  ])
  assert.equal(
    results.map((result) => (result.status === 'fulfilled' ? 'done' : result.reason.code)),
    ['done', 'done', 'forbidden', 'done', 'forbidden', 'forbidden', 'done', 'forbidden'],
  )
  const watch = db.watch('x/')
  await rejects(watch[Symbol.asyncIterator]().next(), 'forbidden')
  await db.close()
})

test('a denial names the first key for which the user lacks a role, as one short line', async () => {
  await using db = await connect(replicas.url(1), { user: 'ann', password: 'correct horse' })
  const then = [{ get: 'r/1' }, { put: 'w/1', value: 'v' }, { delete: 'r/2' }, { get: 'x' }]
  for (const [call, why] of [
    [() => db.get('x'), "no read role for 'x'"],
    [() => db.transaction({ then }), "no write role for 'r/2'"],
    [() => db.keys(), 'no read role for all keys'],
    [() => db.keys({ prefix: 'x/' }), "no read role for 'x/'"],
    [() => db.watch('x/')[Symbol.asyncIterator]().next(), "no read role for 'x/'"],
    [() => db.put('a\n\x1b[31m', 'v'), "no write role for 'a%0A%1B[31m'"],
    [() => db.get('k'.repeat(8000)), `no read role for '${'k'.repeat(255)}…'`],
  ] as const) {
    await rejects(call(), ['forbidden', new RegExp(RegExp.escape(`permission denied for user ann: ${why}`))])
  }
})

test('a wrong password and an unknown user are refused alike', async () => {
  for (const user of ['ann', 'absent']) {
    await rejects(connect(replicas.url(0), { user, password: 'x' }), 'unauthorized')
  }
  const [one, other] = [await named('absent'), await named('absent')]
  assert.equal(one.challenge.salt, other.challenge.salt, 'as if the user existed')
  await rejects(connect(replicas.url(0), { user: 'ann' }), 'configuration')
  await Promise.all([one.outsider.leave(), other.outsider.leave()])
})

test('a proof is not valid on another connection, nor is that of another user', async () => {
  const first = await named('ann')
  const proof = await proofFor(first.challenge, 'correct horse')
  first.outsider.socket.send(encodeHello({ version: CLIENT_VERSION, user: 'ann', proof }))
  await first.outsider.hears(3, 'a welcome')
  assert.is(first.outsider.closed, false)
  const second = await named('ann')
  second.outsider.socket.send(encodeHello({ version: CLIENT_VERSION, user: 'ann', proof }))
  const third = await named('ann')
  const right = await proofFor(third.challenge, 'correct horse')
  third.outsider.socket.send(encodeHello({ version: CLIENT_VERSION, user: 'bob', proof: right }))
  for (const { outsider } of [second, third]) {
    await outsider.hungUp()
    assert.match(outsider.responses[0]?.code ?? '', /unauthorized|malformed/)
  }
  // A session cannot be taken over by naming it.
  const sent = encodeGroup([getCommand('r/1')], { session: 'import', first: 1, acknowledged: 0 })
  first.outsider.socket.send(encodeRequest(1, sent))
  first.outsider.socket.send(encodeRequest(2, encodeExpire('import')))
  await until(() => first.outsider.responses.length === 2, 'responses')
  assert.equal(
    first.outsider.responses.map(({ code }) => code),
    ['', ''],
  )
  await first.outsider.leave()
})

test('a removed user is disconnected; a user with changed roles is disconnected and reconnects', async () => {
  const replica = replicas.replica(0)
  await addUser(replica, 'eve', 'watching', 'read:r/')
  await until(() => localUsers(requestsOf(replicas.replica(2)))?.find('eve') !== undefined, 'eve at the other replica')
  const db = await connect(replicas.url(2), { user: 'eve', password: 'watching', learn: false, requestTimeoutMs: 2000 })
  assert.is(await db.get('r/1'), 'v')
  await addUser(replica, 'eve', 'watching', 'read:w/')
  await until(
    () =>
      localUsers(requestsOf(replicas.replica(2)))
        ?.find('eve')
        ?.roles.has(1, Buffer.from('w/')) === true,
    'other roles',
  )
  await rejects(db.get('r/1'), 'forbidden')
  await removeUser(replica, 'eve')
  await until(() => localUsers(requestsOf(replicas.replica(2)))?.find('eve') === undefined, 'eve is gone')
  await rejects(db.get('w/1'), 'unauthorized')
  await db.close()
})

test('a client whose password a replica has seen does not wait behind wrong ones from its address', async () => {
  const joe = { user: 'joe', password: 'again and again' }
  await addUser(replicas.replica(0), joe.user, joe.password, 'read:r/')
  await (await connect(replicas.url(0), joe)).close()
  const unauthenticated = await Promise.all(Array.from({ length: 12 }, () => named(joe.user)))
  for (const { outsider } of unauthenticated) {
    outsider.socket.send(encodeHello({ version: CLIENT_VERSION, user: joe.user, proof: NONCE }))
  }
  for (const { outsider } of unauthenticated) await outsider.hungUp()
  const db = await connect(replicas.url(0), joe)
  assert.is(await db.get('r/1'), 'v')
  await db.close()
})

test('clients with an old password do not keep out those with the new one', async () => {
  const urls = [0, 1, 2].map((id) => replicas.url(id))
  const isKnown = async (password: string) => {
    await addUser(replicas.replica(0), 'kim', password, 'write:w/')
    const salt = () =>
      localUsers(requestsOf(replicas.replica(0)))
        ?.find('kim')
        ?.credentials.salt.toString()
    const same = (id: number) =>
      localUsers(requestsOf(replicas.replica(id)))
        ?.find('kim')
        ?.credentials.salt.toString() === salt()
    await until(() => [0, 1, 2].every(same), 'the password at all replicas')
  }
  await isKnown('the old one')
  const old = { user: 'kim', password: 'the old one', requestTimeoutMs: 4000 }
  const clients = await Promise.all([1, 2, 3, 4].map(() => connect(urls, old)))
  await isKnown('the new one')
  await Promise.all(clients.map((client) => rejects(client.put('w/1', 'v'), 'unauthorized')))
  for (const url of urls) await (await connect(url, { user: 'kim', password: 'the new one' })).close()
  await Promise.all(clients.map((client) => client.close()))
})

test('a changed password or a lost role ends what is open, and is the cause of a lost lock', async () => {
  const [admin, urls] = [replicas.replica(0), [0, 1, 2].map((id) => replicas.url(id))]
  const changes = [
    ['unauthorized', (user: string) => addUser(admin, user, 'watching', 'write')],
    ['forbidden', (user: string) => addUser(admin, user, 'correct horse', 'read:r/')],
  ] as const
  for (const [user, change] of changes) {
    await addUser(admin, user, 'correct horse', 'write')
    await using db = await connect(urls, { user, password: 'correct horse', requestTimeoutMs: 2000 })
    const errors: string[] = []
    const lock = await db.lock(user, { ttlMs: 5000 })
    const entry = await db.ephemeral(user, '', { ttlMs: 1000, onError: ({ code }) => errors.push(code) })
    const open = [db.lock(user), Array.fromAsync(db.watch('w/')), Array.fromAsync(db.leaders(user))]
    await Promise.all([...open.map((each) => rejects(each, user)), change(user)])
    await until(() => !lock.held && errors.length > 0, 'the loss of the lock, and the report')
    assert.equal([lock.signal.reason.cause.code, errors, entry.signal.aborted], [user, [user], false])
    await rejects(db.get('w/1'), user)
  }
})

test('a client with a user rejects a replica that does not know that user', async () => {
  const open = await Replicas.open({ count: 1 })
  try {
    await rejects(connect(open.url(0), { user: 'ann', password: 'correct horse' }), 'unauthorized')
  } finally {
    await open.close()
  }
})

test.run()

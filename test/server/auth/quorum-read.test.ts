import { setImmediate as nextTurn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Accounts } from '../../../src/server/auth/accounts.ts'
import { credentialsOf, proveUser, saltedPassword } from '../../../src/store/users/credentials.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'
import { rejects } from '../../support/throws.ts'
import { until } from '../../support/until.ts'

const test = suite('the quorum read of a failed login')
const [OLD, NEW] = [await credentialsOf('old', 1000), await credentialsOf('new', 1000)]
const ZEROS = new Uint8Array(32)
const { subtle } = globalThis.crypto

test.after.each(() => void Reflect.deleteProperty(subtle, 'deriveBits'))

/** A replica that knows the old password of `ann`, and whose reads wait for `endRead`. */
function lagging() {
  const replica = new FakeRequests(0)
  const users = new Map([['ann', { credentials: OLD }]])
  Object.defineProperty(replica.machine, 'users', { value: { size: 1, find: (name: string) => users.get(name) } })
  replica.waits = true
  const accounts = new Accounts(replica, null)
  const reading = () => until(() => replica.waiting.length > 0, 'a read')
  const endRead = () => reading().then(() => replica.waiting.shift()?.())
  const exchange = (user: string) => ({ ...accounts.challenge(user), user, clientNonce: ZEROS, serverNonce: ZEROS })
  const guess = (user: string, isRepeated = false) => accounts.prove(exchange(user), ZEROS, 'a', isRepeated)
  return { replica, users, accounts, reading, endRead, exchange, guess }
}

test('a password is hashed again only if its credentials have changed', async () => {
  const { users, accounts, reading, endRead } = lagging()
  const deriveBits = subtle.deriveBits.bind(subtle)
  let hashes = 0
  subtle.deriveBits = (...args) => deriveBits(...args).finally(() => hashes++)
  for (const [credentials, expected] of [[{ ...OLD }, 1] as const, [NEW, 2] as const]) {
    hashes = 0
    const refused = rejects(accounts.login('ann', 'wrong', 'a'), 'unauthorized')
    await reading()
    users.set('ann', { credentials })
    await Promise.all([endRead(), refused])
    assert.is(hashes, expected)
  }
})

const NO_QUORUM = { kind: 'no quorum', text: 'no quorum' } as const

test('while the replica is not ready, an unknown user is hashed and throttled like a wrong password', async () => {
  const deriveBits = subtle.deriveBits.bind(subtle)
  for (const name of ['ann', 'eve']) {
    const { replica, accounts, guess } = lagging()
    replica.notReady = NO_QUORUM
    let hashes = 0
    subtle.deriveBits = (...args) => deriveBits(...args).finally(() => hashes++)
    await rejects(accounts.login(name, 'wrong', 'a'), 'not_ready')
    assert.is(hashes, 1, name)
    await Promise.all(Array.from({ length: 20 }, () => rejects(guess(name), 'not_ready')))
    await rejects(Promise.race([1, 2, 3, 4].map(() => guess(name))), 'busy')
  }
})

test('a replica that has not loaded its users counts no failures, so early clients are not locked out', async () => {
  const { replica, accounts, guess } = lagging()
  Object.assign(replica.machine.users, { size: 0 })
  replica.notReady = { kind: 'replaying', text: 'replaying' }
  for (let left = 100; left > 0; left--) await rejects(accounts.login('ann', 'old', 'a'), 'not_ready')
  Object.assign(replica, { notReady: null, waits: false })
  await Promise.all([1, 2, 3, 4].map(() => rejects(guess('ann'), 'unauthorized')))
})

test('a correct password, an oversized one and a repeated exchange need no read', async () => {
  const { replica, accounts, guess } = lagging()
  replica.waits = false
  await accounts.login('ann', 'old', 'a')
  await rejects(accounts.login('ann', 'x'.repeat(1025), 'a'), 'unauthorized')
  await rejects(guess('ann', true), 'unauthorized')
  assert.is(replica.done, 0)
})

test('known and unknown users wait for a read, and share one that starts after their attempts', async () => {
  const { replica, users, reading, endRead, guess } = lagging()
  const early = rejects(guess('ann'), 'unauthorized')
  await reading()
  const late = Promise.all([guess('bob'), rejects(guess('eve'), 'unauthorized')])
  await nextTurn()
  assert.is(replica.waiting.length, 1)
  await Promise.all([endRead(), early])
  await reading()
  users.set('bob', { credentials: NEW })
  await endRead()
  assert.is((await late)[0], null)
  assert.equal([replica.done, replica.waiting.length], [2, 0])
})

test('a guess counts for the throttle while its read is in flight', async () => {
  const { reading, guess } = lagging()
  for (let i = 0; i < 20; i++) void guess('eve')
  await reading()
  await rejects(Promise.race([1, 2, 3, 4].map(() => guess('eve'))), 'busy')
})

test('a pool that logs in with a new password leaves no failures behind, also if the salt is the same', async () => {
  const { replica, users, accounts, reading, endRead, guess } = lagging()
  const pool = Array.from({ length: 100 }, () => accounts.login('ann', 'new', 'a'))
  await reading()
  users.set('ann', { credentials: await credentialsOf('new', 1000, OLD.salt) })
  replica.waits = false
  await Promise.all([endRead(), ...pool])
  await Promise.all([1, 2, 3, 4].map(() => rejects(guess('eve'), 'unauthorized')))
})

test('the proof of an outdated exchange is not verified, because it would be a guess that does not count', async () => {
  const { replica, users, accounts, exchange } = lagging()
  replica.waits = false
  const outdated = exchange('ann')
  users.set('ann', { credentials: NEW })
  const { proof } = await proveUser(await saltedPassword('new', NEW.salt, NEW.iterations), outdated)
  assert.is(await accounts.prove(outdated, proof, 'a', false), null)
  await rejects(accounts.prove(outdated, proof, 'a', true), 'unauthorized')
})

test.run()

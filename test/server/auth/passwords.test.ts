import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Accounts, networkOf } from '../../../src/server/auth/accounts.ts'
import { Passwords } from '../../../src/server/auth/passwords.ts'
import { credentialsOf } from '../../../src/store/users/credentials.ts'
import { FakeRequests } from '../../support/clusters/fake-requests.ts'
import { rejects } from '../../support/throws.ts'

const test = suite('password hashing')
const RIGHT = await credentialsOf('right', 1000)
const AT_ONCE = async () => {}

test('one address cannot fill the queue, and throttled attempts are not queued', async () => {
  const passwords = new Passwords()
  const guesses = Array.from({ length: 150 }, (_, i) => passwords.check(`guess ${i}`, RIGHT, 'a', AT_ONCE))
  const never = new Promise<void>(() => {})
  for (let i = 0; i < 150; i++) void passwords.check('later', RIGHT, `c${i}`, () => never)
  const ended = Promise.allSettled(guesses)
  assert.is(await passwords.check('right', RIGHT, 'b', AT_ONCE), true)
  const ends = await ended
  assert.is(ends.filter(({ status }) => status === 'fulfilled').length, 51, 'one was hashed, and 50 waited')
  assert.is(ends.find((end) => end.status === 'rejected')?.reason.code, 'busy')
  assert.is(await passwords.check('wrong', RIGHT, 'a', AT_ONCE), false, 'there is room again')
})

test('addresses are served round-robin, however long the queue of one is', async () => {
  const passwords = new Passwords()
  const order: string[] = []
  const check = async (address: string, i: number) => {
    await passwords.check(`guess ${i}`, RIGHT, address, AT_ONCE)
    order.push(address)
  }
  const checks = Array.from({ length: 20 }, (_, i) => check('a', i))
  await Promise.all([...checks, check('b', 0), check('b', 1), check('c', 0)])
  assert.is(order.join('').slice(0, 8), 'aabcabaa')
})

test('identical attempts from one address share one hash', async () => {
  const passwords = new Passwords()
  const checks = Array.from({ length: 50 }, () => passwords.check('right', RIGHT, 'a', AT_ONCE))
  assert.equal(new Set(await Promise.all(checks)), new Set([true]))
  assert.ok(passwords.isKnown('right', RIGHT))
})

test('identical attempts cannot pile up behind a throttled check, and leave room for those of others', async () => {
  const passwords = new Passwords()
  // The second round shows that the room is released.
  for (const password of ['old', 'older']) {
    let release = () => {}
    const throttled = new Promise<void>((resolve) => {
      release = resolve
    })
    const countAccepted = async (address: string) => {
      const checks = Array.from({ length: 300 }, () => passwords.check(password, RIGHT, address, () => throttled))
      const ends = await Promise.allSettled(checks)
      assert.ok(ends.every((end) => end.status === 'fulfilled' || end.reason.code === 'busy'))
      return ends.filter(({ status }) => status === 'fulfilled').length
    }
    const accepted = ['a', 'b', 'c'].map(countAccepted)
    release()
    assert.equal(await Promise.all(accepted), [257, 129, 65])
  }
})

test('an IPv6 /64 network counts as one address', () => {
  for (const address of ['2001:db8:0:7::1', '2001:db8:0:7:a:b:c:d', '2001:db8:0:7:1::']) {
    assert.is(networkOf(address), '2001:db8:0:7')
  }
  assert.is(networkOf('2001:db8::7:0:0:1'), '2001:db8:0:0')
  for (const address of ['10.0.0.1', '::ffff:10.0.0.1', '']) assert.is(networkOf(address), address)
})

test('a correct password skips the throttle only from a known network, so timing confirms no guess', async () => {
  const user = { name: 'ann', credentials: RIGHT }
  const users = { size: 1, find: (name: string) => (name === user.name ? user : undefined) }
  const requests = new FakeRequests(0)
  Object.defineProperty(requests.machine, 'users', { value: users })
  const accounts = new Accounts(requests, null)
  await accounts.login('ann', 'right', '10.0.0.1')
  assert.ok(accounts.known('ann', 'right', '10.0.0.1'))
  assert.is(accounts.known('ann', 'right', '10.0.0.2'), null)
  // Throttled attempts do not keep the process alive.
  const alive = setInterval(() => {}, 1000)
  for (let i = 0; i < 6; i++) await rejects(accounts.login('ann', `guess ${i}`, '10.0.0.2'), 'unauthorized')
  const startedAt = performance.now()
  await accounts.login('ann', 'right', '10.0.0.2')
  clearInterval(alive)
  assert.ok(performance.now() - startedAt > 100, 'it waited its turn like a wrong one')
  assert.ok(accounts.known('ann', 'right', '10.0.0.2'))
})

test('a hash that the system refuses to compute is an error with a code', async () => {
  const accounts = new Accounts(new FakeRequests(0), Buffer.from('open sesame'))
  const { subtle } = globalThis.crypto
  subtle.deriveBits = () => Promise.reject(new DOMException('no memory', 'OperationError'))
  try {
    await rejects(accounts.login('ann', 'correct horse', 'a'), ['resources', /no memory/])
    await rejects(accounts.hash('correct horse', 'a'), 'resources')
  } finally {
    Reflect.deleteProperty(subtle, 'deriveBits')
  }
  await rejects(accounts.login('ann', 'correct horse', 'a'), 'unauthorized')
})

test.run()

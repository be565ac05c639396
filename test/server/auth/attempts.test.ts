import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LoginThrottle } from '../../../src/server/auth/passwords.ts'
import { rejects } from '../../support/throws.ts'

const test = suite('login throttling')

/** A throttle with a clock that the test controls. */
function attemptsAt(): { readonly attempts: LoginThrottle; readonly clock: { nowMs: number } } {
  const clock = { nowMs: 1000 }
  return { attempts: new LoginThrottle(() => clock.nowMs), clock }
}

function fail(attempts: LoginThrottle, times: number, address = 'a', user = 'ann'): void {
  for (let i = 0; i < times; i++) attempts.failed(address, user)
}

test('the first failures are free; then the delay grows, up to a few seconds', async () => {
  const { attempts, clock } = attemptsAt()
  fail(attempts, 4)
  assert.is(attempts.waitMs('a', 'ann'), 0)
  const pauses: number[] = []
  for (let i = 0; i < 9; i++) {
    fail(attempts, 1)
    pauses.push(attempts.waitMs('a', 'ann'))
    clock.nowMs += 10_000
  }
  assert.equal(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000, 5000])
  attempts.succeeded('a', 'ann')
  assert.is(attempts.waitMs('a', 'ann'), 0)
  fail(attempts, 30)
  clock.nowMs += 61_000
  assert.is(attempts.waitMs('a', 'ann'), 0, 'nothing is held against anybody for long')
})

test('failures delay neither other addresses nor, at first, other users at the same address', () => {
  const { attempts } = attemptsAt()
  fail(attempts, 40)
  assert.ok(attempts.waitMs('a', 'ann') > 0)
  assert.is(attempts.waitMs('b', 'ann'), 0)
  assert.is(attempts.waitMs('a', 'bob'), 0)
  for (let i = 0; i < 20; i++) fail(attempts, 1, 'a', `user ${i}`)
  assert.ok(attempts.waitMs('a', 'bob') > 0, 'one password is tried on many users')
})

test('attempts are serialized, and one that would wait too long is refused', async () => {
  const { attempts } = attemptsAt()
  fail(attempts, 20)
  assert.equal(
    [1, 2, 3].map(() => attempts.waitMs('a', 'ann')),
    [5000, 10_000, 15_000],
  )
  await rejects(attempts.waitForSlot('a', 'ann'), 'busy')
})

test('memory is bounded, however many addresses fail', () => {
  const { attempts } = attemptsAt()
  for (let i = 0; i < 12_000; i++) fail(attempts, 1, `address ${i}`)
  assert.is(attempts.size, 10_000)
})

test.run()

import * as assert from 'uvu/assert'
import { Throttle } from '../../../../src/consensus/node/limits/throttle.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('Throttle')

const LIMIT = 10_000

/** Writes as much as is accepted, up to 1 byte per ms; returns the backlog size after each second. */
function kept(limitBytes: number, seconds: number): number[] {
  let [bytes, max] = [0, Number.POSITIVE_INFINITY]
  const throttle = new Throttle({
    limitBytes,
    backlogBytes: () => bytes,
    accept: (maxBytes) => {
      max = maxBytes
    },
  })
  const after: number[] = []
  for (let ms = 1; ms <= 1000 * seconds; ms++) {
    throttle.turned(ms)
    if (1 <= max) bytes++
    if (ms % 1000 === 0) after.push(bytes)
  }
  return after
}

test('up to twice the limit, and for 5 s more, nothing is throttled; then each limit takes twice as long', () => {
  const after = kept(LIMIT, 3600)
  const secondsUntil = (limits: number) => after.findIndex((bytes) => bytes >= limits * LIMIT)
  assert.ok(secondsUntil(2.4) < 25)
  const steps = [3.5, 4.5, 5.5, 6.5].map((limits) => secondsUntil(limits) - secondsUntil(limits - 1))
  for (const [i, seconds] of steps.entries()) assert.ok(seconds > 25 * 2 ** i && seconds < 100 * 2 ** i, steps.join())
  assert.ok((after.at(-1) as number) < 9 * LIMIT)
})

test('small writes pass while large ones wait', () => {
  const MIB = 2 ** 20
  let [bytes, max] = [0, Number.POSITIVE_INFINITY]
  const accept = (maxBytes: number) => {
    max = maxBytes
  }
  const throttle = new Throttle({ limitBytes: 16 * MIB, backlogBytes: () => bytes, accept })
  const refused = { small: 0, large: 0 }
  for (let ms = 1; ms <= 300_000; ms++) {
    throttle.turned(ms)
    const attempt = (kind: 'small' | 'large', size: number) => {
      if (size <= max) bytes += size
      else refused[kind]++
    }
    attempt('large', 1600)
    if (ms % 10 === 0) attempt('small', 100)
  }
  assert.is(refused.small, 0)
  assert.ok(refused.large > 200_000, `${refused.large}`)
  assert.ok(bytes < 96 * MIB, `${bytes}`)
})

test('after a restart with a large backlog, writes are accepted as before', () => {
  const max: number[] = []
  const throttle = new Throttle({
    limitBytes: LIMIT,
    backlogBytes: () => 5 * LIMIT,
    accept: (bytes) => max.push(bytes),
  })
  // The replay has taken a minute.
  for (let ms = 60_000; ms < 64_000; ms += 100) throttle.turned(ms)
  assert.ok(max.every((bytes) => bytes === Number.POSITIVE_INFINITY))
  for (let ms = 64_000; ms < 70_000; ms += 100) throttle.turned(ms)
  assert.ok((max.at(-1) as number) > 50)
})

test('without a limit nothing is throttled', () => {
  assert.is(kept(0, 60).at(-1), 60_000)
})

test.run()

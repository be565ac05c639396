import * as assert from 'uvu/assert'
import { BacklogLimits } from '../../../../src/consensus/node/limits/backlog-limits.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('the throttle of the backlog during a state transfer')

const LIMIT = 10_000

/** Returns a function from the size of a member's backlog to that of the largest write that it accepts. */
function throttleFor(backlogLimitBytes: number): (bytes: number, nowMs: number) => number {
  const checkpointer = { owedBytes: 0, hasten: () => {} }
  const maxWriteBytes = { backlog: Number.POSITIVE_INFINITY, memory: Number.POSITIVE_INFINITY }
  const shares = { backlogBytes: Number.POSITIVE_INFINITY }
  const limits = new BacklogLimits({
    options: { backlogLimitBytes, shares, engine: { bytes: 0 }, listener: { isPostponed: () => true } },
    core: { backlog: { bytes: 0 }, lags: [{ peer: 1, isUp: false, instances: 1 }] },
    checkpointer,
    limits: { maxWriteBytes },
  } as never)
  return (bytes, nowMs) => {
    checkpointer.owedBytes = bytes
    limits.turned(nowMs)
    return maxWriteBytes.backlog
  }
}

/** Writes as much as is accepted, up to 1 byte per ms; returns the backlog size after each second. */
function kept(limitBytes: number, seconds: number): number[] {
  let bytes = 0
  const maxWriteBytes = throttleFor(limitBytes)
  const after: number[] = []
  for (let ms = 1; ms <= 1000 * seconds; ms++) {
    if (1 <= maxWriteBytes(bytes, ms)) bytes++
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
  let bytes = 0
  const maxWriteBytes = throttleFor(16 * MIB)
  const refused = { small: 0, large: 0 }
  for (let ms = 1; ms <= 300_000; ms++) {
    const max = maxWriteBytes(bytes, ms)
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
  const maxWriteBytes = throttleFor(LIMIT)
  // The replay has taken a minute.
  for (let ms = 60_000; ms < 64_000; ms += 100) max.push(maxWriteBytes(5 * LIMIT, ms))
  assert.ok(max.every((bytes) => bytes === Number.POSITIVE_INFINITY))
  for (let ms = 64_000; ms < 70_000; ms += 100) max.push(maxWriteBytes(5 * LIMIT, ms))
  assert.ok((max.at(-1) as number) > 50)
})

test('without a limit nothing is throttled', () => {
  assert.is(kept(0, 60).at(-1), 60_000)
})

test.run()

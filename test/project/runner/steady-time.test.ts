import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MAX_STEP_MS } from './steady-time.ts'

const test = suite('the time of the fast tier')

const TIMEOUT_MS = 8 * MAX_STEP_MS

/** Blocks the process for longer than the timeout, as a stop does. */
function stall(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * TIMEOUT_MS)
}

test('a stall advances the clocks by one step', () => {
  for (const clock of [() => performance.now(), () => Date.now()]) {
    const before = clock()
    stall()
    assert.ok(clock() - before <= MAX_STEP_MS + 1)
  }
})

test('no kind of timer expires in a stall, and each expires once its time has passed', async () => {
  const expired: string[] = []
  const startedAt = performance.now()
  setTimeout(() => expired.push('timeout'), TIMEOUT_MS)
  const interval = setInterval(() => {
    expired.push('interval')
    clearInterval(interval)
  }, TIMEOUT_MS)
  void pause(TIMEOUT_MS).then(() => expired.push('pause'))
  AbortSignal.timeout(TIMEOUT_MS).onabort = () => expired.push('signal')
  const cleared = setTimeout(() => expired.push('cleared'), TIMEOUT_MS)
  stall()
  await pause(1)
  assert.equal(expired, [])
  clearTimeout(cleared)
  await pause(2 * TIMEOUT_MS)
  assert.equal(expired.sort(), ['interval', 'pause', 'signal', 'timeout'])
  assert.ok(performance.now() - startedAt > 2 * TIMEOUT_MS - 2)
})

test.run()

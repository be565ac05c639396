import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../../src/consensus/execution/groups.ts'
import { MAX_HOLD_MS, TimeHold } from '../../../../../src/consensus/node/clients/time/time-hold.ts'
import { KeyValueStore } from '../../../../../src/embedded/key-value-store.ts'
import { getCommand } from '../../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../../src/store/encoding/data-command.ts'
import { script } from '../../../../system/upgrade/limit-cases.ts'

const test = suite('requests that wait for the agreed time')

/** Holds three requests. The time becomes known, and the process is paused while it submits the first. */
function pausedDuringRelease(machine = new KeyValueStore()) {
  const state = { nowMs: 0, isKnown: false, events: [] as string[] }
  const hold = new TimeHold({
    options: {
      machine,
      clock: { now: () => state.nowMs, wall: () => 1e12 } as never,
      requestTimeoutMs: 2000,
    },
    time: {
      now: () => (state.isKnown ? 1e12 : null),
      get knownUntilMs() {
        return state.isKnown ? state.nowMs + 1 : 0
      },
      get isBeingMeasured() {
        return !state.isKnown
      },
    },
    notReady: null,
    arm: () => {},
  })
  for (const name of ['a', 'b', 'c']) {
    const group = encodeGroup([dataCommand('expire', [name], ['1'])])
    const submit = () => {
      if (state.events.push(name) === 1) Object.assign(state, { nowMs: 1700, isKnown: false })
    }
    assert.ok(hold.mustHold(group))
    hold.hold(group, ({ outcome }) => state.events.push(`${name} ${outcome}`), submit)
  }
  state.isKnown = true
  hold.poll(0)
  hold.discount(state.nowMs)
  hold.poll(state.nowMs)
  assert.equal(state.events, ['a'])
  return { hold, state }
}

test('a pause during their release makes the others wait again, in order', () => {
  const { hold, state } = pausedDuringRelease()
  state.isKnown = true
  hold.poll(state.nowMs)
  assert.equal(state.events, ['a', 'b', 'c'])
})

test('that wait is bounded like the first', () => {
  const { hold, state } = pausedDuringRelease()
  hold.poll(state.nowMs + MAX_HOLD_MS)
  assert.equal(state.events, ['a', 'b refused', 'c refused'])
})

test('a wait starts again if the time was known only between two polls', () => {
  const { hold, state } = pausedDuringRelease()
  state.isKnown = true
  assert.ok(hold.hasWork)
  hold.turned(state.nowMs)
  state.isKnown = false
  hold.poll(state.nowMs + MAX_HOLD_MS)
  assert.equal(state.events, ['a'])
  hold.poll(state.nowMs + 2 * MAX_HOLD_MS)
  assert.equal(state.events, ['a', 'b refused', 'c refused'])
})

test('a request for a key that seems to have expired waits too, but is never refused', () => {
  const { hold, state } = pausedDuringRelease()
  const group = encodeGroup([getCommand('k')])
  const mustHold = () => hold.mustHold(group, () => true)
  assert.not(hold.mustHold(group))
  assert.ok(mustHold())
  hold.hold(
    group,
    ({ outcome }) => state.events.push(`get ${outcome}`),
    () => state.events.push('get'),
  )
  state.nowMs += MAX_HOLD_MS
  hold.poll(state.nowMs)
  assert.equal(state.events, ['a', 'b refused', 'c refused', 'get'])
  assert.not(mustHold())
})

test('a held script does not pass the local clock on to TIME', () => {
  const machine = new KeyValueStore()
  assert.ok(pausedDuringRelease(machine).hold.mustHold(encodeGroup([script('return 1', [], [])])))
  assert.is(machine.times.next(5000), 5_000_000)
})

test.run()

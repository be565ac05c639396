/** Digests pin each case: add cases, and edit none. No release before format 17 accepts these commands. */
import { suite } from 'uvu'
import type { ExpiryChecks } from '../../../src/consensus/execution/machine.ts'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { encodeCall, jsonCall } from '../../../src/store/json/call.ts'
import { agreedTime } from '../../../src/store/json/context.ts'
import { type TimerAction, timerCall } from '../../../src/store/json/timer-commands.ts'
import { STEP_COMMANDS, type Step } from '../../store/transaction-steps.ts'
import { assertPinned, digested, type Samples, VERSIONS } from '../../support/formats/format-digest.ts'
import { ObservedStore, OWN_PARTS } from './observed-store.ts'

const test = suite('transactions and timers')

const COMMANDS = {
  ...STEP_COMMANDS,
  time: { keys: () => ['{a}'], update: () => agreedTime() },
  add: { keys: () => ['{a}'], run: ([count = 0]: number[]) => ({ values: [count + 1] }) },
}

const KEYS = ['{a}', 'plain', 'locks/l']

const update = (...steps: Step[]) => jsonCall('do', [KEYS, ...steps]).command
const view = (...steps: Step[]) => jsonCall('see', [KEYS, ...steps]).command
const each = (...steps: Step[]) => steps.flatMap((step) => [view(step), update(step)])

function onTimer(action: TimerAction, call: readonly unknown[], reason?: string): Uint8Array {
  return timerCall(action, '{a}t', JSON.stringify(call), reason).command
}

const set = ([atMs, name, args]: readonly [number, string, readonly unknown[]]) =>
  update(['schedule', '{a}t', atMs, name, ...args])

const ADD = [1, 'add', []] as const
const THROW = [1, 'do', [['{a}'], ['put', '{a}', 1], ['get', 'other']]] as const
const LATER = [2 ** 50, 'time', []] as const

const CASES: Readonly<Record<string, readonly Uint8Array[]>> = {
  'get, put and delete': [
    ...each(['get', 'plain'], ['put', 'plain', { a: [1, 'é'] }], ['get', 'plain'], ['put', 'x{a}', 'x'.repeat(5000)]),
    ...each(['get', 'x{a}'], ['delete', 'x{a}'], ['delete', 'x{a}'], ['get', 'locks/l'], ['put', 'locks/l', 1]),
    ...each(
      ['get', 'other'],
      ['put', 'plain'],
      ...[8192, 8193].map((length): Step => ['put', '{a}'.padEnd(length), 1]),
    ),
    update(['put', 'plain', 2], ['get', 'other']),
  ],
  TTLs: [
    ...each(['put', 'x{a}', 1, { ttlMs: 9000 }], ['put', 'x{a}', 2], ['put', 'x{a}', 3, { ttlMs: 0 }]),
    update(['put', 'x{a}', 1, { ttlMs: 1 }]),
    ...each(['get', 'x{a}']),
    jsonCall('time', []).command,
  ],
  append: each(['append', 'f{a}', 1], ['append', 'f{a}', { a: 2 }], ['put', 'plain', 1], ['append', 'plain', 1]),
  redis: [
    ...each(['redis', 'SADD', 's{a}', 1, 2, 3, 4, 5], ['redis', 'spop', 's{a}', 2], ['redis', 'smembers', 's{a}']),
    ...each(['redis', 'xadd', 'x{a}', '*', 'f', 'v'], ['redis', 'xinfo', 'groups', 'x{a}'], ['redis', 'get', 's{a}']),
    ...each(['redis', 'dbsize'], ['redis', 'none'], ['redis', 'get'], ['redis', 'copy', 's{a}', 'other']),
  ],
  'the keys that a view names': [
    update(['put', 'x{a}', 1, { ttlMs: 9000 }], ['put', 'plain', 1, { ttlMs: 9000 }]),
    ...['see', 'do'].flatMap((name) =>
      [['x{a}', 'plain', 1], new Array(1025).fill('x{a}')].map((named) =>
        encodeCall({ name, args: [['{a}']], named }, { stampMs: 0, seed: 0 }),
      ),
    ),
  ],
  'schedule and cancel': [
    ...each(['schedule', '{a}t', 1, 'add'], ['schedule', 'plain', 2, 'add', 1], ['cancel', '{a}t'], ['cancel', '{a}t']),
    ...each(['schedule', '{b}', 1, 'add'], ['schedule', '{a}', 1, 'see', []], ['schedule', '{a}', 1, 'do', ['b']]),
    ...[4076, 4077].map((length) => update(['schedule', '{a}t', 1, 'add', 'x'.repeat(length)])),
    dataCommand('flushall', [], [], 3, true),
  ],
  'commands on timers': [
    ...[set(ADD), onTimer('fire', THROW), onTimer('fire', ADD), onTimer('fire', ADD)],
    ...[set(LATER), onTimer('fire', LATER), onTimer('fail', LATER), onTimer('retry', []), onTimer('delete', [])],
    ...[set(THROW), onTimer('fire', THROW), onTimer('fail', THROW, 'x'.repeat(300)), onTimer('fire', THROW)],
    ...[onTimer('retry', []), onTimer('fail', THROW, ''), onTimer('fire', [])],
  ],
}

/** The cases that were added with format 18. */
const SINCE_18: typeof CASES = {
  'the times of timers': [0.5, 1.5, 978_307_199_999, 978_307_199_999.5, 2 ** 53, '1', null].map((atMs) =>
    update(['schedule', '{a}t', atMs, 'add']),
  ),
}

/** The cases that were added with format 19, in which the time of {@link LATER} is refused. */
const LAST = [253_402_300_799_999, 'time', []] as const
const SINCE_19: typeof CASES = {
  'the last time of timers': [
    ...[LAST[0] + 0.5, 1_800_000_000_000_000].map((atMs) => update(['schedule', '{a}t', atMs, 'add'])),
    ...[set(LAST), onTimer('fire', LAST), onTimer('fail', LAST), onTimer('retry', []), onTimer('delete', [])],
  ],
}

function* samplesOf(commands: readonly Uint8Array[], version: ClusterVersion): Samples {
  const observed = new ObservedStore(OWN_PARTS, version, COMMANDS)
  // As in a group whose replica knows that the stamps have passed.
  ;(observed.store.expiries.checks as ExpiryChecks).times.passedMs = Number.POSITIVE_INFINITY
  for (const command of commands) {
    yield* observed.run(command)
    yield* observed.store.snapshot()
  }
}

test('have the pinned footprints, effects, results, charges and snapshots', () => {
  for (const version of VERSIONS.filter(({ format }) => format >= 17)) {
    const cases = { ...CASES, ...(version.format >= 18 && SINCE_18), ...(version.format >= 19 && SINCE_19) }
    const pins = Object.entries(cases).map(([name, commands]) => digested([name, () => samplesOf(commands, version)]))
    assertPinned('transactions', version, pins)
  }
})

test.run()

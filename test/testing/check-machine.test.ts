import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  agreedTime,
  compareAndSetCommand,
  deleteCommand,
  EpaxosError,
  getCommand,
  incrementCommand,
  jsonMachine,
  KeyValueStore,
  putCommand,
  type StateMachine,
  setCommand,
} from '../../src/index.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { checkMachine, MachineCheckError, type MachineRule } from '../../src/testing/index.ts'
import { reduced } from '../support/volumes.ts'

const test = suite('checkMachine')

const [DEPOSIT, TRANSFER, BALANCE, COPY] = [0, 1, 2, 3]

/** A command is its kind, an account, another account, and an amount. */
const COMMANDS = [
  [DEPOSIT, 1, 0, 100],
  [DEPOSIT, 2, 0, 50],
  [TRANSFER, 1, 2, 30],
  [BALANCE, 2, 0, 0],
  [COPY, 3, 1, 0],
  [DEPOSIT, 4, 0, 7],
].map((bytes) => Uint8Array.from(bytes))

type Fields = [kind: number, account: number, other: number, amount: number]

const fieldsOf = (bytes: Uint8Array, start: number, end: number) => [...bytes.subarray(start, end)] as Fields
const encode = (value: unknown) => Buffer.from(JSON.stringify(value))
const decode = (chunks: Iterable<Uint8Array>) => JSON.parse(Buffer.concat([...chunks]).toString())

/** A correct machine. */
function bank(accounts = new Map<number, number>()): StateMachine {
  const balance = (account: number) => accounts.get(account) ?? 0
  return {
    footprint(bytes, start, end, keys) {
      if (end - start !== 4) throw new Error('a command is four bytes')
      const [kind, account, other] = fieldsOf(bytes, start, end)
      keys[kind === BALANCE ? 'read' : 'write'](`${account}`)
      if (kind === TRANSFER) keys.write(`${other}`)
      if (kind === COPY) keys.read(`${other}`)
    },
    apply(bytes, start, end, result) {
      const [kind, account, other, amount] = fieldsOf(bytes, start, end)
      if (kind === DEPOSIT) accounts.set(account, balance(account) + amount)
      if (kind === COPY) accounts.set(account, balance(other))
      if (kind === TRANSFER && balance(account) >= amount)
        accounts.set(account, balance(account) - amount).set(other, balance(other) + amount)
      result.u32(balance(account))
    },
    snapshot: () => [encode([...accounts].sort(([a], [b]) => a - b))],
    restore(chunks) {
      const entries = decode(chunks)
      accounts.clear()
      for (const [account, sum] of entries) accounts.set(account, sum)
    },
  }
}

/** Returns the members that replace those of a correct machine. */
type Change = (right: StateMachine, accounts: Map<number, number>) => Partial<StateMachine>

const changed = (change: Change) => (): StateMachine => {
  const accounts = new Map<number, number>()
  const right = bank(accounts)
  return { ...right, ...change(right, accounts) }
}

/** Declares only the first account of the commands of one kind. */
const declaring =
  (kind: number, access: 'read' | 'write'): Change =>
  (right) => ({
    footprint(bytes, start, end, keys) {
      if (bytes[start] === kind) keys[access](`${bytes[start + 1]}`)
      else right.footprint(bytes, start, end, keys)
    },
  })

/** Calls `action` after each deposit. */
const afterDeposit = (right: StateMachine, action: StateMachine['apply']): Partial<StateMachine> => ({
  apply(bytes, start, end, result) {
    right.apply(bytes, start, end, result)
    if (bytes[start] === DEPOSIT) action(bytes, start, end, result)
  },
})

const unsorted: Change = (_, accounts) => ({ snapshot: () => [encode([...accounts])] })

/** An `incremental` capability, whose members may be replaced. */
const incremental = (right: StateMachine): NonNullable<StateMachine['incremental']> => ({
  capture: () => ({ chunks: right.snapshot(), waitingBytes: 0, release() {} }),
  beginRestore: (chunks) => ({ steps: [], finish: () => right.restore(chunks) }),
})

function thrownBy(check: () => unknown): EpaxosError {
  try {
    check()
  } catch (error) {
    if (error instanceof EpaxosError) return error
    throw error
  }
  throw new Error('the check has passed')
}

/** Each mistake, with the rule that it breaks and the commands that show it. */
const MISTAKES: Record<string, [MachineRule, number[] | null, Change]> = {
  'an undeclared write': ['commute', [1, 2], declaring(TRANSFER, 'write')],
  'an undeclared read': ['commute', [0, 4], declaring(COPY, 'write')],
  'a write declared as a read': ['reads', [0], declaring(DEPOSIT, 'read')],
  'a shared ID that shows only in results': [
    'commute',
    [0, 1],
    (right, accounts) =>
      afterDeposit(right, (_bytes, _start, _end, result) => {
        accounts.set(255, (accounts.get(255) ?? 0) + 1)
        result.u32(accounts.get(255) as number)
      }),
  ],
  'Math.random() in a result': [
    'determinism',
    [0],
    (right) => afterDeposit(right, (_bytes, _start, _end, result) => result.text(`${Math.random()}`)),
  ],
  'Math.random() as a coin': [
    'determinism',
    null,
    (right) => afterDeposit(right, (_bytes, _start, _end, result) => result.u8(Math.random() < 0.5 ? 0 : 1)),
  ],
  'Date.now() in seconds': [
    'determinism',
    null,
    (right, accounts) =>
      afterDeposit(right, (bytes, start) => accounts.set(bytes[start + 1] as number, Math.floor(Date.now() / 1000))),
  ],
  'the year of new Date()': [
    'determinism',
    [0],
    (right) => afterDeposit(right, (_bytes, _start, _end, result) => result.u32(new Date().getFullYear())),
  ],
  'a restore that merges': [
    'replace',
    [],
    (_, accounts) => ({
      restore(chunks) {
        for (const [account, sum] of decode(chunks)) accounts.set(account, sum)
      },
    }),
  ],
  'a counter that the snapshot omits': [
    'snapshot',
    null,
    (right) => {
      const deposits = new Map<unknown, number>()
      return {
        apply(bytes, start, end, result) {
          right.apply(bytes, start, end, result)
          if (bytes[start] === DEPOSIT) deposits.set(bytes[start + 1], 1)
          result.u8(deposits.get(bytes[start + 1]) ?? 0)
        },
        restore(chunks) {
          right.restore(chunks)
          deposits.clear()
        },
      }
    },
  ],
  'an unsorted Map in the snapshot': ['commute', [0, 1], unsorted],
  'an apply that ignores start': [
    'range',
    [0],
    (right) => ({ apply: (bytes, _start, _end, result) => right.apply(bytes, 0, 4, result) }),
  ],
  'an apply that ignores byteOffset': [
    'range',
    [0],
    (right) => ({
      apply: (bytes, ...rest) => right.apply(new Uint8Array(bytes.buffer), ...rest),
    }),
  ],
  'a footprint that ignores start': [
    'range',
    [0],
    (right) => ({ footprint: (bytes, _start, _end, keys) => right.footprint(bytes, 0, 4, keys) }),
  ],
  'a stamp that ignores start': [
    'range',
    [0],
    () => ({ timestamps: { stamp: (bytes) => void bytes.set([1], 3), expiries: null } }),
  ],
  'a kept view of the command': [
    'buffer',
    [0],
    (right) => {
      let kept: Uint8Array = new Uint8Array(0)
      return {
        ...afterDeposit(right, (bytes, start, end) => {
          kept = bytes.subarray(start, end)
        }),
        snapshot: () => [...right.snapshot(), kept],
      }
    },
  ],
  'an apply that modifies the command': [
    'buffer',
    [0],
    (right) => afterDeposit(right, (bytes, start, end) => void bytes.subarray(start, end).reverse()),
  ],
  'an apply that returns a promise': [
    'apply',
    [0],
    (right) => ({ apply: (...args) => Promise.resolve(right.apply(...args)) }),
  ],
  'a restore that returns a promise': [
    'snapshot',
    [],
    (right) => ({ restore: (chunks) => Promise.resolve(right.restore(chunks)) }),
  ],
  'an endBatch that returns a promise': [
    'batches',
    [],
    () => ({ lifecycle: { endBatch: () => Promise.resolve(), close() {} } }),
  ],
  'an effect that depends on the budget': [
    'budget',
    [0],
    (right) => ({
      apply: (bytes, start, end, result) => void (result.budget > 0 && right.apply(bytes, start, end, result)),
    }),
  ],
  'a footprint that depends on the state': [
    'footprint',
    [0],
    (right, accounts) => ({
      footprint(bytes, start, end, keys) {
        right.footprint(bytes, start, end, keys)
        if (!accounts.has(4)) return
        keys.write('4')
      },
    }),
  ],
  'a write that throws in another order': [
    'apply',
    [2],
    (right, accounts) => ({
      apply(bytes, start, end, result) {
        if (bytes[start] === TRANSFER && !accounts.has(1)) throw new Error('insufficient funds')
        right.apply(bytes, start, end, result)
      },
    }),
  ],
  'an endBatch that changes the state': [
    'batches',
    null,
    (_, accounts) => ({
      lifecycle: {
        endBatch: () => void (accounts.size > 0 && accounts.set(255, (accounts.get(255) ?? 0) + 1)),
        close() {},
      },
    }),
  ],
  'a capture that reads the live state': [
    'incremental',
    [],
    (right) => {
      const chunks = { [Symbol.iterator]: () => right.snapshot()[Symbol.iterator]() }
      return { incremental: { ...incremental(right), capture: () => ({ chunks, waitingBytes: 0, release() {} }) } }
    },
  ],
  'a beginRestore that does not wait for finish': [
    'incremental',
    [],
    (right) => ({
      incremental: {
        ...incremental(right),
        beginRestore(chunks) {
          right.restore(chunks)
          return { steps: [], finish() {} }
        },
      },
    }),
  ],
  'a releaseState that frees what restore needs': [
    'releasing',
    [],
    (right) => {
      let isFreed = false
      const releaseState = () => {
        isFreed = true
        return []
      }
      return { releasing: { releaseState }, restore: (chunks) => (isFreed ? undefined : right.restore(chunks)) }
    },
  ],
  'a stateSum that is no sum': [
    'sums',
    [0, 1],
    (_, accounts) => ({
      checksums: { stateHash: () => '', stateSum: () => accounts.size ** 2 },
    }),
  ],
  'liveBytes that are rounded up to pages': [
    'sums',
    [0, 1],
    (_, accounts) => ({
      sizes: {
        get liveBytes() {
          return 4096 * Math.ceil(accounts.size / 100)
        },
        resultBytes: () => 0,
      },
    }),
  ],
}

for (const [mistake, [rule, commands, change]] of Object.entries(MISTAKES)) {
  test(`finds ${mistake}`, () => {
    const error = thrownBy(() => checkMachine(changed(change), COMMANDS))
    assert.ok(error instanceof MachineCheckError, error)
    assert.equal([error.code, error.rule, commands && error.commands], ['broken_rule', rule, commands], error.message)
  })
}

test('names both commands, the state, the difference and the rule', () => {
  const { message } = thrownBy(() => checkMachine(changed(declaring(COPY, 'write')), COMMANDS))
  assert.equal(message.split('\n'), [
    'commands[0] <00 01 00 64> and commands[4] <03 03 01 00> do not conflict, but in the initial state their order ' +
      'changes the result of commands[4]: <64 00 00 00> and <00 00 00 00>',
    'Broken rule (commute): commands whose footprints do not conflict must commute; declare each key that they read ' +
      'or write, and sort what the snapshot lists.',
  ])
})

test('passes a correct machine, and leaves Date as it was', () => {
  const before = Date
  assert.equal(
    checkMachine(() => bank(), COMMANDS),
    { pairs: 9 },
  )
  checkMachine({ create: changed((right) => ({ incremental: incremental(right) })) }, COMMANDS)
  thrownBy(() => checkMachine(changed((MISTAKES['the year of new Date()'] as [unknown, unknown, Change])[2]), COMMANDS))
  assert.is(Date, before)
})

const { Now } = Temporal

/** Each gives the same value in two runs within a minute, unless its clock is shifted; or it is random. */
const SOURCES: readonly (() => unknown)[] = [
  () => Date().slice(0, 15),
  () => Math.floor(Now.instant().epochMilliseconds / 1e10),
  () => Temporal.Now.zonedDateTimeISO('UTC').year,
  () => Temporal.Now.plainDateTimeISO().year,
  () => Temporal.Now.plainDateISO().year,
  () => Temporal.Now.plainTimeISO().hour,
  () => new Intl.DateTimeFormat('en').format(),
  () => new Intl.DateTimeFormat('en').formatToParts(),
  () => Math.floor(performance.now() / 1e9),
  () => performance.timeOrigin,
  () => Math.floor(process.hrtime()[0] / 1e8),
  () => Number(process.hrtime.bigint() / 10n ** 17n),
  () => Math.floor(process.uptime() / 1e6),
  () => crypto.randomUUID(),
  () => [...crypto.getRandomValues(new Uint32Array(2))],
]

test('finds each clock and source of chance of Node, permits fixed dates, and restores the clocks', () => {
  const check = (source: () => unknown) =>
    checkMachine(jsonMachine({ a: { keys: () => ['a'], update: (tx) => tx.put('a', source()) } }), [['a']])
  const clocks = () => [Date.now, Now.instant, performance.now, performance.timeOrigin, process.hrtime, process.uptime]
  const before = clocks()
  for (const source of SOURCES) assert.match(thrownBy(() => check(source)).message, /rule \(determinism\)/)
  check(() => [
    new Date(0).toJSON(),
    new Intl.DateTimeFormat('en').format(0),
    `${Temporal.PlainDate.from('2030-01-01')}`,
  ])
  assert.ok(clocks().every((clock, at) => clock === before[at]))
  assert.is(new Intl.DateTimeFormat('en', { year: 'numeric' }).format(), `${new Date().getFullYear()}`)
})

test('restores the chunks as they were yielded, which a machine may iterate twice and modify', () => {
  const byAccount: Change = (_, accounts) => ({
    snapshot: () => [...accounts].sort(([a], [b]) => a - b).map(encode),
    restore(chunks) {
      accounts.clear()
      for (const chunk of chunks) decode([chunk])
      for (const chunk of chunks) {
        accounts.set(...(decode([chunk]) as [number, number]))
        chunk.fill(0)
      }
    },
  })
  checkMachine(changed(byAccount), COMMANDS)
  checkMachine(() => {
    const machine = changed(byAccount)()
    return { ...machine, incremental: incremental(machine) }
  }, COMMANDS)
})

test('equal accepts states whose bytes differ, and hides no mistake', () => {
  const equal = (a: Uint8Array, b: Uint8Array) => `${decode([a]).sort()}` === `${decode([b]).sort()}`
  checkMachine(changed(unsorted), COMMANDS, { equal })
  const both: Change = (...parts) => ({ ...unsorted(...parts), ...declaring(TRANSFER, 'write')(...parts) })
  assert.match(thrownBy(() => checkMachine(changed(both), COMMANDS, { equal })).message, '(commute)')
})

test('opens one machine at a time and closes each, also when the check fails', () => {
  let [open, most] = [0, 0]
  const counted = (change: Change) =>
    changed((...parts) => {
      most = Math.max(most, ++open)
      return { ...change(...parts), lifecycle: { endBatch() {}, close: () => void open-- } }
    })
  checkMachine(
    counted(() => ({})),
    COMMANDS,
  )
  thrownBy(() => checkMachine(counted(unsorted), COMMANDS))
  thrownBy(() => checkMachine(counted(unsorted), [Uint8Array.of(1)]))
  assert.equal([open, most], [0, 1])
})

test('passes the store', () => {
  const { pairs } = checkMachine(
    () => new KeyValueStore(),
    [
      putCommand('a', '1'),
      incrementCommand('a', 2),
      setCommand('b', 'x', { ttl: { inMs: 1500 } }),
      compareAndSetCommand('b', 'x', 'y'),
      getCommand('b'),
      putCommand('{a}:tagged', '1'),
      deleteCommand('a'),
      dataCommand('rpush', ['list'], ['a', 'b']),
      dataCommand('sadd', ['set'], ['a', 'b', 'c']),
      dataCommand('spop', ['set']),
      dataCommand('lmove', ['list', 'other'], ['left', 'right']),
      dataCommand('xadd', ['stream'], ['*', 'f', 'v']),
      dataCommand('flushall', []),
    ].filter((_, i) => i % reduced(1, 2) === 0),
  )
  assert.ok(pairs > reduced(50, 8))
})

const seats = jsonMachine({
  hold: {
    keys: (seat: string) => [seat],
    run: ([hold]: [object?], _seat: string, customer: string) => ({
      values: [hold ?? { customer, atMs: agreedTime() }],
    }),
  },
  holder: { keys: (seat: string) => [seat], read: ([hold]: [object?]) => hold, since: 1 },
})

test('passes a jsonMachine, whose calls are typed', () => {
  const calls = [
    ['hold', '1A', 'Ada'],
    ['hold', '1B', 'Bob'],
    ['holder', '1A'],
  ] as const
  assert.equal(checkMachine(seats, calls), { pairs: 2 })
  // @ts-expect-error: a customer is a string.
  checkMachine(seats, [['hold', '1A', 7]])
  // @ts-expect-error: there is no such command.
  assert.is(thrownBy(() => checkMachine(seats, [['free', '1A']])).code, 'bad_command')
})

test('passes a read of the agreed time beside a later write of another key', () => {
  const machine = jsonMachine({ ...seats.commands, now: { keys: (seat: string) => [seat], read: () => agreedTime() } })
  const calls = [
    ['now', '1A'],
    ['hold', '1B', 'Bob'],
    ['hold', '1B', 'Ada'],
    ['now', '1B'],
  ] as const
  assert.equal(checkMachine(machine, calls), { pairs: 3 })
})

test('finds a JSON command that uses a variable outside of its keys', () => {
  let id = 0
  const machine = jsonMachine({ add: { keys: (key: string) => [key], run: () => ({ values: [++id] }) } })
  const { message } = thrownBy(() => checkMachine(() => machine, [['add', 'a']]))
  assert.match(message, /commands\[0\] add\("a"\) leads to another state.*\(determinism\)/s)
})

test('rejects invalid arguments', () => {
  const one = bank()
  const check = checkMachine as (...args: unknown[]) => unknown
  const cases: [unknown[], string, string][] = [
    [[one, COMMANDS], 'configuration', 'a single machine'],
    [[() => one, COMMANDS], 'configuration', 'the same machine twice'],
    [[KeyValueStore, COMMANDS], 'configuration', 'a class'],
    [[async () => bank(), COMMANDS], 'configuration', 'footprint must be a method'],
    [[() => {}, COMMANDS], 'configuration', 'got undefined'],
    [[bank, []], 'configuration', 'invalid commands'],
    [[bank, COMMANDS, { equals: 1 }], 'configuration', 'equals'],
    [[bank, COMMANDS, { equal: 1 }], 'configuration', 'invalid equal'],
    [[bank, ['text']], 'bad_command', 'commands[0]'],
    [[bank, [...COMMANDS, Uint8Array.of(1)]], 'bad_command', 'a command is four bytes'],
  ]
  for (const [args, code, text] of cases) {
    const error = thrownBy(() => check(...args))
    assert.is(error.code, code)
    assert.match(error.message, text)
  }
})

test.run()

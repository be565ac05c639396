// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { EpaxosError, ErrorCode } from '../../../src/core/base/errors.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { ResultOutcome, readResult, readTransactionResult } from '../../../src/store/encoding/command-results.ts'
import {
  Code,
  compareAndSetCommand,
  deleteCommand,
  getCommand,
  incrementCommand,
  MAX_VALUE_BYTES,
  putCommand,
  transactionCommand,
} from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { apply, applyPart, applyWithin, footprint } from '../../support/machines/apply.ts'
import { checkedKeyValueStore } from '../../support/machines/checked-machine.ts'
import { applyMetered } from '../../support/machines/metered.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { reduced, rounds, volume } from '../../support/volumes.ts'
import { encodeStep, Model, randomStep, type Step, text } from '../support.ts'

const test = suite('key-value machine')

const outcomeNames = Object.fromEntries(Object.entries(ResultOutcome).map(([name, outcome]) => [outcome, name]))

/** A result in words, as the model returns it. */
function describe(step: Step, result: Uint8Array): string {
  if ('transaction' in step) {
    const { outcome, succeeded, results, failedAt } = readTransactionResult(result)
    if (outcome !== ResultOutcome.done) return `${outcomeNames[outcome]} at ${failedAt}`
    return `${succeeded} ${JSON.stringify(results.map(describeOne))}`
  }
  return describeOne(readResult(result))
}

function describeOne({ outcome, value }: { outcome: ResultOutcome; value: Uint8Array }): string {
  return outcome === ResultOutcome.done ? `done ${text(value)}` : (outcomeNames[outcome] as string)
}

function run(machine: StateMachine, command: Uint8Array): string {
  return describeOne(readResult(apply(machine, command)))
}

function chunks(machine: StateMachine): Uint8Array[] {
  return [...machine.snapshot()]
}

function codeOf(action: () => unknown): string {
  try {
    action()
    return 'no error'
  } catch (error) {
    if (error instanceof EpaxosError) return error.code
    throw error
  }
}

test('a value is put, read, replaced and deleted', () => {
  const machine = checkedKeyValueStore()
  assert.is(run(machine, getCommand('k')), 'absent')
  assert.is(run(machine, putCommand('k', 'one')), 'done ')
  assert.is(run(machine, getCommand('k')), 'done one')
  assert.is(run(machine, putCommand('k', 'twenty')), 'done ')
  assert.is(run(machine, getCommand('k')), 'done twenty')
  assert.is(run(machine, deleteCommand('k')), 'done ')
  assert.is(run(machine, deleteCommand('k')), 'absent')
  assert.is(run(machine, getCommand('k')), 'absent')
})

test('an empty value is not an absent one', () => {
  const machine = checkedKeyValueStore()
  run(machine, putCommand('k', ''))
  assert.is(run(machine, getCommand('k')), 'done ')
  assert.is(run(machine, compareAndSetCommand('k', null, 'x')), 'unmet')
  assert.is(run(machine, compareAndSetCommand('k', '', 'x')), 'done ')
})

test('a counter is decimal digits, absent counts as 0', () => {
  const machine = checkedKeyValueStore()
  assert.is(run(machine, incrementCommand('n')), 'done 1')
  assert.is(run(machine, incrementCommand('n', -3)), 'done -2')
  assert.is(run(machine, getCommand('n')), 'done -2')
  assert.is(run(machine, incrementCommand('n', 2)), 'done 0')
})

test('an increment fails for a non-counter, or if the sum would exceed ±(2⁵³−1)', () => {
  const machine = checkedKeyValueStore()
  for (const value of [
    '',
    '-',
    '+1',
    '01',
    '-0',
    '1 ',
    '1\n',
    '0x1',
    '1.5',
    'one',
    '9007199254740992',
    '1'.repeat(17),
  ]) {
    run(machine, putCommand('n', value))
    assert.is(run(machine, incrementCommand('n')), 'notCounter', JSON.stringify(value))
    assert.is(run(machine, incrementCommand('n', -1)), 'notCounter', JSON.stringify(value))
    assert.is(run(machine, getCommand('n')), `done ${value}`)
  }
  run(machine, putCommand('n', '9007199254740991'))
  assert.is(run(machine, incrementCommand('n')), 'notCounter')
  assert.is(run(machine, incrementCommand('n', 0)), 'done 9007199254740991')
  assert.is(run(machine, incrementCommand('n', -Number.MAX_SAFE_INTEGER)), 'done 0')
  assert.is(run(machine, incrementCommand('n', -Number.MAX_SAFE_INTEGER)), 'done -9007199254740991')
  assert.is(run(machine, incrementCommand('n', -1)), 'notCounter')
})

test('compare-and-set changes only what has the expected value', () => {
  const machine = checkedKeyValueStore()
  assert.is(run(machine, compareAndSetCommand('k', 'a', 'b')), 'unmet')
  assert.is(run(machine, compareAndSetCommand('k', null, 'a')), 'done ')
  assert.is(run(machine, compareAndSetCommand('k', null, 'b')), 'unmet')
  assert.is(run(machine, compareAndSetCommand('k', 'a', 'b')), 'done ')
  assert.is(run(machine, getCommand('k')), 'done b')
})

test('a transaction takes the branch that its conditions choose, each operation seeing those before it', () => {
  const machine = checkedKeyValueStore()
  const command = transactionCommand({
    if: [
      { key: 'a', absent: true },
      { key: 'b', absent: true },
    ],
    then: [{ put: 'a', value: '5' }, { increment: 'a', by: 2 }, { get: 'a' }, { delete: 'b' }],
    else: [{ get: 'a' }, { delete: 'a' }],
  })
  const first = readTransactionResult(apply(machine, command))
  assert.is(first.succeeded, true)
  assert.equal(first.results.map(describeOne), ['done ', 'done 7', 'done 7', 'absent'])
  const second = readTransactionResult(apply(machine, command))
  assert.is(second.succeeded, false)
  assert.equal(second.results.map(describeOne), ['done 7', 'done '])
})

test('a transaction with a failing operation changes nothing', () => {
  const machine = checkedKeyValueStore()
  run(machine, putCommand('a', 'old'))
  run(machine, putCommand('text', 'no number'))
  const before = machine.checksums?.stateHash()
  const result = readTransactionResult(
    apply(
      machine,
      transactionCommand({
        then: [
          { put: 'a', value: 'new' },
          { delete: 'a' },
          { put: 'b', value: 'x' },
          { increment: 'text' },
          { put: 'c', value: 'x' },
        ],
      }),
    ),
  )
  assert.is(result.outcome, ResultOutcome.notCounter)
  assert.is(result.failedAt, 3)
  assert.is(machine.checksums?.stateHash(), before)
  assert.is(run(machine, getCommand('a')), 'done old')
  assert.is(run(machine, getCommand('b')), 'absent')
})

test('a transaction whose results are too large changes nothing', () => {
  const machine = checkedKeyValueStore()
  run(machine, putCommand('large', new Uint8Array(MAX_VALUE_BYTES)))
  const gets = Array.from({ length: 5 }, () => ({ get: 'large' }))
  const command = transactionCommand({ then: [{ put: 'a', value: '' }, ...gets] })
  assert.is(applyMetered(machine, command, { reply: 4 << 20 }).excess?.resource, 'reply')
  assert.is(run(machine, getCommand('a')), 'absent')
})

test('the effects of a command do not depend on its result budget, and the result is built if it fits', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const full = new KeyValueMachine()
  const overBudget = new KeyValueMachine()
  let missing = 0
  for (let i = 0; i < reduced(10_000, 2000); i++) {
    const command = encodeStep(randomStep(random, 12))
    const result = apply(full, command)
    const budget = random.below(result.length + 2) - 1
    const within = applyWithin(overBudget, command, budget)
    if (within !== null) assert.equal(within, result, `seed ${seed}, step ${i}`)
    else missing++
    if (budget >= result.length) assert.ok(within !== null, `seed ${seed}, step ${i}`)
    assert.is(overBudget.stateHash(), full.stateHash(), `seed ${seed}, step ${i}`)
  }
  assert.ok(missing > 100, `seed ${seed}: ${missing}`)
})

test('random commands give what a plain model gives, touch only their footprint, and survive snapshots', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const model = new Model()
  let machine = checkedKeyValueStore()
  const steps = rounds(reduced(10_000, 3000))
  const seen = new Set<string>()
  for (let i = 0; i < steps; i++) {
    const step = randomStep(random, 12)
    const expected = model.apply(step)
    assert.is(describe(step, apply(machine, encodeStep(step))), expected, `seed ${seed}, step ${i}`)
    seen.add(expected.split(' ')[0] as string)
    if (i % 1000 === 0) {
      const copy = checkedKeyValueStore()
      copy.restore(machine.snapshot())
      assert.is(copy.checksums?.stateHash(), machine.checksums?.stateHash(), `seed ${seed}, step ${i}`)
      machine = copy
    }
  }
  assert.equal([...seen].sort(), ['absent', 'done', 'false', 'notCounter', 'true', 'unmet'], `seed ${seed}`)
  volume('key-value commands against the model', steps)
})

/** The keys that a step may change. */
function writtenBy(step: Step): Set<unknown> {
  if ('cas' in step) return new Set([step.cas])
  const { then = [], else: otherwise = [] } = 'transaction' in step ? step.transaction : { then: [step] }
  return new Set(
    [...then, ...otherwise].map((operation) => {
      if ('put' in operation) return operation.put
      if ('delete' in operation) return operation.delete
      return 'increment' in operation ? operation.increment : null
    }),
  )
}

test('a listener is notified of exactly the changed keys, after each change', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const machine = new KeyValueMachine()
  const model = new Model()
  let heard = new Set<string>()
  const listen = (bytes: Uint8Array, start: number, end: number) => {
    const key = text(bytes.subarray(start, end))
    heard.add(key)
    apply(machine, getCommand(key))
  }
  for (let i = 0; i < reduced(5000, 1500); i++) {
    if (i % 1000 === 500) machine.restore(chunks(machine))
    machine.watches.changed = i % 1000 < 900 ? listen : null
    const before = new Map(model.values)
    const step = randomStep(random, 12)
    heard = new Set()
    model.apply(step)
    apply(machine, encodeStep(step))
    const changed = [...new Set([...before.keys(), ...model.values.keys()])].filter(
      (key) => before.get(key) !== model.values.get(key),
    )
    if (machine.watches.changed === null) assert.is(heard.size, 0)
    else for (const key of changed) assert.ok(heard.has(key), `${key}, step ${i}, seed ${seed}`)
    for (const key of heard) assert.ok(writtenBy(step).has(key), `${key}, step ${i}, seed ${seed}`)
  }
})

test('equal states have equal hashes and snapshots whatever their history, others have not', () => {
  const one = new KeyValueMachine()
  const other = new KeyValueMachine()
  for (let i = 0; i < 1000; i++) run(one, putCommand(`k${i}`, `v${i}`))
  for (let i = 999; i >= 0; i--) {
    run(other, putCommand(`k${i}`, 'something else, of another length'))
    run(other, putCommand(`other ${i}`, 'x'))
    run(other, putCommand(`k${i}`, `v${i}`))
  }
  assert.is.not(other.stateHash(), one.stateHash())
  for (let i = 0; i < 1000; i++) run(other, deleteCommand(`other ${i}`))
  assert.is(other.stateHash(), one.stateHash())
  assert.equal(chunks(other), chunks(one))

  run(other, putCommand('k1', 'v2'))
  run(other, putCommand('k2', 'v1'))
  assert.is.not(other.stateHash(), one.stateHash(), 'exchanged values show')
  assert.is(new KeyValueMachine().stateHash(), '0000000000000000')
})

test('a snapshot is restored wherever its chunks are cut, and a corrupt one changes nothing', () => {
  const machine = new KeyValueMachine()
  for (let i = 0; i < 2000; i++) run(machine, putCommand(`key ${i}`, 'v'.repeat(i % 200)))
  const whole = Buffer.concat(chunks(machine))
  assert.ok(chunks(machine).length > 1)
  const pieces: Uint8Array[] = []
  for (let at = 0; at < whole.length; at += 1 + (at % 97)) pieces.push(whole.subarray(at, at + 1 + (at % 97)))
  const copy = new KeyValueMachine()
  copy.restore(pieces)
  assert.is(copy.stateHash(), machine.stateHash())
  assert.is(copy.size, 2000)

  for (const corrupt of [whole.subarray(0, whole.length - 1), Buffer.concat([whole, whole]), whole.subarray(2)]) {
    assert.is(
      codeOf(() => copy.restore([corrupt])),
      ErrorCode.corrupt,
    )
    assert.is(copy.stateHash(), machine.stateHash())
  }
})

test('a key that no snapshot could hold is not inserted, even if validation was skipped', () => {
  const machine = new KeyValueMachine()
  for (const length of [0, 8193]) {
    const command = Uint8Array.of(1, 0, length & 255, length >> 8, ...new Uint8Array(length))
    assert.equal(apply(machine, command), Uint8Array.of(ResultOutcome.invalid))
  }
  assert.is(machine.size, 0)
})

test('changed bytes are refused or are another command, and even unvalidated ones never make apply throw', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const validated = checkedKeyValueStore()
  const unvalidated = new KeyValueMachine()
  const total = reduced(100_000, 5000)
  let refused = 0
  for (let i = 0; i < total; i++) {
    const command = mutate(encodeStep(randomStep(random, 6)), random)
    if (codeOf(() => footprint(validated, command, new FootprintBuilder())) === 'no error') {
      // The changed bytes can form a valid script (seed 709900899), and this machine has no script runner.
      const isInvalid = apply(validated, command)[0] === ResultOutcome.invalid
      assert.is(isInvalid, command[0] === Code.script, `seed ${seed}, command ${i}`)
    } else {
      refused++
    }
    apply(unvalidated, command)
  }
  assert.ok(refused > total / 4 && refused < total, `seed ${seed}: ${refused} refused`)
  const copy = new KeyValueMachine()
  copy.restore(unvalidated.snapshot())
  assert.is(copy.stateHash(), unvalidated.stateHash(), `seed ${seed}`)
  volume('mutated key-value commands', total)
})

test('prefetching commands in windows does not change their effects, whatever their bytes are', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const ahead = new KeyValueMachine()
  const plain = new KeyValueMachine()
  for (let window = 0; window < reduced(600, 60); window++) {
    const commands = Array.from({ length: 1 + random.below(40) }, () => {
      const command = encodeStep(randomStep(random, 300))
      return random.chance(0.2) ? mutate(command, random) : command
    })
    const ranges = new Int32Array(2 * commands.length)
    let end = 0
    commands.forEach((command, i) => {
      ranges[2 * i] = end
      end += command.length
      ranges[2 * i + 1] = end
    })
    const hash = ahead.stateHash()
    const batch = new Uint8Array(Buffer.concat(commands))
    ahead.prefetch(batch, ranges, commands.length)
    assert.is(ahead.stateHash(), hash)
    for (const [i, command] of commands.entries()) {
      // Some are left out, and others come between, also at the same place of their array.
      if (random.chance(0.1)) continue
      const start = ranges[2 * i] as number
      const other = random.chance(0.1) ? encodeStep(randomStep(random, 300)) : command
      const bytes = other === command ? batch : new Uint8Array(Buffer.concat([batch.subarray(0, start), other]))
      const result = applyPart(ahead, bytes, start, start + other.length)
      assert.equal(result, apply(plain, other), `seed ${seed}`)
    }
  }
  assert.equal(chunks(ahead), chunks(plain), `seed ${seed}`)
})

function mutate(command: Uint8Array, random: Random): Uint8Array {
  const kind = random.below(4)
  if (kind === 0) return command.slice(0, random.below(command.length + 1))
  if (kind === 1)
    return Uint8Array.of(...command.subarray(0, 40), ...Array.from({ length: 4 }, () => random.below(256)))
  const changed = command.slice()
  for (let changes = 1 + random.below(3); changes > 0; changes--) {
    changed[random.below(Math.min(changed.length, 24))] = random.below(random.chance(0.5) ? 40 : 256)
  }
  return changed
}

test.run()

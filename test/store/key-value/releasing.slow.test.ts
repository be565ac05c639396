import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { ALL_ROLES } from '../../../src/store/encoding/roles.ts'
import { setCommand } from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { ITERATIONS, KEY_BYTES, SALT_BYTES } from '../../../src/store/users/credentials.ts'
import { putUserCommand } from '../../../src/store/users/users.ts'
import { throws } from '../../support/throws.ts'

const test = suite('the store releases its state')

const BYTES = 4 << 20
const encoder = new TextEncoder()

function apply(machine: KeyValueMachine, command: Uint8Array): void {
  const result = new ResultBuffer()
  result.begin()
  machine.apply(command, 0, command.length, result)
}

function filled(valueBytes: number, write: (index: number, value: Uint8Array) => Uint8Array): KeyValueMachine {
  const machine = new KeyValueMachine()
  const value = new Uint8Array(valueBytes).fill(7)
  for (let index = 0; index < BYTES / valueBytes; index++) apply(machine, write(index, value))
  assert.ok(machine.liveBytes > BYTES)
  return machine
}

const set = (index: number, value: Uint8Array) => setCommand(`key ${index}`, value)
const push = (_: number, value: Uint8Array) => dataCommand('rpush', [encoder.encode('list')], [value])

/** Returns the bytes of arrays that are freed during the call. A garbage collection can only add to them. */
function freedBy(work: () => void): number {
  const before = process.memoryUsage().arrayBuffers
  work()
  return before - process.memoryUsage().arrayBuffers
}

for (const [shape, fill] of Object.entries({
  'small strings': () => filled(1000, set),
  'large strings': () => filled(32_000, set),
  'a list': () => filled(1000, push),
})) {
  test(`the memory of ${shape} is freed without a garbage collection, and a restore brings them back`, () => {
    const machine = fill()
    const [snapshot, hash] = [Array.from(machine.snapshot(), (chunk) => chunk.slice()), machine.stateHash()]
    const freed = freedBy(() => {
      for (const _ of machine.releaseState());
    })
    assert.ok(freed >= BYTES, `${freed} bytes`)
    machine.restore(snapshot)
    assert.is(machine.stateHash(), hash)
  })
}

test('a restore that fails frees what it has built, and nothing of the current state', () => {
  const machine = filled(32_000, set)
  const snapshot = Array.from(machine.snapshot(), (chunk) => chunk.slice())
  let atFailure = 0
  function* failing(): Iterable<Uint8Array> {
    yield* snapshot
    atFailure = process.memoryUsage().arrayBuffers
    throw new Error('the disk fails')
  }
  throws(() => machine.restore(failing()), /the disk fails/)
  assert.ok(atFailure - process.memoryUsage().arrayBuffers >= BYTES)
  assert.is(Buffer.compare(Buffer.concat([...machine.snapshot()]), Buffer.concat(snapshot)), 0)
})

test('a list and its copy, which share their memory, are released', () => {
  const machine = filled(1000, push)
  apply(machine, dataCommand('copy', [encoder.encode('list'), encoder.encode('copy')], []))
  assert.is(machine.largeCollections, 2)
  for (const _ of machine.releaseState());
  assert.is(machine.size, 0)
})

test('the users stay until they are replaced, so that no port is open meanwhile', () => {
  const machine = new KeyValueMachine()
  const key = new Uint8Array(KEY_BYTES)
  const credentials = { salt: new Uint8Array(SALT_BYTES), iterations: ITERATIONS, storedKey: key, serverKey: key }
  apply(machine, putUserCommand('ada', credentials, ALL_ROLES))
  const user = machine.users.find('ada')
  assert.ok(user)
  for (const _ of machine.releaseState());
  assert.is(machine.users.find('ada'), user)
})

test('a watch is notified when the new state is there, and not before', () => {
  const machine = new KeyValueMachine()
  apply(machine, setCommand('k', 'v'))
  const snapshot = [...machine.snapshot()]
  const key = encoder.encode('k')
  let notified = 0
  machine.watch(key, () => notified++)
  for (const _ of machine.releaseState());
  assert.is(notified, 0)
  machine.restore(snapshot)
  assert.is(notified, 1)
})

test('a state that a capture still reads is not released', () => {
  const machine = new KeyValueMachine()
  machine.capture()
  throws(() => machine.releaseState(), /snapshot reads it/)
})

test.run()

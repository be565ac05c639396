import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BatchExecution } from '../../../../src/consensus/execution/batch-execution.ts'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { SessionRegistry } from '../../../../src/consensus/execution/sessions.ts'
import { turnBudget } from '../../../../src/consensus/node/checkpoints/slices.ts'
import type { Replica } from '../../../../src/consensus/node/replica.ts'
import type { EpaxosError } from '../../../../src/core/base/errors.ts'
import { putCommand } from '../../../../src/index.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { until } from '../../../support/until.ts'
import { machineWith, openAlone } from './lone-replica.ts'

const test = suite('the boundary between a replica and its state machine')

const COMMAND = Uint8Array.of(1)

/** Runs one slice of 20 ms over 40 commands, with a clock that advances by `stepMs` whenever it is read. */
function slice(machine: StateMachine, stepMs: number): { applied: number; clockReads: number } {
  let clockReads = 0
  const batch = new BatchExecution(machine, new SessionRegistry(), 1, () => false)
  batch.begin(encodeGroup(Array.from({ length: 40 }, () => putCommand('a', 'b'))), null, 0)
  batch.resume(turnBudget({ machine, clock: { now: () => stepMs * clockReads++ } }))
  return { applied: batch.done, clockReads }
}

test('a slice ends after the first slow command of a custom machine', () => {
  assert.is(slice(machineWith(), 40).applied, 1)
})

test('small commands of the store do not read the clock each', () => {
  const { applied, clockReads } = slice(new KeyValueMachine(), 0)
  assert.is(applied, 40)
  assert.ok(clockReads <= 4)
})

for (const method of ['apply', 'footprint'] as const) {
  test(`40 concurrent calls succeed although ${method} blocks for 40 ms`, async () => {
    const block = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 40)
    const replica = await openAlone(machineWith({ [method]: block }))
    try {
      await Promise.all(Array.from({ length: 40 }, () => replica.propose(COMMAND)))
    } finally {
      await replica.close()
    }
  })
}

async function refusalOf(opening: Promise<Replica>): Promise<string> {
  try {
    await (await opening).close()
    return 'opened'
  } catch (error) {
    return `${(error as EpaxosError).code}: ${(error as EpaxosError).message}`
  }
}

const IN_USE = /^configuration: invalid machine: must be a new object for each replica/

test('a machine object serves one replica, also if two open at once or the first has closed', async () => {
  const machine = machineWith()
  const outcomes = await Promise.all([refusalOf(openAlone(machine)), refusalOf(openAlone(machine))])
  assert.is(outcomes.filter((outcome) => IN_USE.test(outcome)).length, 1)
  assert.ok(outcomes.includes('opened'))
  assert.match(await refusalOf(openAlone(machine)), IN_USE)
})

test('a machine object is still new after invalid options', async () => {
  const machine = machineWith()
  assert.match(await refusalOf(openAlone(machine, { engine: 'steam' })), 'invalid engine')
  assert.is(await refusalOf(openAlone(machine)), 'opened')
})

function warnsOf(replicas: Replicas, warning: RegExp, ids = [0, 1, 2]): boolean {
  return ids.every((id) => {
    const { warnings } = replicas.replica(id).status()
    return warnings.some((text) => warning.test(text))
  })
}

test('the status of the majority warns of a difference between states, and names footprints', async () => {
  let made = 0
  const machine = () => {
    const [state, written] = [new Uint8Array(1), made++ === 0 ? 1 : 2]
    return machineWith({ apply: () => void state.fill(written), snapshot: () => [state] })
  }
  const replicas = await Replicas.open({ machine, onFailure: () => {} })
  try {
    await replicas.replica(1).propose(COMMAND)
    await until(() => warnsOf(replicas, /state differs .* footprint/, [1, 2]), 'the majority warns')
  } finally {
    await replicas.close()
  }
})

/** Gives each command the next ID from a counter that no footprint declares. */
function undeclaredCounter(paddingBytes: number, hasChecksums: boolean): StateMachine {
  const named: string[] = []
  return machineWith({
    apply: (bytes, start, end, result) => result.text(String(named.push(bytes.subarray(start, end).join()))),
    snapshot: () => [Buffer.from(named.join(' ')), new Uint8Array(paddingBytes)],
    ...(hasChecksums && { checksums: { stateHash: () => named.join(' '), stateSum: () => 0 } }),
  })
}

/** Proposes at all replicas at once, until two of them return the same ID. */
async function drawDuplicate(replicas: Replicas): Promise<void> {
  for (let round = 0, distinct = 3; distinct === 3; round++) {
    const calls = [0, 1, 2].map((id) => replicas.replica(id).propose(Buffer.from(`${id} ${round}`)))
    distinct = new Set((await Promise.all(calls)).map(String)).size
  }
}

test('the status warns of an undeclared counter if the state is too large to be compared', async () => {
  const replicas = await Replicas.open({ machine: () => undeclaredCounter(300 << 10, false) })
  try {
    await drawDuplicate(replicas)
    await until(() => warnsOf(replicas, /cannot compare .* footprint/), 'all replicas warn')
  } finally {
    await replicas.close()
  }
})

for (const [state, paddingBytes, hasChecksums] of [
  ['a small state', 0, false],
  ['a large state with checksums', 300 << 10, true],
] as const) {
  test(`an undeclared counter in ${state} stops a replica, which names footprints`, async () => {
    const failures: Error[] = []
    const onFailure = (error: Error) => void failures.push(error)
    const replicas = await Replicas.open({ machine: () => undeclaredCounter(paddingBytes, hasChecksums), onFailure })
    try {
      await drawDuplicate(replicas)
      await until(() => failures.length > 0, 'a replica stops')
      assert.match(failures[0]?.message as string, /state divergence.* footprint/)
    } finally {
      await replicas.close()
    }
  })
}

test.run()

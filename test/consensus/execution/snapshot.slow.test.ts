import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Budget, COMMAND_WORK } from '../../../src/consensus/execution/batch-execution.ts'
import { Executor } from '../../../src/consensus/execution/executor.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import type { ExecutionSnapshot } from '../../../src/consensus/execution/snapshot.ts'
import { ExecutedSet } from '../../../src/core/protocol/executed.ts'
import { incrementCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { PrintingMachine } from '../../../src/store/printing.ts'
import { wholeStateHash } from '../../support/machines/whole-state-hash.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { reduced } from '../../support/volumes.ts'
import { ListMachine } from '../../verify/simulator/workloads/list-machine.ts'
import { batchOf, type Group, orderOfCommits, Replica } from './support.ts'

const test = suite('snapshot of an execution')

/** Generates a command for one of these machines. */
type Make = (random: Random) => Uint8Array

const MACHINES: readonly { readonly make: () => StateMachine; readonly command: Make; readonly stopped: boolean }[] = [
  {
    make: () => new KeyValueMachine(),
    command: (random) => incrementCommand(`n${random.below(500)}`, random.below(9)),
    stopped: false,
  },
  {
    make: () => new PrintingMachine(),
    command: (random) => Buffer.from(`line ${random.below(1e6)}`),
    stopped: false,
  },
  {
    make: () => new ListMachine(),
    command: (random) => Buffer.from(`a k${random.below(50)} v${random.below(1e6)}`),
    stopped: true,
  },
]

function groupsOf(command: Make, random: Random): Group[] {
  const commands = Array.from({ length: 1 + random.below(20) }, () => command(random))
  if (random.chance(0.1)) return [{ expire: `s${random.below(9)}` }]
  if (random.chance(0.3)) return [{ commands }]
  const first = 1 + random.below(2000)
  return [{ commands, options: { session: `s${random.below(9)}`, first, acknowledged: Math.max(0, first - 60) } }]
}

for (const { make, command, stopped } of MACHINES) {
  test(`holds the state as of its start: ${make().constructor.name}`, () => {
    const seed = freshSeed()
    const random = new Random(seed)
    for (let round = 0; round < reduced(30, 4); round++) {
      const replica = new Replica(make())
      const run = (max: number) => {
        for (let i = random.below(max + 1); i > 0; i--) replica.run(...groupsOf(command, random))
      }
      run(100)
      const hash = wholeStateHash(replica.machine, replica.executor)
      const snapshot = replica.executor.capture()
      assert.is(snapshot.stopped, stopped)
      const read = new Map<string, Uint8Array[]>()
      for (const { name, chunks } of snapshot.sections) {
        run(20)
        read.set(name, [])
        for (const chunk of chunks) {
          read.get(name)?.push(chunk)
          run(10)
        }
      }
      snapshot.release()
      assert.is(snapshot.waitingBytes, 0)
      const copy = new Replica(make())
      copy.executor.restore((name) => read.get(name) as Uint8Array[])
      assert.is(wholeStateHash(copy.machine, copy.executor), hash, `seed ${seed}, round ${round}`)
      replica.executor.capture().release()
    }
  })
}

test('cannot start in the middle of a component', () => {
  const machine = new KeyValueMachine()
  const batch = batchOf(machine, [{ commands: [putCommand('a', '1'), putCommand('b', '2')] }])
  const executed = new ExecutedSet(2)
  const executor = new Executor({
    engine: orderOfCommits(2),
    executed,
    machine,
    ownRow: 0,
    batchOf: () => batch,
    onExecuted: (row, slot) => executed.add(row, slot),
  })
  executor.commit(0, 1, [0, 0])
  const turn = new Budget({ work: 2 * COMMAND_WORK, ms: Number.POSITIVE_INFINITY, now: () => 0 })
  executor.run(turn)
  throws(() => executor.capture(), /between two components/)
  throws(() => executor.restore(() => []), /between two components/)
  executor.run()
  executor.capture().release()
})

test('a machine without capture is copied at once, in full-sized chunks', () => {
  const machine: StateMachine = {
    footprint: () => {},
    apply: () => {},
    *snapshot() {
      for (let i = 0; i < 200_000; i++) yield Uint8Array.of(i)
    },
    restore: () => {},
  }
  const snapshot: ExecutionSnapshot = new Replica(machine).executor.capture()
  assert.ok(snapshot.stopped)
  assert.is(snapshot.waitingBytes, 200_000)
  const sizes = [...(snapshot.sections[0]?.chunks ?? [])].map(({ length }) => length)
  assert.equal(sizes, [65_536, 65_536, 65_536, 200_000 - 3 * 65_536])
  assert.is(snapshot.waitingBytes, 0)
})

test.run()

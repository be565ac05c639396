import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MachineGate } from '../../../src/consensus/execution/machine-gate.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { getCommand } from '../../../src/store/encoding/commands.ts'
import { sizesCommand } from '../../../src/store/encoding/queries.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { PrintingMachine } from '../../../src/store/printing.ts'
import { throws } from '../../support/throws.ts'

const test = suite('the gate of a state machine')

test('nothing that needs the state passes from a release until a restore has finished', () => {
  const gate = new MachineGate(new KeyValueMachine())
  const snapshot = [...gate.snapshot()]
  const [get, query, none] = [getCommand('k'), sizesCommand(), new Uint8Array(0)]
  const reads = [
    () => gate.apply(get, 0, get.length, new ResultBuffer()),
    () => gate.snapshot(),
    () => gate.incremental?.capture().release(),
    () => gate.checksums?.stateHash(),
    () => gate.checksums?.stateSum(),
    () => gate.sizes?.resultBytes(get, 0, get.length),
    () => gate.watches?.order(),
    () => gate.watches?.each(none, none, () => true),
    () => gate.keyspace?.queries.prepare(query, 0, query.length),
    () => gate.keyspace?.maintenance.step(true),
  ]
  const expectClosed = () => {
    for (const read of reads) throws(read, 'not_ready', String(read))
  }
  const steps = gate.release()
  expectClosed()
  for (const _ of steps);
  throws(() => gate.restore([Uint8Array.of(1)]), 'corrupt')
  expectClosed()
  const restore = gate.incremental?.beginRestore(snapshot)
  for (const _ of restore?.steps ?? []);
  expectClosed()
  restore?.finish()
  for (const read of reads) read()
})

test('a machine that cannot release its state stays readable', () => {
  const gate = new MachineGate(new PrintingMachine())
  assert.equal([...gate.release()], [])
  assert.not.ok(gate.isReleased)
  assert.is([...gate.snapshot()].length, 1)
})

test.run()

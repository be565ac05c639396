/**
 * Measures the CPU time of `SETBIT` on the store alone, in µs. A watch is open, and each call changes a bit of a string
 * with 1 MB of random bytes: at its start, or after a gap of zeros. Format 13 shows the cost without pages.
 */
import { randomBytes } from 'node:crypto'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../src/store/key-value/machine.ts'
import { sized } from '../harness/part.ts'
import { printTable } from '../harness/table.ts'

const BYTES = 1_000_000
const ROUNDS = sized(7, 1)

function measure(format: number, firstBit: number, calls: number): number {
  const machine = new KeyValueMachine()
  machine.versioning.useVersion({ format, machine: 0 })
  const result = new ResultBuffer()
  const apply = (command: Uint8Array) => {
    result.clear()
    result.begin()
    machine.apply(command, 0, command.length, result)
  }
  const bytes = randomBytes(BYTES)
  apply(dataCommand('setrange', ['k'], [String(firstBit / 8), bytes]))
  let changes = 0
  machine.watches.changed = () => void changes++
  const times = Array.from({ length: ROUNDS }, () => {
    const commands = Array.from({ length: calls }, () => {
      const bit = Math.floor(Math.random() * 8 * BYTES)
      const mask = 0x80 >>> (bit & 7)
      bytes[bit >>> 3] = (bytes[bit >>> 3] as number) ^ mask
      return dataCommand('setbit', ['k'], [String(firstBit + bit), (bytes[bit >>> 3] as number) & mask ? '1' : '0'])
    })
    const before = process.cpuUsage()
    commands.forEach(apply)
    const { user, system } = process.cpuUsage(before)
    return (user + system) / calls
  })
  if (changes !== ROUNDS * calls) throw new Error(`${changes} of ${ROUNDS * calls} calls changed a bit`)
  return Number(times.sort((a, b) => a - b)[ROUNDS >> 1]?.toFixed(1))
}

const cases = [
  [13, 0, sized(200, 10)],
  [14, 0, sized(20_000, 100)],
  [14, 1e9, sized(20_000, 100)],
] as const
printTable(
  cases.map(([format, firstBit, calls]) => ({ format, firstBit, cpuMicros: measure(format, firstBit, calls) })),
)

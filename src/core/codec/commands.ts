/** The batches of a `RawNode`, in which each command follows its size as a u32. */
import { readU32, writeU32 } from '../base/bytes.ts'
import { EVERYTHING } from '../engine/footprint.ts'
import type { Batch } from '../protocol/messages.ts'

/** Returns the batch of several proposals, each of which has one command without its size. */
export function joinCommands(proposals: readonly Batch[]): Batch {
  const commands = new Uint8Array(proposals.reduce((size, one) => size + 4 + one.commands.length, 0))
  const footprint = new Uint32Array(proposals.reduce((words, one) => words + one.footprint.length - 1, 1))
  // Written keys fill the footprint from its start, and read keys from its end.
  let [at, written, read, everything] = [0, 1, footprint.length, 0]
  for (const { commands: command, footprint: keys } of proposals) {
    writeU32(commands, at, command.length)
    commands.set(command, at + 4)
    at += 4 + command.length
    everything |= (keys[0] as number) & EVERYTHING
    const reads = 1 + 2 * ((keys[0] as number) % EVERYTHING)
    for (let word = 1; word < reads; word++) footprint[written++] = keys[word] as number
    for (let word = keys.length - 1; word >= reads; word--) footprint[--read] = keys[word] as number
  }
  footprint[0] = everything | (written >>> 1)
  return { footprint, commands }
}

/** Returns a copy of each command. */
export function splitCommands({ commands }: Batch): Uint8Array[] {
  const copies: Uint8Array[] = []
  for (let at = 0, end = 0; at < commands.length; at = end) {
    end = at + 4 + readU32(commands, at)
    if (end > commands.length) throw new RangeError('a command exceeds its batch')
    copies.push(commands.slice(at + 4, end))
  }
  return copies
}

import { readU32, readU64 } from '../../consensus/execution/bytes.ts'
import type { ItemRange } from '../command-results.ts'
import { TIME_BYTES } from '../commands.ts'
import type { Table } from '../table.ts'
import { childrenOf } from './entries.ts'
import type { Pages } from './pages.ts'
import { nameFor, readRoot, writeRoot } from './root.ts'
import { scratch, viewOf } from './spans.ts'

/**
 * Copies the pages of a collection; returns the record of the copy.
 * @param bytes its own record
 * @param place that of the command, whose payload begins with the time and a seed
 */
export function copyCollection({ collections }: Table, bytes: Uint8Array, place: ItemRange): Uint8Array {
  scratch.clear()
  const root = readRoot(bytes)
  const { name: from, next } = root.run
  if (from === null) return bytes
  const at = place.keyEnd + TIME_BYTES
  const moment = {
    nowMs: readU64(place.bytes, place.keyEnd),
    seed: [readU32(place.bytes, at), readU32(place.bytes, at + 4)],
  } as const
  const name = nameFor(place.bytes.subarray(place.keyStart, place.keyEnd), moment, 0)
  for (const { level, content } of root.tops) {
    if (level === 0) continue
    for (const number of childrenOf(content.bytes, content.start, content.end))
      (collections as Pages).copy(from, name, number, level - 1)
  }
  return viewOf(writeRoot({ ...root, run: { name, next } }))
}

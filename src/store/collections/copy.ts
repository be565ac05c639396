import type { Table } from '../table.ts'
import { childrenOf } from './entries.ts'
import type { Pages } from './pages.ts'
import { type CommandStamp, nameFor, readRoot, writeRoot } from './root.ts'
import { scratch, viewOf } from './spans.ts'

/**
 * Copies the pages of a collection; returns the record of the copy.
 * @param bytes its own record
 */
export function copyCollection(
  { collections }: Table,
  bytes: Uint8Array,
  key: Uint8Array,
  moment: CommandStamp,
): Uint8Array {
  scratch.clear()
  const root = readRoot(bytes)
  const { name: from, next } = root.run
  if (from === null) return bytes
  const name = nameFor(key, moment, 0)
  for (const { level, content } of root.tops) {
    if (level === 0) continue
    for (const number of childrenOf(content.bytes, content.start, content.end))
      (collections as Pages).copy(from, name, number, level - 1)
  }
  return viewOf(writeRoot({ ...root, run: { name, next } }))
}

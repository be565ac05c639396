/** How a quorum read of the code is a `read` of the model. Only {@link keysOf} knows the shape of a read. */
import type { Vector } from '../../../../../src/core/engine/engine.ts'
import { EVERYTHING, type Footprint, type KeyHash } from '../../../../../src/core/engine/footprint.ts'
import type { ProbeOk } from '../../../../../src/core/protocol/messages.ts'
import type { ReadKeys } from './trace.ts'

/** Returns the keys whose writers the read must see, or null if it must see every batch. */
function keysOf(read: ReadKeys): readonly KeyHash[] | null {
  if (read.everything) return null
  return read.namespace === null ? [read] : [read, read.namespace]
}

/** The constant `writes` of the model. `footprint` is undefined if no member has ever had the batch. */
export function writes(footprint: Footprint | undefined, read: ReadKeys): boolean {
  const keys = keysOf(read)
  if (keys === null) return true
  const written = footprint?.[0] ?? 0
  if (written >= EVERYTHING) return true
  for (let at = 0; at < written; at++) if (hasAt(footprint as Footprint, 1 + 2 * at, keys)) return true
  return false
}

/** Returns the slot of each row up to which a response makes the read wait. `probed` has the keys of its probe. */
export function toldBy({ floor, writers }: ProbeOk, probed: Uint32Array, read: ReadKeys): Vector {
  const keys = keysOf(read)
  const told = [...floor]
  for (const { key, row, slot } of writers) {
    if (keys === null || hasAt(probed, 2 * key, keys)) told[row] = Math.max(told[row] as number, slot)
  }
  return told
}

/** Whether the two lanes from `at` on are one of the keys. */
function hasAt(lanes: Uint32Array, at: number, keys: readonly KeyHash[]): boolean {
  return keys.some(({ lo, hi }) => lanes[at] === lo >>> 0 && lanes[at + 1] === hi >>> 0)
}

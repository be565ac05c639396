import { EVERYTHING } from '../../../../../core/engine/footprint.ts'
import type { CoreStatus } from '../../../../../core/protocol/handle.ts'
import type { FullBatch } from './batching.ts'

/** The engine allocates a result slot per key and replica, so each call passes a limited number of keys. */
const KEYS_PER_CALL = 1024

/** A batch of one request cannot be split, so its keys are not checked if its footprint has more words than this. */
const LARGE_GROUP_WORDS = 1 + 2 * 128

/**
 * Returns the keys of the batch (as the lower 32 bits of their hashes) that cannot be accessed without waiting: they
 * are written by an unexecuted instance of another replica, or by an own instance that `isBlocked`.
 */
export function blockedKeys(
  { batch: { footprint }, ends }: FullBatch,
  core: Pick<CoreStatus, 'id' | 'unexecutedWriters'>,
  isBlocked: (ownSlot: number) => boolean,
): Set<number> {
  const blocked = new Set<number>()
  const isLargeGroup = ends.length === 1 && footprint.length > LARGE_GROUP_WORDS
  if ((footprint[0] as number) >= EVERYTHING || isLargeGroup) return blocked
  for (let from = 1; from < footprint.length; from += 2 * KEYS_PER_CALL) {
    const keys = footprint.subarray(from, from + 2 * KEYS_PER_CALL)
    const writers = core.unexecutedWriters(keys)
    for (let at = 0; at < writers.length; at += 3) {
      const [key, row, slot] = [writers[at] as number, writers[at + 1], writers[at + 2] as number]
      if (row !== core.id || isBlocked(slot)) blocked.add(keys[2 * key] as number)
    }
  }
  return blocked
}

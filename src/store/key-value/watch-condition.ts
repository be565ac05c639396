/**
 * The condition `current`, which ends the conditions of an `EXEC`: no write of their keys has executed since its
 * replica stamped it. The local watches of its client cover everything before that.
 *
 * Its payload is `u64 id of the watches, u32 epoch, u32 writers, u64 prefix per member`. The stamp overwrites all but
 * the id, and refuses an id that the Redis port has not registered, so no client can choose a view.
 */
import { readU16, readU32, readU64, writeU32, writeU64 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { MAX_REPLICAS } from '../../core/protocol/quorums.ts'
import { meter } from '../base/meter.ts'
import { itemsOf } from '../commands/operations.ts'
import { ResultOutcome } from '../encoding/command-results.ts'
import { Code, isCondition } from '../encoding/commands.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { WantedKeys } from '../keyspace/recent-writes.ts'
import type { StoreBookkeeping } from './bookkeeping.ts'

const EPOCH_AT = 8
const WRITERS_AT = 12
const PREFIX_AT = 16

/** Replaces the number of writers if a local watch has seen a change. */
const CHANGED = 0xffff_ffff

/** The keys of the conditions of a valid sequence, and where the payload of `current` starts; null without it. */
function conditionsOf(bytes: Uint8Array, start: number, end: number): { keys: Uint8Array[]; at: number } | null {
  const keys: Uint8Array[] = []
  for (const { code, keyStart, keyEnd } of itemsOf(bytes, start, end)) {
    if (code === Code.current) return { keys, at: keyEnd }
    if (!isCondition(code)) break
    keys.push(bytes.subarray(keyStart, keyEnd))
  }
  return null
}

/** Writes the view of this replica into the valid sequence `bytes[start, end)`, if it has the condition. */
export function stampView(
  { recent, watches, hashKey }: Keyspace,
  progress: StoreBookkeeping['progress'],
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  const conditions = readU16(bytes, start + 2) === 0 ? null : conditionsOf(bytes, start, end)
  if (conditions === null) return
  const { keys, at } = conditions
  const own = watches.byClient.get(readU64(bytes, at))
  if (own === undefined || progress === null)
    throw new EpaxosError(
      ErrorCode.badCommand,
      'invalid key-value command: only EXEC can have the condition of a WATCH',
    )
  const { epoch, prefix, writers } = recent.view(new WantedKeys(keys, hashKey), progress.epoch, progress.executed)
  writeU32(bytes, at + EPOCH_AT, epoch)
  writeU32(bytes, at + WRITERS_AT, own.some(({ hasChanged }) => hasChanged) ? CHANGED : writers)
  for (let proposer = 0; proposer < MAX_REPLICAS; proposer++)
    writeU64(bytes, at + PREFIX_AT + 8 * proposer, prefix[proposer] ?? 0)
}

/** Evaluates the condition of the valid sequence `bytes[start, end)`: `done`, `unmet` or `staleView`. */
export function checkView({ recent, hashKey }: Keyspace, bytes: Uint8Array, start: number, end: number): ResultOutcome {
  const { keys, at } = conditionsOf(bytes, start, end) as { keys: Uint8Array[]; at: number }
  for (const { length } of keys) meter.visit(length)
  const writers = readU32(bytes, at + WRITERS_AT)
  if (writers === CHANGED) return ResultOutcome.unmet
  const prefix: number[] = []
  for (let proposer = 0; proposer < MAX_REPLICAS; proposer++) prefix.push(readU64(bytes, at + PREFIX_AT + 8 * proposer))
  const view = { epoch: readU32(bytes, at + EPOCH_AT), prefix, writers }
  const isCurrent = recent.isCurrent(new WantedKeys(keys, hashKey), view)
  if (isCurrent === null) return ResultOutcome.staleView
  return isCurrent ? ResultOutcome.done : ResultOutcome.unmet
}

import { GroupReader } from '../../consensus/execution/group-reader.ts'
import { GroupKind } from '../../consensus/execution/groups.ts'
import { decodeWatch, isWatch } from '../../consensus/execution/watch.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { LATEST_FORMAT } from '../base/format.ts'
import { checkCommand, itemsOf, keysOf } from '../commands/operations.ts'
import { Code, isCall, isUserCommand } from '../encoding/commands.ts'
import { hasSlot, type SlotRange, storedSlotOf } from '../encoding/hash-slots.ts'
import { Query } from '../encoding/queries.ts'
import { isReserved } from '../encoding/reserved-keys.ts'
import type { JsonCalls } from '../json/json-calls.ts'

const reader = new GroupReader()

/**
 * Checks a request to the shard with the slots `own`. Throws an `EpaxosError` with code `wrong_shard` if it names a key
 * of another shard, or with another code if it is invalid.
 *
 * Keys are checked where a request enters, and never when a command executes. The replica's own commands, such as
 * expiries, are not checked.
 *
 * @param owner describes the shard that owns a slot, for the message
 */
export function checkOwnKeys(
  group: Uint8Array,
  own: SlotRange,
  calls: JsonCalls,
  owner: (slot: number) => string,
): void {
  for (const key of keysIn(group, calls)) {
    const slot = storedSlotOf(key)
    if (hasSlot(own, slot)) continue
    const what = isReserved(key) ? 'locks and elections belong' : `the key has hash slot ${slot}, which belongs`
    throw new EpaxosError(ErrorCode.wrongShard, `${what} to ${owner(slot)}`)
  }
}

/** The keys of a request. Listings and watches cover one shard, so they name none, except the watch of a lock. */
function* keysIn(group: Uint8Array, calls: JsonCalls): Iterable<Uint8Array> {
  if (isWatch(group)) return yield* [decodeWatch(group).prefix].filter((prefix) => isReserved(prefix))
  reader.open(group, 0)
  while (reader.kind === GroupKind.commands && reader.next()) {
    const { commandStart: start, commandEnd: end } = reader
    if (isCall(group, start, end)) for (const { key } of calls.keysOf(group, start, end)) yield key
    else if ((group[start] as number) < Query.page) yield* keysOfCommand(group, start, end)
  }
}

function* keysOfCommand(bytes: Uint8Array, start: number, end: number): Iterable<Uint8Array> {
  checkCommand(bytes, start, end, null, LATEST_FORMAT)
  for (const item of itemsOf(bytes, start, end)) {
    if (item.code === Code.script)
      throw new EpaxosError(ErrorCode.badCommand, 'a shard accepts scripts only on its Redis port')
    if (!isUserCommand(item.code)) for (const { key } of keysOf(item)) yield key
  }
}

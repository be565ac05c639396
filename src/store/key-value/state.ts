import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { freeArrays } from '../base/free-arrays.ts'
import { covers, hasSlot, slotsOfCluster, slotsText, storedSlotOf } from '../encoding/hash-slots.ts'
import { Keyspace } from '../keyspace/keyspace.ts'
import { ScriptTexts } from '../scripting/script-texts.ts'
import { Users } from '../users/users.ts'

/** The replicated state of the store. A restore replaces the contents of each part, and not the part itself. */
export interface StoreState {
  readonly keyspace: Keyspace
  /** The keys of locks and elections: see encoding/reserved-keys.ts. */
  readonly reserved: Keyspace
  /** See json/timer-table.ts. */
  readonly timers: Keyspace
  readonly users: Users
  readonly texts: ScriptTexts
}

export function emptyState(makeKeyspace: () => Keyspace): StoreState {
  const [keyspace, reserved, timers] = [makeKeyspace(), makeKeyspace(), new Keyspace()]
  keyspace.reserved = reserved
  keyspace.timers = timers
  return { keyspace, reserved, timers, users: new Users(), texts: new ScriptTexts() }
}

/** Moves the contents of `source` into `state`. */
export function replaceState(state: StoreState, source: StoreState): void {
  state.keyspace.replaceWith(source.keyspace)
  state.reserved.replaceWith(source.reserved)
  state.timers.replaceWith(source.timers)
  state.users.replace(source.users)
  state.texts.replaceWith(source.texts)
}

/**
 * Removes all keys, and returns the steps that free their memory. The users and the scripts are small, and stay until
 * they are replaced: servers read them at any time, and a port without users would be open to every client.
 */
export function releaseKeys({ keyspace, reserved, timers }: StoreState): Iterable<void> {
  const parts = [keyspace.release(), reserved.release(), timers.release()]
  function* steps() {
    for (const arrays of parts) yield* freeArrays(arrays)
  }
  return steps()
}

/**
 * Reduces the state of a backup of the cluster `source` to the keys of the shard `cluster`, and counts the removed keys
 * that are not reserved. Throws an `EpaxosError` with code `configuration` if the backup lacks some of its hash slots.
 */
export function keepOwnKeys(state: StoreState, cluster: string, source: string): number {
  const [own, present] = [slotsOfCluster(cluster), slotsOfCluster(source)]
  if (!covers(present, own)) {
    const what = `the backup of cluster ${source} has only the hash slots ${slotsText(present)}`
    throw new EpaxosError(ErrorCode.configuration, `${what}, but cluster ${cluster} would own ${slotsText(own)}`)
  }
  if (covers(own, present)) return 0
  const before = state.keyspace.size
  for (const keyspace of [state.keyspace, state.reserved, state.timers]) {
    const { records } = keyspace
    // Removing a key moves no other record.
    for (const entry of keyspace.entries()) {
      const key = records.bytes(entry).slice(records.keyStart(entry), records.valueStart(entry))
      if (!hasSlot(own, storedSlotOf(key))) keyspace.remove(key, 0, key.length)
    }
  }
  return before - state.keyspace.size
}

export function liveBytesOf({ keyspace, reserved, timers, users, texts }: StoreState): number {
  return keyspace.liveBytes + reserved.liveBytes + timers.liveBytes + users.liveBytes + texts.liveBytes
}

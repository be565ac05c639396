import { freeArrays } from '../base/free-arrays.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { ScriptTexts } from '../scripting/script-texts.ts'
import { Users } from '../users/users.ts'

/** The replicated state of the store. A restore replaces the contents of each part, and not the part itself. */
export interface StoreState {
  readonly keyspace: Keyspace
  /** The keys of locks and elections: see encoding/reserved-keys.ts. */
  readonly reserved: Keyspace
  readonly users: Users
  readonly texts: ScriptTexts
}

export function emptyState(makeKeyspace: () => Keyspace): StoreState {
  const [keyspace, reserved] = [makeKeyspace(), makeKeyspace()]
  keyspace.reserved = reserved
  return { keyspace, reserved, users: new Users(), texts: new ScriptTexts() }
}

/** Moves the contents of `source` into `state`. */
export function replaceState(state: StoreState, source: StoreState): void {
  state.keyspace.replaceWith(source.keyspace)
  state.reserved.replaceWith(source.reserved)
  state.users.replace(source.users)
  state.texts.replaceWith(source.texts)
}

/**
 * Removes all keys, and returns the steps that free their memory. The users and the scripts are small, and stay until
 * they are replaced: servers read them at any time, and a port without users would be open to every client.
 */
export function releaseKeys({ keyspace, reserved }: StoreState): Iterable<void> {
  const parts = [keyspace.release(), reserved.release()]
  function* steps() {
    for (const arrays of parts) yield* freeArrays(arrays)
  }
  return steps()
}

export function liveBytesOf({ keyspace, reserved, users, texts }: StoreState): number {
  return keyspace.liveBytes + reserved.liveBytes + users.liveBytes + texts.liveBytes
}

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

export function liveBytesOf({ keyspace, reserved, users, texts }: StoreState): number {
  return keyspace.liveBytes + reserved.liveBytes + users.liveBytes + texts.liveBytes
}

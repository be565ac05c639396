import type { Table } from '../keyspace/keyspace.ts'
import { ScriptTexts } from '../scripting/script-texts.ts'
import { Users } from '../users/users.ts'

/** The replicated state of the store. A restore replaces the contents of each part, and not the part itself. */
export interface StoreState {
  readonly table: Table
  /** The keys of locks and elections: see encoding/reserved-keys.ts. */
  readonly reserved: Table
  readonly users: Users
  readonly texts: ScriptTexts
}

export function emptyState(makeTable: () => Table): StoreState {
  const [table, reserved] = [makeTable(), makeTable()]
  table.reserved = reserved
  return { table, reserved, users: new Users(), texts: new ScriptTexts() }
}

/** Moves the contents of `source` into `state`. */
export function replaceState(state: StoreState, source: StoreState): void {
  state.table.replaceWith(source.table)
  state.reserved.replaceWith(source.reserved)
  state.users.replace(source.users)
  state.texts.replaceWith(source.texts)
}

export function liveBytesOf({ table, reserved, users, texts }: StoreState): number {
  return table.liveBytes + reserved.liveBytes + users.liveBytes + texts.liveBytes
}

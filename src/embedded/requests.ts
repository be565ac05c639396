import { EpaxosError, ErrorCode } from '../errors.ts'
import type { KeyValueStore } from '../machine/key-value.ts'
import type { Users } from '../machine/users.ts'
import { LocalCalls } from '../node/local-calls.ts'
import type { Requests } from '../node/requests.ts'

/** What the servers need from a replica: its requests, and read access to the local state of the store. */
export interface StoreRequests extends Requests {
  /** Who there is, in the state of this replica; null if its state machine knows no users. */
  readonly users: Users | null

  /** Says whether keys change in the state of this replica; null if its machine is no key-value store. */
  readonly keys: Pick<
    KeyValueStore,
    'has' | 'progressOf' | 'sizeOf' | 'texts' | 'typeOf' | 'undeliveredOf' | 'watch' | 'unwatch'
  > | null
}

/** Throws an `EpaxosError` with code `configuration` for the `Replica` of `epaxos/consensus`. */
export function assertServable(replica: Requests): void {
  if (replica instanceof LocalCalls && !('users' in replica)) {
    throw new EpaxosError(ErrorCode.configuration, "a server needs the Replica of 'epaxos', not of 'epaxos/consensus'")
  }
}

import { EpaxosError, ErrorCode } from '../consensus/base/errors.ts'
import type { Requests } from '../consensus/node/base/requests.ts'
import { LocalCalls } from '../consensus/node/local-calls.ts'
import type { KeyValueMachine } from './key-value/machine.ts'
import type { Users } from './users/users.ts'

/** What the servers need from a replica: its requests, and read access to the local state of the store. */
export interface StoreRequests extends Requests {
  /** The users in the local state; null if the state machine has no users. */
  readonly users: Users | null

  /** Inspects and watches keys in the local state; null if the state machine is not a key-value store. */
  readonly keys: Pick<
    KeyValueMachine,
    | 'calls'
    | 'databases'
    | 'expiredKeys'
    | 'has'
    | 'liveBytes'
    | 'profiler'
    | 'progressOf'
    | 'resultBytes'
    | 'sizeOf'
    | 'texts'
    | 'typeOf'
    | 'undeliveredOf'
    | 'unnamedKeys'
    | 'watch'
    | 'unwatch'
  > | null
}

/** Throws an `EpaxosError` with code `configuration` for the `Replica` of `epaxos/consensus`. */
export function assertServable(replica: Requests): void {
  if (replica instanceof LocalCalls && !('users' in replica)) {
    throw new EpaxosError(ErrorCode.configuration, "a server needs the Replica of 'epaxos', not of 'epaxos/consensus'")
  }
}

/** Throws an `EpaxosError` with code `configuration` for a replica that runs a custom state machine. */
export function assertKeyValueStore(replica: StoreRequests): void {
  if (replica instanceof LocalCalls && replica.keys === null) {
    throw new EpaxosError(ErrorCode.configuration, 'the Redis server requires a replica that runs a KeyValueStore')
  }
}

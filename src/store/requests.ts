import type { Requests } from '../consensus/node/base/requests.ts'
import type { Replica } from '../consensus/node/replica.ts'
import { isReplica, requestsOf } from '../consensus/node/replica-requests.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { KeyValueMachine } from './key-value/machine.ts'
import type { Users } from './users/users.ts'

/** What the servers need from a replica: its requests, and read access to the local state of the store. */
export interface StoreRequests extends Requests {
  /** The users in the local state; null if the state machine has no users. */
  readonly users: Users | null

  /**
   * Inspects and watches keys in the local state; null if the state machine is not a key-value store. What it reports
   * is only a hint: the replica may lag, and has no keys while it loads a checkpoint. The load ends with a notification
   * of every watch.
   */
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

/**
 * Returns what servers use a `Replica` through. A stand-in for a replica is returned as it is. Throws an `EpaxosError`
 * with code `configuration` for anything else.
 */
export function storeRequestsOf(replica: Replica | StoreRequests): StoreRequests {
  if (!isReplica(replica) && typeof (replica as Partial<Requests> | null)?.submit === 'function')
    return replica as StoreRequests
  const requests = requestsOf(replica)
  const keys = requests.machine instanceof KeyValueMachine ? requests.machine : null
  return Object.assign(requests, { keys, users: keys?.users ?? null })
}

/** Throws an `EpaxosError` with code `configuration` for a replica that runs a custom state machine. */
export function assertKeyValueStore(replica: Replica | StoreRequests): void {
  if (isReplica(replica) && storeRequestsOf(replica).keys === null) {
    throw new EpaxosError(ErrorCode.configuration, 'the Redis server requires a replica that runs a KeyValueStore')
  }
}

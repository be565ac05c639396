/** What servers use a `Replica` through. It is kept apart, so that the class shows only what applications need. */
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { StateMachine } from '../execution/machine.ts'
import type { Requests } from './base/requests.ts'
import type { EpochRunner } from './epochs/epoch-runner.ts'

export interface ReplicaRequests extends Requests {
  readonly machine: StateMachine
  /** Null if the replica can serve stale reads; otherwise the reason why it cannot. */
  readonly notReadable: string | null
}

/** The part of {@link Requests} that the replica also offers to applications. */
type PublicPart = Pick<
  Requests,
  'id' | 'clusterId' | 'notReady' | 'backup' | 'members' | 'change' | 'setMemoryLimit' | 'status' | 'metrics'
>

interface PrivatePart extends Pick<ReplicaRequests, 'machine' | 'security' | 'clientUrl' | 'quickStatus'> {
  readonly runner: EpochRunner
  readonly clientUrls: () => readonly string[]
}

const REQUESTS = new WeakMap<object, ReplicaRequests>()

/** Returns the requests of a `Replica`. Throws an `EpaxosError` with code `configuration` for anything else. */
export function requestsOf(replica: object): ReplicaRequests {
  const requests = REQUESTS.get(replica)
  if (requests !== undefined) return requests
  const got = replica instanceof Promise ? 'a Promise; await it' : typeof replica
  throw new EpaxosError(ErrorCode.configuration, `invalid replica: must be the result of Replica.open, got ${got}`)
}

export function isReplica(value: object): boolean {
  return REQUESTS.has(value)
}

/** Creates what {@link requestsOf} returns for this replica. */
export function registerRequests(replica: PublicPart, { runner, clientUrls, ...rest }: PrivatePart): void {
  const { requests } = runner
  REQUESTS.set(replica, {
    ...rest,
    budget: runner.budget,
    maxAllowances: runner.maxAllowances,
    drain: runner.drain,
    get id() {
      return replica.id
    },
    get clusterId() {
      return replica.clusterId
    },
    get notReady() {
      return replica.notReady
    },
    get notReadable() {
      return runner.notReadable
    },
    get clientUrls() {
      return clientUrls()
    },
    get isWideArea() {
      return requests.isWideArea
    },
    get token() {
      return requests.token
    },
    get ageMs() {
      return requests.ageMs
    },
    get forWrites() {
      return runner.forWrites
    },
    get instances() {
      return runner.instances
    },
    submit: (group, respond, requester) => requests.submit(group, respond, requester),
    read: (group, mode, respond, min, requester) => requests.read(group, mode, respond, min, requester),
    openStream: () => requests.openStream(),
    broadcast: (notice) => runner.broadcast(notice),
    onBroadcast: (listener, onLoss) => runner.onBroadcast(listener, onLoss),
    onTurn: (listener) => runner.onTurn(listener),
    onOutage: (listener) => runner.onOutage(listener),
    backup: () => replica.backup(),
    members: () => replica.members(),
    change: (change, force) => replica.change(change, force),
    setMemoryLimit: (bytes) => replica.setMemoryLimit(bytes),
    status: () => replica.status(),
    metrics: () => replica.metrics(),
  })
}

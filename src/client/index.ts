import type { EmbeddedReplica } from '../store/base/in-process.ts'
import type { Client } from './client.ts'
import { type ConnectOptions, connectOn } from './connect.ts'
import { systemPlatform } from './connection/platform.ts'
import { connectInProcess, type InProcessOptions } from './in-process.ts'

export type { Abortable } from '../consensus/base/abort.ts'
export { encodeGroup, type GroupOptions } from '../consensus/execution/groups.ts'
export type { KeyType } from '../consensus/execution/machine.ts'
export { ResultReader, Status as ResultStatus } from '../consensus/execution/results.ts'
export type { Change, Watch, WatchOptions } from '../consensus/execution/watch.ts'
export { CallError, CommandError, EpaxosError, ErrorCode, type Outcome } from '../core/base/errors.ts'
export type { EmbeddedReplica } from '../store/base/in-process.ts'
export type { OperationResult, PutOptions, TransactionOptions, TransactionResponse } from '../store/encoding/calls.ts'
export type { Bytes, Condition, Operation, Transaction } from '../store/encoding/commands.ts'
export type { KeyRange, PageEntry } from '../store/encoding/queries.ts'
export type { LocalCallOptions } from '../store/json/local-call.ts'
export type { Timer } from '../store/json/timer-commands.ts'
export type { Hash, List, MemberSet, SortedSet, Stream, StreamEntry } from './calls/collections.ts'
export type { EntriesPage, ExecuteOptions, KeysOptions, KeysPage, ReadOptions, ReadResult } from './calls/reads.ts'
export type { CallTrace } from './calls/tracing.ts'
export type { Client, TimersOptions } from './client.ts'
export type { ConnectOptions } from './connect.ts'
export { Connection, type ConnectionOptions, type ConnectionResponse } from './connection/connection.ts'
export type { ClientTls } from './connection/socket.ts'
export type { InProcessOptions } from './in-process.ts'
export type { Ephemeral, EphemeralOptions } from './leases/ephemeral.ts'
export type { ElectOptions, Leader, Leaders, Leadership, LeadersOptions, Lease, LockOptions } from './leases/leases.ts'
export type { RateLimit, RateLimitResult } from './rate-limit.ts'
export type { Feed, FeedEntry } from './watches/feed.ts'
export type { Mirror, MirrorOptions } from './watches/mirror.ts'

/**
 * Connects to a cluster, from Node or a browser. `urls` are one or more replicas, as `ws://HOST:PORT` (or http, wss,
 * https); the client discovers the others from them. It uses one replica at a time, and fails over to the next,
 * retrying pending commands there. It returns to the first URL once that replica is ready, so list the nearest first.
 *
 * The client is pinned to the first cluster that it reaches, or to `clusterId`, and never sends commands to another
 * cluster, even if an address is reused. A client connected over `wss` never follows a discovered URL without TLS.
 *
 * Rejects with an `EpaxosError`: `configuration`, `unreachable` if no replica in `urls` responds, `unauthorized`,
 * `foreign_cluster`, or `not_ready` if the cluster is not bootstrapped yet.
 */
export function connect<Machine = unknown>(
  urls: string | readonly string[],
  options?: ConnectOptions,
): Promise<Client<Machine>>
/**
 * Connects to a `Replica` of `epaxos` in this process, without a port, and resolves once the replica is ready. The
 * client has full access, whatever users exist. It uses only this replica: while that is not ready, calls wait up to
 * `requestTimeoutMs`. When the replica closes, fails or stops after its removal, the client is closed too.
 *
 * Rejects with an `EpaxosError`: `configuration`, `foreign_cluster`, or `closed` if the replica closes first.
 */
export function connect<Machine = unknown>(
  replica: EmbeddedReplica<Machine>,
  options?: InProcessOptions,
): Promise<Client<Machine>>
export function connect<Machine>(
  target: string | readonly string[] | EmbeddedReplica<Machine>,
  options: ConnectOptions = {},
): Promise<Client<Machine>> {
  const isReplica = typeof target === 'object' && target !== null && 'ready' in target
  return isReplica ? connectInProcess(target, options) : connectOn(systemPlatform, target, options)
}

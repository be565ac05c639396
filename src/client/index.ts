import type { Client } from './client.ts'
import { type ConnectOptions, connectOn } from './connect.ts'
import { systemPlatform } from './platform.ts'

export { CommandError, EpaxosError, ErrorCode, type Outcome } from '../consensus/errors.ts'
export { encodeGroup, type GroupOptions } from '../consensus/execution/groups.ts'
export { ResultReader, Status as ResultStatus } from '../consensus/execution/results.ts'
export type { Change, Watch, WatchOptions } from '../consensus/execution/watch.ts'
export type { OperationResult, PutOptions, TransactionResponse } from '../store/calls.ts'
export type { Bytes, Condition, Operation, Transaction } from '../store/commands.ts'
export type { KeyRange, PageEntry } from '../store/queries.ts'
export type { Client } from './client.ts'
export type { Hash, List, MemberSet, SortedSet, Stream, StreamEntry } from './collections.ts'
export type { ConnectOptions } from './connect.ts'
export { Connection, type ConnectionOptions, type GroupAnswer } from './connection.ts'
export type { ElectOptions, Leader, Leadership, Lease, LockOptions } from './leases.ts'
export type { Allowance, RateLimit } from './rate-limit.ts'
export type { EntriesPage, ExecuteOptions, KeysOptions, KeysPage, ReadAnswer, ReadOptions } from './reads.ts'
export type { ClientTls } from './socket.ts'

/**
 * Connects to a cluster, in Node and in browsers. The URLs, `ws://HOST:PORT` (or http, wss, https), name one or more
 * replicas, from which the client learns the others. It uses one of them; when that fails, the next one takes over, and
 * unanswered commands go there.
 *
 * The client belongs to the cluster that it meets first, or to the one that `clusterId` names, and sends nothing to any
 * other cluster, wherever an address leads later. A client that came by `wss` never follows a learned URL without TLS.
 *
 * Rejects with an `EpaxosError`: `configuration`, `unreachable` if no replica of `urls` answers, `unauthorized`,
 * `foreign_cluster`, `not_ready` if the cluster is not founded yet.
 */
export function connect<Machine = unknown>(
  urls: string | readonly string[],
  options: ConnectOptions = {},
): Promise<Client<Machine>> {
  return connectOn(systemPlatform, urls, options)
}

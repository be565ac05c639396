/** `epaxos/consensus`: replicates your own {@link StateMachine}. It loads no part of the store, the servers or Lua. */

export { CommandError, EpaxosError, ErrorCode, type Outcome } from '../core/base/errors.ts'
export { FootprintBuilder, type Key } from '../core/engine/footprint.ts'
export type { Abortable } from './base/abort.ts'
export { encodeGroup, type GroupOptions } from './execution/groups.ts'
export type {
  ChangeListener,
  Checksums,
  CommandDescription,
  EntryListener,
  Incremental,
  IncrementalRestore,
  IncrementalSnapshot,
  KeyedHashing,
  KeyspaceSupport,
  KeyType,
  Lifecycle,
  MachineExpiries,
  MachineFactory,
  Maintenance,
  Queries,
  Releasing,
  Sizes,
  StateMachine,
  Timestamps,
  Versioning,
  Watchable,
} from './execution/machine.ts'
export { ResultBuffer } from './execution/result-buffer.ts'
export type { Change, Watch, WatchOptions } from './execution/watch.ts'
export type { Metrics } from './metrics/metrics.ts'
export type { Logger } from './node/base/logger.ts'
export type {
  Backup,
  ChangeRequest,
  Consistency,
  Durability,
  EngineKind,
  Members,
  Status,
} from './node/base/requests.ts'
export { type RestoreBackupOptions, type RestoredBackup, restoreBackup } from './node/checkpoints/restore-backup.ts'
export { type BackUpSurvivorOptions, backUpSurvivor } from './node/checkpoints/survivor.ts'
export type { Calls, ProposeOptions, QueryOptions } from './node/local-calls.ts'
export type { ReplicaOptions } from './node/options.ts'
export { Replica } from './node/replica.ts'
export type { AnyMachine, IfWatchable, Unsupported } from './node/support.ts'
export type { TlsFiles } from './tls/credentials.ts'
export { SecretFile } from './tls/secrets.ts'
export type { ServerKind } from './transport/server.ts'

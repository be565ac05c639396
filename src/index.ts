/** A replicated state machine in your own process: a {@link Replica} of it, and a server for its clients. */
export { FootprintBuilder } from './engine/footprint.ts'
export { CommandError, EpaxosError, ErrorCode, type Outcome } from './errors.ts'
export { encodeExpire, encodeGroup, type GroupOptions } from './execution/groups.ts'
export type { ChangeListener, MachineImage, Restoring, StateMachine } from './execution/machine.ts'
export { ResultBuffer } from './execution/result-buffer.ts'
export type { Change, Watch, WatchOptions } from './execution/watch.ts'
export { type ClientServer, type ServeOptions, serveClients } from './http/server.ts'
export type { OperationResult, PutOptions, TransactionAnswer } from './machine/calls.ts'
export {
  type CommandResult,
  type Look,
  NO_TAG,
  Outcome as ResultOutcome,
  oldValue,
  readLook,
  readResult,
  readTransactionResult,
  type TransactionResult,
  timeOfLook,
} from './machine/command-results.ts'
export {
  type Bytes,
  type Condition,
  compareAndSetCommand,
  deleteCommand,
  getCommand,
  incrementCommand,
  type Operation,
  putCommand,
  sequenceCommand,
  type Transaction,
  transactionCommand,
} from './machine/commands.ts'
export { type JsonMachine, jsonMachine } from './machine/json/machine.ts'
export { agreedTime } from './machine/json/run.ts'
export type { JsonCommands, JsonRead, JsonUpdate } from './machine/json/types.ts'
export { PrintingMachine } from './machine/printing.ts'
export * from './machine/string-commands.ts'
export { type RestoreBackupOptions, type RestoredBackup, restoreBackup } from './node/checkpoints/restore-backup.ts'
export { type BackUpSurvivorOptions, backUpSurvivor } from './node/checkpoints/survivor.ts'
export type { Logger } from './node/logger.ts'
export type { ReplicaOptions } from './node/options.ts'
export { Replica } from './node/replica.ts'
export type {
  Answer,
  Backup,
  ChangeRequest,
  Consistency,
  Durability,
  EngineKind,
  Members,
  Requests,
  Respond,
  Status,
} from './node/requests.ts'
export { RedisStore as KeyValueStore } from './redis/store.ts'
export type { TlsFiles } from './tls/credentials.ts'
export type { ServerKind } from './transport/server.ts'

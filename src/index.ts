/**
 * `epaxos`: everything in `epaxos/consensus`, plus the key-value store, `jsonMachine` and the servers. Its
 * {@link Replica} extends the library's, and replaces it here. A test lists the exports.
 */
export {
  type Abortable,
  type CallTrace,
  type Client,
  type ConnectOptions,
  connect,
  type ElectOptions,
  type Feed,
  type FeedEntry,
  type InProcessOptions,
  type Leader,
  type Leadership,
  type Lease,
  type LocalCallOptions,
  type LockOptions,
  type Mirror,
  type MirrorOptions,
  type Timer,
} from './client/index.ts'
export * from './consensus/index.ts'
export { CallError } from './core/base/errors.ts'
export { type JsonMachine, jsonMachine, KeyValueStore, type KeyValueStoreOptions } from './embedded/key-value-store.ts'
export { Replica } from './embedded/replica.ts'
export { type ClientServer, type ServeOptions, serveClients } from './server/http/server.ts'
export { type RedisOptions, type RedisServer, serveRedis } from './server/redis/server.ts'
export type { OperationResult, PutOptions, TransactionOptions, TransactionResponse } from './store/encoding/calls.ts'
export {
  type CommandResult,
  oldValue,
  ResultOutcome,
  readResult,
  readTransactionResult,
  type TransactionResult,
} from './store/encoding/command-results.ts'
export {
  type Bytes,
  type Condition,
  compareAndSetCommand,
  deleteCommand,
  getCommand,
  incrementCommand,
  type Operation,
  putCommand,
  type Transaction,
  transactionCommand,
} from './store/encoding/commands.ts'
export { type SetOptions, setCommand, type Ttl } from './store/encoding/string-commands.ts'
export type { CommandEvent } from './store/json/call-observer.ts'
export { agreedTime, machineVersion } from './store/json/context.ts'
export type {
  CheckedCommands,
  JsonCommands,
  JsonRead,
  JsonUpdate,
  JsonView,
  JsonWrite,
  Tx,
  View,
} from './store/json/types.ts'

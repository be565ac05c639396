/**
 * `epaxos`: everything in `epaxos/consensus`, plus the key-value store, `jsonMachine` and the servers. Its
 * {@link Replica} extends the library's, and replaces it here. test/exports.test.ts lists the exports.
 */
export * from './consensus.ts'
export { Replica } from './embedded/replica.ts'
export type { StoreRequests } from './embedded/requests.ts'
export { type ClientServer, type ServeOptions, serveClients } from './http/server.ts'
export type { OperationResult, PutOptions, TransactionAnswer } from './machine/calls.ts'
export {
  type CommandResult,
  Outcome as ResultOutcome,
  oldValue,
  readResult,
  readTransactionResult,
  type TransactionResult,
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
  type Transaction,
  transactionCommand,
} from './machine/commands.ts'
export { type JsonMachine, jsonMachine } from './machine/json/machine.ts'
export { agreedTime } from './machine/json/run.ts'
export type { JsonCommands, JsonRead, JsonUpdate } from './machine/json/types.ts'
export { type Lifetime, type SetOptions, setCommand } from './machine/string-commands.ts'
export { type RedisOptions, type RedisServer, serveRedis } from './redis/server.ts'
export { RedisStore as KeyValueStore } from './redis/store.ts'

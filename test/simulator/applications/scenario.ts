import type { EmbeddedClient } from './embedded-client.ts'
import type { LibraryClient } from './library-client.ts'
import type { RedisClient, RedisCommand, Reply } from './redis-client.ts'

/** Every command of an application contains this text, in a key or in an argument. */
export const APP = 'app:'

/** What applications do with some keys, and the rules that must hold there. Each method throws a `Violation`. */
export interface Scenario {
  /** Does one step as a Redis client. */
  redis?(client: RedisClient): Promise<void>
  /** Does one step with the client library, on the key-value store. */
  library?(client: LibraryClient): Promise<void>
  /** Does one step with the client library, on the `jsonMachine`. */
  json?(client: LibraryClient): Promise<void>
  /** Does one step in the process of a replica, on either state machine. */
  embedded?(client: EmbeddedClient): Promise<void>
  /** Checks the key-value store when the faults are over and all applications have ended. */
  checkStore?(inspector: Inspector): Promise<void>
  /** Checks the `jsonMachine` at that time. */
  checkJson?(inspector: Inspector): Promise<void>
}

/** The client of the last checks. */
export interface Inspector {
  /** Opens a connection to each member. */
  connectAll(): RedisClient[]
  /** Sends the commands in one transaction until it succeeds, and resolves with their replies. */
  retryUntilDone(...commands: readonly RedisCommand[]): Promise<readonly Reply[]>
  /** Reads numbers of the `jsonMachine` atomically, until that succeeds. */
  numbers(...keys: readonly string[]): Promise<readonly number[]>
  sleep(ms: number): Promise<void>
}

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
  /** Does one step with the client library, with JSON commands on the same keys, if the store has some. */
  json?(client: LibraryClient): Promise<void>
  /** Does one step in the process of a replica, with or without JSON commands. */
  embedded?(client: EmbeddedClient): Promise<void>
  /** Checks the key-value store when the faults are over and all applications have ended. */
  checkStore?(inspector: Inspector): Promise<void>
  /** Checks the same with JSON commands, if the store has some. */
  checkJson?(inspector: Inspector): Promise<void>
}

/** The client of the last checks. */
export interface Inspector {
  /** Opens a connection to each member. */
  connectAll(): RedisClient[]
  /** Sends the commands in one transaction until it succeeds, and resolves with their replies. */
  retryUntilDone(...commands: readonly RedisCommand[]): Promise<readonly Reply[]>
  /** Reads numbers atomically with a JSON command, until that succeeds. */
  numbers(...keys: readonly string[]): Promise<readonly number[]>
  sleep(ms: number): Promise<void>
}

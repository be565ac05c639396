import { CONSISTENCIES } from '../consensus/codec/client-messages.ts'
import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { assertNames } from '../consensus/execution/arguments.ts'
import { isBytes } from '../consensus/execution/bytes.ts'
import type { Bytes } from '../store/commands.ts'
import { assertPrefix, type KeyRange, type PageEntry } from '../store/queries.ts'

// What reads ask for, and what they give.

export interface ReadOptions {
  /**
   * - `linearizable` (default): the read sees everything that was answered before, by any replica. It asks a quorum.
   * - `log`: the same, as a command in the log.
   * - `stale`: the current value at one replica, which does not ask the others and may lack what they answered.
   * - `min`: the value at one replica as soon as it is as new as `token`. It asks nobody.
   */
  readonly consistency?: 'linearizable' | 'log' | 'stale' | 'min'
  /** Of a `min` read: `Client.token` of this or another client; by default of this one. */
  readonly token?: string
}

/** A value, and how new it is. */
export interface ReadAnswer {
  /** Null if there is none. */
  readonly value: Uint8Array | null
  /** `Client.token` with this read: a `min` read with it sees all that this client has done and seen so far. */
  readonly token: string
  /**
   * Of a stale read: it may lack what other replicas answered in so many last ms; null if that is not known. Of any
   * other read: null.
   */
  readonly ageMs: number | null
}

/** Which keys, and how new the answer is: {@link ReadOptions} without `log`. */
export interface KeysOptions extends KeyRange {
  readonly consistency?: 'linearizable' | 'stale' | 'min'
  readonly token?: string
}

/** Some keys, ascending by their bytes. */
export interface KeysPage {
  readonly keys: readonly string[]
  /** The last key, for `after` of the next page; null if there is none. */
  readonly next: string | null
}

/** The same with values, as bytes. */
export interface EntriesPage {
  readonly entries: readonly PageEntry[]
  readonly next: Uint8Array | null
}

export interface ExecuteOptions extends ReadOptions {
  /** The command changes nothing, so it may be sent any number of times. */
  readonly reads?: boolean
}

/** Throws an `EpaxosError` with code `bad_command`. */
export function assertRead(given: ReadOptions): void {
  assertNames('a read', given, ['consistency', 'token'])
  const { consistency = 'linearizable' } = given
  if (CONSISTENCIES.includes(consistency)) return
  throw new EpaxosError(ErrorCode.badCommand, `consistency is ${CONSISTENCIES.join(', ')}, not ${consistency}`)
}

/** `keys()`, `keys(prefix)` or `keys(options)`; but `keys(undefined)` is a variable that is not set. */
export type KeysArguments = [prefixOrOptions?: Bytes | KeysOptions]

/** Throws an `EpaxosError` with code `bad_command`. */
export function keysOptions(given: KeysArguments): KeysOptions {
  if (given.length === 0) return {}
  const [which] = given
  if (typeof which === 'string' || isBytes(which)) return { prefix: which }
  assertNames('a page of keys', which, ['prefix', 'after', 'limit', 'consistency', 'token'])
  assertPrefix(which as KeysOptions)
  return which as KeysOptions
}

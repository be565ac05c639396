import type { Abortable } from '../../consensus/base/abort.ts'
import { assertMaxAge } from '../../consensus/base/staleness.ts'
import { CONSISTENCIES } from '../../consensus/codec/client-messages.ts'
import { assertNames, built } from '../../consensus/execution/arguments.ts'
import { isBytes } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { Bytes } from '../../store/encoding/commands.ts'
import { assertPrefix, type KeyRange, type PageEntry } from '../../store/encoding/queries.ts'

export interface ReadOptions extends Abortable {
  /**
   * - `linearizable` (default): sees every write that any replica acknowledged before. Contacts a quorum.
   * - `log`: the same guarantee, as a command in the log.
   * - `stale`: the local value at one replica, which may lack acknowledged writes.
   * - `min`: the local value at one replica, once it has caught up with `token`. Contacts no other replica.
   */
  readonly consistency?: 'linearizable' | 'log' | 'stale' | 'min'
  /** For a `min` read: `Client.token` of any client. Defaults to this client's token. */
  readonly token?: string
  /**
   * Instead of `consistency`: the read sees every write that was acknowledged this many ms before it began, and no
   * expired key. It is local if its replica is that current, and otherwise linearizable. An integer up to 86,400,000.
   */
  readonly maxAgeMs?: number
}

export interface ReadResult {
  /** Null if the key does not exist. */
  readonly value: Uint8Array | null
  /** `Client.token` after this read: a `min` read with it sees all that this client has written or read. */
  readonly token: string
  /**
   * For a stale read: it may lack writes that other replicas acknowledged in the last `ageMs` ms. Null if that is
   * unknown, and for other reads.
   */
  readonly ageMs: number | null
}

/** A key range, and the consistency of the read: {@link ReadOptions} without `log`. */
export interface KeysOptions extends KeyRange, Abortable {
  readonly consistency?: 'linearizable' | 'stale' | 'min'
  readonly token?: string
  readonly maxAgeMs?: number
}

/** A page of keys in byte order. */
export interface KeysPage {
  readonly keys: readonly string[]
  /** Pass this as `after` to get the next page, or with `reverse` as `before`; null on the last page. */
  readonly next: string | null
}

/** Like {@link KeysPage}, with keys and values as bytes. */
export interface EntriesPage {
  readonly entries: readonly PageEntry[]
  readonly next: Uint8Array | null
}

export interface ExecuteOptions extends ReadOptions {
  /** Declares the command read-only, and so safe to retry. */
  readonly reads?: boolean
  /** @internal Declares that the result is the only copy of what the command removes. */
  readonly pops?: boolean
}

/** Throws an `EpaxosError` with code `bad_command`. */
export function assertRead(given: ReadOptions): void {
  assertNames('a read', given, ['consistency', 'token', 'maxAgeMs', 'signal'])
  if (given.maxAgeMs !== undefined) assertMaxAge(given.maxAgeMs, given)
  const { consistency = 'linearizable' } = given
  if (consistency === 'stale' && given.token !== undefined)
    throw new EpaxosError(ErrorCode.badCommand, 'invalid token: a stale read cannot wait for it; use consistency min')
  if (CONSISTENCIES.includes(consistency)) return
  const expected = CONSISTENCIES.join(', ')
  throw new EpaxosError(ErrorCode.badCommand, `invalid consistency: must be one of ${expected}, got ${consistency}`)
}

/** `keys()`, `keys(prefix)` or `keys(options)`. `keys(undefined)` is rejected as a likely unset variable. */
export type KeysArguments = [prefixOrOptions?: Bytes | KeysOptions]

/** Throws an `EpaxosError` with code `bad_command`. */
export function keysOptions(given: KeysArguments): KeysOptions {
  if (given.length === 0) return {}
  const [which, ...others]: readonly unknown[] = given
  if (others.some((other) => other !== undefined))
    throw new EpaxosError(ErrorCode.badCommand, 'a page of keys takes one argument: a prefix or { prefix, ...options }')
  if (typeof which === 'string' || isBytes(which)) return { prefix: which }
  assertNames('a page of keys', which, [
    'prefix',
    'after',
    'before',
    'reverse',
    'limit',
    'consistency',
    'token',
    'maxAgeMs',
    'signal',
  ])
  assertPrefix(which as KeysOptions)
  return which as KeysOptions
}

/** Reads one page after the other, each when the previous one has been consumed. */
export async function* pagesOf<Page extends KeysPage | EntriesPage>(
  which: KeysArguments,
  read: (options: KeysOptions) => Promise<Page>,
): AsyncGenerator<Page, void, undefined> {
  const options = { ...built(() => keysOptions(which)) }
  for (;;) {
    const page = await read(options)
    // Copy the bytes: they are also the last key of the page, which the caller may change.
    const next = page.next?.slice()
    yield page
    if (next === undefined) return
    options[options.reverse === true ? 'before' : 'after'] = next
  }
}

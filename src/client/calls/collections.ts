import { type Abortable, NO_SIGNALS } from '../../consensus/base/abort.ts'
import { built, onlySignal } from '../../consensus/execution/arguments.ts'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { done, utf8 } from '../../store/encoding/calls.ts'
import type { Bytes } from '../../store/encoding/commands.ts'
import { dataCommand } from '../../store/encoding/data-command.ts'
import { pairsOf, type Reply, ReplyReader } from '../../store/encoding/reply-reader.ts'
import { traced } from './tracing.ts'

/** The part of the client that collections use. */
export interface Store {
  execute(
    command: Uint8Array,
    options?: Abortable & { readonly reads?: boolean; readonly maxAgeMs?: number; readonly pops?: boolean },
  ): Promise<Uint8Array>
}

/** The commands whose result is the only copy of what they remove. */
const POPS: readonly string[] = ['lpop', 'rpop', 'zpopmin']

/**
 * Base class of the Redis data types; Redis clients see the same data. All strings are UTF-8. Each method is one atomic
 * command and rejects like the client's methods, or with code `wrong_type` if the key holds another type. If `pop` or
 * `shift` removes an element that is not UTF-8, it rejects with code `malformed`, and `cause` is the result with bytes.
 * A method with a variable number of arguments has no options: pass its `signal` to the handle.
 *
 * A `pop` or `shift` that may have run waits for its element, beyond the request timeout. After an abort or `close()`,
 * it waits for at most one request timeout, and then rejects with outcome `unknown`.
 */
export abstract class Collection {
  readonly #store: Store
  readonly #key: Bytes

  constructor(store: Store, key: Bytes) {
    this.#store = store
    this.#key = key
  }

  protected change(options: Abortable | undefined, name: string, ...args: readonly (Bytes | number)[]): Promise<Reply> {
    return traced(name, this.#key, () => this.#ask(options, name, args, false))
  }

  protected read(options: Abortable | undefined, name: string, ...args: readonly (Bytes | number)[]): Promise<Reply> {
    return traced(name, this.#key, () => this.#ask(options, name, args, true))
  }

  /** Like {@link read}, but it may lack the writes of the last `maxAgeMs` ms. */
  protected readWithin(
    { maxAgeMs, signal }: Abortable & { readonly maxAgeMs?: number },
    name: string,
    ...args: (Bytes | number)[]
  ): Promise<Reply> {
    return traced(name, this.#key, () => this.#ask({ signal }, name, args, true, maxAgeMs))
  }

  async #ask(
    options: Abortable | undefined,
    name: string,
    args: readonly (Bytes | number)[],
    reads: boolean,
    maxAgeMs?: number,
  ): Promise<Reply> {
    const [signal] = onlySignal('a call of a collection', options, NO_SIGNALS)
    const given = args.map((arg) => (typeof arg === 'number' ? numberText(arg) : arg))
    const command = built(() => dataCommand(name, [this.#key], given))
    const { value } = done(
      await this.#store.execute(
        command,
        maxAgeMs === undefined ? { reads, signal, pops: POPS.includes(name) } : { reads, signal, maxAgeMs },
      ),
    )
    try {
      return new ReplyReader(value, utf8).next()
    } catch (error) {
      if (reads || error instanceof CommandError) throw error
      const why = 'the element was removed, but is not UTF-8: this error contains it'
      const cause = new ReplyReader(value, (bytes) => Uint8Array.from(bytes)).next()
      throw new CommandError(ErrorCode.malformed, 'unknown', why, { cause })
    }
  }
}

function numberText(number: number): string {
  if (Number.isNaN(number)) throw new CommandError(ErrorCode.badCommand, 'refused', 'invalid number: must not be NaN')
  return Number.isFinite(number) ? String(number) : number > 0 ? 'inf' : '-inf'
}

/** A Redis list. Indexes start at 0; negative indexes count from the end. */
export class List extends Collection {
  /** Appends elements. Resolves with the new length. */
  async push(...elements: readonly Bytes[]): Promise<number> {
    return Number(await this.change(undefined, 'rpush', ...elements))
  }

  /** Prepends elements, keeping their order. Resolves with the new length. */
  async unshift(...elements: readonly Bytes[]): Promise<number> {
    return Number(await this.change(undefined, 'lpush', ...[...elements].reverse()))
  }

  /** Removes and returns the last element; null if the list is empty. */
  async pop(options?: Abortable): Promise<string | null> {
    return (await this.change(options, 'rpop')) as string | null
  }

  /** Removes and returns the first element; null if the list is empty. */
  async shift(options?: Abortable): Promise<string | null> {
    return (await this.change(options, 'lpop')) as string | null
  }

  async length(options?: Abortable): Promise<number> {
    return Number(await this.read(options, 'llen'))
  }

  /** The elements from index `first` to `last`, inclusive; by default all. */
  async range(first = 0, last = -1, options?: Abortable): Promise<readonly string[]> {
    return (await this.read(options, 'lrange', first, last)) as readonly string[]
  }
}

/** A Redis hash: a map from fields to values. */
export class Hash extends Collection {
  async set(field: Bytes, value: Bytes, options?: Abortable): Promise<void>
  /** Sets several fields atomically. */
  async set(fields: Readonly<Record<string, Bytes>>, options?: Abortable): Promise<void>
  async set(
    given: Bytes | Readonly<Record<string, Bytes>>,
    second?: Bytes | Abortable,
    options?: Abortable,
  ): Promise<void> {
    if (typeof given === 'string' || given instanceof Uint8Array)
      await this.change(options, 'hset', given, second === undefined ? '' : (second as Bytes))
    else await this.change(second as Abortable | undefined, 'hset', ...Object.entries(given).flat())
  }

  async get(field: Bytes, options?: Abortable): Promise<string | null> {
    return (await this.read(options, 'hget', field)) as string | null
  }

  /** All fields and values, in no particular order. */
  async entries(options?: Abortable): Promise<ReadonlyMap<string, string>> {
    return new Map(pairsOf((await this.read(options, 'hgetall')) as readonly string[]))
  }

  /** Deletes fields. Resolves with the number that existed. */
  async delete(...fields: readonly Bytes[]): Promise<number> {
    return Number(await this.change(undefined, 'hdel', ...fields))
  }

  /**
   * Adds an integer to a field; a missing field counts as 0. Resolves with the result, as a bigint if `by` is one. A
   * number cannot hold a result beyond ±(2⁵³−1): the call then rejects with code `too_large`, although it was applied.
   */
  async increment(field: Bytes, by?: number, options?: Abortable): Promise<number>
  async increment(field: Bytes, by: bigint, options?: Abortable): Promise<bigint>
  async increment(field: Bytes, by: number | bigint = 1, options?: Abortable): Promise<number | bigint> {
    const result = (await this.change(options, 'hincrby', field, typeof by === 'bigint' ? `${by}` : by)) as
      | number
      | bigint
    if (typeof by === 'bigint') return BigInt(result)
    if (typeof result === 'number') return result
    const why = `the increment was applied, but a number cannot hold its result ${result}: pass a bigint`
    throw new CommandError(ErrorCode.tooLarge, 'unknown', why)
  }

  async size(options?: Abortable): Promise<number> {
    return Number(await this.read(options, 'hlen'))
  }
}

/** A Redis set: unordered, unique members. */
export class MemberSet extends Collection {
  /** Adds members. Resolves with the number that were new. */
  async add(...members: readonly Bytes[]): Promise<number> {
    return Number(await this.change(undefined, 'sadd', ...members))
  }

  /** Removes members. Resolves with the number that existed. */
  async delete(...members: readonly Bytes[]): Promise<number> {
    return Number(await this.change(undefined, 'srem', ...members))
  }

  async has(member: Bytes, options?: Abortable): Promise<boolean> {
    return (await this.read(options, 'sismember', member)) === 1
  }

  /** All members, in no particular order. */
  async values(options?: Abortable): Promise<ReadonlySet<string>> {
    return new Set((await this.read(options, 'smembers')) as readonly string[])
  }

  async size(options?: Abortable): Promise<number> {
    return Number(await this.read(options, 'scard'))
  }
}

/** A Redis sorted set: members ordered by ascending score, and bytewise among equal scores. */
export class SortedSet extends Collection {
  /** Adds a member or updates its score. Resolves with whether it is new. */
  async set(member: Bytes, score: number, options?: Abortable): Promise<boolean> {
    return (await this.change(options, 'zadd', score, member)) === 1
  }

  async score(member: Bytes, options?: Abortable): Promise<number | null> {
    return (await this.read(options, 'zscore', member)) as number | null
  }

  /** Adds to a member's score; a missing member counts as 0. Resolves with the new score. */
  async increment(member: Bytes, by = 1, options?: Abortable): Promise<number> {
    return Number(await this.change(options, 'zincrby', by, member))
  }

  /** The zero-based rank of a member; null if it does not exist. */
  async rank(member: Bytes, options?: Abortable): Promise<number | null> {
    return (await this.read(options, 'zrank', member)) as number | null
  }

  /** The members from rank `first` to `last`, inclusive, with their scores; by default all. */
  async range(
    first = 0,
    last = -1,
    options?: Abortable,
  ): Promise<readonly (readonly [member: string, score: number])[]> {
    return (await this.read(options, 'zrange', first, last, 'WITHSCORES')) as unknown as readonly [string, number][]
  }

  /** Removes and returns the member with the lowest score; null if the set is empty. */
  async shift(options?: Abortable): Promise<readonly [member: string, score: number] | null> {
    const taken = (await this.change(options, 'zpopmin')) as unknown as readonly [string, number] | readonly []
    return taken.length === 0 ? null : taken
  }

  /** Removes members. Resolves with the number that existed. */
  async delete(...members: readonly Bytes[]): Promise<number> {
    return Number(await this.change(undefined, 'zrem', ...members))
  }

  async size(options?: Abortable): Promise<number> {
    return Number(await this.read(options, 'zcard'))
  }
}

export interface StreamEntry {
  /** `MS-SEQUENCE`; greater than the id of every earlier entry. */
  readonly id: string
  readonly fields: Readonly<Record<string, string>>
}

/** A Redis stream: an append-only log of entries. */
export class Stream extends Collection {
  /**
   * Appends an entry and resolves with its id.
   * @param keep trim the stream to this many newest entries; by default it is not trimmed
   */
  async add(fields: Readonly<Record<string, Bytes>>, keep?: number, options?: Abortable): Promise<string> {
    const trim = keep === undefined ? [] : ['MAXLEN', keep]
    return (await this.change(options, 'xadd', ...trim, '*', ...Object.entries(fields).flat())) as string
  }

  /**
   * Without arguments, all entries; rejects with code `too_large` if they do not fit one reply. Otherwise a page: up to
   * `limit` entries (default 1,000) after an id, which need not exist. The last id of a page is `after` for the next.
   */
  async entries(after?: string, limit?: number, options?: Abortable): Promise<readonly StreamEntry[]> {
    const count = after === undefined && limit === undefined ? [] : ['COUNT', limit ?? 1000]
    const found = (await this.read(options, 'xrange', `(${after ?? '0-0'}`, '+', ...count)) as unknown
    return ((found ?? []) as readonly [string, readonly string[]][]).map(([id, fields]) => ({
      id,
      fields: Object.fromEntries(pairsOf(fields)),
    }))
  }

  async length(options?: Abortable): Promise<number> {
    return Number(await this.read(options, 'xlen'))
  }
}

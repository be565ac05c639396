import { CommandError, ErrorCode } from '../consensus/errors.ts'
import { assertBytes, assertNames, built } from '../consensus/execution/arguments.ts'
import type { Watch, WatchOptions } from '../consensus/execution/watch.ts'
import * as calls from '../store/calls.ts'
import { done, type PutOptions, type TransactionResponse, utf8 } from '../store/calls.ts'
import { ResultOutcome, readResult, remainingMs } from '../store/command-results.ts'
import {
  type Bytes,
  compareAndSetCommand,
  incrementCommand,
  type Operation,
  statCommand,
  type Transaction,
} from '../store/commands.ts'
import { isReadResult, jsonCall } from '../store/json/call.ts'
import type { JsonArguments, JsonName, JsonResult } from '../store/json/types.ts'
import { MAX_PAGE_KEYS, type PageEntry, pageCommand, readPage } from '../store/queries.ts'
import { expireCommand } from '../store/string-commands.ts'
import { Hash, List, MemberSet, SortedSet, Stream } from './collections.ts'
import { type How, LOG } from './group.ts'
import { type ElectOptions, type Leader, type Leadership, type Lease, Leases, type LockOptions } from './leases.ts'
import type { Pipeline } from './pipeline.ts'
import type { Platform } from './platform.ts'
import { type Allowance, type RateLimit, rateLimit } from './rate-limit.ts'
import {
  assertRead,
  type EntriesPage,
  type ExecuteOptions,
  type KeysArguments,
  type KeysPage,
  keysOptions,
  type ReadAnswer,
  type ReadOptions,
} from './reads.ts'
import type { Watching } from './watching.ts'

/**
 * A client of the key-value store; with {@link call} of a `jsonMachine`, and with {@link execute} of any state machine.
 * Made by `connect`. Calls are pipelined:
 * there is no need to wait for one before the next, and the calls of one turn travel together.
 *
 * Every method rejects with a `CommandError` whose `outcome` says what is certain: `refused`, it is not done;
 * `unknown`, it may be done, now or later. Its codes: `timeout`, `not_ready`, `clock`, `foreign_cluster`, `busy`,
 * `disk_full`, `read_only`, `closed`, `session_expired`, `result_gone`, `bad_command`, `too_large`. Keys have 1 to 1024
 * bytes, values up to 1 MiB; a string is encoded as UTF-8.
 */
export class Client<Machine = unknown> {
  readonly #pipeline: Pipeline
  readonly #watching: Watching
  readonly #leases: Leases
  /** Commands of a `jsonMachine` that have turned out to read only: they need no log. */
  readonly #reading = new Set<string>()

  constructor(pipeline: Pipeline, watching: Watching, platform: Platform) {
    this.#pipeline = pipeline
    this.#watching = watching
    this.#leases = new Leases(this, platform)
  }

  /**
   * The cluster that this client belongs to. Pass it to `connect` as `clusterId` to use no other cluster the next time.
   */
  get clusterId(): string {
    return this.#pipeline.links.clusterId
  }

  /**
   * Names everything that the answers to this client have done and shown. A `min` read with this token sees all that,
   * at any replica and in any client; empty before the first answer. The text may travel in HTTP headers.
   */
  get token(): string {
    return this.#pipeline.token
  }

  async put(key: Bytes, value: Bytes, options: PutOptions = {}): Promise<void> {
    return this.#update(() => calls.put(key, value, options))
  }

  /**
   * The value as text; null if there is none. Rejects with code `malformed` if it is not UTF-8: see {@link getBytes}.
   */
  async get(key: Bytes, options: ReadOptions = {}): Promise<string | null> {
    return this.#read(() => calls.get(key), options)
  }

  /** The value; null if there is none. */
  async getBytes(key: Bytes, options: ReadOptions = {}): Promise<Uint8Array | null> {
    return this.#read(() => calls.getBytes(key), options)
  }

  /** Like {@link getBytes}; says how new the value is. */
  async read(key: Bytes, options: ReadOptions = {}): Promise<ReadAnswer> {
    return this.#read(() => {
      const { command, parse } = calls.getBytes(key)
      return { command, parse: (result) => ({ value: parse(result), ...this.#newness }) }
    }, options)
  }

  /**
   * How long the key will live, in ms: infinity if it does not expire, and null if there is no such key. Rejects with
   * code `clock` while the replica does not know the time.
   */
  async ttl(key: Bytes, options: ReadOptions = {}): Promise<number | null> {
    return this.#read(
      () => ({ command: statCommand(key), parse: (result) => remainingMs(readResult(result)) }),
      options,
    )
  }

  /** Gives the key another lifetime, or none (null), from now on. Resolves with whether there is such a key. */
  async expire(key: Bytes, ttlMs: number | null): Promise<boolean> {
    return this.#update(() => ({
      command: expireCommand(key, ttlMs === null ? 'persist' : { inMs: ttlMs }),
      parse: (result) => done(result).outcome !== ResultOutcome.absent,
    }))
  }

  /** Resolves with whether the key existed. */
  async delete(key: Bytes): Promise<boolean> {
    return this.#update(() => calls.remove(key))
  }

  /**
   * Adds `by` to a counter and resolves with the new number. A counter is decimal digits in ASCII; an absent key counts
   * as 0. Rejects with code `not_counter` if the value is not a counter, or the sum is beyond ±(2⁵³−1). With a bigint,
   * the counter has 64 bits, and the new number is a bigint.
   */
  async increment(key: Bytes, by?: number): Promise<number>
  async increment(key: Bytes, by: bigint): Promise<bigint>
  async increment(key: Bytes, by: number | bigint = 1): Promise<number | bigint> {
    if (typeof by === 'number') return this.#update(() => calls.increment(key, by))
    return this.#update(() => ({
      command: incrementCommand(key, by),
      parse: (result) => BigInt(utf8(done(result).value)),
    }))
  }

  /**
   * Sets the key to `value` if it has the value `expected`, or if `expected` is null and the key is absent. Resolves
   * with whether it did.
   */
  async compareAndSet(key: Bytes, expected: Bytes | null, value: Bytes): Promise<boolean> {
    return this.#update(() => ({
      command: compareAndSetCommand(key, expected, value),
      parse: (result) => done(result).outcome === ResultOutcome.done,
    }))
  }

  /**
   * Does `then` if all conditions hold, `else` otherwise, atomically over all keys. Rejects like {@link increment};
   * nothing changes then.
   */
  async transaction(transaction: Transaction): Promise<TransactionResponse> {
    const { command, parse } = this.#built(() => calls.transaction(transaction))
    const reads = branches(transaction).every((operation) => 'get' in operation || 'ttl' in operation)
    return this.#pipeline.execute(command, reads, LOG, parse)
  }

  /**
   * A page of keys in order: of all, of those with a prefix, or as the options say. It holds whatever was answered
   * before, by any replica. Of a walk over several pages: a key that is there all the time comes once; one that is put
   * or deleted meanwhile may come or not. Rejects with code `malformed` if a key is not UTF-8: see {@link entries}.
   */
  async keys(...which: KeysArguments): Promise<KeysPage> {
    return this.#page(which, false, ({ entries, more }) => {
      const keys = entries.map(({ key }) => utf8(key, 'key'))
      return { keys, next: more ? (keys.at(-1) as string) : null }
    })
  }

  /** Like {@link keys}, with the values, and all as bytes. A page ends after a MiB. */
  async entries(...which: KeysArguments): Promise<EntriesPage> {
    return this.#page(which, true, ({ entries, more }) => {
      const copies = entries.map(({ key, value }) => ({ key: key.slice(), value: value.slice() }))
      return { entries: copies, next: more ? (copies.at(-1) as PageEntry).key : null }
    })
  }

  /** The list of a key. There is nothing to make: the first element makes it, and the last one ends it. */
  list(key: Bytes): List {
    return new List(this, key)
  }

  /** Fields with values, under one key: see {@link list}. */
  hash(key: Bytes): Hash {
    return new Hash(this, key)
  }

  /** Different members, under one key: see {@link list}. */
  set(key: Bytes, ...more: readonly never[]): MemberSet {
    // As other clients write a value.
    if (more.length > 0) throw new CommandError(ErrorCode.badCommand, 'refused', 'put(key, value) writes a value')
    return new MemberSet(this, key)
  }

  /** MemberSet in the order of their scores, under one key: see {@link list}. */
  sortedSet(key: Bytes): SortedSet {
    return new SortedSet(this, key)
  }

  /** Entries in the order in which they came, under one key. It stays also without entries. */
  stream(key: Bytes): Stream {
    return new Stream(this, key)
  }

  /**
   * What changes among the keys with a prefix, for `for await`: each change at least once, those of one key in their
   * order, also when replicas fail. {@link Watch.token} names what was taken so far, for a later watch at any replica.
   * It ends with a `break`, `close()` of the watch, or that of the client.
   */
  watch(prefix: Bytes = '', options: WatchOptions = {}): Watch {
    return this.#watching.watch(prefix, options)
  }

  /**
   * Waits for the lock with this name, and keeps it until it is released. Whoever waits first gets it first. Rejects
   * with code `held` after `waitMs`. The lock can be lost: see {@link Lease.signal}.
   */
  lock(name: string, options: LockOptions = {}): Promise<Lease> {
    return this.#leases.lock(name, options)
  }

  /** Waits until this client leads the job with this name: one leads at a time. Otherwise like {@link lock}. */
  elect(name: string, options: ElectOptions = {}): Promise<Leadership> {
    return this.#leases.elect(name, options)
  }

  /**
   * Who leads the job with this name: now, and after each change; null while nobody does. For `for await`, which ends
   * by a `break`, by the signal, or when the client is closed.
   */
  leaders(name: string, options: { signal?: AbortSignal } = {}): AsyncGenerator<Leader | null, void, undefined> {
    built(() => assertNames('leaders', options, ['signal']))
    return this.#leases.leaders(name, options.signal)
  }

  /**
   * Counts a use of `name`, and says whether it is within the limit: so many in each window, which the first use
   * begins. It is exact whichever clients and replicas take part, and takes one round trip.
   */
  rateLimit(name: string, limit: RateLimit): Promise<Allowance> {
    return rateLimit(this, name, limit)
  }

  /**
   * Calls a command of a `jsonMachine`, and resolves with its answer: see `Replica.call`. In TypeScript,
   * `connect<typeof machine>(…)` knows the names, the arguments and the answers.
   */
  async call<Name extends JsonName<Machine>>(
    name: Name,
    ...args: JsonArguments<Machine, Name>
  ): Promise<JsonResult<Machine, Name>> {
    if (!this.#pipeline.links.otherMachine) {
      throw new CommandError(ErrorCode.badCommand, 'refused', 'this call is for a jsonMachine, not a key-value store')
    }
    const { command, parse } = built(() => jsonCall<JsonResult<Machine, Name>>(name, args))
    const reads = this.#reading.has(name)
    return this.#pipeline.execute(command, reads, reads ? this.#how({}) : LOG, (result) => {
      if (isReadResult(result)) this.#reading.add(name)
      return parse(result)
    })
  }

  /** Executes a command of any state machine, bytes to bytes. */
  async execute(command: Uint8Array, options: ExecuteOptions = {}): Promise<Uint8Array> {
    built(() => assertBytes(command))
    const { reads = options.consistency === 'stale' || options.consistency === 'min', ...read } = options
    const how = this.#how(read)
    // The command leaves at the end of this turn, and the caller may change its bytes at once.
    return this.#pipeline.execute(new Uint8Array(command), reads, reads ? how : LOG, (result) => result.slice())
  }

  /** Releases its locks, waits for the calls in flight, ends the session, and closes the link. */
  close(): Promise<void> {
    this.#leases.close()
    this.#watching.close()
    return this.#pipeline.close()
  }

  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  get #newness(): Pick<ReadAnswer, 'token' | 'ageMs'> {
    const { token, ageMs } = this.#pipeline
    return { token, ageMs }
  }

  /** Another state machine would take the bytes for a command of its own. */
  #built<Built>(build: () => Built): Built {
    if (!this.#pipeline.links.otherMachine) return built(build)
    const why = 'this call is for a key-value store: for another state machine there are call() and execute()'
    throw new CommandError(ErrorCode.badCommand, 'refused', why)
  }

  #update<Result>(make: () => calls.Call<Result>): Promise<Result> {
    const { command, parse } = this.#built(make)
    return this.#pipeline.execute(command, false, LOG, parse)
  }

  #read<Result>(make: () => calls.Call<Result>, options: ReadOptions): Promise<Result> {
    const { command, parse } = this.#built(make)
    return this.#pipeline.execute(command, true, this.#how(options), parse)
  }

  #page<Page>(
    which: KeysArguments,
    values: boolean,
    parse: (page: ReturnType<typeof readPage>) => Page,
  ): Promise<Page> {
    const { prefix = '', after = '', limit = MAX_PAGE_KEYS, ...read } = built(() => keysOptions(which))
    const how: How = { ...this.#how(read), query: true }
    return this.#pipeline.execute(
      this.#built(() => pageCommand({ prefix, after, limit }, values)),
      true,
      how,
      (result) => parse(readPage(result)),
    )
  }

  #how(options: ReadOptions): How {
    built(() => assertRead(options))
    const { consistency = 'linearizable', token } = options
    if (consistency !== 'min') return { consistency, min: '' }
    const min = token ?? this.token
    // Nothing was seen: any state is as new as that.
    return min === '' ? { consistency: 'stale', min } : { consistency, min }
  }
}

function branches(transaction: Transaction): readonly Operation[] {
  return [...(transaction.then ?? []), ...(transaction.else ?? [])]
}

import { notANumber } from '../../consensus/base/input.ts'
import { assertNames } from '../../consensus/execution/arguments.ts'
import { equalBytes, latin1 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { AllowanceExceeded, meter } from '../base/meter.ts'
import { runCommand } from '../commands/apply.ts'
import { CONTAINERS, DEFINITIONS } from '../commands/command-table.ts'
import { Arguments, ReplyError } from '../commands/handler/arguments.ts'
import { takes } from '../commands/handler/definition.ts'
import { NO_TTL, putWithTtl } from '../commands/keys/ttl-operations.ts'
import { utf8 } from '../encoding/calls.ts'
import { EMPTY, TtlKind } from '../encoding/commands.ts'
import { hashTagOf } from '../encoding/namespaces.ts'
import { ReplyReader } from '../encoding/reply-reader.ts'
import { isReserved } from '../encoding/reserved-keys.ts'
import { commandTime } from '../keyspace/due-keys.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { givenArguments, type SentCall, type Stamp } from './call.ts'
import { unknownTime } from './context.ts'
import { appendEvent } from './feeds.ts'
import {
  assertExact,
  assertSynchronous,
  bad,
  bytesOf,
  type CallEffects,
  encoded,
  keyBytes,
  reservedError,
} from './run.ts'
import { charge, storedValue } from './stored.ts'
import { jsonText, parseValue } from './text.ts'
import { joinTimer } from './timer-commands.ts'
import { callOfTimer, MAX_TIMER_BYTES, putTimer, timeOfTimer } from './timer-table.ts'
import type { JsonUpdate, JsonView, Tx } from './types.ts'

/** The cost of one call of a method, beyond that of its keys and bytes, in ns. */
const ACCESS_WORK = 1500

const commands = new Map(DEFINITIONS.filter(({ flags }) => !flags.includes('internal')).map((one) => [one.name, one]))

export interface TransactionOptions extends Stamp {
  readonly keyspace: Keyspace
  /** The keys that the call has declared. */
  readonly keys: readonly Uint8Array[]
  /** Returns the time that `agreedTime` does. */
  readonly clock: () => number
  /** Called before each access to a key that is not reserved. */
  readonly expire: (key: Uint8Array) => void
  /** Returns the keys of the call of a timer, or throws. It runs code of the application. */
  readonly keysOfTimer: (call: SentCall) => readonly Uint8Array[]
}

/** The store has failed in the middle of an access, as at a stack overflow. No result may hide that. */
export class StoreFailure extends Error {}

/** What `update` and `view` receive. It changes the keyspace at once, and relies on the undo log. */
export class Transaction implements Tx {
  readonly #options: TransactionOptions
  readonly #isView: boolean
  /** The {@link scopeOf} each declared key; null until it is needed. */
  #scope: ReadonlySet<string> | null = null
  #isOpen = true
  /** An error that ends the call even if the function catches it; null if there is none. */
  #fatal: unknown = null
  /** The data commands so far. */
  #count = 0

  private constructor(options: TransactionOptions, isView: boolean) {
    this.#options = options
    this.#isView = isView
  }

  /**
   * Runs the function of a command, and leaves no changes to the caller. If it throws, they are rolled back.
   *
   * @throws what the function throws; or an `AllowanceExceeded` or a {@link StoreFailure}, even if it was caught
   */
  static run(command: JsonUpdate | JsonView, args: readonly unknown[], options: TransactionOptions): CallEffects {
    const tx = new Transaction(options, 'view' in command)
    let result = EMPTY
    options.keyspace.attempt(() => {
      try {
        const returned = 'view' in command ? command.view(tx, ...args) : command.update(tx, ...args)
        assertSynchronous(returned)
        result = bytesOf(returned, 'result')
        // A view may have removed due keys on trial.
        return !tx.#isView
      } finally {
        tx.#close()
      }
    })
    return { result, changes: [] }
  }

  #close(): void {
    this.#isOpen = false
    if (this.#fatal === null) return
    throw this.#fatal instanceof AllowanceExceeded ? this.#fatal : new StoreFailure('', { cause: this.#fatal })
  }

  get(name: string): unknown {
    const key = this.#key(name)
    return this.#access(() => {
      this.#reach(key, false)
      const bytes = storedValue(this.#options.keyspace, key)
      if (bytes === undefined) return undefined
      const parsed = parseValue(key, bytes)
      assertExact(key, parsed)
      return parsed.value
    })
  }

  has(name: string): boolean {
    const key = this.#key(name)
    return this.#access(() => {
      this.#reach(key, false)
      return this.#options.keyspace.keyspaceFor(key).find(key, 0, key.length) >= 0
    })
  }

  put(name: string, value: unknown, options?: { readonly ttlMs?: number | undefined }): void {
    if (options !== undefined) assertNames('a put', options, ['ttlMs'])
    const ms = options?.ttlMs
    if (ms !== undefined && typeof ms !== 'number' && this.#options.keyspace.format.namesTtlType)
      throw bad(notANumber('ttlMs', ms))
    if (ms !== undefined && !(Number.isSafeInteger(ms) && ms > 0))
      throw bad(`invalid ttlMs: must be a positive integer, got ${ms}`)
    const [key, bytes] = [this.#key(name), this.#serialized(value, 'value')]
    this.#access(() => {
      const { keyspace, stampMs } = this.#options
      this.#reach(key, true)
      if (ms !== undefined && stampMs === 0) throw unknownTime()
      charge(bytes.length)
      const ttl = ms === undefined ? NO_TTL : { kind: TtlKind.after, ms, sentMs: commandTime(keyspace, stampMs) }
      const entry = ms === undefined ? -1 : keyspace.find(key, 0, key.length)
      keyspace.events?.declare('set')
      putWithTtl(keyspace, { bytes: key, keyStart: 0, keyEnd: key.length, entry }, ttl, bytes)
    })
  }

  delete(name: string): boolean {
    const key = this.#key(name)
    return this.#access(() => {
      this.#reach(key, true)
      return this.#options.keyspace.remove(key, 0, key.length)
    })
  }

  append(name: string, event: unknown): number {
    const [key, bytes] = [this.#key(name), this.#serialized(event, 'event')]
    return this.#access(() => {
      this.#reach(key, true)
      charge(bytes.length)
      return appendEvent(this.#options.keyspace, key, bytes, this.#options.stampMs)
    })
  }

  schedule(name: string, givenMs: number, command: string, ...args: unknown[]): void {
    const key = this.#key(name)
    const { format } = this.#options.keyspace
    const atMs = format.checksTimers ? timeOfTimer(givenMs, format) : givenMs
    if (!(Number.isSafeInteger(atMs) && atMs > 0)) throw bad(`invalid atMs: must be a positive integer, got ${atMs}`)
    const called = String(command)
    const text = jsonText([atMs, called, givenArguments(args)], 'the timer')
    const { length } = encoded(JSON.stringify(name) + text, 'the timer')
    if (length > MAX_TIMER_BYTES)
      throw new EpaxosError(ErrorCode.tooLarge, `the timer has ${length} bytes, the limit is ${MAX_TIMER_BYTES}`)
    const keys = this.#options.keysOfTimer(callOfTimer(text) as SentCall)
    this.#access(() => {
      meter.spend(ACCESS_WORK * keys.length)
      // So the timer stays within the shard and the roles for which this call was checked.
      const owner = format.checksTimers ? `, but the timer ${JSON.stringify(name)} needs it to call ${called}` : ''
      for (const other of keys) this.#check(other, false, owner)
      this.#check(key, true)
      putTimer(this.#options.keyspace.timers as Keyspace, key, atMs, joinTimer(text, null))
    })
  }

  cancel(name: string): boolean {
    const key = this.#key(name)
    return this.#access(() => {
      this.#check(key, true)
      return (this.#options.keyspace.timers as Keyspace).remove(key, 0, key.length)
    })
  }

  redis(name: string, ...args: readonly (string | number | bigint)[]): unknown {
    const command = String(name).toLowerCase()
    const fullName = Object.hasOwn(CONTAINERS, command) ? `${command}|${String(args[0]).toLowerCase()}` : command
    const given = args.slice(fullName === command ? 0 : 1).map((arg) => {
      if (typeof arg !== 'number' && typeof arg !== 'bigint' && !(typeof arg === 'string' && arg.isWellFormed()))
        throw bad(`invalid argument of ${fullName}: must be a well-formed string, a number or a bigint`)
      return encoded(`${arg}`, 'an argument')
    })
    return this.#access(() => this.#runCommand(fullName, given))
  }

  #runCommand(name: string, given: readonly Uint8Array[]): unknown {
    const { keyspace, stampMs: nowMs, clock } = this.#options
    const definition = commands.get(name)
    if (definition === undefined || definition.since > keyspace.format.number) throw bad(`unknown command ${name}`)
    if (!takes(definition, given.length + 1)) throw bad(`wrong number of arguments for ${name}`)
    const { keys, args, isWide } = definition.bind(new Arguments(name, [EMPTY, ...given]), 0)
    if (isWide) throw bad(`${name} accesses keys that are not declared`)
    for (const key of keys) this.#reach(key, definition.isWrite)
    const seed = [nowMs >>> 0, ((this.#options.seed << 16) + ++this.#count) >>> 0] as const
    const script = new CallTime(clock, this.#isView)
    const command = {
      definition,
      keys,
      args,
      isWide,
      database: 0,
      version: 3,
      roles: null,
      nowMs,
      seed,
      script,
    } as const
    const reply = runCommand(keyspace, command)
    if (reply === null) throw unknownTime()
    charge(reply.length)
    return new ReplyReader(reply, utf8).next()
  }

  #key(name: string): Uint8Array {
    return keyBytes(name, this.#options.keyspace.format)
  }

  #serialized(value: unknown, what: string): Uint8Array {
    return encoded(jsonText(value, what), what)
  }

  #reach(key: Uint8Array, writes: boolean): void {
    this.#check(key, writes)
    // A reserved key is declared, so its expiry precedes the call.
    if (!isReserved(key)) this.#options.expire(key)
  }

  /** @param why ends the error for a key that is not declared */
  #check(key: Uint8Array, writes: boolean, why = ''): void {
    const { maxKeyBytes } = this.#options.keyspace.format
    if (key.length > maxKeyBytes) throw bad(`invalid key: must be 1 to ${maxKeyBytes} bytes long`)
    if (!this.#isInScope(key)) {
      const name = JSON.stringify(new TextDecoder().decode(key))
      throw bad(`the key ${name} is not declared in keys, and shares no {tag} with a key that is${why}`)
    }
    if (writes && this.#isView) throw bad('a view must not change anything')
    if (writes && isReserved(key)) throw reservedError(key)
  }

  #isInScope(key: Uint8Array): boolean {
    const { keys } = this.#options
    // Most calls declare few keys, and comparing those is faster than building the scope.
    if (keys.length <= 4 && keys.some((one) => equalBytes(one, 0, one.length, key, 0, key.length))) return true
    this.#scope ??= new Set(keys.map(scopeOf))
    return this.#scope.has(scopeOf(key))
  }

  /** Runs the part of a method that uses the store. It must call no code of the application. */
  #access<Result>(run: () => Result): Result {
    if (!this.#isOpen) throw bad('the transaction has ended: a command must be synchronous')
    if (this.#fatal !== null) throw this.#fatal
    try {
      meter.spend(ACCESS_WORK)
      return run()
    } catch (error) {
      // It is noted first, because the stack may have no room for another call.
      this.#fatal = error
      if (error instanceof EpaxosError || error instanceof ReplyError) this.#fatal = null
      throw error instanceof ReplyError ? bad(error.message) : error
    }
  }
}

/** Gives the handlers the time of the call, which is drawn only if one asks for it. */
class CallTime {
  readonly isRead: boolean
  readonly #clock: () => number

  constructor(clock: () => number, isRead: boolean) {
    this.#clock = clock
    this.isRead = isRead
  }

  get nowUs(): number {
    return 1000 * this.#clock()
  }
}

/** What orders the accesses to a key: its tag, or itself. A reserved key is only read, so its tag grants nothing. */
function scopeOf(key: Uint8Array): string {
  const tag = isReserved(key) ? null : hashTagOf(key)
  return tag === null ? `=${latin1(key)}` : `{${latin1(tag)}`
}

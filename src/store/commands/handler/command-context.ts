import type { FootprintBuilder } from '../../../core/engine/footprint.ts'
import { executing } from '../../base/profiler.ts'
import { databaseOf } from '../../encoding/databases.ts'
import { declareKey } from '../../encoding/namespaces.ts'
import type { RespWriter } from '../../encoding/resp-writer.ts'
import type { Roles } from '../../encoding/roles.ts'
import { Collection, type TypeName } from '../../keyspace/collection.ts'
import { accessTime, commandTime, expireAtAccess, isKeyDue } from '../../keyspace/due-keys.ts'
import type { Keyspace } from '../../keyspace/keyspace.ts'
import { PagedString, type StringValue } from '../../keyspace/paged-string.ts'
import { Arguments, NO_INTEGER, parseInteger, ReplyError, SYNTAX } from './arguments.ts'
import type { BoundArguments } from './key-specs.ts'
import { readScore } from './scores.ts'

export { NO_INTEGER, ReplyError, SYNTAX }

export const NO_FLOAT = 'ERR value is not a valid float'
export const WRONG_TYPE = 'WRONGTYPE Operation against a key holding the wrong kind of value'

/** The decoded command from which a {@link CommandContext} is built. */
export interface CommandInput extends BoundArguments {
  readonly definition: { readonly name: string; readonly isWrite: boolean }
  readonly database: number
  /** The RESP version of the reply. */
  readonly version: 2 | 3
  /** The roles by which a `filtered` command omits keys; null to omit none. */
  readonly roles: Roles | null
  /** The time in ms since 1970; 0 if the receiving replica did not know the agreed time. */
  readonly nowMs: number
  /** Two random 32-bit words, which no other command has. */
  readonly seed: readonly [number, number]
  /** The script that calls the command, if any. It draws one time for all its commands. */
  readonly script?: { readonly nowUs: number; readonly isRead: boolean }
}

/** The context of one command: its keys and its other arguments, in the order in which they were sent. */
export class CommandContext extends Arguments {
  readonly keys: readonly Uint8Array[]
  readonly database: number
  /** See {@link CommandInput.roles}. */
  readonly roles: Roles | null
  readonly out: RespWriter
  /** The command has read {@link nowMs}, and was stamped without a time: its outcome is `noTime`. */
  lacksTime = false
  readonly #keyspace: Keyspace
  readonly #moment: Pick<CommandInput, 'nowMs' | 'seed' | 'script'>
  readonly #isWide: boolean
  readonly #isWrite: boolean
  #random = 0

  constructor(keyspace: Keyspace, command: CommandInput, out: RespWriter) {
    super(command.definition.name, command.args)
    this.#keyspace = keyspace
    this.#moment = command
    this.#isWide = command.isWide
    this.#isWrite = command.definition.isWrite
    this.keys = command.keys
    this.database = command.database
    this.roles = command.roles
    this.out = out
  }

  /** All keys. A handler may access only {@link keys}, unless its definition covers all keys. */
  get keyspace(): Keyspace {
    return this.#keyspace
  }

  /** The agreed time of the command, in ms since 1970. Throws a {@link ReplyError} if it has none. */
  get nowMs(): number {
    const { nowMs } = this.#moment
    if (nowMs !== 0) return commandTime(this.#keyspace, nowMs)
    throw this.unknownTime()
  }

  /** Returns the error of a command that lacks a usable time. A script that has called it has no effect either. */
  unknownTime(): ReplyError {
    this.lacksTime = true
    return new ReplyError('TRYAGAIN the time is not known')
  }

  /** Like {@link nowMs}, but never before a time that was drawn for one of the keys, which the command must write. */
  drawTime(): number {
    const { nowMs } = this
    const { format, times } = this.#keyspace
    if (!format.ordersTimes) return nowMs
    const declare = (keys: FootprintBuilder) => {
      for (const key of this.keys) declareKey(keys, true, key)
    }
    return Math.floor((this.#moment.script?.nowUs ?? times.draw({ stampUs: 1000 * nowMs, stepUs: 0, declare })) / 1000)
  }

  /** The time since `thenMs`, in ms. The command that has stored that time may have a later stamp than this one. */
  elapsedSince(thenMs: number): number {
    return this.#keyspace.format.ordersTimes ? Math.max(0, this.nowMs - thenMs) : this.nowMs - thenMs
  }

  /** Returns the next pseudo-random integer in `[0, below)`. */
  random(below: number): number {
    const [lo, hi] = this.#moment.seed
    let word = (lo + Math.imul(++this.#random, 0x9e3779b1)) ^ hi
    word = Math.imul(word ^ (word >>> 16), 0x85ebca6b)
    word = Math.imul(word ^ (word >>> 13), 0xc2b2ae35)
    return Math.floor((((word ^ (word >>> 16)) >>> 0) / 2 ** 32) * below)
  }

  /** The collection at a key; null if there is no such key. Throws a {@link ReplyError} if it has another type. */
  find(key: Uint8Array | undefined, type: TypeName, record?: number): Collection | null {
    const found = this.look(key as Uint8Array, record)
    if (found === null) return null
    if (!(found instanceof Collection) || found.type !== type) throw new ReplyError(WRONG_TYPE)
    return found
  }

  /** Like {@link find}, but returns a new collection if the key does not exist. */
  open(key: Uint8Array | undefined, type: TypeName): Collection {
    return this.find(key, type) ?? this.make(key as Uint8Array, type)
  }

  /** Creates an empty collection. The key holds it only after it is saved. */
  make(key: Uint8Array, type: TypeName): Collection {
    return Collection.make(this.#keyspace, key, type)
  }

  /** Stores a result at the first key, without a TTL, and replies with its size. An empty result deletes the key. */
  store(made: Collection | StringValue): void {
    const key = this.keys[0] as Uint8Array
    const size = made instanceof Collection ? made.count : made.length
    this.out.integer(size)
    if (size === 0) return void this.#keyspace.remove(key, 0, key.length)
    this.#keyspace.removeSilently(key, 0, key.length)
    if (made instanceof Collection) made.save()
    else this.putString(key, made)
  }

  /** Like {@link find}, but accepts both a set and a sorted set. */
  findSet(key: Uint8Array): Collection | null {
    const found = this.look(key)
    if (found === null) return null
    if (found instanceof Collection && (found.type === 'set' || found.type === 'zset')) return found
    throw new ReplyError(WRONG_TYPE)
  }

  /** Like {@link find}, but returns a string, which is valid until the next change. */
  string(key: Uint8Array): StringValue | null {
    const found = this.look(key)
    if (found instanceof Collection) throw new ReplyError(WRONG_TYPE)
    return found
  }

  /** Stores a string. An existing key keeps its TTL. */
  putString(key: Uint8Array, value: StringValue): void {
    if (value instanceof PagedString) return value.save()
    const keyspace = this.#keyspace
    const expiresAt = keyspace.records.expiresAt(keyspace.find(key, 0, key.length))
    keyspace.put(key, 0, key.length, value, 0, value.length, expiresAt)
  }

  /** Like {@link look}, for a key that the command does not name. The command must interfere with all others. */
  other(key: Uint8Array): Collection | StringValue | null {
    if (!this.#isWide) throw new ReplyError('ERR the command reads keys that it does not name')
    this.expire(key)
    const found = this.look(key)
    executing.profile?.addLookup(found !== null)
    return found
  }

  /** Whether {@link expire} would remove the key of a record. */
  isDue(record: number): boolean {
    const keyspace = this.#keyspace
    return keyspace.format.expiresAtAccess && isKeyDue(keyspace, record, accessTime(keyspace, this.#moment.nowMs))
  }

  /** Expires a key that the command does not name, if it is due. The command must interfere with all others. */
  expire(key: Uint8Array): void {
    expireAtAccess(this.#keyspace, key, this.#moment.nowMs, this.#moment.script?.isRead === true)
  }

  /**
   * Returns the collection or the string at a key; null if there is no such key.
   * @param record the result of `Keyspace.find`, if the caller has it already
   */
  look(key: Uint8Array, record: number = this.#keyspace.find(key, 0, key.length)): Collection | StringValue | null {
    const keyspace = this.#keyspace
    const { records } = keyspace
    if (record < 0) return null
    if (!records.isCollection(record)) {
      return records.bytes(record).subarray(records.valueStart(record), records.valueEnd(record))
    }
    if (this.#isWrite) keyspace.preserve(record)
    const collection = Collection.of(keyspace, key, record)
    return collection.type === 'string' ? new PagedString(collection) : collection
  }

  score(at: number, problem = NO_FLOAT): number {
    const arg = this.args[at]
    const integer = arg === undefined ? null : parseInteger(arg)
    const score = typeof integer === 'number' ? integer : readScore(this.text(at))
    if (score === null) throw new ReplyError(problem)
    return score
  }
}

/** The error for options that a subcommand such as `XINFO STREAM` does not have. */
export function badOptions({ name }: CommandContext): ReplyError {
  const [container = '', subcommand] = name.split('|')
  return new ReplyError(
    `ERR unknown subcommand or wrong number of arguments for '${subcommand}'. Try ${container.toUpperCase()} HELP.`,
  )
}

/** A key of the store as its client names it. */
export function shown(key: Uint8Array): Uint8Array {
  return databaseOf(key)[1]
}

/** The ranks `[from, to)` for an inclusive range of indexes, which count from the end if they are negative. */
export function rangeOf(start: number, end: number, count: number): readonly [from: number, to: number] {
  const from = Math.max(0, start < 0 ? count + start : start)
  const to = Math.min(count, (end < 0 ? count + end : end) + 1)
  return from < to ? [from, to] : [0, 0]
}

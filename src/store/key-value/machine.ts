import { type FootprintBuilder, hashed, hashKey } from '../../consensus/engine/footprint.ts'
import { type Allowance, NO_LIMITS } from '../../consensus/execution/allowance.ts'
import { readU16 } from '../../consensus/execution/bytes.ts'
import { ChunkReader, hex } from '../../consensus/execution/chunks.ts'
import type {
  ChangeListener,
  IncrementalRestore,
  IncrementalSnapshot,
  KeyedHashing,
  MachineExpiries,
  Maintenance,
  StateMachine,
} from '../../consensus/execution/machine.ts'
import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { COMMAND_KEYS, COMMAND_NAME, IS_KEY_VALUE_STORE } from '../../consensus/execution/traits.ts'
import { AllowanceExceeded, meter } from '../base/meter.ts'
import { Profiler } from '../base/profiler.ts'
import { readDataCommand, rowAt } from '../commands/decoding.ts'
import { Arguments } from '../commands/handler/arguments.ts'
import { useHashKey } from '../commands/handler/members.ts'
import { MAX_REMOVED } from '../commands/hashes/field-ttls.ts'
import { isUnchanged } from '../commands/keys/ttl-operations.ts'
import {
  applyOperation,
  type CheckedItem,
  checkCommand,
  isCommand,
  itemsOf,
  keysOf,
  Seeds,
  stampCommand,
} from '../commands/operations.ts'
import { undeliveredOf } from '../commands/streams/consumer-group.ts'
import { Code, ITEM_HEADER_BYTES, isList, isUserCommand } from '../encoding/commands.ts'
import { dataCommand } from '../encoding/data-command.ts'
import { databaseSizes } from '../encoding/databases.ts'
import { declaredKeys, readScript, type SentScript } from '../encoding/script-command.ts'
import { deleteExpiredCommand } from '../encoding/string-commands.ts'
import { fieldsDue, progressOf, sizeOf, type TypeName, typeAt } from '../keyspace/collection.ts'
import { nextFieldExpiry } from '../keyspace/collection-storage.ts'
import { KeyQueries } from '../keyspace/key-queries.ts'
import { KeyWatch, type WatchedKey } from '../keyspace/key-watches.ts'
import { Table } from '../keyspace/keyspace.ts'
import { TableMaintenance } from '../keyspace/maintenance.ts'
import { ENTRY_BYTES } from '../keyspace/records/records.ts'
import { readTable, writeTable } from '../keyspace/snapshot.ts'
import { applyScript, type ScriptRunner } from '../scripting/script.ts'
import { ScriptTexts } from '../scripting/script-texts.ts'
import { Users } from '../users/users.ts'
import { type ApplyItem, applyTransaction } from './transaction.ts'

/** The keys of one Redis database. */
export interface DatabaseTotals {
  readonly keys: number
  /** The number of keys with a TTL, and their mean expiry time in ms since 1970. */
  readonly expiring: number
  readonly meanExpiryMs: number
}

/** The state machine of the key-value store. commands.ts describes its commands, command-results.ts its results. */
export class KeyValueMachine implements StateMachine {
  readonly queries: KeyQueries
  readonly expiries: MachineExpiries
  readonly hashing: KeyedHashing
  readonly maintenance: Maintenance
  readonly users: Users = new Users()
  readonly texts: ScriptTexts = new ScriptTexts()
  readonly profiler: Profiler = new Profiler()
  readonly #scripts: ScriptRunner | null
  readonly #makeTable: () => Table
  readonly #table: Table
  /** The keys of locks and elections: see reserved-keys.ts. */
  readonly #reserved: Table
  readonly #seeds: Seeds

  /**
   * @param makeTable creates an empty table; tests pass one that records accesses
   * @param scripts runs Redis scripts, which are refused without it; all replicas must have it, or none
   * @param random returns a number from 0 to 1; tests pass a seeded generator
   */
  constructor(makeTable: () => Table = () => new Table(), scripts: ScriptRunner | null = null, random = Math.random) {
    this.#scripts = scripts
    this.#makeTable = makeTable
    this.#table = makeTable()
    this.#reserved = makeTable()
    this.#table.reserved = this.#reserved
    this.#seeds = new Seeds(random() * 2 ** 32, random() * 2 ** 32)
    this.hashing = this.#table
    this.maintenance = new TableMaintenance([this.#table, this.#reserved])
    this.queries = new KeyQueries(this.#table, this.profiler)
    this.expiries = new KeyExpiries(this.#table, this.#reserved)
  }

  get [IS_KEY_VALUE_STORE](): boolean {
    return true
  }

  [COMMAND_NAME](bytes: Uint8Array, start: number): string | undefined {
    const code = bytes[start]
    if (code !== Code.data) return Object.entries(Code).find(([, value]) => value === code)?.[0]
    return rowAt(bytes, start)?.name
  }

  /** The footprint of a script also has keys that no client has named: for the script cache, or made from its seed. */
  [COMMAND_KEYS](bytes: Uint8Array, start: number, end: number): readonly Uint8Array[] | undefined {
    if (bytes[start] !== Code.script) return undefined
    return readScript(bytes, start + ITEM_HEADER_BYTES + readU16(bytes, start + 2), end)?.keys
  }

  readonly #applyItem: ApplyItem = (table, bytes, start, end, result) => {
    if (bytes[start] !== Code.script) return applyOperation(table, bytes, start, end, result)
    return applyScript(table, this.#scripts, this.texts, { bytes, start, end }, result)
  }

  /** The logical size of the state in bytes, which is the same on all replicas that have the same state. */
  get liveBytes(): number {
    return this.#table.liveBytes + this.#reserved.liveBytes + this.users.liveBytes + this.texts.liveBytes
  }

  get size(): number {
    return this.#table.size + this.#reserved.size
  }

  /** The totals of the Redis databases, by number. */
  get databases(): DatabaseTotals[] {
    const { size, marked, records } = this.#table
    return databaseSizes(size, marked).map((keys, database) => ({
      keys,
      expiring: records.expiryTotals.countOf(database),
      meanExpiryMs: records.expiryTotals.meanOf(database),
    }))
  }

  /** The number of keys that no Redis client can name, other than reserved ones. */
  get unnamedKeys(): number {
    return this.#table.unnamed
  }

  /** The number of keys, other than reserved ones, whose expiry this process has executed. */
  get expiredKeys(): number {
    return this.#table.expiredKeys
  }

  /** The number of collections that are too large to be stored in their records. */
  get largeCollections(): number {
    return this.#table.collections.size
  }

  /** The memory of the keys and their indexes, in bytes. It differs between replicas. */
  get allocatedBytes(): number {
    return this.#table.allocatedBytes + this.#reserved.allocatedBytes
  }

  get changed(): ChangeListener | null {
    return this.#table.changed
  }

  set changed(listener: ChangeListener | null) {
    this.#table.changed = listener
    this.#reserved.changed = listener
  }

  has(key: Uint8Array): boolean {
    return this.#table.tableFor(key).find(key, 0, key.length) >= 0
  }

  /** The type of the collection at a key; null if the key holds none. */
  typeOf(key: Uint8Array): TypeName | null {
    return typeAt(this.#table, key)
  }

  /** A value that changes when the stream at a key gains entries or loses a group; empty if the key holds no stream. */
  progressOf(key: Uint8Array): string {
    return progressOf(this.#table, key)
  }

  /** How many entries of a stream are not yet delivered to a consumer group; null if either does not exist. */
  undeliveredOf(key: Uint8Array, group: Uint8Array): number | null {
    return undeliveredOf(this.#table, key, group)
  }

  /** The number of elements of the collection at a key; 0 if the key holds none of this type. */
  sizeOf(key: Uint8Array, type: TypeName): number {
    return sizeOf(this.#table, key, type)
  }

  /**
   * Watches keys until {@link unwatch} is called. A key whose tag no longer matches counts as changed already.
   *
   * @param onChange see {@link KeyWatch.onChange}
   */
  watch(keys: readonly WatchedKey[], onChange?: () => void): KeyWatch {
    const table = this.#table
    const watch = new KeyWatch(
      keys.map(({ key }) => key),
      onChange,
    )
    table.watches.add(watch)
    watch.hasChanged = keys.some(({ key, unchanged }) => {
      const bytes = Uint8Array.of(...key, ...unchanged)
      return !isUnchanged(table, { bytes, keyStart: 0, keyEnd: key.length, end: bytes.length })
    })
    return watch
  }

  unwatch(watch: KeyWatch): void {
    this.#table.watches.remove(watch)
  }

  footprint(bytes: Uint8Array, start: number, end: number, keys: FootprintBuilder): void {
    checkCommand(bytes, start, end, keys)
  }

  stamp(bytes: Uint8Array, start: number, end: number, now: () => number | null): void {
    stampCommand(bytes, start, end, now, this.#seeds)
  }

  /** Applies a command within `result.allowance`. A command that would exceed it changes nothing. */
  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const onlyDeletes = isDeletion(bytes, start, end)
    const allowance = onlyDeletes ? NO_LIMITS : result.allowance
    const code = bytes[start] as number
    if (code !== Code.put && code !== Code.get) useHashKey(this.#table.hashKey)
    const isProfiled = result.acceptsProfile && this.profiler.now !== null
    if (isProfiled) this.profiler.begin()
    meter.begin(allowance, code === Code.data)
    try {
      if (isUserCommand(code)) this.users.apply(bytes, start, end, result)
      else if (onlyDeletes || needsNoUndoLog(code, end - start, allowance)) {
        applyOperation(this.#table, bytes, start, end, result)
        meter.check('reply', result.written)
      } else this.#applyAtomically(bytes, start, end, result)
    } catch (error) {
      this.texts.rollBack()
      if (!(error instanceof AllowanceExceeded)) throw error
      result.restart()
      result.isHalted = false
      result.exceed(error.resource, error.needed)
    } finally {
      meter.end()
      if (isProfiled) this.profiler.end(result, allowance)
    }
    // Work is charged before it is done, so what exceeded the allowance was not done.
    result.addWork(Math.min(meter.work, allowance.work))
  }

  #applyAtomically(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const table = this.#table
    const { liveBytes } = this
    let isDone = false
    table.undo.begin()
    try {
      if (isList(bytes[start] as number)) applyTransaction(table, bytes, start, end, result, this.#applyItem)
      else this.#applyItem(table, bytes, start, end, result)
      meter.check('reply', result.written)
      // Caching is optional, so a script that only reads or deletes also runs when there is no room for its text.
      if (this.liveBytes - liveBytes > result.allowance.growth) this.texts.rollBack()
      meter.check('growth', this.liveBytes - liveBytes)
      isDone = true
    } finally {
      // Nothing may interrupt the commit or the rollback.
      meter.end()
      table.undo.end(isDone)
    }
    this.texts.commit()
  }

  prefetch(bytes: Uint8Array, ranges: Int32Array, count: number): void {
    const { prefetched } = this.#table
    prefetched.begin(bytes, count)
    for (let i = 0; i < count; i++) {
      const start = ranges[2 * i] as number
      const keyStart = start + ITEM_HEADER_BYTES
      const keyEnd = keyStart + readU16(bytes, start + 2)
      if (!isList(bytes[start] as number) && keyEnd <= (ranges[2 * i + 1] as number))
        prefetched.add(this.#table.hashKey, keyStart, keyEnd)
    }
    this.#table.prefetch()
  }

  *snapshot(): Iterable<Uint8Array> {
    yield* writeTable(this.#table)
    if (this.#reserved.size > 0) yield* joined([RESERVED], writeTable(this.#reserved))
    yield* this.users.snapshot()
    yield* this.#scriptTexts()
  }

  capture(): IncrementalSnapshot {
    const keys = this.#table.capture()
    const reserved = this.#reserved.size === 0 ? null : this.#reserved.capture()
    if (reserved === null && this.users.size === 0 && this.texts.size === 0) return keys
    const reservedChunks = reserved === null ? [] : joined([RESERVED], reserved.chunks)
    return {
      chunks: joined(keys.chunks, reservedChunks, this.users.snapshot(), this.#scriptTexts()),
      get waitingBytes() {
        return keys.waitingBytes + (reserved?.waitingBytes ?? 0)
      },
      release: () => {
        keys.release()
        reserved?.release()
      },
    }
  }

  /** The snapshot section after the users; empty if there are no scripts. */
  #scriptTexts(): Iterable<Uint8Array> {
    return this.texts.size === 0 ? [] : joined([MORE], this.texts.snapshot())
  }

  /** Throws an `EpaxosError` with code `corrupt` for an invalid snapshot, and leaves the state unchanged. */
  restore(chunks: Iterable<Uint8Array>): void {
    const { steps, finish } = this.beginRestore(chunks)
    for (const _ of steps);
    finish()
  }

  beginRestore(chunks: Iterable<Uint8Array>): IncrementalRestore {
    const table = this.#makeTable()
    const reserved = this.#makeTable()
    table.reserved = reserved
    const users = new Users()
    const texts = new ScriptTexts()
    return {
      steps: read({ table, reserved, users, texts }, chunks),
      finish: () => {
        this.#table.replaceWith(table)
        this.#reserved.replaceWith(reserved)
        this.users.replace(users)
        this.texts.replaceWith(texts)
      },
    }
  }

  stateHash(): string {
    const parts = [this.#table.totals, this.#reserved.totals, this.users.hash, this.texts.hash]
    return hex(parts.reduce((total, { hi }) => (total + hi) | 0, 0)) + hex(this.stateSum())
  }

  /** All changes of users interfere with each other, and so do all changes of script texts: each is like one key. */
  stateSum(): number {
    return (this.#table.sumLo + this.#reserved.sumLo + this.users.hash.lo + this.texts.hash.lo) | 0
  }
}

/**
 * Whether a command only deletes. Its work is counted but not limited, because data must be removable whatever its
 * size, and deleting it costs less than writing it did. In a script or a transaction it is limited like any command.
 */
function isDeletion(bytes: Uint8Array, start: number, end: number): boolean {
  const code = bytes[start]
  if (code !== Code.data) return code === Code.delete || code === Code.deleteExpired
  const row = rowAt(bytes, start)
  if (row?.deletesIf === undefined) return row?.onlyDeletes === true
  const keyStart = start + ITEM_HEADER_BYTES
  const command = readDataCommand(bytes, keyStart, keyStart + readU16(bytes, start + 2), end)
  return command !== null && row.deletesIf(new Arguments(row.name, command.args))
}

/** The length of the longest safe integer in decimal, with its sign. */
const COUNTER_BYTES = 17

/** Whether a command of `size` bytes is a get, or one write that cannot exceed its allowance once it is charged. */
function needsNoUndoLog(code: number, size: number, { growth, reply }: Allowance): boolean {
  if (code === Code.put) return growth >= ENTRY_BYTES + size && reply >= 1
  if (code === Code.increment) return growth >= ENTRY_BYTES + size + COUNTER_BYTES && reply > COUNTER_BYTES
  return code === Code.get
}

function* joined(...parts: readonly Iterable<Uint8Array>[]): Iterable<Uint8Array> {
  for (const part of parts) yield* part
}

/** Snapshots of older versions end after the keys. The sections for users and scripts are omitted if empty. */
function* read({ table, reserved, users, texts }: Parts, chunks: Iterable<Uint8Array>): Iterable<void> {
  const source = new ChunkReader(chunks)
  yield* readTable(table, source)
  let count = source.hasEnded ? 0 : source.u32()
  if (count === HAS_RESERVED) {
    yield* readTable(reserved, source)
    count = source.hasEnded ? 0 : source.u32()
  }
  if (count !== 0 && count !== HAS_MORE) {
    users.read(source, count)
    count = source.hasEnded ? 0 : source.u32()
  }
  if (count === HAS_MORE) texts.read(source)
  source.end()
}

interface Parts {
  readonly table: Table
  readonly reserved: Table
  readonly users: Users
  readonly texts: ScriptTexts
}

/** This marker precedes the scripts in a snapshot, at the position of the user count. */
const HAS_MORE = 0xffff_ffff
const MORE = new Uint8Array(4).fill(0xff)

/** This marker precedes the reserved keys in a snapshot. That section is optional, and follows the other keys. */
const HAS_RESERVED = 0xffff_fffe
const RESERVED = Uint8Array.of(0xfe, 0xff, 0xff, 0xff)

/** The command that deletes the expired fields of a hash. Its name is part of the journal format. */
const EXPIRE_FIELDS = 'hlapse'

function expireFieldsCommand(key: Uint8Array, timeMs: number, ...options: readonly string[]): Uint8Array {
  return dataCommand(EXPIRE_FIELDS, [key], [String(Math.floor(timeMs)), ...options])
}

/** Builds the commands that delete expired keys and hash fields. */
class KeyExpiries implements MachineExpiries {
  readonly #table: Table
  readonly #reserved: Table

  constructor(table: Table, reserved: Table) {
    this.#table = table
    this.#reserved = reserved
  }

  get nextMs(): number {
    const keysMs = Math.min(this.#table.records.expiries.nextMs, this.#reserved.records.expiries.nextMs)
    return Math.min(keysMs, this.#table.collections.nextExpiryMs)
  }

  *due(timeMs: number, isWanted: (hash: number, expiresAt: number) => boolean): Iterable<Uint8Array | null> {
    yield* this.#dueIn(this.#reserved, timeMs, isWanted)
    yield* this.#dueIn(this.#table, timeMs, isWanted)
    for (const { key, expiresAt } of this.#table.collections.due(timeMs)) {
      hashKey(key)
      if (isWanted(hashed.lo, expiresAt)) yield* this.#purge(key, timeMs)
      else yield null
    }
  }

  /** Each field takes a step, as each key does: so a round of expiries stays short, however many fields are due. */
  *#purge(key: Uint8Array, timeMs: number): Iterable<Uint8Array | null> {
    const count = Math.min(fieldsDue(this.#table, key, Math.floor(timeMs)), MAX_REMOVED)
    yield expireFieldsCommand(key, timeMs, 'PURGE')
    for (let step = 1; step < count; step++) yield null
  }

  *#dueIn(
    table: Table,
    timeMs: number,
    isWanted: (hash: number, expiresAt: number) => boolean,
  ): Iterable<Uint8Array | null> {
    const open = [0]
    for (;;) {
      // `table.records` may be replaced between two steps.
      const { records } = table
      const position = records.expiries.next(open, timeMs)
      if (position < 0) return
      const [record, expiresAt] = [records.expiries.recordAt(position), records.expiries.at(position)]
      if (isWanted(records.shareLo(record) >>> 0, expiresAt)) {
        const key = records.bytes(record).subarray(records.keyStart(record), records.valueStart(record))
        yield deleteExpiredCommand(key, expiresAt)
      } else yield null
    }
  }

  isExpireCommand(bytes: Uint8Array, start: number): boolean {
    if (bytes[start] !== Code.data) return bytes[start] === Code.deleteExpired
    return rowAt(bytes, start)?.name === EXPIRE_FIELDS
  }

  before(bytes: Uint8Array, start: number, end: number, timeMs: number): Uint8Array[] {
    const commands: Uint8Array[] = []
    for (const item of isCommand(bytes, start, end) ? itemsOf(bytes, start, end) : []) {
      for (const key of touchedKeys(item)) {
        const table = this.#table.tableFor(key)
        const record = table.find(key, 0, key.length)
        const expiresAt = table.records.expiresAt(record)
        if (expiresAt > 0 && expiresAt <= timeMs) commands.push(deleteExpiredCommand(key, expiresAt))
        const fieldsMs = nextFieldExpiry(table.records, record)
        if (fieldsMs > 0 && fieldsMs <= timeMs) commands.push(expireFieldsCommand(key, timeMs))
      }
    }
    return commands
  }
}

/** The keys that an item accesses; none for deleteExpired, which only deletes. */
function touchedKeys(item: CheckedItem): readonly Uint8Array[] {
  const { code, bytes, keyEnd, end } = item
  if (code === Code.deleteExpired) return []
  if (code === Code.script) return declaredKeys(readScript(bytes, keyEnd, end) as SentScript)
  return keysOf(item).map(({ key }) => key)
}

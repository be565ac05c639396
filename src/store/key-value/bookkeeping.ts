import type { Bookkeeping, IncrementalRestore, OwnCommand } from '../../consensus/execution/machine.ts'
import { readU16, readU64, writeU64 } from '../../core/base/bytes.ts'
import { ChunkReader } from '../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { ExecutedView } from '../../core/protocol/handle.ts'
import type { Format } from '../base/format.ts'
import { Code, ITEM_HEADER_BYTES, item, TIMES_KEY, WRITES_KEY } from '../encoding/commands.ts'
import { KeyTimes } from '../keyspace/key-times.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { RecentWrites } from '../keyspace/recent-writes.ts'
import { UnusedTokens } from './unused-tokens.ts'

/** A replicated table about recent commands. A command of the store's own trims it. */
interface Table {
  /** The pseudo-key that this command writes. The commands that use the table read it. */
  readonly key: Uint8Array
  /** Whether the command with this mark must be ordered with all others instead. */
  isWide?(mark: readonly number[]): boolean
  isIn(format: Format): boolean
  /** 0 if there is nothing to trim; otherwise how full the table is. From 1 on, trimming must not wait. */
  fill(time: () => number | null): number
  /** The numbers that the command will carry. They are taken when the wait for it begins. */
  mark(time: () => number | null): readonly number[]
  trim(mark: readonly number[]): void
  /** Null if the table is empty. */
  snapshot(): Iterable<Uint8Array> | null
  /** @param source null for an empty table */
  beginRestore(source: ChunkReader | null): IncrementalRestore
}

/** The recent writes are trimmed above the first size, and at once above the second. */
const MIN_WRITES_BYTES = 1 << 20
const MAX_WRITES_BYTES = 16 << 20

/** The times are folded above the first number of entries, and at once above the second. One takes about 70 bytes. */
const MIN_TIMES = 1 << 13
const MAX_TIMES = 1 << 17
/** A cache adds expiry times all the time, so they get more of that room. */
const MIN_EXPIRED = 1 << 15

/** A time that is further ahead of the agreed time shows that the clocks were set back. */
const MAX_AHEAD_MS = 1000
/** Then time stands still until the fold. It still waits a little, in case this replica is late to follow a step. */
const AHEAD_FILL = 0.9

/**
 * How long the first member waits between a mark and its command, so that the commands in flight still find their
 * entries; the fuller the table, the shorter. Each further member waits longer, because concurrent commands would make
 * the pseudo-key contended, and all its readers would be forwarded.
 */
const WAIT_MS = 3500
const STAGGER_MS = 1000

/** Its command also lowers the stamps of TTLs. Their state is in the snapshot of the keys, because backups need it. */
function timesTable({ times, expired, stamps }: Keyspace): Table & Pick<Bookkeeping, 'isAhead'> {
  const latestUs = () =>
    Math.max(times.latestUs, times.localUs, expired.latestUs, 1000 * stamps.state.pastMs, 1000 * stamps.knownMs)
  const isAhead = (agreedMs: number | null): agreedMs is number =>
    agreedMs !== null && latestUs() > 1000 * (agreedMs + MAX_AHEAD_MS)
  return {
    key: TIMES_KEY,
    isAhead: (agreedMs) => stamps.isTracked && isAhead(agreedMs),
    // Lowering an expiry time does not commute with storing one, which any write may do.
    isWide: ([, maxUs]) => maxUs !== undefined,
    isIn: (format) => format.ordersTimes,
    fill(time) {
      const fill = times.size < MIN_TIMES && expired.size < MIN_EXPIRED ? 0 : (times.size + expired.size) / MAX_TIMES
      return latestUs() > 0 && isAhead(time()) ? Math.max(fill, AHEAD_FILL) : fill
    },
    mark(time) {
      const agreedMs = time()
      if (!isAhead(agreedMs)) return [expired.latestUs]
      const step = stamps.isTracked ? [stamps.state.era, Number(stamps.knownMs > agreedMs + MAX_AHEAD_MS)] : []
      return [expired.latestUs, 1000 * agreedMs, ...step]
    },
    trim([expiredUs = 0, maxUs, era, isFirst]) {
      if (maxUs === undefined) expired.forget(expiredUs)
      else expired.fold(maxUs)
      times.fold(maxUs)
      if (maxUs !== undefined) stamps.lower(era, isFirst === 1, maxUs / 1000)
    },
    snapshot: () => (times.latestUs + expired.latestUs === 0 ? null : joined(times.snapshot(), expired.snapshot())),
    beginRestore(source) {
      const [newTimes, newExpired] = [new KeyTimes(), new KeyTimes()]
      const finish = () => {
        times.replaceWith(newTimes)
        expired.replaceWith(newExpired)
      }
      return { steps: source === null ? [] : joined(newTimes.read(source), newExpired.read(source)), finish }
    },
  }
}

function* joined<T>(...parts: readonly Iterable<T>[]): Iterable<T> {
  for (const part of parts) yield* part
}

/** Keeps the tables of a store: decides when this replica proposes to trim them, and writes their snapshot. */
export class StoreBookkeeping implements Bookkeeping {
  /** The position of this replica among the members. */
  position = 0
  /** Its epoch, and what it has executed there; null until it is a member. `apply` must not use it. */
  progress: { readonly epoch: number; readonly executed: ExecutedView } | null = null
  readonly isAhead: Bookkeeping['isAhead']
  readonly #keyspace: Keyspace
  readonly #tokens: UnusedTokens
  /** By the code of their commands, which `checkCommand` does not know, so that no client can send one. */
  readonly #tables = new Map<number, Table>()
  readonly #waits = new Map<Table, { readonly sinceMs: number; readonly mark: readonly number[] }>()

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace
    this.#tokens = new UnusedTokens(keyspace)
    this.#tables.set(Code.forgetWrites, this.#writesTable(keyspace.recent))
    const times = timesTable(keyspace)
    this.#tables.set(Code.foldTimes, times)
    this.isAhead = times.isAhead
  }

  #writesTable(recent: RecentWrites): Table {
    return {
      key: WRITES_KEY,
      isIn: (format) => format.remembersWrites,
      fill: () => (recent.bytes < MIN_WRITES_BYTES ? 0 : recent.bytes / MAX_WRITES_BYTES),
      mark: () => {
        const { executed } = this.progress as { readonly executed: ExecutedView }
        // A gap in the executed slots must not keep the table above its limit.
        return recent.bytes < MAX_WRITES_BYTES ? executed.vector : executed.frontier
      },
      trim: (prefix) => recent.forget(prefix),
      snapshot: () => (recent.isEmpty ? null : recent.snapshot()),
      beginRestore: (source) => {
        const restored = new RecentWrites()
        return { steps: source === null ? [] : restored.read(source), finish: () => recent.replaceWith(restored) }
      },
    }
  }

  follow(epoch: number, executed: ExecutedView): void {
    this.progress = { epoch, executed }
    this.#waits.clear()
  }

  beginInstance(epoch: number, proposer: number, slot: number): void {
    if (this.#keyspace.format.remembersWrites) this.#keyspace.recent.begin(epoch, proposer, slot)
  }

  upkeep(nowMs: number, time: () => number | null, isStalled: () => boolean): OwnCommand | Uint8Array[] | null {
    for (const [code, table] of this.#tables) {
      const fill = table.fill(time)
      if (fill === 0) {
        this.#waits.delete(table)
        continue
      }
      const wait = this.#waits.get(table) ?? { sinceMs: nowMs, mark: table.mark(time) }
      this.#waits.set(table, wait)
      const waitMs = (WAIT_MS + STAGGER_MS * this.position) * (1 - fill)
      const waitedMs = nowMs - wait.sinceMs
      // The command would wait for a stalled reader of its key, and all later readers for the command.
      if (waitedMs < waitMs || (waitedMs < 2 * waitMs && isStalled())) continue
      this.#waits.delete(table)
      const payload = new Uint8Array(8 * wait.mark.length)
      for (const [at, value] of wait.mark.entries()) writeU64(payload, 8 * at, value)
      return { command: item(code as Code, table.key, payload), key: table.isWide?.(wait.mark) ? null : table.key }
    }
    return this.#tokens.round(nowMs, this.position)
  }

  /** Applies the command `bytes[start, end)` if it trims a table, and returns whether it does. */
  apply(bytes: Uint8Array, start: number, end: number): boolean {
    const table = this.#tables.get(bytes[start] as number)
    if (table === undefined || !table.isIn(this.#keyspace.format)) return false
    const mark: number[] = []
    for (let at = start + ITEM_HEADER_BYTES + readU16(bytes, start + 2); at + 8 <= end; at += 8)
      mark.push(readU64(bytes, at))
    table.trim(mark)
    this.#waits.delete(table)
    return true
  }

  /** Each table that is not empty, after its code. */
  capture(): Iterable<Uint8Array> {
    const parts = Array.from(this.#tables, ([code, table]) => ({ code, chunks: table.snapshot() }))
    return joined(...parts.flatMap(({ code, chunks }) => (chunks === null ? [] : [[Uint8Array.of(code)], chunks])))
  }

  beginRestore(chunks: Iterable<Uint8Array>): IncrementalRestore {
    const tables = this.#tables
    const restores = new Map(Array.from(tables, ([code, table]) => [code, table.beginRestore(null)]))
    function* steps(): Iterable<unknown> {
      for (const source = new ChunkReader(chunks); !source.hasEnded;) {
        const code = source.u8()
        const restore = tables.get(code)?.beginRestore(source)
        if (restore === undefined) throw new EpaxosError(ErrorCode.corrupt, `corrupt snapshot: unknown table ${code}`)
        restores.set(code, restore)
        yield* restore.steps
      }
    }
    const finish = () => {
      for (const restore of restores.values()) restore.finish()
    }
    return { steps: steps(), finish }
  }
}

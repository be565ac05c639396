import { dirname, resolve } from 'node:path'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { isOutOfDescriptors } from '../system/limits.ts'
import { readable, storageError } from './environment.ts'
import { isGone, makeDirectory, needsFlush, syncDirectory } from './files.ts'
import type { Journal, JournalKind } from './journal.ts'
import { type Numbered, readSegments, removeOthers, Segment } from './segment.ts'
import { frameBytes, type JournalGroup, UNIT_BYTES } from './segment-format.ts'
import { DiskSpace, type OpenFile, whyNoSpace } from './space.ts'

/** A larger group would delay its first value too long. A single value may exceed this size. */
const GROUP_BYTES = 1 << 20

/** One `writev` call accepts at most 1024 buffers. */
const GROUP_VALUES = 1000

/** The retry delay for a write that ran out of disk space or file descriptors. */
const RETRY_MS = 200

/** For this many retries, a write waits for the repair of a deleted directory. A shutdown must not wait for ever. */
const MAX_GONE_RETRIES = 300

/**
 * The logic shared by all on-disk journals, independent of the storage format.
 *
 * Group commit: a write takes the pending values, and values appended while it is in progress form the next group. Only
 * one write is in progress at a time, so groups become durable in order. The last value is never removed, so that the
 * numbering continues after a restart.
 *
 * A write that runs out of disk space or file descriptors is retried until it succeeds, and one that misses its
 * directory for a minute. Any other failure is fatal to the journal.
 *
 * The caller holds the lock of the directory (lock.ts).
 */
export abstract class DiskJournal implements Journal {
  abstract readonly kind: JournalKind
  /** The files that are open for writing. The first is currently being written. */
  abstract readonly openFiles: readonly OpenFile[]
  /** The earlier files that a start reads, in order, each with the number after its last value. */
  abstract readonly closedFiles: readonly Pick<Segment, 'path' | 'next' | 'stamp'>[]
  /** Why the journal is waiting for disk space; null if it is not. */
  noSpace: string | null = null
  /** How many values one write may trim. */
  protected readonly trimStep: number = Number.POSITIVE_INFINITY
  #state: 'open' | 'failed' | 'closed' = 'open'
  #isWriting = false
  #goneRetries = 0
  /** The values after the last durable one. */
  readonly #pending: Uint8Array[] = []
  #durable = 0
  /** Cumulative sizes: of all values ever appended, of the durable ones, and of the trimmed ones. */
  #offset = 0
  #durableOffset = 0
  #firstOffset = 0
  /** The requested trim and cut points, and those that are durable. */
  #trimBefore = 1
  #cutBefore = 1
  #savedTrim = 1
  #savedCut = 1
  /** The callers that wait until the requested cut point is durable. */
  readonly #cutWaiters: (() => void)[] = []
  /** Set while the caller of {@link rewriteOpenFiles} waits. */
  #onRewritten: (() => void) | null = null
  #onDurable: (upTo: number) => void = () => {}
  #onFailed: (error: Error) => void = () => {}
  #closing: Promise<void> | null = null
  #settled: () => void = () => {}

  protected abstract readonly size: number
  /** Calls `done` asynchronously when the group is durable, or with the error. */
  protected abstract write(group: JournalGroup, done: (error: unknown) => void): void
  /** Yields the durable values in `[from, to)`. The caller owns their bytes. */
  protected abstract values(from: number, to: number): Iterable<Numbered>
  /** The total size of all values before `number`, which must be durable or the first non-durable one. */
  protected abstract offsetOf(number: number): number
  /** Durably copies the open files to their paths, and continues in the copies. No write is in progress. */
  protected abstract copyOpenFiles(): Promise<void>
  protected abstract closeFiles(): Promise<void>

  /** Called by subclass constructors to resume after the last stored value. */
  protected resumeAt(last: number, trim: number, cut: number): void {
    this.#durable = last
    this.#offset = this.#durableOffset = this.offsetOf(last + 1)
    this.#firstOffset = this.offsetOf(trim)
    this.#trimBefore = this.#savedTrim = trim
    this.#cutBefore = this.#savedCut = cut
  }

  get last(): number {
    return this.#durable + this.#pending.length
  }

  get first(): number {
    return Math.max(this.#trimBefore, this.#cutBefore)
  }

  get bytes(): number {
    return this.#offset - this.#firstOffset
  }

  get fileBytes(): number {
    return this.#state === 'closed' ? 0 : this.size
  }

  bytesFrom(number: number): number {
    if (number <= this.#savedTrim || this.#state === 'closed') return this.bytes
    if (number <= this.#durable) return this.#offset - this.offsetOf(number)
    return this.#pending.slice(number - this.#durable - 1).reduce((sum, { length }) => sum + length, 0)
  }

  append(value: Uint8Array): number {
    if (this.#state === 'failed') throw new EpaxosError(ErrorCode.storage, 'cannot append: the journal has failed')
    if (this.#closing) throw new EpaxosError(ErrorCode.closed, 'the journal is closed')
    this.#offset += value.length
    this.#pending.push(value)
    const { last } = this
    this.#writeNext()
    return last
  }

  onDurable(listener: (upTo: number) => void, failed: (error: Error) => void): void {
    this.#onDurable = listener
    this.#onFailed = failed
  }

  read(number: number): Uint8Array | null {
    if (number < this.#trimBefore || number > this.last) return null
    const pending = this.#pending[number - this.#durable - 1]
    if (pending !== undefined) return pending.slice()
    try {
      for (const { value } of readable(this.values(number, number + 1))) return value
    } catch (error) {
      // A deleted file counts as trimmed, so that the replica lives to repair its directory (required-files.ts).
      if (!isGone(error)) throw error
    }
    return null
  }

  /**
   * See {@link Journal.scan}. Values trimmed before the first one is requested are not found.
   *
   * @throws EpaxosError while iterating: `corrupt` or `storage` if reading fails, `closed` if the journal was closed in
   *   the meantime
   */
  scan(from: number): Iterable<Numbered> {
    return this.#scan(Math.max(from, this.first), this.#durable, [...this.#pending])
  }

  *#scan(from: number, durable: number, pending: Uint8Array[]): Generator<Numbered> {
    this.assertOpen()
    for (const found of readable(this.values(Math.max(from, this.#savedTrim), durable + 1))) {
      yield found
      this.assertOpen()
    }
    for (const [i, value] of pending.entries()) {
      const number = durable + 1 + i
      if (number >= from) yield { number, value: value.slice() }
    }
  }

  trim(before: number): void {
    this.#trimBefore = Math.max(this.#trimBefore, Math.min(before, this.last))
    this.#writeNext()
  }

  async cut(before: number): Promise<void> {
    this.#cutBefore = Math.max(this.#cutBefore, Math.min(before, this.last + 1))
    this.#writeNext()
    if (this.#cutBefore > this.#savedCut) await new Promise<void>((resolve) => this.#cutWaiters.push(resolve))
  }

  /**
   * Restores the {@link openFiles} after their deletion or replacement, before the next write. Resolves when they are
   * durable or lost again; never if the storage fails. Do not call it again before then.
   */
  rewriteOpenFiles(): Promise<void> {
    return new Promise((resolve) => {
      this.#onRewritten = resolve
      this.#writeNext()
    })
  }

  /** See {@link Journal.close}. After a failure it resolves without waiting for values that cannot become durable. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    while (this.#isWriting) {
      await new Promise<void>((resolve) => {
        this.#settled = resolve
      })
    }
    this.#state = 'closed'
    await this.closeFiles()
  }

  protected assertOpen(): void {
    if (this.#state === 'closed') throw new EpaxosError(ErrorCode.closed, 'the journal is closed')
  }

  /** Starts a write if there is work and none is in progress. Closing does not wait for trimming. */
  #writeNext(): void {
    const isTrimDue = this.#trimBefore > this.#savedTrim && this.#closing === null
    const isDue = this.#pending.length > 0 || this.#cutBefore > this.#savedCut || isTrimDue
    if (this.#isWriting || this.#state !== 'open' || (!isDue && this.#onRewritten === null)) return
    this.#isWriting = true
    const values = firstGroup(this.#pending)
    const upTo = this.#durable + values.length
    this.#write({
      values,
      first: this.#durable + 1,
      offset: this.#durableOffset,
      // The trim and cut points must not refer to values of later writes.
      trim: Math.min(this.#trimBefore, Math.max(1, upTo), this.#savedTrim + this.trimStep),
      cut: Math.min(this.#cutBefore, upTo + 1),
    })
  }

  /** Retries use the same bytes, so a crash during a retry leaves nothing that a single attempt could not. */
  #write(group: JournalGroup): void {
    if (this.#onRewritten !== null) return void this.#rewriteBefore(group)
    this.write(group, (error) => {
      if (error === null) this.#written(group)
      else this.#refused(error, group)
    })
  }

  async #rewriteBefore(group: JournalGroup): Promise<void> {
    try {
      await this.copyOpenFiles()
    } catch (error) {
      // The files stay open, so the next check repeats a repair that another deletion has spoiled.
      if (!isGone(error)) return this.#refused(error, group)
    }
    this.#onRewritten?.()
    this.#onRewritten = null
    this.#write(group)
  }

  #written({ values, trim, cut }: JournalGroup): void {
    // This read may throw, and a retry of the group must not count its values twice.
    if (trim > this.#savedTrim) this.#firstOffset = this.offsetOf(trim)
    this.noSpace = null
    this.#goneRetries = 0
    this.#pending.splice(0, values.length)
    this.#durable += values.length
    for (const { length } of values) this.#durableOffset += length
    this.#savedCut = cut
    while (cut === this.#cutBefore && this.#cutWaiters.length > 0) this.#cutWaiters.pop()?.()
    this.#savedTrim = trim
    this.#isWriting = false
    this.#writeNext()
    if (values.length > 0 && this.#state === 'open') this.#onDurable(this.#durable)
    this.#settled()
  }

  /** A journal that is closing does not retry. */
  #refused(error: unknown, group: JournalGroup): void {
    this.noSpace = whyNoSpace(error)
    const awaitsRepair = isGone(error) && this.#goneRetries++ < MAX_GONE_RETRIES
    if (this.#closing === null && (this.noSpace !== null || isOutOfDescriptors(error) || awaitsRepair)) {
      setTimeout(() => this.#write(group), RETRY_MS)
      return
    }
    this.#isWriting = false
    this.fail(failureOf(error))
    this.#settled()
  }

  protected fail(error: EpaxosError): void {
    if (this.#state !== 'open') return
    this.#state = 'failed'
    this.#onFailed(error)
  }
}

export function failureOf(error: unknown): EpaxosError {
  const what = 'failed to write the journal'
  const noSpace = whyNoSpace(error)
  if (noSpace === null) return storageError(what, error)
  return new EpaxosError(ErrorCode.diskFull, `${what}: ${noSpace}; free disk space and restart the replica`)
}

function firstGroup(pending: readonly Uint8Array[]): Uint8Array[] {
  let bytes = 0
  let end = 0
  for (; end < pending.length && end < GROUP_VALUES; end++) {
    bytes += (pending[end] as Uint8Array).length
    if (end > 0 && bytes > GROUP_BYTES) break
  }
  return pending.slice(0, end)
}

/**
 * Small enough for three replicas on a laptop: an idle journal has one active segment and one preallocated. Segments
 * are smaller on disks below 520 MiB. The rest of a segment is written in vain if the next frame does not fit, so it
 * has room for four of the largest values with their records.
 */
const SEGMENT_BYTES = (4 << 20) + (64 << 10)
const SEGMENTS_PER_DISK = 128

export interface FileJournalOptions {
  /** The size of a segment; tests use smaller ones. */
  readonly segmentBytes?: number
  /**
   * Whether each write needs an explicit flush. On Linux it does not, because a write with O_DSYNC returns only once it
   * is durable; elsewhere it may return earlier.
   */
  readonly isFlushed?: boolean
}

/**
 * A journal in segment files: an append costs one synchronous write into preallocated space. Writes run in Node's
 * thread pool, so a hanging disk stalls the journal but not the event loop. Even a healthy disk would delay the peers
 * that wait for this replica if it blocked the loop.
 *
 * The next segment (segment.ts) is preallocated while the current one fills. A segment is removed once a durable write
 * records that all its values are trimmed.
 *
 * Data read at startup may not be durable, so the first write starts by rewriting its tail. Once an appended value is
 * durable, everything before it is too.
 */
export class FileJournal extends DiskJournal {
  readonly kind = 'file'
  readonly #directory: string
  readonly #segmentBytes: number
  readonly #isFlushed: boolean
  /** The segments in order. The last one is being written. */
  readonly #segments: Segment[]
  /** The preallocated and opened next segment, or its failure; null if preallocation has not started. */
  #next: Promise<Segment> | null = null
  /** The next segment, once it is complete. */
  #prepared: Segment | null = null
  /** How much of the next segment should exist, so that it is complete when the current one is half full. */
  #dueBytes = 0
  /** Whether the data read at startup is known to be durable: see {@link Segment.writeAgain}. */
  #isCertain: boolean
  /** The durable trim point. */
  #trim = 1
  /** The number of scans in progress. No segment is removed during a scan. */
  #scans = 0
  #removed: Promise<unknown> = Promise.resolve()

  /**
   * Opens the journal in `directory`. Creates the journal and the directory if they do not exist.
   *
   * @throws EpaxosError `corrupt`, or `storage` if it cannot be read or created
   */
  static async open(directory: string, options: FileJournalOptions = {}): Promise<FileJournal> {
    const path = resolve(directory)
    const { isFlushed = needsFlush() } = options
    let segments: Segment[] = []
    try {
      makeDirectory(path)
      const segmentBytes = options.segmentBytes ?? (await segmentBytesFor(path))
      segments = readSegments(path, false)
      // Segments after the last write are empty, except for the remains of a torn write.
      segments.splice(Math.max(1, segments.findLastIndex(({ last }) => last !== null) + 1))
      const isNew = segments.length === 0
      if (isNew) segments.push(await Segment.create(path, 1, segmentBytes, isFlushed))
      else await segments.at(-1)?.open(isFlushed)
      segments.at(-1)?.begin(1, 0)
      await syncDirectory(path)
      await syncDirectory(dirname(path))
      return new FileJournal(path, segments, { segmentBytes, isFlushed }, isNew)
    } catch (error) {
      await segments.at(-1)?.close()
      throw storageError(`failed to open journal ${path}`, error)
    }
  }

  private constructor(path: string, segments: Segment[], options: Required<FileJournalOptions>, isNew: boolean) {
    super()
    this.#directory = path
    this.#segments = segments
    this.#segmentBytes = options.segmentBytes
    this.#isFlushed = options.isFlushed
    this.#isCertain = isNew
    const { next, last } = this.#current
    this.#trim = last?.trim ?? 1
    this.resumeAt(next - 1, this.#trim, last?.cut ?? 1)
  }

  get #current(): Segment {
    return this.#segments.at(-1) as Segment
  }

  get #openSegments(): Segment[] {
    return this.#prepared === null ? [this.#current] : [this.#current, this.#prepared]
  }

  get openFiles(): OpenFile[] {
    return this.#openSegments.map(({ file }) => file)
  }

  get closedFiles(): Segment[] {
    return this.#segments.slice(0, -1)
  }

  protected async copyOpenFiles(): Promise<void> {
    for (const segment of this.#openSegments) await segment.rewrite()
  }

  protected get size(): number {
    return this.#segments.reduce((sum, { bytes }) => sum + bytes, this.#next === null ? 0 : this.#segmentBytes)
  }

  protected offsetOf(number: number): number {
    return (this.#segments.findLast(({ first }) => first <= number) as Segment).offsetOf(number)
  }

  protected *values(from: number, to: number): Iterable<Numbered> {
    this.#scans++
    try {
      for (const segment of [...this.#segments]) yield* segment.values(Math.max(from, segment.first), to)
    } finally {
      this.#scans--
      this.#removeTrimmed()
    }
  }

  protected async closeFiles(): Promise<void> {
    // Stop removing files, even if a scan ends later.
    this.#trim = 0
    this.#dueBytes = this.#segmentBytes
    await this.#next?.then(
      (next) => next.close(),
      () => {},
    )
    await this.#removed
    await this.#current.close()
  }

  protected write(group: JournalGroup, done: (error: unknown) => void): void {
    const bytes = frameBytes(group.values)
    const segment = this.#current
    if (!this.#isCertain || !segment.hasSpaceFor(bytes)) {
      this.#prepareFor(group, bytes).then(() => this.write(group, done), done)
      return
    }
    this.#dueBytes += 2 * bytes
    this.#next ??= this.#prepare()
    segment.write(group, bytes, (error) => {
      if (error === null && group.trim > this.#trim) {
        this.#trim = group.trim
        this.#removeTrimmed()
      }
      done(error)
    })
  }

  async #prepareFor({ first, offset }: JournalGroup, bytes: number): Promise<void> {
    if (!this.#isCertain) {
      await this.#current.writeAgain()
      // A file may be removed only after its trim point is durable.
      await removeOthers(this.#directory, this.#segments)
      this.#isCertain = true
    }
    if (this.#current.hasSpaceFor(bytes)) return
    this.#dueBytes = this.#segmentBytes
    // Retry a failed preallocation: space or descriptors may be available by now.
    this.#next = (this.#next ?? this.#prepare()).catch(() => this.#prepare())
    const next = await this.#next
    await next.extendFor(bytes)
    next.begin(first, offset)
    await this.#current.close()
    this.#segments.push(next)
    this.#next = this.#prepared = null
    this.#dueBytes = 0
  }

  #prepare(): Promise<Segment> {
    const number = this.#current.number + 1
    const next = Segment.create(this.#directory, number, this.#segmentBytes, this.#isFlushed, () => this.#dueBytes)
    // The result may be awaited much later, so avoid an unhandled rejection.
    next.then((segment) => (this.#prepared = segment)).catch(() => {})
    return next
  }

  #removeTrimmed(): void {
    while (this.#scans === 0 && (this.#segments[1]?.first ?? Number.POSITIVE_INFINITY) <= this.#trim) {
      // If the removal fails, it is repeated after the next start.
      const removed = (this.#segments.shift() as Segment).remove().catch(() => {})
      this.#removed = Promise.all([this.#removed, removed])
    }
  }
}

async function segmentBytesFor(directory: string): Promise<number> {
  const { totalBytes } = await DiskSpace.of(directory)
  const units = Math.floor(totalBytes / SEGMENTS_PER_DISK / UNIT_BYTES)
  return Math.min(SEGMENT_BYTES, Math.max(1, units) * UNIT_BYTES)
}

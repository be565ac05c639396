import {
  type BigIntStats,
  closeSync,
  fdatasync,
  constants as flags,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  writev,
} from 'node:fs'
import { type FileHandle, open, rename, unlink } from 'node:fs/promises'
import { devNull } from 'node:os'
import { join } from 'node:path'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { isOutOfDescriptors } from '../system/limits.ts'
import { exists, fillAtomically, statOfSame, sync, syncDirectory, UNFINISHED } from './files.ts'
import {
  decodeSegmentHeader,
  encodeFrame,
  encodeSegmentHeader,
  FillPattern,
  type Frame,
  frameAt,
  HEADER_BYTES,
  isIntact,
  isTorn,
  type JournalGroup,
  type SegmentHeader,
  UNIT_BYTES,
} from './segment-format.ts'
import { type OpenFile, openFile } from './space.ts'

/**
 * Preallocated space is synced in pieces of this size. A journal write waits for at most one piece; smaller pieces slow
 * down a journal with large values.
 */
const FILL_BYTES = 1 << 20

/**
 * Linux caches a file in folios as large as the writes that created them. Each later write marks a whole folio as
 * dirty, which costs CPU time and counts as `write_bytes` of the process (Linux 7.3 with ext4). The device gets only
 * the changed blocks, so a preallocation that is behind may use large pieces.
 */
const FOLIO_BYTES = 16 << 10

/** Each write returns once the disk has it: durably on Linux, but not necessarily elsewhere. */
const SYNCHRONOUS = flags.O_RDWR | (flags.O_DSYNC ?? 0)

export interface Numbered {
  readonly number: number
  readonly value: Uint8Array
}

/**
 * One file of the journal (segment-format.ts), with an index of its values. All its space is written and synced before
 * the first frame, so a write changes no file metadata and waits for the disk only once.
 */
export class Segment implements SegmentHeader {
  readonly path: string
  readonly number: number
  readonly pattern: FillPattern
  /** The number of its first value, or of the next one while it has none. */
  first = 0
  /** The header of its last frame. */
  last: Frame | null = null
  /** The length of its file. */
  bytes: number
  /** The state of its file when this process closed it; undefined until then. */
  stamp: BigIntStats | undefined
  /** Where the next frame begins. */
  #end = HEADER_BYTES
  /** Per value: its position in the file, and the total size of all earlier values. */
  readonly #positions: number[] = []
  readonly #offsets: number[] = []
  /** The total size of all values up to the end of this segment. */
  #offset = 0
  #handle: FileHandle | null = null
  #isFlushed = false
  #file: OpenFile | null = null

  private constructor(path: string, { number, bytes, pattern }: SegmentHeader) {
    this.path = path
    this.number = number
    this.pattern = pattern
    this.bytes = bytes
  }

  /**
   * Atomically creates and opens a segment that contains only free space.
   *
   * @param isFlushed whether each write needs a flush after it
   * @param dueBytes returns how much of the file should exist by now; if it is behind, it grows in larger pieces
   */
  static async create(
    directory: string,
    number: number,
    bytes: number,
    isFlushed: boolean,
    dueBytes = () => 0,
  ): Promise<Segment> {
    const segment = new Segment(join(directory, `${number}`), { number, bytes, pattern: new FillPattern() })
    const fill = async (handle: FileHandle, unfinished: string) => {
      await segment.#preallocate(handle, dueBytes)
      await segment.open(isFlushed, unfinished, handle)
      await segment.#put(encodeSegmentHeader(segment), 0)
    }
    try {
      await fillAtomically(segment.path, fill, `${number}`)
    } catch (error) {
      await segment.close()
      throw error
    }
    return segment
  }

  /**
   * Reads a segment file and indexes its values.
   *
   * @param isInUse a replica is writing to the file, so the last frame may be incomplete
   * @throws EpaxosError `corrupt`
   */
  static read(directory: string, number: number, isInUse: boolean): Segment {
    const path = join(directory, `${number}`)
    let file = readFileSync(path)
    const header = decodeSegmentHeader(file)
    if (header === null || header.number !== number) throw corrupt(path, 'invalid segment header')
    if (file.length < header.bytes) throw corrupt(path, 'it is truncated')
    const segment = new Segment(path, { ...header, bytes: file.length })
    segment.#index(file)
    if (segment.pattern.isFree(file, segment.#end, file.length)) return segment
    if (segment.#isFollowed(file)) {
      // If the file is being written, its end was read later than the rest, so read it again.
      const end = segment.#end
      file = readFileSync(path)
      segment.#index(file)
      if (segment.#end === end) throw corrupt(path, `invalid frame at offset ${end}, followed by later frames`)
    } else if (!isInUse) segment.#checkEnd(file)
    return segment
  }

  /** The number after its last value. */
  get next(): number {
    return this.first + this.#positions.length
  }

  /** The identity of the file when it was opened for writing. */
  get file(): OpenFile {
    return this.#file as OpenFile
  }

  #index(file: Buffer): void {
    for (;;) {
      const frame = frameAt(file, this, this.#end)
      if (frame === null || !isIntact(file, frame)) return
      const lengths = frame.position + HEADER_BYTES
      const values = Array.from({ length: frame.count }, (_, i) => ({ length: file.readUInt32LE(lengths + 4 * i) }))
      this.#add(frame, values)
    }
  }

  /** Whether a valid frame follows the position of the next frame. */
  #isFollowed(file: Buffer): boolean {
    for (let at = this.#end + UNIT_BYTES; at < file.length; at += UNIT_BYTES) {
      if (frameAt(file, this, at) !== null) return true
    }
    return false
  }

  /** The last intact frame may be followed by a torn write, but not by a corrupt frame. */
  #checkEnd(file: Buffer): void {
    if (!this.pattern.isMarked(file, this.#end + HEADER_BYTES)) return
    const frame = frameAt(file, this, this.#end)
    if (frame === null || !isTorn(file, this, frame)) {
      throw corrupt(this.path, `invalid last frame at offset ${this.#end}`)
    }
  }

  /** Adds a written frame to the index, given the lengths of its values. */
  #add(frame: Frame, values: readonly { readonly length: number }[]): void {
    if (this.first === 0) this.first = frame.first
    let position = frame.position + HEADER_BYTES + 4 * values.length
    this.#offset = frame.offset
    for (const { length } of values) {
      this.#positions.push(position)
      this.#offsets.push(this.#offset)
      position += length
      this.#offset += length
    }
    this.#end = frame.position + frame.bytes
    this.last = frame
  }

  /** The total size of all values before `number`, since the journal was created. */
  offsetOf(number: number): number {
    return this.#offsets[number - this.first] ?? this.#offset
  }

  /** Yields the values in `[from, to)`. The caller owns their bytes. */
  *values(from: number, to: number): Generator<Numbered> {
    const end = Math.min(to, this.next)
    if (from >= end) return
    const start = this.#positions[from - this.first] as number
    const bytes = this.#read(start, (this.#positions[end - 1 - this.first] as number) + this.#lengthOf(end - 1) - start)
    for (let number = from; number < end; number++) {
      const at = (this.#positions[number - this.first] as number) - start
      yield { number, value: end - from === 1 ? bytes : bytes.slice(at, at + this.#lengthOf(number)) }
    }
  }

  #lengthOf(number: number): number {
    return this.offsetOf(number + 1) - this.offsetOf(number)
  }

  /** Inactive segments are open only during a read: a long journal has more segments than a process may open files. */
  #read(position: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length)
    const descriptor = this.#handle?.fd ?? openToRead(this.path)
    try {
      const count = length === 0 ? 0 : readSync(descriptor, bytes, 0, length, position)
      if (count < length) throw corrupt(this.path, 'it is truncated')
    } finally {
      if (this.#handle === null) {
        closeSync(descriptor)
        keepSpare()
      }
    }
    return bytes
  }

  /**
   * Opens an existing file for writing, instead of the one that was open. For `isFlushed`, see {@link create}.
   *
   * @param written the handle that has filled the file; ENOENT is thrown if the path leads to another file by now
   */
  async open(isFlushed: boolean, path = this.path, written?: FileHandle): Promise<void> {
    this.#isFlushed = isFlushed
    keepSpare()
    let other: FileHandle | null = await open(path, SYNCHRONOUS)
    try {
      this.#file = openFile(this.path, await statOfSame(path, await (written ?? other).stat({ bigint: true })))
      ;[this.#handle, other] = [other, this.#handle]
    } finally {
      await other?.close()
    }
  }

  /** Copies the open file to its path, which may have been deleted or replaced, and continues in the copy. */
  rewrite(): Promise<void> {
    return fillAtomically(this.path, async (handle, unfinished) => {
      await handle.writeFile(this.#read(0, this.bytes))
      await sync(handle)
      await this.open(this.#isFlushed, unfinished, handle)
    })
  }

  /**
   * Sets the starting point of an empty segment. Has no effect on a segment that has frames.
   *
   * @param first the number of the next value
   * @param offset the total size of all earlier values
   */
  begin(first: number, offset: number): void {
    if (this.last !== null) return
    this.first = first
    this.#offset = offset
  }

  /**
   * Rewrites the last frame and the free space with the same bytes. The process that wrote them may have been killed,
   * or its write may have failed. They may then exist only in the page cache, marked as clean: readable now, but lost
   * on power loss. Everything before the last frame was reported durable.
   */
  async writeAgain(): Promise<void> {
    if (this.last !== null) {
      const { position, bytes } = this.last
      await this.#put(this.#read(position, bytes), position)
    }
    await this.#fill(this.#end, this.bytes)
  }

  /** Extends the file for a frame that is larger than a segment. */
  async extendFor(bytes: number): Promise<void> {
    if (this.hasSpaceFor(bytes)) return
    const length = this.#end + bytes
    // An earlier attempt may have failed. ext4 can lose all later writes to the blocks that a failed write has added.
    await (this.#handle as FileHandle).truncate(this.bytes)
    await this.#fill(this.bytes, length)
    this.bytes = length
  }

  hasSpaceFor(bytes: number): boolean {
    return this.#end + bytes <= this.bytes
  }

  /** Durably fills a new file with the pattern. */
  async #preallocate(handle: FileHandle, dueBytes: () => number): Promise<void> {
    const free = Buffer.alloc(Math.min(FILL_BYTES, this.bytes), this.pattern.bytes)
    for (let at = 0; at < this.bytes;) {
      const length = Math.min(
        at + FOLIO_BYTES < dueBytes() ? FILL_BYTES - (at % FILL_BYTES) : FOLIO_BYTES,
        this.bytes - at,
      )
      await writeAll(handle, free.subarray(0, length), at)
      at += length
      if (at % FILL_BYTES === 0 || at === this.bytes) await sync(handle)
    }
  }

  /** Durably fills a range with the pattern. */
  async #fill(from: number, to: number): Promise<void> {
    const free = Buffer.alloc(Math.min(FILL_BYTES, to - from), this.pattern.bytes)
    for (let at = from; at < to; at += free.length) await this.#put(free.subarray(0, to - at), at)
  }

  /** Durably writes the bytes. */
  async #put(bytes: Uint8Array, position: number): Promise<void> {
    const handle = this.#handle as FileHandle
    await writeAll(handle, bytes, position)
    if (this.#isFlushed) await sync(handle)
  }

  /** Writes the next frame, of size `bytes`. Calls `done` asynchronously when it is durable, or with the error. */
  write({ values, first, offset, trim, cut }: JournalGroup, bytes: number, done: (error: Error | null) => void): void {
    const { fd } = this.#handle as FileHandle
    const frame: Frame = { position: this.#end, count: values.length, bytes, first, offset, trim, cut }
    const written = () => {
      this.#add(frame, values)
      done(null)
    }
    writev(fd, encodeFrame(this, frame, values), this.#end, (error, count) => {
      if (error !== null) return done(error)
      if (count < bytes) return done(cutShort(count, bytes))
      if (!this.#isFlushed) return written()
      fdatasync(fd, (error) => (error ? done(error) : written()))
    })
  }

  /** Ignores errors, because every write is already durable. */
  async close(): Promise<void> {
    const handle = this.#handle
    // From now on, reads must open their own descriptor.
    this.#handle = null
    this.stamp ??= await handle?.stat({ bigint: true }).catch(() => undefined)
    await handle?.close().catch(() => {})
  }

  async remove(): Promise<void> {
    await this.close()
    await unlink(this.path)
  }
}

async function writeAll(handle: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let at = 0; at < bytes.length;) {
    const { bytesWritten } = await handle.write(bytes, at, bytes.length - at, position + at)
    if (bytesWritten === 0) throw cutShort(at, bytes.length)
    at += bytesWritten
  }
}

/** A descriptor for {@link openToRead}. */
let spare: number | null = null

/** Called whenever a descriptor may be free, because other code sometimes takes the one that a read releases. */
function keepSpare(): void {
  try {
    spare ??= openSync(devNull, 'r')
  } catch {}
}

/** Opens a file even if no descriptor is left: a turn cannot wait for one. */
function openToRead(path: string): number {
  try {
    return openSync(path, 'r')
  } catch (error) {
    if (spare === null || !isOutOfDescriptors(error)) throw error
    closeSync(spare)
    spare = null
    return openSync(path, 'r')
  }
}

/** A short write counts as ENOSPC. If it had another cause, the retry reports it. */
function cutShort(written: number, bytes: number): Error {
  return Object.assign(new Error(`only ${written} of ${bytes} bytes were written`), { code: 'ENOSPC' })
}

function corrupt(path: string, why: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `journal file ${path} is corrupt: ${why}`)
}

/** Matches the file name of a segment. */
const NAME = /^[1-9]\d*$/

/**
 * The segments of a journal, in order, without those whose values are all trimmed. Those are not even read: after a
 * power loss, a removed file may be back, with the bytes of another file that has reused its blocks.
 *
 * @param isInUse a replica is using the journal, so files may appear and disappear while they are read
 * @throws EpaxosError `corrupt`
 */
export function readSegments(directory: string, isInUse: boolean): Segment[] {
  const segments: Segment[] = []
  for (const number of newestFirst(directory)) {
    const segment = ifThere(isInUse, () => Segment.read(directory, number, isInUse))
    if (segment !== null) segments.unshift(segment)
    // The replica has moved on to a segment that was still empty when it was read.
    else if (segments.every(({ last }) => last === null)) return readSegments(directory, isInUse)
    if (segment?.last && segment.first <= trimOf(segments)) break
  }
  if (!isInUse) check(directory, segments, trimOf(segments))
  return segments
}

/** Yields all values of a journal in order, and returns its cut point. Throws as {@link readSegments} does. */
export function* readValues(directory: string, isInUse: boolean): Generator<Numbered, number> {
  const segments = readSegments(directory, isInUse)
  let next = trimOf(segments)
  const cut = segments.findLast(({ last }) => last !== null)?.last?.cut ?? 1
  while (segments.length > 0) {
    const segment = segments.shift() as Segment
    const values = ifThere(isInUse, () => [...segment.values(Math.max(next, segment.first), segment.next)])
    yield* values ?? []
    if (values !== null) next = Math.max(next, segment.next)
    // The segment's values were trimmed meanwhile, and there may be new files.
    else segments.splice(0, segments.length, ...readSegments(directory, isInUse))
  }
  return cut
}

/** Removes the files that are not in `segments`: trimmed, unused and unfinished ones. */
export async function removeOthers(directory: string, segments: readonly Segment[]): Promise<void> {
  // A start checks the unused ones, so they must leave no gap, and lose their names before their blocks are reused.
  for (const number of newestFirst(directory, UNFINISHED)) {
    if (number <= (segments.at(-1) as Segment).number) break
    const [path, unfinished] = [join(directory, `${number}`), join(directory, `${UNFINISHED}${number}`)]
    if (exists(path)) await rename(path, unfinished)
    await syncDirectory(directory)
    await unlink(unfinished)
  }
  const isOther = (name: string) => !segments.some(({ number }) => name === `${number}`)
  const ours = readdirSync(directory).filter((name) => NAME.test(name) || name.startsWith(UNFINISHED))
  for (const name of ours.filter(isOther)) await unlink(join(directory, name))
}

export function hasSegments(directory: string): boolean {
  return newestFirst(directory).length > 0
}

/** The numbers of the files, and of those whose name is a number after `prefix`. */
function newestFirst(directory: string, prefix = ''): number[] {
  const names = new Set(readdirSync(directory).map((name) => name.replace(prefix, '')))
  return [...names]
    .filter((name) => NAME.test(name))
    .map(Number)
    .sort((a, b) => b - a)
}

function trimOf(segments: readonly Segment[]): number {
  return segments.findLast(({ last }) => last !== null)?.last?.trim ?? 1
}

/** Every value from `trim` on must be present. So must every file, because a missing one may have held values. */
function check(directory: string, segments: readonly Segment[], trim: number): void {
  const missing = (what: string) =>
    new EpaxosError(ErrorCode.corrupt, `journal ${directory} is corrupt: ${what} is missing`)
  let [file, value] = [segments[0]?.last ? segments[0].number : 1, trim]
  for (const { number, first, next, last } of segments) {
    if (number !== file) throw missing(`file ${file}`)
    if (last !== null && first > value) throw missing(`value ${value}`)
    file++
    if (last !== null) value = next
  }
  // A file is begun only after the previous one exists, so an unfinished one shows that the last one was deleted.
  const begun = newestFirst(directory, UNFINISHED)
  for (; file < (begun[0] ?? 0); file++) if (!begun.includes(file)) throw missing(`file ${file}`)
}

/** Returns null if a running replica has removed the file. */
function ifThere<T>(isInUse: boolean, read: () => T): T | null {
  try {
    return read()
  } catch (error) {
    if (isInUse && (error as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw error
  }
}

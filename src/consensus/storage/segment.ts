import {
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
import { constants, devNull } from 'node:os'
import { join } from 'node:path'
import { EpaxosError, ErrorCode } from '../errors.ts'
import { isOutOfDescriptors } from '../system/limits.ts'
import { sync, syncDirectory, UNFINISHED } from './files.ts'
import {
  decodeSegmentHeader,
  encodeFrame,
  encodeSegmentHeader,
  Filling,
  type Frame,
  frameAt,
  type Group,
  HEADER_BYTES,
  isUnfinished,
  isWhole,
  type SegmentHeader,
  UNIT_BYTES,
} from './segment-format.ts'
import { type OpenFile, openFile } from './space.ts'

/**
 * Free space is made in pieces of this size. The journal's own writes wait for one of them at most; smaller pieces make
 * a journal with large values slow.
 */
const FILL_BYTES = 1 << 20

/** Each write ends when the disk has it: for good on Linux, elsewhere perhaps not yet. */
const SYNCHRONOUS = flags.O_RDWR | (flags.O_DSYNC ?? 0)

export interface Numbered {
  readonly number: number
  readonly value: Uint8Array
}

/**
 * One file of the journal (segment-format.ts), and where its values are. All its space is written and synced before its
 * first frame is: a write then changes nothing but the bytes of the file, and waits for the disk only once.
 */
export class Segment implements SegmentHeader {
  readonly path: string
  readonly number: number
  readonly filling: Filling
  /** The number of its first value, or of the next one while it has none. */
  first = 0
  /** The header of its last frame. */
  last: Frame | null = null
  /** The length of its file. */
  bytes: number
  /** Where the next frame begins. */
  #end = HEADER_BYTES
  /** Of each value: its position, and the bytes of all values before it. */
  readonly #positions: number[] = []
  readonly #offsets: number[] = []
  /** The bytes of all values up to its end. */
  #offset = 0
  #handle: FileHandle | null = null
  #isFlushed = false
  #file: OpenFile | null = null

  private constructor(path: string, { number, bytes, filling }: SegmentHeader) {
    this.path = path
    this.number = number
    this.filling = filling
    this.bytes = bytes
  }

  /**
   * Makes a file with nothing but free space, and opens it. It is there after a crash, or not at all.
   *
   * @param isFlushed whether each write needs a flush after it
   */
  static async create(directory: string, number: number, bytes: number, isFlushed: boolean): Promise<Segment> {
    const unfinished = join(directory, `${UNFINISHED}${number}`)
    const segment = new Segment(join(directory, `${number}`), { number, bytes, filling: new Filling() })
    try {
      await segment.#open(unfinished, isFlushed, flags.O_CREAT | flags.O_TRUNC)
      await segment.#put(encodeSegmentHeader(segment), 0)
      await segment.#fill(HEADER_BYTES, bytes)
      await rename(unfinished, segment.path)
      await syncDirectory(directory)
    } catch (error) {
      await segment.close()
      await unlink(unfinished).catch(() => {})
      throw error
    }
    return segment
  }

  /**
   * Finds the values in a file.
   *
   * @param isInUse a replica writes to it at present, so the last frame may be there in part
   * @throws EpaxosError `corrupt`
   */
  static read(directory: string, number: number, isInUse: boolean): Segment {
    const path = join(directory, `${number}`)
    let file = readFileSync(path)
    const header = decodeSegmentHeader(file)
    if (header === null || header.number !== number) throw damaged(path, 'its header is not what was written')
    if (file.length < header.bytes) throw damaged(path, 'it is cut off')
    const segment = new Segment(path, { ...header, bytes: file.length })
    segment.#index(file)
    if (segment.filling.isFree(file, segment.#end, file.length)) return segment
    if (segment.#isFollowed(file)) {
      // Of a file that is written, the end is read later than the rest.
      const end = segment.#end
      file = readFileSync(path)
      segment.#index(file)
      if (segment.#end === end) throw damaged(path, `the write at ${end}, which others follow, has changed`)
    } else if (!isInUse) segment.#checkEnd(file)
    return segment
  }

  /** The number after its last value. */
  get next(): number {
    return this.first + this.#positions.length
  }

  /** Which file it was when it was opened for writing. */
  get file(): OpenFile {
    return this.#file as OpenFile
  }

  #index(file: Buffer): void {
    for (;;) {
      const frame = frameAt(file, this, this.#end)
      if (frame === null || !isWhole(file, frame)) return
      const lengths = frame.position + HEADER_BYTES
      const values = Array.from({ length: frame.count }, (_, i) => ({ length: file.readUInt32LE(lengths + 4 * i) }))
      this.#add(frame, values)
    }
  }

  /** Whether there is a frame behind the one that would be next. */
  #isFollowed(file: Buffer): boolean {
    for (let at = this.#end + UNIT_BYTES; at < file.length; at += UNIT_BYTES) {
      if (frameAt(file, this, at) !== null) return true
    }
    return false
  }

  /** Behind the last whole frame there may be what a power loss has left of the next one, but no damaged one. */
  #checkEnd(file: Buffer): void {
    if (!this.filling.isMarked(file, this.#end + HEADER_BYTES)) return
    const frame = frameAt(file, this, this.#end)
    if (frame === null || !isUnfinished(file, this, frame)) {
      throw damaged(this.path, `the last write, at ${this.#end}, has changed`)
    }
  }

  /** Notes a frame that is in the file, with the lengths of its values. */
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

  /** The bytes of all values before this one, since the journal was made. */
  offsetOf(number: number): number {
    return this.#offsets[number - this.first] ?? this.#offset
  }

  /** Its values from one number up to another one, which is not among them. The caller owns their bytes. */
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

  /** Others are open only while they are read: a long journal has more of them than a process may open. */
  #read(position: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length)
    const descriptor = this.#handle?.fd ?? openToRead(this.path)
    try {
      const count = length === 0 ? 0 : readSync(descriptor, bytes, 0, length, position)
      if (count < length) throw damaged(this.path, 'it is cut off')
    } finally {
      if (this.#handle === null) {
        closeSync(descriptor)
        keepSpare()
      }
    }
    return bytes
  }

  /** Opens one that was found, for writing. `isFlushed`: see {@link create}. */
  async open(isFlushed: boolean): Promise<void> {
    await this.#open(this.path, isFlushed)
  }

  async #open(path: string, isFlushed: boolean, more = 0): Promise<void> {
    this.#isFlushed = isFlushed
    keepSpare()
    this.#handle = await open(path, SYNCHRONOUS | more, 0o600)
    this.#file = openFile(this.path, await this.#handle.stat({ bigint: true }))
  }

  /**
   * Goes on after the last value that was found.
   *
   * @param first the number of the next value
   * @param offset the bytes of all values before it
   */
  begin(first: number, offset: number): void {
    if (this.last !== null) return
    this.first = first
    this.#offset = offset
  }

  /**
   * Writes the last frame and the free space once more, with the same bytes. The process that wrote them may have been
   * killed, or told that the disk refused them. Then the system may still have them in its memory, with nothing left to
   * flush: they can be read, and are gone after a power loss. Whatever is before the last frame was reported durable.
   */
  async writeAgain(): Promise<void> {
    if (this.last !== null) {
      const { position, bytes } = this.last
      await this.#put(this.#read(position, bytes), position)
    }
    await this.#fill(this.#end, this.bytes)
  }

  /** Makes room for a frame that is longer than a segment. */
  async extendFor(bytes: number): Promise<void> {
    if (this.hasRoomFor(bytes)) return
    const length = this.#end + bytes
    await this.#fill(this.bytes, length)
    this.bytes = length
  }

  hasRoomFor(bytes: number): boolean {
    return this.#end + bytes <= this.bytes
  }

  /** Makes free space, which is durable then. */
  async #fill(from: number, to: number): Promise<void> {
    const free = Buffer.alloc(Math.min(FILL_BYTES, to - from), this.filling.bytes)
    for (let at = from; at < to; at += free.length) await this.#put(free.subarray(0, to - at), at)
  }

  /** Writes the bytes, which are durable then. */
  async #put(bytes: Uint8Array, position: number): Promise<void> {
    const handle = this.#handle as FileHandle
    for (let at = 0; at < bytes.length; ) {
      const { bytesWritten } = await handle.write(bytes, at, bytes.length - at, position + at)
      if (bytesWritten === 0) throw cutShort(at, bytes.length)
      at += bytesWritten
    }
    if (this.#isFlushed) await sync(handle)
  }

  /** Writes the next frame, of so many bytes. `done` is called when it is durable, or with the error: later. */
  write({ values, first, offset, trim, cut }: Group, bytes: number, done: (error: Error | null) => void): void {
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

  /** Whatever it says: each write was durable. */
  async close(): Promise<void> {
    const handle = this.#handle
    // From now on its descriptor is of no use to a read.
    this.#handle = null
    await handle?.close().catch(() => {})
  }

  async remove(): Promise<void> {
    await this.close()
    await unlink(this.path)
  }
}

/** A descriptor for {@link openToRead}. */
let spare: number | null = null

/** Called whenever there may be one: after a read, others are as fast sometimes. */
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

/** The next try says why, if there is more to say than that there was no space for the rest. */
function cutShort(written: number, bytes: number): Error {
  return Object.assign(new Error(`only ${written} of ${bytes} bytes were written`), { errno: -constants.errno.ENOSPC })
}

function damaged(path: string, why: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `The journal file ${path} is damaged: ${why}`)
}

/** Of the file of a segment. */
const NAME = /^[1-9]\d*$/

/**
 * The segments of a journal, in order, without those whose values are all trimmed.
 *
 * @param isInUse a replica uses the journal at present: its files come and go while they are read
 * @throws EpaxosError `corrupt`
 */
export function readSegments(directory: string, isInUse: boolean): Segment[] {
  const segments = numbersIn(directory).flatMap(
    (number) => ifThere(isInUse, () => Segment.read(directory, number, isInUse)) ?? [],
  )
  const trim = trimOf(segments)
  const oldest = segments.findLastIndex(({ last, first }) => last !== null && first <= trim)
  const needed = segments.slice(Math.max(0, oldest))
  if (!isInUse) check(directory, needed, trim)
  return needed
}

/** All values of a journal, in order. Throws as {@link readSegments} does. */
export function* readValues(directory: string, isInUse: boolean): Generator<Numbered> {
  const segments = readSegments(directory, isInUse)
  let next = trimOf(segments)
  while (segments.length > 0) {
    const segment = segments.shift() as Segment
    const values = ifThere(isInUse, () => [...segment.values(Math.max(next, segment.first), segment.next)])
    yield* values ?? []
    if (values !== null) next = Math.max(next, segment.next)
    // Its values were trimmed meanwhile, and there may be new files.
    else segments.splice(0, segments.length, ...readSegments(directory, isInUse))
  }
}

/** Removes the files that no segment of these has: of trimmed values, or not finished. */
export async function removeOthers(directory: string, segments: readonly Segment[]): Promise<void> {
  const isOther = (name: string) => !segments.some(({ number }) => name === `${number}`)
  const ours = readdirSync(directory).filter((name) => NAME.test(name) || name.startsWith(UNFINISHED))
  for (const name of ours.filter(isOther)) await unlink(join(directory, name))
}

export function hasSegments(directory: string): boolean {
  return numbersIn(directory).length > 0
}

function numbersIn(directory: string): number[] {
  const names = readdirSync(directory).filter((name) => NAME.test(name))
  return names.map(Number).sort((a, b) => a - b)
}

function trimOf(segments: readonly Segment[]): number {
  return segments.findLast(({ last }) => last !== null)?.last?.trim ?? 1
}

/** Every value from `trim` on must be there, and every file, because it may have had some. */
function check(directory: string, segments: readonly Segment[], trim: number): void {
  let [file, value] = [segments[0]?.last ? segments[0].number : 1, trim]
  for (const { number, first, next, last } of segments) {
    const missing = number !== file ? `file ${file}` : last !== null && first > value ? `value ${value}` : null
    if (missing !== null) {
      throw new EpaxosError(ErrorCode.corrupt, `The journal ${directory} is damaged: ${missing} is missing`)
    }
    file++
    if (last !== null) value = next
  }
}

/** Null if the file is gone and may be. */
function ifThere<T>(isInUse: boolean, read: () => T): T | null {
  try {
    return read()
  } catch (error) {
    if (isInUse && (error as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw error
  }
}

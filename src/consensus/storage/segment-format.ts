import { randomBytes } from 'node:crypto'
import { crc32 } from '../codec/frame.ts'

/**
 * A segment is a file of the journal: a header, then frames, then free space. A frame is what one write writes:
 *
 *     checksum of the header · checksum of the rest · segment · position · number of values · bytes of the frame ·
 *     number of the first value · bytes of all values before it · trim · cut · mark      (64 bytes)
 *     the length of each value · the values · zeros up to the next unit · mark
 *
 * A power loss may leave any of the sectors of the last write as they were before it. Such a write was not reported
 * durable, and is dropped. One that is damaged later must be found instead, and the checksums alone do not tell the two
 * apart. So free space is filled with random bytes that no value contains (see {@link Filling}): an unfinished write
 * still has some of them in it.
 */

/** The length of the header of a segment and of that of a frame. */
export const HEADER_BYTES = 64

/** Frames begin and end at multiples of it, so no header lies in two sectors. */
export const UNIT_BYTES = 64

/** What a disk writes as a whole, at least. */
const SECTOR_BYTES = 512

const MARK_BYTES = 8

const MAGIC = 'epj1'

/** What free space is filled with: eight random bytes, again and again. Each segment has its own. */
export class Filling {
  readonly bytes: Uint8Array
  /** Ends each header and each frame. It differs from the filling in every bit, so one flipped bit hides neither. */
  readonly mark: Buffer
  readonly #sector: Buffer
  /** The longest end of a frame. */
  readonly #end: Buffer

  /** No zeros: they are what some disks return for a sector that they have lost. */
  constructor(bytes: Uint8Array = Uint8Array.from(randomBytes(MARK_BYTES), (byte) => byte || 1)) {
    this.bytes = bytes
    this.mark = Buffer.from(bytes.map((byte) => ~byte))
    this.#sector = Buffer.alloc(SECTOR_BYTES, bytes)
    this.#end = Buffer.concat([Buffer.alloc(UNIT_BYTES), this.mark])
  }

  /** The end of a frame: so many zeros, and the mark. */
  end(zeros: number): Buffer {
    return this.#end.subarray(UNIT_BYTES - zeros)
  }

  /** Whether everything from one unit to another one is free: the first sector is, and each is like the one before. */
  isFree(bytes: Buffer, from: number, to: number): boolean {
    const first = Math.min(SECTOR_BYTES, to - from)
    if (bytes.compare(this.#sector, 0, first, from, from + first) !== 0) return false
    return bytes.compare(bytes, from, to - first, from + first, to) === 0
  }

  /** Whether the mark that ends there was written. Two bytes are compared: one flipped bit changes no answer. */
  isMarked(bytes: Buffer, end: number): boolean {
    const isFree = (at: number) => bytes[at] === this.bytes[at % MARK_BYTES]
    return !isFree(end - 1) && !isFree(end - 2)
  }
}

export interface SegmentHeader {
  readonly number: number
  /** The length that the file has at least. */
  readonly bytes: number
  readonly filling: Filling
}

export function encodeSegmentHeader({ number, bytes, filling }: SegmentHeader): Buffer {
  const header = Buffer.alloc(HEADER_BYTES)
  header.write(MAGIC, 4, 'latin1')
  header.writeUInt32LE(number, 8)
  header.writeUInt32LE(bytes, 12)
  header.set(filling.bytes, 16)
  header.writeUInt32LE(crc32(header.subarray(4)))
  return header
}

/** Null if it is damaged, or of something else. */
export function decodeSegmentHeader(file: Buffer): SegmentHeader | null {
  const header = file.subarray(0, HEADER_BYTES)
  if (header.length < HEADER_BYTES || crc32(header.subarray(4)) !== header.readUInt32LE()) return null
  if (header.toString('latin1', 4, 8) !== MAGIC) return null
  const filling = new Filling(Uint8Array.from(header.subarray(16, 16 + MARK_BYTES)))
  return { number: header.readUInt32LE(8), bytes: header.readUInt32LE(12), filling }
}

interface Numbers {
  /** The number of the first value, or of the next one if there is none. */
  readonly first: number
  /** The bytes of all values before it, since the journal was made. */
  readonly offset: number
  /** Values below it are trimmed. */
  readonly trim: number
  /** Values below it are cut off. */
  readonly cut: number
}

/** What one write writes. */
export interface Group extends Numbers {
  readonly values: readonly Uint8Array[]
}

/** What the header of a frame says. */
export interface Frame extends Numbers {
  /** In its segment. */
  readonly position: number
  readonly count: number
  /** Its length, with the header. */
  readonly bytes: number
}

export function frameBytes(values: readonly Uint8Array[]): number {
  let bytes = HEADER_BYTES + MARK_BYTES
  for (const { length } of values) bytes += 4 + length
  return Math.ceil(bytes / UNIT_BYTES) * UNIT_BYTES
}

/** The frame in pieces, to be written one behind the other. The values are not copied. */
export function encodeFrame(segment: SegmentHeader, frame: Frame, values: readonly Uint8Array[]): Uint8Array[] {
  const head = Buffer.allocUnsafe(HEADER_BYTES + 4 * values.length)
  let at = HEADER_BYTES
  let used = head.length + MARK_BYTES
  for (const { length } of values) {
    at = head.writeUInt32LE(length, at)
    used += length
  }
  const pieces = [head, ...values, segment.filling.end(frame.bytes - used)]
  let checksum = crc32(head.subarray(HEADER_BYTES))
  for (const piece of pieces.slice(1)) checksum = crc32(piece, checksum)
  head.writeUInt32LE(checksum, 4)
  head.writeUInt32LE(segment.number, 8)
  head.writeUInt32LE(frame.position, 12)
  head.writeUInt32LE(values.length, 16)
  head.writeUInt32LE(frame.bytes, 20)
  head.writeDoubleLE(frame.first, 24)
  head.writeDoubleLE(frame.offset, 32)
  head.writeDoubleLE(frame.trim, 40)
  head.writeDoubleLE(frame.cut, 48)
  head.set(segment.filling.mark, 56)
  head.writeUInt32LE(crc32(head.subarray(4, HEADER_BYTES)))
  return pieces
}

/**
 * What the header at `position` says; null if there is none that was written there. It names its place, and its mark is
 * secret, so no value can pass for one.
 */
export function frameAt(file: Buffer, { number, filling }: SegmentHeader, position: number): Frame | null {
  const end = position + HEADER_BYTES
  if (end > file.length || filling.mark.compare(file, end - MARK_BYTES, end) !== 0) return null
  if (crc32(file.subarray(position + 4, end)) !== file.readUInt32LE(position)) return null
  if (file.readUInt32LE(position + 8) !== number || file.readUInt32LE(position + 12) !== position) return null
  return {
    position,
    count: file.readUInt32LE(position + 16),
    bytes: file.readUInt32LE(position + 20),
    first: file.readDoubleLE(position + 24),
    offset: file.readDoubleLE(position + 32),
    trim: file.readDoubleLE(position + 40),
    cut: file.readDoubleLE(position + 48),
  }
}

/** Whether all of a frame is as it was written. */
export function isWhole(file: Buffer, { position, bytes }: Frame): boolean {
  const end = position + bytes
  return end <= file.length && crc32(file.subarray(position + HEADER_BYTES, end)) === file.readUInt32LE(position + 4)
}

/** Whether a sector of a frame, or its end, was never written. */
export function isUnfinished(file: Buffer, { filling }: SegmentHeader, { position, bytes }: Frame): boolean {
  const end = position + bytes
  if (end > file.length) return false
  if (!filling.isMarked(file, end)) return true
  const firstSector = Math.ceil(position / SECTOR_BYTES) * SECTOR_BYTES
  for (let at = firstSector; at + SECTOR_BYTES <= end; at += SECTOR_BYTES) {
    if (filling.isFree(file, at, at + SECTOR_BYTES)) return true
  }
  return false
}

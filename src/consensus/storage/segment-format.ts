import { randomBytes } from 'node:crypto'
import { crc32 } from '../../core/codec/frame.ts'

/**
 * A segment is one file of the journal: a header, then frames, then free space. Each write produces one frame:
 *
 *     checksum of the header · checksum of the rest · segment · position · number of values · bytes of the frame ·
 *     number of the first value · bytes of all values before it · trim · cut · mark      (64 bytes)
 *     the length of each value · the values · zeros up to the next unit · mark
 *
 * A power loss may leave any sector of the last write unwritten. Such a torn write was never reported durable, and is
 * dropped. A write that was corrupted later must be detected instead, and checksums alone cannot tell the two apart. So
 * free space is filled with a random pattern that no value contains (see {@link FillPattern}): a torn write still
 * contains some of it.
 *
 * A frame that another one follows was complete, so any fault in it is corruption. Segments are never reused, so old
 * values cannot reappear. A write may share its first sector with the previous one, so the disk must write sectors
 * atomically; one that corrupts the sector instead is detected.
 *
 * A last write that the disk has reported as durable, and then lost, looks torn. Only the peers can detect that.
 */

/** The size of a segment header, and of a frame header. */
export const HEADER_BYTES = 64

/** Frames are aligned to this size, so no header spans two sectors. */
export const UNIT_BYTES = 64

/** The smallest unit that a disk writes atomically. */
const SECTOR_BYTES = 512

const MARK_BYTES = 8

const MAGIC = 'epj1'

/** The pattern that fills free space: eight random bytes, repeated. Each segment has its own. */
export class FillPattern {
  readonly bytes: Uint8Array
  /**
   * Ends each header and each frame. It differs from the pattern in every bit, so one flipped bit cannot confuse them.
   */
  readonly mark: Buffer
  readonly #sector: Buffer
  /** The longest frame trailer. */
  readonly #end: Buffer

  /** The pattern has no zero bytes, because some disks return zeros for a lost sector. */
  constructor(bytes: Uint8Array = Uint8Array.from(randomBytes(MARK_BYTES), (byte) => byte || 1)) {
    this.bytes = bytes
    this.mark = Buffer.from(bytes.map((byte) => ~byte))
    this.#sector = Buffer.alloc(SECTOR_BYTES, bytes)
    this.#end = Buffer.concat([Buffer.alloc(UNIT_BYTES), this.mark])
  }

  /** Returns a frame trailer: `zeros` zero bytes, then the mark. */
  end(zeros: number): Buffer {
    return this.#end.subarray(UNIT_BYTES - zeros)
  }

  /**
   * Whether an aligned range is free: its first sector matches the pattern, and each sector equals the previous one.
   */
  isFree(bytes: Buffer, from: number, to: number): boolean {
    const first = Math.min(SECTOR_BYTES, to - from)
    if (bytes.compare(this.#sector, 0, first, from, from + first) !== 0) return false
    return bytes.compare(bytes, from, to - first, from + first, to) === 0
  }

  /** Whether the mark that ends at `end` was written. It compares two bytes, so one flipped bit changes nothing. */
  isMarked(bytes: Buffer, end: number): boolean {
    const isFree = (at: number) => bytes[at] === this.bytes[at % MARK_BYTES]
    return !isFree(end - 1) && !isFree(end - 2)
  }
}

export interface SegmentHeader {
  readonly number: number
  /** The minimum size of the file. */
  readonly bytes: number
  readonly pattern: FillPattern
}

export function encodeSegmentHeader({ number, bytes, pattern }: SegmentHeader): Buffer {
  const header = Buffer.alloc(HEADER_BYTES)
  header.write(MAGIC, 4, 'latin1')
  header.writeUInt32LE(number, 8)
  header.writeUInt32LE(bytes, 12)
  header.set(pattern.bytes, 16)
  header.writeUInt32LE(crc32(header.subarray(4)))
  return header
}

/** Returns null if the header is corrupt or the file is not a segment. */
export function decodeSegmentHeader(file: Buffer): SegmentHeader | null {
  const header = file.subarray(0, HEADER_BYTES)
  if (header.length < HEADER_BYTES || crc32(header.subarray(4)) !== header.readUInt32LE()) return null
  if (header.toString('latin1', 4, 8) !== MAGIC) return null
  const pattern = new FillPattern(Uint8Array.from(header.subarray(16, 16 + MARK_BYTES)))
  return { number: header.readUInt32LE(8), bytes: header.readUInt32LE(12), pattern }
}

interface FrameCounters {
  /** The number of the first value, or of the next one if there is none. */
  readonly first: number
  /** The total size of all earlier values, since the journal was created. */
  readonly offset: number
  /** The trim point: lower values are trimmed. */
  readonly trim: number
  /** The cut point: lower values are not replayed. */
  readonly cut: number
}

/** The contents of one write. */
export interface JournalGroup extends FrameCounters {
  readonly values: readonly Uint8Array[]
}

/** The fields of a frame header. */
export interface Frame extends FrameCounters {
  /** The offset of the frame in its segment. */
  readonly position: number
  readonly count: number
  /** The size of the frame, including the header. */
  readonly bytes: number
}

export function frameBytes(values: readonly Uint8Array[]): number {
  let bytes = HEADER_BYTES + MARK_BYTES
  for (const { length } of values) bytes += 4 + length
  return Math.ceil(bytes / UNIT_BYTES) * UNIT_BYTES
}

/** Returns the frame as a list of buffers for `writev`. The values are not copied. */
export function encodeFrame(segment: SegmentHeader, frame: Frame, values: readonly Uint8Array[]): Uint8Array[] {
  const head = Buffer.allocUnsafe(HEADER_BYTES + 4 * values.length)
  let at = HEADER_BYTES
  let used = head.length + MARK_BYTES
  for (const { length } of values) {
    at = head.writeUInt32LE(length, at)
    used += length
  }
  const pieces = [head, ...values, segment.pattern.end(frame.bytes - used)]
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
  head.set(segment.pattern.mark, 56)
  head.writeUInt32LE(crc32(head.subarray(4, HEADER_BYTES)))
  return pieces
}

/**
 * Decodes the frame header at `position`; null if none was written there. A header includes its position and a secret
 * mark, so no value can pass for one.
 */
export function frameAt(file: Buffer, { number, pattern }: SegmentHeader, position: number): Frame | null {
  const end = position + HEADER_BYTES
  if (end > file.length || pattern.mark.compare(file, end - MARK_BYTES, end) !== 0) return null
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

/** Whether the body of a frame matches its checksum. */
export function isIntact(file: Buffer, { position, bytes }: Frame): boolean {
  const end = position + bytes
  return end <= file.length && crc32(file.subarray(position + HEADER_BYTES, end)) === file.readUInt32LE(position + 4)
}

/** Whether a frame is torn: one of its sectors, or its trailer, was never written. */
export function isTorn(file: Buffer, { pattern }: SegmentHeader, { position, bytes }: Frame): boolean {
  const end = position + bytes
  if (end > file.length) return false
  if (!pattern.isMarked(file, end)) return true
  const firstSector = Math.ceil(position / SECTOR_BYTES) * SECTOR_BYTES
  for (let at = firstSector; at + SECTOR_BYTES <= end; at += SECTOR_BYTES) {
    if (pattern.isFree(file, at, at + SECTOR_BYTES)) return true
  }
  return false
}

import { crc32 } from '../codec/frame.ts'
import { readU32, readU64, writeU32, writeU64 } from '../execution/bytes.ts'
import type { CheckpointHeader, CheckpointOrigin, CheckpointSection } from './checkpoints.ts'

/** The longest chunk: reading, checking and sending one takes well below a millisecond. */
export const CHUNK_BYTES = 128 << 10

/** In front of a chunk: `u32 checksum of all that follows, u32 index, u64 number of the checkpoint`. */
const RECORD_HEADER_BYTES = 16

const CHECKSUM_BYTES = 4

/** What makes a checkpoint whole: its header, and how many chunks of which section there are. */
export interface Seal {
  readonly header: CheckpointHeader
  readonly sections: readonly CheckpointSection[]
}

/** Room for each stored chunk. */
export const RECORD_BYTES = RECORD_HEADER_BYTES + CHUNK_BYTES

/**
 * A chunk as it is stored, a copy. It names its place, so that a chunk of another place or of a checkpoint before, left
 * behind by a write that got lost, is noticed as well.
 *
 * @param room where the copy is made, if not in memory of its own: at least as long as it
 */
export function encodeChunk(number: number, index: number, chunk: Uint8Array, room?: Uint8Array): Uint8Array {
  const size = RECORD_HEADER_BYTES + chunk.length
  const record = room?.subarray(0, size) ?? new Uint8Array(size)
  writeU32(record, 4, index)
  writeU64(record, 8, number)
  record.set(chunk, RECORD_HEADER_BYTES)
  writeU32(record, 0, crc32(record.subarray(4)))
  return record
}

/** The chunk in a stored record, a view; or what is wrong with it. */
export function decodeChunk(record: Uint8Array | null, number: number, index: number): Uint8Array | string {
  if (record === null) return 'is missing'
  if (record.length <= RECORD_HEADER_BYTES) return 'is cut off'
  if (crc32(record.subarray(4)) !== readU32(record, 0)) return 'has a wrong checksum'
  if (readU32(record, 4) !== index || readU64(record, 8) !== number) return 'belongs elsewhere'
  return record.subarray(RECORD_HEADER_BYTES)
}

/** `u32 checksum`, and the value in JSON. */
export function encodeJson(value: object): Uint8Array {
  const text = new TextEncoder().encode(JSON.stringify(value))
  const record = new Uint8Array(CHECKSUM_BYTES + text.length)
  record.set(text, CHECKSUM_BYTES)
  writeU32(record, 0, crc32(text))
  return record
}

/** The value, or what is wrong with the record. */
export function decodeJson(record: Uint8Array): unknown | string {
  const text = record.subarray(CHECKSUM_BYTES)
  if (record.length <= CHECKSUM_BYTES || crc32(text) !== readU32(record, 0)) return 'has a wrong checksum'
  try {
    return JSON.parse(new TextDecoder().decode(text))
  } catch {
    return 'is not JSON'
  }
}

/** The seal, or what is wrong with it. */
export function decodeSeal(record: Uint8Array): Seal | string {
  const seal = decodeJson(record)
  return typeof seal === 'string' || isSeal(seal) ? seal : 'is not a seal'
}

/** A checksum says who wrote it, not what: another version may have written another seal. */
function isSeal(seal: unknown): seal is Seal {
  return isObject(seal) && isHeader(seal.header) && Array.isArray(seal.sections) && seal.sections.every(isSection)
}

function isHeader(header: unknown): header is CheckpointHeader {
  return (
    isObject(header) &&
    typeof header.cluster === 'string' &&
    [header.formatVersion, header.machineVersion ?? 0, header.id, header.epoch, header.journal].every(isCount) &&
    isVector(header.executed) &&
    Array.isArray(header.beyond) &&
    header.beyond.length === header.executed.length &&
    header.beyond.every(isVector) &&
    (header.withoutState === undefined || header.withoutState === true)
  )
}

function isVector(value: unknown): value is number[] {
  return Array.isArray(value) && value.every(isCount)
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null
}

function isSection(section: unknown): section is CheckpointSection {
  return isObject(section) && typeof section.name === 'string' && isCount(section.chunks) && isCount(section.bytes)
}

/** Records under numbers: what one checkpoint consists of. */
export interface RecordFile {
  /**
   * Resolves when the records are synced. The next write begins when this one has resolved. The bytes must not change
   * before that.
   *
   * @throws EpaxosError `storage`
   */
  write(records: readonly NumberedRecord[]): Promise<void>
  /**
   * The caller owns the bytes. Null if there is no such record.
   *
   * @throws EpaxosError `corrupt`, `storage`, or `closed`
   */
  read(key: number): Uint8Array | null
  /** The highest key; -1 if there is no record. */
  readonly last: number
  close(): Promise<void>
}

export interface NumberedRecord {
  readonly key: number
  readonly record: Uint8Array
}

/** The files of a store, under the numbers of their checkpoints. */
export interface RecordFiles {
  /** The numbers of the whole ones, ascending. */
  readonly whole: readonly number[]
  /** A new file, which is not whole. */
  create(number: number): RecordFile
  /** Opens a whole one, to read it. */
  open(number: number): RecordFile
  /** Makes a file whole. Its records are synced; resolves when it is whole after a crash, too. */
  makeWhole(number: number): Promise<void>
  /** Removes a file, whole or not. It must be closed. Never rejects: what stays is removed at the next start. */
  remove(number: number): Promise<void>
  /** The origin of the checkpoint that is received; null if there is none. There is one at a time. */
  readonly received: CheckpointOrigin | null
  /**
   * Opens its file, or creates it.
   *
   * @throws EpaxosError `corrupt`, `storage` or `resources`
   */
  openReceived(origin: CheckpointOrigin): RecordFile
  /** Removes its file, which must be closed. Never rejects. */
  removeReceived(): Promise<void>
}

/** The key of the seal. Chunk i has the key i + 1. */
export const SEAL_KEY = 0

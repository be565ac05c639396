import { readU32, readU64, writeU32, writeU64 } from '../../core/base/bytes.ts'
import { crc32 } from '../../core/codec/frame.ts'
import type { CheckpointHeader, CheckpointOrigin, CheckpointSection } from './checkpoints.ts'

/** The maximum chunk size. Reading, verifying and sending one chunk takes well under a millisecond. */
export const CHUNK_BYTES = 128 << 10

/** The chunk header: `u32 checksum of all that follows, u32 index, u64 checkpoint number`. */
const RECORD_HEADER_BYTES = 16

const CHECKSUM_BYTES = 4

/** The record that completes a checkpoint: its header, and the number of chunks in each section. */
export interface Seal {
  readonly header: CheckpointHeader
  readonly sections: readonly CheckpointSection[]
}

/** The maximum size of a stored chunk. */
export const RECORD_BYTES = RECORD_HEADER_BYTES + CHUNK_BYTES

/**
 * Copies a chunk into its stored form. The record includes its index and checkpoint number, which detects misplaced
 * chunks and stale ones left behind by a lost write.
 *
 * @param buffer a large enough buffer to reuse; by default a new one is allocated
 */
export function encodeChunk(number: number, index: number, chunk: Uint8Array, buffer?: Uint8Array): Uint8Array {
  const size = RECORD_HEADER_BYTES + chunk.length
  const record = buffer?.subarray(0, size) ?? new Uint8Array(size)
  writeU32(record, 4, index)
  writeU64(record, 8, number)
  record.set(chunk, RECORD_HEADER_BYTES)
  writeU32(record, 0, crc32(record.subarray(4)))
  return record
}

/** Returns a view of the chunk in a stored record, or a description of what is wrong with it. */
export function decodeChunk(record: Uint8Array | null, number: number, index: number): Uint8Array | string {
  if (record === null) return 'is missing'
  if (record.length <= RECORD_HEADER_BYTES) return 'is truncated'
  if (crc32(record.subarray(4)) !== readU32(record, 0)) return 'has a wrong checksum'
  if (readU32(record, 4) !== index || readU64(record, 8) !== number) return 'has a wrong index or checkpoint number'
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
  return typeof seal === 'string' || isSeal(seal) ? seal : 'has an invalid structure'
}

/** A valid checksum does not imply a valid shape: another version may have written a different seal. */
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

/** The storage of one checkpoint: records by numeric key. */
export interface RecordFile {
  /**
   * Resolves when the records are synced. Until then, do not start another write or modify the bytes.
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

/** The files of a store, by checkpoint number. */
export interface RecordFiles {
  /** The numbers of the complete checkpoints, ascending. */
  readonly complete: readonly number[]
  /** Creates the file of an unfinished checkpoint. */
  create(number: number): RecordFile
  /** Opens a complete checkpoint for reading. */
  open(number: number): RecordFile
  /** Marks a file, whose records are synced, as complete. Resolves when that is durable. */
  markComplete(number: number): Promise<void>
  /** Removes a closed file, complete or not. Never rejects: leftovers are removed at the next start. */
  remove(number: number): Promise<void>
  /** The origin of the checkpoint being received; null if there is none. Only one is received at a time. */
  readonly received: CheckpointOrigin | null
  /**
   * Opens or creates the file of the checkpoint being received.
   *
   * @throws EpaxosError `corrupt`, `storage` or `resources`
   */
  openReceived(origin: CheckpointOrigin): RecordFile
  /** Removes the file of the checkpoint being received, which must be closed. Never rejects. */
  removeReceived(): Promise<void>
}

/** The key of the seal. Chunk i has the key i + 1. */
export const SEAL_KEY = 0

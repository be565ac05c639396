import { writeU32 } from '../base/bytes.ts'
import { EpaxosError } from '../base/errors.ts'
import { isFootprint } from '../engine/footprint.ts'
import type { ClusterVersion } from '../protocol/cluster-version.ts'
import type { Membership } from '../protocol/membership.ts'
import {
  type Accept,
  type AnyMessage,
  batchBytes,
  CommandKind,
  MessageType,
  Phase,
  type RecoverOk,
} from '../protocol/messages.ts'
import { type JournalRecord, RecordType } from '../protocol/records.ts'
import { crc32, eachMessage, SEAL_BYTES, seal } from './frame.ts'
import { read as readRecord, write as writeRecord } from './generated/journal.ts'
import { read as readMessage, write as writeMessage } from './generated/peer.ts'
import { MAX_RECORDS, malformed, tooLarge } from './primitives/limits.ts'
import { Reader } from './primitives/reader.ts'
import { Writer } from './primitives/writer.ts'

/** Encodes and decodes the peer messages and journal records of the protocol core. */

const shared = new Writer()

/**
 * From this size, batches get a writer that has room for them, and whose memory is the result. The shared one would
 * grow, and be copied. A new large buffer costs about eight times as much as copying its bytes.
 */
const LARGE_BYTES = 128 << 10

/** The room for the other fields of a message or record. A writer grows if that is not enough. */
const FIELDS_BYTES = 512

function batchBytesOf(item: AnyMessage | JournalRecord): number {
  return 'batch' in item && item.batch !== null ? batchBytes(item.batch) : 0
}

/**
 * Returns the size-prefixed message, ready for {@link frame}. The caller owns the bytes, and they never change, so a
 * message can be encoded once and sent to every peer. Throws `too_large` if a batch or list exceeds its limit.
 */
export function encodeMessage(message: AnyMessage): Uint8Array {
  shared.start()
  writeMessage(shared, message)
  return shared.finish()
}

/** Returns a sealed frame with only this message. Unlike `sealedFrames`, it copies a large batch once. */
export function encodeSealed(message: AnyMessage, epoch: number): Uint8Array {
  const writer = new Writer(batchBytesOf(message) + FIELDS_BYTES)
  // The seal has two words, and the size of the message follows.
  writer.open(0, 0, 0)
  writeMessage(writer, message)
  const bytes = writer.view()
  writeU32(bytes, SEAL_BYTES, bytes.length - SEAL_BYTES - 4)
  return seal(bytes, epoch)
}

/**
 * Calls `handle` with each message of a frame between the members, in order. Throws `malformed` at the first invalid
 * message: the messages before it were handled, that one and those after it were not. The messages keep no reference to
 * `bytes`, which may be a Buffer and start at any offset.
 */
export function decodeFrame(bytes: Uint8Array, members: Membership, handle: (message: AnyMessage) => void): void {
  const reader = new Reader(bytes, members.quorums.replicas)
  eachMessage(reader.view, (start, end) => {
    const message = readMessage(reader, start, end)
    checkMessage(message)
    handle(message)
  })
}

/** Checks of the constraints between fields, which the schemas cannot express. Each throws `malformed`. */

function checkMessage(message: AnyMessage): void {
  switch (message.type) {
    case MessageType.accept:
    case MessageType.commit:
      return checkDecision(message)
    case MessageType.recoverOk:
      return checkRecoverOk(message)
    case MessageType.batchFootprint:
      return checkFootprint(message.footprint)
    case MessageType.ask:
      return checkRun(message.slot, message.count)
    case MessageType.probe:
      if (message.keys.length % 2 !== 0) throw malformed('probe has an odd number of key lanes')
      return
    case MessageType.checkpointAsk:
      for (const { first, count } of message.executed.runs) checkRun(first, count)
  }
}

/** Applies to both messages and records. */
function checkDecision({ command, batch }: Pick<Accept, 'command' | 'batch'>): void {
  if (command === CommandKind.unknown) throw malformed('a decision on an unknown command')
  if (command === CommandKind.noop && batch !== null) throw malformed('a no-op with a batch')
}

function checkRecoverOk({ phase, command, initDeps, deps, batch }: RecoverOk): void {
  if (phase !== Phase.none && (command === CommandKind.unknown || deps === null))
    throw malformed('a phase without a command')
  if (phase === Phase.preAccepted && (command !== CommandKind.batch || initDeps === null || batch === null))
    throw malformed('pre-accepted without its batch')
}

function checkFootprint(words: Uint32Array): void {
  if (!isFootprint(words)) throw malformed('invalid footprint')
}

function checkRun(first: number, count: number): void {
  if (first + count > Number.MAX_SAFE_INTEGER) throw malformed('slots beyond 2^53')
}

/**
 * One value of the journal holds the records of a turn, in 32-bit words:
 *
 * ```
 * identifier "EPXJ" · format version · number of records
 * per record: bytes of the flatbuffer · their CRC-32 · flatbuffer, a multiple of 4 bytes
 * ```
 */
const HEADER_BYTES = 12
const RECORD_HEADER_WORDS = 2
const IDENTIFIER = 0x4a58_5045

/** Encodes the records as one journal value. The caller owns the bytes. Throws `too_large` if a limit is exceeded. */
export function encodeRecords(records: readonly JournalRecord[], { format }: ClusterVersion): Uint8Array {
  if (records.length > MAX_RECORDS) throw tooLarge('records', records.length, MAX_RECORDS)
  let bytes = 0
  for (const record of records) bytes += batchBytesOf(record)
  const fieldBytes = FIELDS_BYTES * records.length
  // The value keeps its unused room alive, so that must be a small part of it.
  const writer = bytes < LARGE_BYTES + 8 * fieldBytes ? shared : new Writer(bytes + fieldBytes)
  writer.open(IDENTIFIER, format, records.length)
  for (const record of records) {
    const header = writer.skip(RECORD_HEADER_WORDS)
    writeRecord(writer, record)
    const flatbuffer = writer.since(header + RECORD_HEADER_WORDS)
    writer.patch(header, flatbuffer.length, crc32(flatbuffer))
  }
  return writer === shared ? writer.copy() : writer.view()
}

/**
 * Calls `handle` with each record of a value and its index, after verifying its checksum and bounds. Throws `corrupt`,
 * naming the record, at the first corrupt record; the records before it have been handled. The records keep no
 * reference to `value`.
 *
 * @param members the membership of the epoch in which the value was written
 */
export function decodeRecords(
  value: Uint8Array,
  members: Membership,
  handle: (record: JournalRecord, index: number) => void,
): void {
  const reader = new Reader(value, members.quorums.replicas)
  const count = recordCount(reader, members)
  let at = HEADER_BYTES
  for (let index = 0; index < count; index++) {
    const end = recordEnd(reader, at, index)
    handle(decode(reader, at, end, index), index)
    at = end
  }
  if (at !== value.length) throw corrupt(count, 'bytes after the last record')
}

/** Decodes one record of a value, by the index that {@link decodeRecords} reported. Throws `corrupt`. */
export function decodeRecord(value: Uint8Array, index: number, members: Membership): JournalRecord {
  const reader = new Reader(value, members.quorums.replicas)
  if (index >= recordCount(reader, members)) throw corrupt(index, 'no such record')
  let at = HEADER_BYTES
  for (let before = 0; before < index; before++) at = recordEnd(reader, at, before)
  return decode(reader, at, recordEnd(reader, at, index), index)
}

function recordCount({ view }: Reader, { clusterVersion }: Membership): number {
  if (view.byteLength < HEADER_BYTES || view.getUint32(0, true) !== IDENTIFIER) throw corrupt(0, 'not a journal entry')
  const version = view.getUint32(4, true)
  if (version !== clusterVersion.format)
    throw corrupt(0, `format version ${version} instead of ${clusterVersion.format}`)
  const count = view.getUint32(8, true)
  if (count > MAX_RECORDS) throw corrupt(0, `invalid record count ${count}`)
  return count
}

function recordEnd({ view }: Reader, at: number, index: number): number {
  const start = at + 4 * RECORD_HEADER_WORDS
  if (start > view.byteLength) throw corrupt(index, 'missing')
  const size = view.getUint32(at, true)
  if (size === 0 || size % 4 !== 0 || start + size > view.byteLength) throw corrupt(index, `invalid length ${size}`)
  return start + size
}

function decode(reader: Reader, at: number, end: number, index: number): JournalRecord {
  const start = at + 4 * RECORD_HEADER_WORDS
  const flatbuffer = reader.bytes.subarray(start, end)
  if (crc32(flatbuffer) !== reader.view.getUint32(at + 4, true)) throw corrupt(index, 'checksum mismatch')
  try {
    const record = readRecord(reader, start, end)
    if (record.type === RecordType.acc || record.type === RecordType.com) checkDecision(record)
    if (record.type === RecordType.idx) checkFootprint(record.footprint)
    return record
  } catch (error) {
    throw corrupt(index, (error as Error).message, error)
  }
}

function corrupt(index: number, what: string, cause?: unknown): EpaxosError {
  return new EpaxosError('corrupt', `corrupt record ${index} in a journal entry: ${what}`, { cause })
}

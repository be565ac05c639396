import { ChunkReader, ChunkWriter } from '../base/chunks.ts'
import { EpaxosError, ErrorCode } from '../base/errors.ts'
import type { Vector } from '../engine/engine.ts'
import { type Footprint, isFootprint } from '../engine/footprint.ts'
import type { ClusterVersion } from '../protocol/cluster-version.ts'
import type { Membership } from '../protocol/membership.ts'
import type { InstanceRecord } from '../protocol/records.ts'
import type { CoreSnapshot, ExecutedPart, SnapshotHead, SnapshotPart } from '../protocol/snapshot.ts'
import { decodeRecords, encodeRecords } from './core.ts'
import { MAX_BATCH_BYTES, MAX_FOOTPRINT_WORDS, MAX_FRAME_BYTES } from './primitives/limits.ts'

/**
 * Encodes the snapshot of the protocol core in a checkpoint. It needs no checksums: checkpoints have their own.
 *
 * ```
 * u32 identifier "EPXI" · u32 format version · u32 replicas
 * per part: u8 kind, then
 *   head      u32 epoch · u64 slot · floor, dropped, executed: vectors · per row: u32 count, u64 slots ·
 *             per row: u32 sum of changes · per row: u32 change of each of those slots
 *   executed  u8 row · u64 slot · u8 flags · u64 value and u32 record of its batch · u64 ballot · vector unless no-op ·
 *             u32 words of the footprint, words · u32 bytes of the batch, bytes; the flags say which are present
 *   open      u32 bytes · the record, as a journal value
 * u8 end
 * ```
 */
const IDENTIFIER = 0x4958_5045
const Kind = { end: 0, head: 1, executed: 2, open: 3 } as const
const NOOP = 1
const INDEXED = 2
/** The part includes its batch, and the footprint is that of the batch. */
const HAS_BATCH = 4
const BALLOTED = 8

/** Encodes the whole snapshot, then releases it. The caller may consume the chunks over many turns. */
export function* encodeCoreSnapshot(
  snapshot: Pick<CoreSnapshot, 'head' | 'release'> & { parts(): Iterable<SnapshotPart> },
  clusterVersion: ClusterVersion,
): Generator<Uint8Array> {
  const writer = new ChunkWriter()
  writer.u32(IDENTIFIER)
  writer.u32(clusterVersion.format)
  writer.u32(snapshot.head.truncated.length)
  try {
    for (const part of snapshot.parts()) {
      writePart(writer, part, clusterVersion)
      if (writer.full) yield writer.take()
    }
  } finally {
    snapshot.release()
  }
  writer.u8(Kind.end)
  yield writer.take()
}

function writePart(writer: ChunkWriter, part: SnapshotPart, clusterVersion: ClusterVersion): void {
  writer.u8(Kind[part.kind])
  switch (part.kind) {
    case 'head':
      return writeHead(writer, part.head)
    case 'executed':
      return writeExecuted(writer, part.executed)
    case 'open': {
      const value = encodeRecords([part.record], clusterVersion)
      writer.u32(value.length)
      writer.bytes(value)
    }
  }
}

function writeHead(writer: ChunkWriter, head: SnapshotHead): void {
  const { epoch, slot, floor, truncated, executed, beyond, sums, changes } = head
  writer.u32(epoch)
  writer.u64(slot)
  for (const vector of [floor, truncated, executed]) writeVector(writer, vector)
  for (const slots of beyond) {
    writer.u32(slots.length)
    writeVector(writer, slots)
  }
  for (const word of [sums, ...changes].flat()) writer.u32(word >>> 0)
}

function writeExecuted(writer: ChunkWriter, part: ExecutedPart): void {
  const { row, slot, isNoop, deps, voteBallot, batchNumber, batchIndex, batch } = part
  const footprint = batch?.footprint ?? part.footprint
  writer.u8(row)
  writer.u64(slot)
  writer.u8(flagsOf(part))
  writer.u64(batchNumber)
  writer.u32(batchIndex)
  if (voteBallot > 0) writer.u64(voteBallot)
  if (!isNoop) writeVector(writer, deps)
  if (footprint === null) return
  writer.u32(footprint.length)
  for (const word of footprint) writer.u32(word)
  if (batch === null) return
  writer.u32(batch.commands.length)
  writer.bytes(batch.commands)
}

function flagsOf({ isNoop, footprint, batch, voteBallot }: ExecutedPart): number {
  const indexed = footprint === null && batch === null ? 0 : INDEXED
  return (isNoop ? NOOP : 0) | indexed | (batch === null ? 0 : HAS_BATCH) | (voteBallot === 0 ? 0 : BALLOTED)
}

function writeVector(writer: ChunkWriter, vector: Vector): void {
  for (const slot of vector) writer.u64(slot)
}

/** Decodes a snapshot, regardless of chunk boundaries. Throws an `EpaxosError` with code `corrupt`. */
export function* decodeCoreSnapshot(chunks: Iterable<Uint8Array>, members: Membership): Generator<SnapshotPart> {
  const { replicas } = members.quorums
  const reader = new ChunkReader(chunks)
  check(reader.u32() === IDENTIFIER, 'wrong identifier')
  check(reader.u32() === members.clusterVersion.format, 'format version mismatch')
  check(reader.u32() === replicas, 'replica count mismatch')
  for (let kind = reader.u8(); kind !== Kind.end; kind = reader.u8()) yield readPart(reader, kind, members)
  reader.end()
}

function readPart(reader: ChunkReader, kind: number, members: Membership): SnapshotPart {
  switch (kind) {
    case Kind.head:
      return { kind: 'head', head: readHead(reader, members.quorums.replicas) }
    case Kind.executed:
      return { kind: 'executed', executed: readExecuted(reader, members.quorums.replicas) }
    case Kind.open:
      return { kind: 'open', record: readRecord(reader, members) }
  }
  throw corrupt(`unknown part kind ${kind}`)
}

function readHead(reader: ChunkReader, replicas: number): SnapshotHead {
  const epoch = reader.u32()
  const slot = reader.u64()
  const floor = readVector(reader, replicas)
  const truncated = readVector(reader, replicas)
  const executed = readVector(reader, replicas)
  const beyond = executed.map(() => readVector(reader, reader.u32()))
  for (const [row, slots] of beyond.entries()) {
    const isAscending = slots.every(
      (slot, i) => slot > (i === 0 ? (executed[row] as number) + 1 : (slots[i - 1] as number)),
    )
    check(isAscending, 'slots are not in ascending order')
  }
  check(
    truncated.every((slot, row) => slot <= (executed[row] as number)),
    'truncated slots were not executed',
  )
  const sums = executed.map(() => reader.u32() | 0)
  const changes = beyond.map((slots) => slots.map(() => reader.u32() | 0))
  return { epoch, slot, floor, truncated, executed, beyond, sums, changes }
}

function readExecuted(reader: ChunkReader, replicas: number): ExecutedPart {
  const row = reader.u8()
  const slot = reader.u64()
  const flags = reader.u8()
  const batchNumber = reader.u64()
  const batchIndex = reader.u32()
  const isNoop = (flags & NOOP) !== 0
  const voteBallot = flags & BALLOTED ? reader.u64() : 0
  const deps = isNoop ? new Array<number>(replicas).fill(0) : readVector(reader, replicas)
  const footprint = flags & INDEXED ? readFootprint(reader) : null
  const commands = flags & HAS_BATCH ? readCommands(reader) : null
  check(row < replicas && slot > 0, 'invalid row or slot')
  check((isNoop && commands === null) || footprint !== null, 'a batch without a footprint')
  const batch = commands === null || footprint === null ? null : { footprint, commands }
  return { row, slot, isNoop, deps, voteBallot, footprint, batchNumber, batchIndex, batch }
}

function readCommands(reader: ChunkReader): Uint8Array {
  const size = reader.u32()
  check(size <= MAX_BATCH_BYTES, 'batch exceeds the size limit')
  return reader.bytes(size)
}

function readFootprint(reader: ChunkReader): Footprint {
  const words = reader.u32()
  check(words <= MAX_FOOTPRINT_WORDS, 'footprint exceeds the size limit')
  const bytes = reader.bytes(4 * words)
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const footprint = Uint32Array.from({ length: words }, (_, i) => view.getUint32(4 * i, true))
  check(isFootprint(footprint), 'invalid footprint')
  return footprint
}

function readRecord(reader: ChunkReader, members: Membership): InstanceRecord {
  const size = reader.u32()
  check(size <= MAX_FRAME_BYTES, 'record exceeds the size limit')
  let found: InstanceRecord | null = null
  decodeRecords(reader.bytes(size), members, (record) => {
    if ('slot' in record) found = record
  })
  if (found === null) throw corrupt('record does not belong to an instance')
  return found
}

function readVector(reader: ChunkReader, length: number): number[] {
  const slots: number[] = []
  for (let i = 0; i < length; i++) slots.push(reader.u64())
  check(slots.every(Number.isSafeInteger), 'slot exceeds 2^53')
  return slots
}

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw corrupt(what)
}

function corrupt(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `corrupt protocol snapshot: ${what}`)
}

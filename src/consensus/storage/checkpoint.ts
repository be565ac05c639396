import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { assert } from '../../core/protocol/assert.ts'
import {
  CHUNK_BYTES,
  decodeChunk,
  decodeSeal,
  encodeChunk,
  encodeJson,
  type NumberedRecord,
  RECORD_BYTES,
  type RecordFile,
  SEAL_KEY,
} from './checkpoint-format.ts'
import type {
  CheckpointHeader,
  CheckpointOrigin,
  CheckpointReader,
  CheckpointReceiver,
  CheckpointSection,
  CheckpointWriter,
} from './checkpoints.ts'

/** Reads a complete checkpoint, and verifies the checksum and position of each chunk. */
export class SealedReader implements CheckpointReader {
  readonly number: number
  readonly #file: Pick<RecordFile, 'read'>
  readonly #where: string
  readonly header: CheckpointHeader
  readonly sections: readonly CheckpointSection[]
  readonly seal: Uint8Array
  readonly #closed: () => void
  #open = true

  /**
   * @param where the location of the checkpoint, for error messages
   * @param closed called once
   * @throws EpaxosError `corrupt` if the seal cannot be read
   */
  constructor(number: number, file: Pick<RecordFile, 'read'>, where: string, closed: () => void) {
    const record = file.read(SEAL_KEY)
    const seal = record === null ? 'is missing' : decodeSeal(record)
    if (typeof seal === 'string') throw corrupt(where, `its footer ${seal}`)
    this.number = number
    this.#file = file
    this.#where = where
    this.header = seal.header
    this.sections = seal.sections
    this.seal = record as Uint8Array
    this.#closed = closed
  }

  get bytes(): number {
    return this.sections.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  get chunkCount(): number {
    return this.sections.reduce((sum, { chunks }) => sum + chunks, 0)
  }

  *chunks(name: string): Iterable<Uint8Array> {
    let first = 0
    for (const section of this.sections) {
      const end = first + section.chunks
      if (section.name === name) for (let index = first; index < end; index++) yield this.chunk(index)
      first = end
    }
  }

  chunk(index: number): Uint8Array {
    if (!this.#open) throw new EpaxosError(ErrorCode.closed, `checkpoint ${this.#where} is closed`)
    const chunk = decodeChunk(this.#file.read(index + 1), this.number, index)
    if (typeof chunk === 'string') throw corrupt(this.#where, `chunk ${index}${this.#sectionOf(index)} ${chunk}`)
    return chunk
  }

  close(): void {
    if (!this.#open) return
    this.#open = false
    this.#closed()
  }

  /** Names the section of a chunk, for error messages. */
  #sectionOf(index: number): string {
    let end = 0
    const section = this.sections.find(({ chunks }) => {
      end += chunks
      return index < end
    })
    return section === undefined ? '' : ` (${section.name})`
  }
}

function corrupt(where: string, what: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `checkpoint ${where} is corrupt: ${what}`)
}

/**
 * The bytes that are written and synced together. The next group fills while one is being written, so a writer buffers
 * twice this much. Larger groups save syncs, but delay the journal on a shared disk.
 */
const GROUP_BYTES = 1 << 20

/** Batches records into groups and writes them to a file. */
class GroupWriter {
  readonly #file: RecordFile
  #pending: NumberedRecord[] = []
  #bytes = 0
  /** Reusable chunk buffers. Allocating new ones would dominate garbage collection. */
  readonly #freeBuffers: Uint8Array[] = []
  /** The write in progress. Its failure is reported to the caller that awaits it. */
  writing: Promise<void> = Promise.resolve()

  constructor(file: RecordFile) {
    this.#file = file
  }

  /** Adds a copy of a chunk. */
  chunk(number: number, index: number, chunk: Uint8Array): void {
    const buffer = this.#freeBuffers.pop() ?? new Uint8Array(RECORD_BYTES)
    this.record(index + 1, encodeChunk(number, index, chunk, buffer))
  }

  record(key: number, record: Uint8Array): void {
    this.#pending.push({ key, record })
    this.#bytes += record.length
  }

  /** Resolves when more records may be added. */
  async ready(): Promise<void> {
    if (this.#bytes < GROUP_BYTES) return
    await this.writing
    this.#write()
  }

  /** Resolves when everything is written. */
  async end(): Promise<void> {
    await this.writing
    this.#write()
    await this.writing
  }

  #write(): void {
    const group = this.#pending
    this.#pending = []
    this.#bytes = 0
    if (group.length > 0) this.writing = this.#file.write(group).then(() => this.#reuse(group))
    // Reported by the next call that waits for it.
    this.writing.catch(() => {})
  }

  #reuse(group: readonly NumberedRecord[]): void {
    for (const { record } of group) {
      if (record.buffer.byteLength === RECORD_BYTES)
        this.#freeBuffers.push(new Uint8Array(record.buffer as ArrayBuffer))
    }
  }
}

export interface WriterOptions {
  readonly header: CheckpointHeader
  readonly number: number
  readonly file: RecordFile
  /** Called when the file is sealed and closed, to mark it as complete. */
  readonly sealed: () => Promise<void>
  /** Called when an abandoned file is closed, to remove it. */
  readonly abandoned: () => Promise<void>
}

/** Counts chunks, and writes the seal after the last group is synced. */
export class SealingWriter implements CheckpointWriter {
  readonly #options: WriterOptions
  readonly #sections: { readonly name: string; chunks: number; bytes: number }[] = []
  #chunks = 0
  bytes = 0
  readonly #groups: GroupWriter
  #finishing: Promise<void> | null = null
  #abandoning: Promise<void> | null = null

  constructor(options: WriterOptions) {
    this.#options = options
    this.#groups = new GroupWriter(options.file)
  }

  async append(section: string, bytes: Uint8Array): Promise<void> {
    this.#assertOpen()
    const current = this.#sectionOf(section)
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
      const chunk = bytes.subarray(at, at + CHUNK_BYTES)
      this.#groups.chunk(this.#options.number, this.#chunks++, chunk)
      this.bytes += chunk.length
      current.chunks++
      current.bytes += chunk.length
    }
    await this.#groups.ready()
  }

  finish(journal = this.#options.header.journal): Promise<void> {
    this.#assertOpen()
    this.#finishing = this.#finish(journal)
    return this.#finishing
  }

  async #finish(journal: number): Promise<void> {
    const { file, sealed } = this.#options
    const header = { ...this.#options.header, journal }
    await this.#groups.end()
    this.#groups.record(SEAL_KEY, encodeJson({ header, sections: this.#sections }))
    await this.#groups.end()
    await file.close()
    await sealed()
  }

  abandon(): Promise<void> {
    this.#abandoning ??= this.#abandon()
    return this.#abandoning
  }

  async #abandon(): Promise<void> {
    const { file, abandoned } = this.#options
    const finished = await (this.#finishing ?? Promise.reject()).then(
      () => true,
      () => false,
    )
    if (finished) return
    await this.#groups.writing.catch(() => {})
    await file.close().catch(() => {})
    await abandoned()
  }

  #assertOpen(): void {
    if (this.#abandoning !== null) throw new EpaxosError(ErrorCode.closed, 'the checkpoint was aborted')
    assert(this.#finishing === null, 'the checkpoint is already finished')
  }

  #sectionOf(name: string) {
    const current = this.#sections.at(-1)
    if (current?.name === name) return current
    assert(!this.#sections.some((section) => section.name === name), `section ${name} cannot be reopened`)
    const section = { name, chunks: 0, bytes: 0 }
    this.#sections.push(section)
    return section
  }
}

/** Writes the chunks of a peer's checkpoint as they arrive. The seal is written first. */
export class ChunkReceiver implements CheckpointReceiver {
  readonly origin: CheckpointOrigin
  readonly #file: RecordFile
  readonly #where: string
  readonly discard: () => Promise<void>
  readonly #reader: SealedReader
  received: number
  readonly #groups: GroupWriter
  #closed = false

  /**
   * @param where the location of the checkpoint, for error messages
   * @param discard closes and removes the checkpoint
   * @throws EpaxosError `corrupt` if its seal cannot be read
   */
  constructor(origin: CheckpointOrigin, file: RecordFile, where: string, discard: () => Promise<void>) {
    this.origin = origin
    this.#file = file
    this.#groups = new GroupWriter(file)
    this.#where = where
    this.discard = discard
    this.#reader = this.#open()
    this.received = file.last
  }

  get header(): CheckpointHeader {
    return this.#reader.header
  }

  get bytes(): number {
    return this.#reader.bytes
  }

  get chunkCount(): number {
    return this.#reader.chunkCount
  }

  async append(chunk: Uint8Array): Promise<void> {
    if (this.#closed) throw new EpaxosError(ErrorCode.closed, 'the checkpoint transfer is closed')
    if (chunk.length === 0 || chunk.length > CHUNK_BYTES || this.received >= this.chunkCount) {
      throw new EpaxosError(ErrorCode.malformed, `invalid chunk for checkpoint ${this.#where}`)
    }
    this.#groups.chunk(this.origin.number, this.received++, chunk)
    await (this.received === this.chunkCount ? this.#groups.end() : this.#groups.ready())
  }

  read(): CheckpointReader {
    assert(this.received === this.chunkCount, 'a checkpoint cannot be read before all chunks are received')
    return this.#open()
  }

  /** Keeps the chunks received so far. */
  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    await this.#groups.writing.catch(() => {})
    await this.#file.close().catch(() => {})
  }

  #open(): SealedReader {
    return new SealedReader(this.origin.number, this.#file, this.#where, () => {})
  }
}

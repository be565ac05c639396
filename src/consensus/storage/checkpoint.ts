import { EpaxosError, ErrorCode } from '../errors.ts'
import { assert } from '../protocol/assert.ts'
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

/** Reads a whole checkpoint, and checks each chunk against its checksum and its place. */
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
   * @param where the checkpoint, for people
   * @param closed called once
   * @throws EpaxosError `corrupt` if the seal cannot be read
   */
  constructor(number: number, file: Pick<RecordFile, 'read'>, where: string, closed: () => void) {
    const record = file.read(SEAL_KEY)
    const seal = record === null ? 'is missing' : decodeSeal(record)
    if (typeof seal === 'string') throw damaged(where, `its seal ${seal}`)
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
    if (!this.#open) throw new EpaxosError(ErrorCode.closed, `The checkpoint ${this.#where} is closed`)
    const chunk = decodeChunk(this.#file.read(index + 1), this.number, index)
    if (typeof chunk === 'string') throw damaged(this.#where, `chunk ${index}${this.#sectionOf(index)} ${chunk}`)
    return chunk
  }

  close(): void {
    if (!this.#open) return
    this.#open = false
    this.#closed()
  }

  /** For people. */
  #sectionOf(index: number): string {
    let end = 0
    const section = this.sections.find(({ chunks }) => {
      end += chunks
      return index < end
    })
    return section === undefined ? '' : ` (${section.name})`
  }
}

function damaged(where: string, what: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `The checkpoint ${where} is damaged: ${what}`)
}

/**
 * Bytes that are written and synced together. While one group is written the next one gathers, so a writer holds twice
 * as much. Larger groups save syncs, but make the journal wait longer where both are on one disk.
 */
const GROUP_BYTES = 1 << 20

/** Records on their way into a file. */
class Groups {
  readonly #file: RecordFile
  #gathered: NumberedRecord[] = []
  #bytes = 0
  /** Memory of chunks that are written. To make it anew would be most of the work of the garbage collector. */
  readonly #rooms: Uint8Array[] = []
  /** The group that is written. Whoever waits for it hears of its failure. */
  writing: Promise<void> = Promise.resolve()

  constructor(file: RecordFile) {
    this.#file = file
  }

  /** Adds a copy of a chunk. */
  chunk(number: number, index: number, chunk: Uint8Array): void {
    const room = this.#rooms.pop() ?? new Uint8Array(RECORD_BYTES)
    this.record(index + 1, encodeChunk(number, index, chunk, room))
  }

  record(key: number, record: Uint8Array): void {
    this.#gathered.push({ key, record })
    this.#bytes += record.length
  }

  /** Resolves when more may come. */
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
    const group = this.#gathered
    this.#gathered = []
    this.#bytes = 0
    if (group.length > 0) this.writing = this.#file.write(group).then(() => this.#reuse(group))
    // Reported by the next call that waits for it.
    this.writing.catch(() => {})
  }

  #reuse(group: readonly NumberedRecord[]): void {
    for (const { record } of group) {
      if (record.buffer.byteLength === RECORD_BYTES) this.#rooms.push(new Uint8Array(record.buffer as ArrayBuffer))
    }
  }
}

export interface WriterOptions {
  readonly header: CheckpointHeader
  readonly number: number
  readonly file: RecordFile
  /** The file is sealed and closed: makes it whole. */
  readonly sealed: () => Promise<void>
  /** The file is closed, and is of no use. */
  readonly abandoned: () => Promise<void>
}

/** Counts chunks, and writes the seal after the last group is synced. */
export class SealingWriter implements CheckpointWriter {
  readonly #options: WriterOptions
  readonly #sections: { readonly name: string; chunks: number; bytes: number }[] = []
  #chunks = 0
  bytes = 0
  readonly #groups: Groups
  #finishing: Promise<void> | null = null
  #abandoning: Promise<void> | null = null

  constructor(options: WriterOptions) {
    this.#options = options
    this.#groups = new Groups(options.file)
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
    if (this.#abandoning !== null) throw new EpaxosError(ErrorCode.closed, 'The checkpoint was abandoned')
    assert(this.#finishing === null, 'a checkpoint is finished once, and nothing comes after')
  }

  #sectionOf(name: string) {
    const current = this.#sections.at(-1)
    if (current?.name === name) return current
    assert(!this.#sections.some((section) => section.name === name), `the section ${name} is not continued`)
    const section = { name, chunks: 0, bytes: 0 }
    this.#sections.push(section)
    return section
  }
}

/** Writes the chunks of a peer's checkpoint as they come. Its file has the seal from the beginning. */
export class ChunkReceiver implements CheckpointReceiver {
  readonly origin: CheckpointOrigin
  readonly #file: RecordFile
  readonly #where: string
  readonly #gone: () => Promise<void>
  readonly #reader: SealedReader
  received: number
  readonly #groups: Groups
  #closed = false
  #discarding: Promise<void> | null = null

  /**
   * @param where the checkpoint, for people
   * @param gone it is discarded and its file is closed
   * @throws EpaxosError `corrupt` if its seal cannot be read
   */
  constructor(origin: CheckpointOrigin, file: RecordFile, where: string, gone: () => Promise<void>) {
    this.origin = origin
    this.#file = file
    this.#groups = new Groups(file)
    this.#where = where
    this.#gone = gone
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
    if (this.#closed) throw new EpaxosError(ErrorCode.closed, 'The checkpoint is not received any more')
    if (chunk.length === 0 || chunk.length > CHUNK_BYTES || this.received >= this.chunkCount) {
      throw new EpaxosError(ErrorCode.malformed, `no chunk of the checkpoint ${this.#where}`)
    }
    this.#groups.chunk(this.origin.number, this.received++, chunk)
    await (this.received === this.chunkCount ? this.#groups.end() : this.#groups.ready())
  }

  read(): CheckpointReader {
    assert(this.received === this.chunkCount, 'a checkpoint is read when all of it is here')
    return this.#open()
  }

  discard(): Promise<void> {
    this.#discarding ??= this.close().then(this.#gone)
    return this.#discarding
  }

  /** What was received stays. */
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

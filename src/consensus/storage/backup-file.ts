import { createHash, type Hash, randomUUID } from 'node:crypto'
import { readSync } from 'node:fs'
import { type FileHandle, open, unlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readU32, writeU32 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { StoredVersions } from '../../core/protocol/cluster-version.ts'
import { isReadable, unreadableFormatText } from '../codec/limits.ts'
import { SealedReader } from './checkpoint.ts'
import { decodeChunk, decodeJson, encodeChunk, encodeJson, SEAL_KEY, type Seal } from './checkpoint-format.ts'
import type { CheckpointHeader, CheckpointReader, CheckpointSection } from './checkpoints.ts'
import { storageError } from './environment.ts'

/**
 * A backup: the applied state of a replica (machine and sessions) in one file. Little-endian, no padding:
 *
 * ```
 * "EPXBACK" and the version of this layout, 8 bytes
 * frames: u8 kind, u32 size, the record
 *   about   one: u32 checksum, JSON ({@link BackupInfo})
 *   chunk   any number: as in a checkpoint (checkpoint-format.ts)
 *   seal    one: as in a checkpoint
 * SHA-256 of all that comes before, 32 bytes: the **digest**
 * ```
 *
 * The chunks and the seal have the checkpoint format, and the checkpoint reader reads them. Every byte is either
 * checksummed or determines how the file is parsed. The digest covers everything and identifies the backup.
 *
 * The other sections of a checkpoint are omitted, because votes, instances and incarnations belong to one replica of
 * the old cluster.
 */
const LAYOUT = 'EPXBACK'
const LAYOUT_VERSION = '1'
export const MAGIC: Uint8Array = new TextEncoder().encode(LAYOUT + LAYOUT_VERSION)

export const FrameKind = { about: 1, chunk: 2, seal: 3 } as const

export const FRAME_HEADER_BYTES = 5

export const DIGEST_BYTES = 32

/** The checkpoint number stored in the chunks of a backup. */
export const BACKUP_NUMBER = 1

/** Describes where a backup comes from. The seal has a further header (checkpoints.ts). */
export interface BackupInfo extends StoredVersions {
  readonly cluster: string
  /** Null if the cluster was never bootstrapped. */
  readonly clusterId: string | null
  readonly replicas: number
  /** The replica's local time, in ISO 8601. */
  readonly takenAt: string
}

/** Produces the bytes of a backup piece by piece, in order. The caller owns the returned bytes. */
export class BackupEncoder {
  readonly #hash = createHash('sha256')
  readonly #sections: { readonly name: string; chunks: number; bytes: number }[] = []
  #chunks = 0

  begin(about: BackupInfo): Uint8Array {
    return this.#hashed(Buffer.concat([MAGIC, frame(FrameKind.about, encodeJson(about))]))
  }

  /** Sections must not be interleaved. A chunk has 1 to `CHUNK_BYTES` bytes. */
  chunk(section: string, bytes: Uint8Array): Uint8Array {
    let current = this.#sections.at(-1)
    if (current?.name !== section) {
      current = { name: section, chunks: 0, bytes: 0 }
      this.#sections.push(current)
    }
    current.chunks++
    current.bytes += bytes.length
    return this.#hashed(frame(FrameKind.chunk, encodeChunk(BACKUP_NUMBER, this.#chunks++, bytes)))
  }

  end(header: CheckpointHeader): Uint8Array {
    const seal = this.#hashed(frame(FrameKind.seal, encodeJson({ header, sections: this.#sections })))
    return Buffer.concat([seal, this.#hash.digest()])
  }

  #hashed(bytes: Uint8Array): Uint8Array {
    this.#hash.update(bytes)
    return bytes
  }
}

export function backupSize(about: BackupInfo, { header, sections }: Seal): number {
  const chunkHeader = FRAME_HEADER_BYTES + encodeChunk(0, 0, new Uint8Array(0)).length
  const ends = MAGIC.length + 2 * FRAME_HEADER_BYTES + DIGEST_BYTES
  const sum = (of: (section: CheckpointSection) => number) => sections.reduce((total, one) => total + of(one), 0)
  const records = encodeJson(about).length + encodeJson({ header, sections }).length
  return ends + records + sum(({ chunks, bytes }) => chunks * chunkHeader + bytes)
}

/** Whether the bytes start a backup with another layout version. */
export function isOtherLayout(magic: Uint8Array): boolean {
  return new TextDecoder().decode(magic.subarray(0, LAYOUT.length)) === LAYOUT
}

function frame(kind: number, record: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(FRAME_HEADER_BYTES + record.length)
  bytes[0] = kind
  writeU32(bytes, 1, record.length)
  bytes.set(record, FRAME_HEADER_BYTES)
  return bytes
}

/** The largest record is the seal, which lists every slot after a gap. A larger size indicates corruption. */
const MAX_RECORD_BYTES = 256 << 20

export type Progress = (bytes: number, ofBytes: number) => void

/** A backup file that has been read completely and verified. */
export class BackupFile {
  readonly path: string
  readonly about: BackupInfo
  /** Identifies the backup: its SHA-256, in hexadecimal. */
  readonly digest: string
  readonly bytes: number
  /** The state, as in a checkpoint: the sections of the machine, and `sessions`. */
  readonly reader: CheckpointReader
  readonly #handle: FileHandle

  private constructor(path: string, handle: FileHandle, scan: Scan, seal: Uint8Array, digest: string) {
    this.path = path
    this.about = scan.about as BackupInfo
    this.digest = digest
    this.bytes = scan.size
    this.#handle = handle
    const { chunks } = scan
    const read = (key: number) => (key === SEAL_KEY ? seal : this.#read(chunks[key - 1]))
    this.reader = new SealedReader(BACKUP_NUMBER, { read }, path, () => {})
  }

  /**
   * Reads the file and verifies every byte. The caller must close the result. `-` is standard input, which is
   * first copied to the temporary directory, because chunks are read again.
   *
   * @throws EpaxosError `not_a_backup`, `wrong_format`, `corrupt`, or `storage` if it cannot be read
   */
  static async open(source: string, progress: Progress = () => {}): Promise<BackupFile> {
    const isInput = source === '-'
    const path = isInput ? 'standard input' : source
    let handle: FileHandle | null = null
    try {
      handle = await (isInput ? openTemporary() : open(path, 'r'))
      if (isInput) await writeFile(handle, process.stdin)
      const stats = await handle.stat()
      if (!stats.isFile()) throw notBackup(path, 'is not a regular file; to read a pipe, pass - instead')
      const scan = new Scan(path, handle, stats.size)
      const seal = await scan.frames(progress)
      const digest = await scan.end()
      const file = new BackupFile(path, handle, scan, seal, digest)
      if (file.reader.chunkCount !== scan.chunks.length) throw corrupt(path, 'chunk count does not match the footer')
      return file
    } catch (error) {
      await handle?.close()
      if (!isInput && (error as NodeJS.ErrnoException).code === 'ENOENT') throw notBackup(path, 'does not exist')
      throw storageError(isInput ? `failed to copy ${path} to ${tmpdir()}` : `failed to read ${path}`, error)
    }
  }

  async close(): Promise<void> {
    await this.#handle.close()
  }

  /** Rereads a record from the file; the reader verifies chunks again. Returns null if there is no such record. */
  #read(location: FileRange | undefined): Uint8Array | null {
    if (location === undefined) return null
    const record = new Uint8Array(location.size)
    try {
      const bytes = readSync(this.#handle.fd, record, 0, location.size, location.at)
      return record.subarray(0, bytes)
    } catch (error) {
      throw storageError(`failed to read ${this.path}`, error)
    }
  }
}

/** Opens a file without a name, which disappears however the process ends. */
async function openTemporary(): Promise<FileHandle> {
  const path = join(tmpdir(), `epaxos-${randomUUID()}`)
  const handle = await open(path, 'wx+', 0o600)
  await unlink(path)
  return handle
}

interface FileRange {
  readonly at: number
  readonly size: number
}

/** The first bytes of compressed files, in hexadecimal. */
const COMPRESSED = { gzip: '1f8b', zstd: '28b52ffd', xz: 'fd377a585a00', bzip2: '425a68', zip: '504b0304' }

/** Reads frames in order. */
class Scan {
  readonly size: number
  readonly chunks: FileRange[] = []
  about: BackupInfo | null = null
  readonly #path: string
  readonly #handle: FileHandle
  readonly #hash: Hash = createHash('sha256')
  #at = 0

  constructor(path: string, handle: FileHandle, size: number) {
    this.#path = path
    this.#handle = handle
    this.size = size
  }

  /** Reads all frames up to the seal, and returns the seal. */
  async frames(progress: Progress): Promise<Uint8Array> {
    await this.#magic()
    for (;;) {
      const header = await this.#take(FRAME_HEADER_BYTES)
      const size = readU32(header, 1)
      if (size > MAX_RECORD_BYTES) throw this.#corrupt('a record exceeds the size limit')
      const record = await this.#take(size)
      progress(this.#at, this.size)
      if (this.about === null) this.#readAbout(header[0] as number, record)
      else if (header[0] === FrameKind.seal) return record
      else if (header[0] === FrameKind.chunk) this.#readChunk(record)
      else throw this.#corrupt(`unknown record kind ${header[0]}`)
    }
  }

  /** Verifies and returns the digest, which must end the file. */
  async end(): Promise<string> {
    const digest = this.#hash.digest('hex')
    const written = await this.#take(DIGEST_BYTES, false)
    if (Buffer.from(written).toString('hex') !== digest) throw this.#corrupt('digest mismatch')
    if (this.#at !== this.size) throw this.#corrupt('trailing bytes after the digest')
    return digest
  }

  async #magic(): Promise<void> {
    const magic = await this.#take(Math.min(MAGIC.length, this.size))
    if (magic.length > 0 && magic.every((byte, i) => byte === MAGIC[i])) {
      if (magic.length < MAGIC.length) throw this.#cutShort()
      return
    }
    if (isOtherLayout(magic)) throw wrongFormat(this.#path, 'unsupported backup layout')
    const start = Buffer.from(magic).toString('hex')
    const [format] = Object.entries(COMPRESSED).find(([, signature]) => start.startsWith(signature)) ?? []
    if (format !== undefined) throw notBackup(this.#path, `is compressed with ${format}: decompress it first`)
    if (/^(REDIS|VALKEY|\*\d+\r\n)/.test(Buffer.from(magic).toString('latin1')))
      throw notBackup(this.#path, 'is a file of Redis: start a Redis server on it, and run `epaxos import`')
    throw notBackup(this.#path, magic.length === 0 ? 'is empty' : 'has an unknown file format')
  }

  #readAbout(kind: number, record: Uint8Array): void {
    const about = kind === FrameKind.about ? (decodeJson(record) as BackupInfo | string) : 'is missing'
    if (typeof about === 'string') throw this.#corrupt(`its header ${about}`)
    if (!isReadable(about.formatVersion)) {
      throw wrongFormat(this.#path, unreadableFormatText(about.formatVersion))
    }
    this.about = about
  }

  #readChunk(record: Uint8Array): void {
    const index = this.chunks.length
    const chunk = decodeChunk(record, BACKUP_NUMBER, index)
    if (typeof chunk === 'string') throw this.#corrupt(`chunk ${index} ${chunk}`)
    this.chunks.push({ at: this.#at - record.length, size: record.length })
  }

  async #take(size: number, hashed = true): Promise<Uint8Array> {
    if (this.#at + size > this.size) throw this.#cutShort()
    const bytes = new Uint8Array(size)
    for (let done = 0; done < size;) {
      const { bytesRead } = await this.#handle.read(bytes, done, size - done, this.#at + done)
      if (bytesRead === 0) throw this.#cutShort()
      done += bytesRead
    }
    this.#at += size
    if (hashed) this.#hash.update(bytes)
    return bytes
  }

  #cutShort(): EpaxosError {
    return this.#corrupt(`it is truncated at byte ${this.size}`)
  }

  #corrupt(what: string): EpaxosError {
    return corrupt(this.#path, what)
  }
}

function corrupt(path: string, what: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `backup ${path} is corrupt: ${what}`)
}

function notBackup(path: string, what: string): EpaxosError {
  return new EpaxosError(ErrorCode.notBackup, `${path} is not a backup: it ${what}`)
}

function wrongFormat(path: string, what: string): EpaxosError {
  return new EpaxosError(ErrorCode.wrongFormat, `backup ${path} was written by another version: ${what}`)
}

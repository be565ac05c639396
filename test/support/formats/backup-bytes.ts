import type { Backup } from '../../../src/consensus/node/base/requests.ts'
import {
  BACKUP_NUMBER,
  DIGEST_BYTES,
  FRAME_HEADER_BYTES,
  FrameKind,
  MAGIC,
} from '../../../src/consensus/storage/backup-file.ts'
import { decodeChunk, decodeSeal, type Seal } from '../../../src/consensus/storage/checkpoint-format.ts'
import type { CheckpointHeader } from '../../../src/consensus/storage/checkpoints.ts'
import { readU32 } from '../../../src/core/base/bytes.ts'

/** Reads a backup without a file, and closes it: its header, and the chunks of the machine. */
export function readBackup(backup: Backup): { readonly header: CheckpointHeader; readonly machine: Uint8Array[] } {
  const bytes = Buffer.concat([...backup.pieces])
  backup.close()
  const chunks: Uint8Array[] = []
  for (let at = MAGIC.length; at < bytes.length - DIGEST_BYTES;) {
    const size = readU32(bytes, at + 1)
    const record = bytes.subarray(at + FRAME_HEADER_BYTES, at + FRAME_HEADER_BYTES + size)
    if (bytes[at] === FrameKind.chunk) chunks.push(decodeChunk(record, BACKUP_NUMBER, chunks.length) as Uint8Array)
    if (bytes[at] === FrameKind.seal) {
      const { header, sections } = decodeSeal(record) as Seal
      const machine = sections.find(({ name }) => name === 'machine')?.chunks ?? 0
      return { header, machine: chunks.slice(0, machine) }
    }
    at += FRAME_HEADER_BYTES + size
  }
  throw new Error('a backup without a seal')
}

import { BackupEncoder, type BackupInfo, backupSize } from '../../storage/backup-file.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'
import type { Backup } from '../base/requests.ts'
import { BACKUP_SECTIONS } from './write-checkpoint.ts'

/** Returns the backup file of a checkpoint, which must have been taken at a consistent cut of the whole cluster. */
export function backupOf(reader: CheckpointReader, about: BackupInfo): Backup {
  const { header } = reader
  // The other sections are specific to one replica of the old cluster.
  const sections = reader.sections.filter(({ name }) => BACKUP_SECTIONS.includes(name))
  function* pieces(): Iterable<Uint8Array> {
    const encoder = new BackupEncoder()
    yield encoder.begin(about)
    for (const { name } of sections) for (const chunk of reader.chunks(name)) yield encoder.chunk(name, chunk)
    yield encoder.end(header)
  }
  return { bytes: backupSize(about, { header, sections }), pieces: pieces(), close: () => reader.close() }
}

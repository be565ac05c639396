import type { CheckpointStore } from '../storage/checkpoints.ts'
import type { DataDirectory } from '../storage/directory.ts'
import type { DiskJournal } from '../storage/file-journal.ts'
import { openCheckpoints } from '../storage/lmdb-checkpoints.ts'
import { DiskSpace } from '../storage/space.ts'

export interface Disk {
  readonly directory: DataDirectory
  readonly journal: DiskJournal
  readonly checkpoints: CheckpointStore
  readonly space: DiskSpace
  /** Nothing was ever written into the directory. */
  readonly isNew: boolean
}

/** Opens what is in a data directory. If that fails, everything is closed, and so is the directory. */
export async function openDisk(directory: DataDirectory): Promise<Disk> {
  const opened: { close(): Promise<void> }[] = [directory]
  try {
    const journal = await directory.openJournal()
    opened.unshift(journal)
    const checkpoints = await openCheckpoints(directory.checkpointsPath)
    opened.unshift(checkpoints)
    const space = await DiskSpace.of(directory.path, directory.requiredFiles(journal))
    const isNew = journal.last === 0 && checkpoints.complete.length === 0
    return { directory, journal, checkpoints, space, isNew }
  } catch (error) {
    for (const one of opened) await one.close()
    throw error
  }
}

/** Before a replica has started: afterwards its journal and its checkpoints are closed by the epoch that runs. */
export async function closeDisk({ checkpoints, journal, directory }: Disk): Promise<void> {
  await checkpoints.close()
  await journal.close()
  await directory.close()
}

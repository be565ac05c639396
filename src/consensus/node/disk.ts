import { rm } from 'node:fs/promises'
import type { CheckpointStore } from '../storage/checkpoints.ts'
import type { DataDirectory } from '../storage/directory.ts'
import type { Journal, JournalKind } from '../storage/journal.ts'
import { openCheckpoints } from '../storage/lmdb-checkpoints.ts'
import { type PendingUpgradeStore, pendingUpgradeIn } from '../storage/pending-upgrade.ts'
import { RequiredFiles } from '../storage/required-files.ts'
import { DiskSpace } from '../storage/space.ts'
import type { OpenInitialState } from './checkpoints/initial-state.ts'
import type { Space } from './member/space.ts'

/** An open data directory. Implementations: that of {@link openDisk}, and the in-memory disk of `testCluster`. */
export interface Disk {
  readonly directory: Pick<
    DataDirectory,
    | 'path'
    | 'incarnation'
    | 'origin'
    | 'owner'
    | 'initialVersion'
    | 'requiredVersion'
    | 'setOwner'
    | 'raiseVersion'
    | 'close'
  >
  readonly journal: Journal & { readonly kind?: JournalKind }
  readonly checkpoints: CheckpointStore
  readonly openInitialState: OpenInitialState
  readonly space: Space & { readonly totalBytes: number }
  /** Absent for a directory in memory. */
  readonly files?: RequiredFiles
  readonly pendingUpgrade: PendingUpgradeStore
  /** True if the directory has no journal values and no complete checkpoint. */
  readonly isNew: boolean
}

/** Opens the journal and the checkpoints of a data directory. On failure, closes them and the directory. */
export async function openDisk(directory: DataDirectory): Promise<Disk> {
  const opened: { close(): Promise<void> }[] = [directory]
  try {
    const journal = await directory.openJournal()
    opened.unshift(journal)
    const checkpoints = await openCheckpoints(directory.checkpointsPath)
    opened.unshift(checkpoints)
    const space = await DiskSpace.of(directory.path, () => journal.noSpace)
    const files = await RequiredFiles.of(directory, journal, checkpoints)
    const isNew = journal.last === 0 && checkpoints.complete.length === 0
    const { initialStatePath } = directory
    // A trimmed journal cannot be replayed on the initial state. If the removal fails, the next start repeats it.
    if (journal.first > 1) await rm(initialStatePath, { recursive: true, force: true }).catch(() => {})
    const openInitialState = () => openCheckpoints(initialStatePath)
    const pendingUpgrade = pendingUpgradeIn(directory.checkpointsPath)
    return { directory, journal, checkpoints, openInitialState, space, files, pendingUpgrade, isNew }
  } catch (error) {
    for (const one of opened) await one.close()
    throw error
  }
}

/**
 * Closes the disk of a replica that has not started. After the start, `EpochRunner` closes the journal and checkpoints.
 */
export async function closeDisk({ checkpoints, journal, directory }: Disk): Promise<void> {
  await checkpoints.close()
  await journal.close()
  await directory.close()
}

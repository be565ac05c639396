import { rm } from 'node:fs/promises'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { clusterVersionOf, OWN_CLUSTER_VERSION, serves } from '../../core/protocol/cluster-version.ts'
import type { CheckpointStore } from '../storage/checkpoints.ts'
import { type DataDirectory, LEARNER_ID } from '../storage/directory.ts'
import { InspectedDirectory } from '../storage/inspected.ts'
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

/**
 * Opens the journal and the checkpoints of a data directory. On failure, closes them and the directory.
 *
 * @param mayUpgrade false refuses, before any write, a directory whose format is too old to serve clients
 */
export async function openDisk(directory: DataDirectory, mayUpgrade = true): Promise<Disk> {
  const opened: { close(): Promise<void> }[] = [directory]
  try {
    if (!mayUpgrade) await refuseUnserved(directory)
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

async function refuseUnserved({ path, owner, requiredVersion }: DataDirectory): Promise<void> {
  if (serves(OWN_CLUSTER_VERSION, requiredVersion)) return
  // A learner records the oldest format, and replaces it only after it has written its first checkpoint as a member.
  if (owner.id === LEARNER_ID && !(await hasUnservedCheckpoint(path))) return
  const why = `has format ${requiredVersion.format}, which this release must upgrade at once, and without a rollback`
  const todo = 'copy the directories of all members, and start without --upgrade-after never (upgradeAfterMs: Infinity)'
  const message = `data directory ${path} ${why}: ${todo}, or upgrade one release at a time`
  throw new EpaxosError(ErrorCode.foreignDirectory, message)
}

/** Whether the newest checkpoint has a format that is too old to serve clients. It is read without a write. */
async function hasUnservedCheckpoint(path: string): Promise<boolean> {
  const files = await InspectedDirectory.open(path)
  try {
    const newest = files.checkpoints.at(-1)
    return newest !== undefined && !serves(OWN_CLUSTER_VERSION, clusterVersionOf(files.checkpoint(newest).header))
  } finally {
    files.close()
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

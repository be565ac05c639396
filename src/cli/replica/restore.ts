import type { Logger } from '../../consensus/node/base/logger.ts'
import { restoreBackup } from '../../consensus/node/checkpoints/restore-backup.ts'
import { closeDisk, openDisk } from '../../consensus/node/disk.ts'
import { type ReplicaOptions, resolveOptions } from '../../consensus/node/options.ts'
import { ownerOf, selfByOptions } from '../../consensus/node/self.ts'
import { DataDirectory, isCreated, type Owner } from '../../consensus/storage/directory.ts'
import { KeyValueStore } from '../../embedded/key-value-store.ts'
import { configurationError } from '../base/settings.ts'

/** Restores the backup if the replica would otherwise bootstrap an empty cluster. Rejects like `restoreBackup`. */
export async function restoreAtBootstrap(file: string, given: ReplicaOptions, logger: Logger): Promise<void> {
  const options = resolveOptions(given)
  const { id, peers, data, cluster, journal, bootstrap, known } = options
  if (data === null) throw configurationError('--restore requires --durability fsync')
  if (id === null || !bootstrap) return logger.info({ file }, 'ignoring --restore: this replica does not bootstrap')
  if (isCreated(data) && !(await discardIfNew(data, ownerOf(options, selfByOptions(options, known)))))
    return logger.info({ file }, 'ignoring --restore: the data directory has state')
  logger.info({ file }, 'restoring a backup')
  const machine = new KeyValueStore()
  const { about, digest } = await restoreBackup({ file, data, id, replicas: peers.length, cluster, journal, machine })
  logger.info({ file, takenAt: about.takenAt, digest }, 'backup restored')
}

/** A replica that has only waited to be added leaves a directory without state. Resolves with whether this is one. */
async function discardIfNew(data: string, owner: Owner): Promise<boolean> {
  const directory = await DataDirectory.open(data, owner)
  const disk = await openDisk(directory)
  try {
    if (disk.isNew) await directory.discard()
    return disk.isNew
  } finally {
    await closeDisk(disk)
  }
}
